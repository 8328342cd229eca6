//! A thread that keeps a recorder on each primary of the source, and makes the rounds. [`Assignment`] decides
//! when a primary is tried. The watcher finds the stream that this primary continues.

use super::Mailbox;
use super::reading::Reading;
use super::recorder::{Recorder, StreamRequest};
use super::source_stream::SourceStream;
use crate::live::batch::{Flow, Halt};
use crate::live::merge::{Round, queue_round};
use crate::live::position::{Counted, StreamPosition};
use crate::topology::Topology;
use shoal_client::Address;
use shoal_protocol::SlotRanges;
use shoal_source::probe::Probe;
use shoal_source::servers::{Servers, Surveyor};
use shoal_source::slots::Holding;
use shoal_source::tap::ResumePoint;
use shoal_source::time::uptime_ms;
use shoal_source::view::{Primary, SourceView};
use shoal_source::{Error, ErrorKind, Outcome, spawn};
use shoal_stream::{Action, Assignment, Ending, ReaderId, RetryRules};
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// The time between two rounds, usually and in a hurry.
const ROUND_TIME: Duration = Duration::from_millis(50);
const HURRIED_ROUND_TIME: Duration = Duration::from_millis(5);
/// The time between two surveys of a part while something changes. Otherwise the time is `CALM_SURVEY_STEPS`
/// times as long.
const SURVEY_STEP: Duration = Duration::from_millis(100);
const CALM_SURVEY_STEPS: u32 = 10;
/// The time in which a primary with another stream may still give way to a replica with the known one.
const UNRELATED_MS: u64 = 5000;
/// The time between two attempts to read a primary. It does not grow, because the copy cannot continue
/// meanwhile.
pub(in crate::live) const RETRY_RULES: RetryRules =
    RetryRules { pause_ms: 100, pause_max_ms: 100, memory_ms: Some(UNRELATED_MS) };

pub(super) struct Watcher {
    parts: Vec<Arc<Part>>,
    directory: PathBuf,
    streams: Vec<SourceStream>,
    /// The slots that the primaries must have together.
    slots: SlotRanges,
    /// The rounds that wait for their bytes.
    pending: VecDeque<Round>,
    /// One for each part.
    readers: Vec<PartReaders>,
    mailbox: Weak<Mailbox>,
}

/// The readers of the primaries of one part.
struct PartReaders {
    assignment: Assignment<Address>,
    /// The error of each primary whose last attempt has failed, by its address.
    failures: BTreeMap<String, Error>,
}

/// The state of one part of the source. Each part is surveyed by its own thread, because an unreachable
/// server delays a survey.
struct Part {
    servers: Servers,
    view: Mutex<Option<Outcome<SourceView>>>,
    is_changing: AtomicBool,
}

impl Watcher {
    pub fn new(
        topology: &Topology,
        directory: &Path,
        mut streams: Vec<SourceStream>,
        mailbox: &Arc<Mailbox>,
    ) -> Outcome<Self> {
        let mut slots = SlotRanges::default();
        streams.iter().for_each(|stream| slots.add(&stream.last.entry.own));
        let parts = topology.parts.iter().map(Part::start).collect::<Outcome<_>>()?;
        let new_readers =
            |_| PartReaders { assignment: Assignment::new(RETRY_RULES), failures: BTreeMap::new() };
        let mut readers = Vec::from_iter(topology.parts.iter().map(new_readers));
        for stream in streams.iter_mut().filter(|stream| stream.is_attached()) {
            let assignment = &mut readers[stream.part].assignment;
            stream.reader = stream.address.clone().map(|address| assignment.add_reader(uptime_ms(), address));
        }
        Ok(Self {
            parts,
            directory: directory.to_owned(),
            streams,
            slots,
            pending: VecDeque::new(),
            readers,
            mailbox: Arc::downgrade(mailbox),
        })
    }

    pub fn run(mut self) {
        while let Some(mailbox) = self.mailbox.upgrade() {
            let polled = self.poll(&mailbox);
            let is_changing = polled.is_err() || self.streams.iter().any(SourceStream::is_held);
            self.parts.iter().for_each(|part| {
                part.is_changing.store(is_changing || self.is_outdated(part), Ordering::Relaxed);
            });
            self.send_rounds(&mailbox);
            let mut mail = mailbox.open();
            match polled {
                Ok(()) => mail.trouble = None,
                Err(Halt::Failed(error)) => mail.trouble = Some(error.to_string()),
                Err(halt) => {
                    mail.halt = Some(halt);
                    return;
                }
            }
            let pause = if mail.is_hurried { HURRIED_ROUND_TIME } else { ROUND_TIME };
            drop(mail);
            drop(mailbox);
            std::thread::sleep(pause);
        }
    }

    fn poll(&mut self, mailbox: &Mailbox) -> Flow {
        let views = Vec::from_iter(self.parts.iter().map(|part| part.view()));
        let mut trouble = None;
        for (part, view) in views.iter().enumerate() {
            match view.clone().map_err(Halt::Failed).and_then(|view| self.follow(part, &view, mailbox)) {
                Ok(()) => {}
                Err(Halt::Failed(error)) => trouble = trouble.or(Some(error)),
                Err(halt) => return Err(halt),
            }
        }
        let at_ms = uptime_ms();
        let asked = Vec::from_iter(
            self.streams.iter_mut().map(|stream| stream.ask(&self.parts[stream.part].servers.access)),
        );
        let answered = Vec::from_iter(self.streams.iter_mut().map(SourceStream::answer));
        asked.into_iter().chain(answered).collect::<Outcome>()?;
        let complete = self.check_streams();
        if let Err(Halt::Failed(error)) = complete {
            return Err(trouble.unwrap_or(error).into());
        }
        complete?;
        let fingerprints =
            views.into_iter().map(|view| view.map(|view| view.fingerprint)).collect::<Outcome<_>>()?;
        let entries = self.streams.iter().map(|stream| stream.last.entry.clone()).collect();
        queue_round(&mut self.pending, Round { at_ms, entries, source: Arc::new(fingerprints) });
        Ok(())
    }

    /// Gives each primary of a view its stream.
    fn follow(&mut self, part: usize, view: &SourceView, mailbox: &Mailbox) -> Flow {
        self.report_detached(part);
        let assignment = &mut self.readers[part].assignment;
        // These readers have lasted since the previous poll.
        for reader in
            self.streams.iter().filter(|stream| stream.part == part).filter_map(|stream| stream.reader)
        {
            assignment.see_progress(reader);
        }
        assignment.see_primaries(uptime_ms(), view.primaries.iter().map(|primary| primary.address.clone()));
        while let Some(action) = self.readers[part].assignment.next_action(uptime_ms()) {
            match action {
                Action::Start { reader, index, tried_ms } => {
                    let primary = &view.primaries[index];
                    let failure = match self.read(part, primary, tried_ms >= UNRELATED_MS, mailbox) {
                        Ok(()) => None,
                        Err(Halt::Failed(error)) => Some(error),
                        Err(halt) => return Err(halt),
                    };
                    self.report_attempt(part, reader, &primary.address, failure);
                }
                Action::End(reader) => {
                    let is_meant =
                        |stream: &&mut SourceStream| stream.part == part && stream.reader == Some(reader);
                    self.streams.iter_mut().filter(is_meant).for_each(SourceStream::detach);
                }
            }
        }
        let names = || view.primaries.iter().map(|primary| primary.address.to_string());
        let failures = &mut self.readers[part].failures;
        failures.retain(|failed, _| names().any(|name| name == *failed));
        names().find_map(|name| failures.get(&name)).map_or(Ok(()), |error| Err(error.clone().into()))
    }

    /// Tells the assignment about the streams that have lost their recorders.
    fn report_detached(&mut self, part: usize) {
        for stream in self.streams.iter_mut().filter(|stream| stream.part == part && !stream.is_attached()) {
            if let Some(reader) = stream.reader.take() {
                self.readers[part].assignment.see_end(uptime_ms(), reader, Ending::Urgent);
            }
        }
    }

    /// Tells the assignment the result of an attempt to read a primary. An attempt can take over the stream
    /// of another primary. It can also end without an error and still leave its own primary without a stream.
    fn report_attempt(&mut self, part: usize, reader: ReaderId, address: &Address, failure: Option<Error>) {
        self.report_detached(part);
        let PartReaders { assignment, failures } = &mut self.readers[part];
        match self.streams.iter_mut().find(|stream| stream.part == part && stream.is_at(address)) {
            Some(stream) => {
                if let Some(earlier) = stream.reader.replace(reader) {
                    assignment.see_end(uptime_ms(), earlier, Ending::Urgent);
                }
                assignment.see_start(uptime_ms(), reader);
            }
            None => assignment.see_end(uptime_ms(), reader, Ending::Usual),
        }
        match failure {
            Some(error) => failures.insert(address.to_string(), error),
            None => failures.remove(&address.to_string()),
        };
    }

    /// Reads a primary that no stream is attached to. It gets a stream, unless new snapshots are needed.
    fn read(&mut self, part: usize, primary: &Primary, is_overdue: bool, mailbox: &Mailbox) -> Flow {
        let address = &primary.address;
        let access = &self.parts[part].servers.access;
        let read = || {
            let status = Probe::open(access, address, primary.slots.is_some())?.read()?;
            if status.obstacle().is_none() {
                primary.election.require_end(&status, access)?;
            }
            Outcome::Ok(status)
        };
        let status = read().map_err(|error| error.reworded(|reason| unreadable(address, reason)))?;
        let reading = Reading::of(status, address);
        if let Some(reason) = reading.obstacle {
            return Err(ErrorKind::Server.error(unreadable(address, reason)).into());
        }
        self.attach(part, primary, reading, is_overdue, mailbox)
    }

    fn attach(
        &mut self,
        part: usize,
        primary: &Primary,
        mut reading: Reading,
        is_overdue: bool,
        mailbox: &Mailbox,
    ) -> Flow {
        let address = &primary.address;
        let access = Arc::clone(&self.parts[part].servers.access);
        let own_id = reading.entry.replication_id.clone();
        let is_its = |stream: &SourceStream| match stream.id() {
            _ if stream.part != part || stream.has_ended() => false,
            id if id == own_id => !stream.is_attached(),
            id => serves(primary) && id == reading.parent.0,
        };
        let Some(index) = self.streams.iter().position(is_its) else {
            return match (serves(primary), reading.entry.keys) {
                (false, 0) => self.add_stream(part, primary, mailbox),
                (false, _) => Ok(()),
                (true, _) if is_overdue => {
                    Err(Halt::Lost(format!("{address} has a stream that the copy does not know")))
                }
                (true, _) => {
                    Err(ErrorKind::Server.error(unreadable(address, "it has another stream")).into())
                }
            };
        };
        let stream = &mut self.streams[index];
        stream.detach();
        // The same ID has a lower offset after the rollback of a virtual machine.
        let is_same = stream.id() == own_id;
        let offset = stream.spool.end().min(if is_same { reading.entry.offset } else { reading.parent.1 });
        self.pending.retain(|round| round.entries.get(index).is_none_or(|entry| entry.offset <= offset));
        mailbox.send_cut(index, offset);
        stream.spool.cut(offset);
        let resume_point = ResumePoint { replication_id: stream.id().to_owned(), offset };
        let mut recorder = Recorder::start(&access, address, StreamRequest::Continue(resume_point))?;
        let start = recorder.await_start()?;
        if start.origin.is_some() {
            let cause = match reading.entry.process.replaces(stream.last.entry.process) {
                true => " from before a restart or a failover",
                false => ". A larger repl-backlog-size avoids that",
            };
            return Err(Halt::Lost(format!("the backlog of {address} lacks changes{cause}")));
        }
        if stream.needs_marks && !start.is_marked {
            return Err(Halt::Lost(format!("{address} runs another program than the primary before it")));
        }
        recorder.record_into(&stream.spool);
        reading.entry.replication_id = start.replication_id.unwrap_or(own_id);
        stream.attach(address, recorder, reading);
        Ok(())
    }

    /// Begins the stream of a new shard, which must not have got slots yet.
    fn add_stream(&mut self, part: usize, primary: &Primary, mailbox: &Mailbox) -> Flow {
        let access = &self.parts[part].servers.access;
        let mut recorder = Recorder::start(access, &primary.address, StreamRequest::Empty)?;
        let start = recorder.await_start()?;
        let mut probe = Probe::open(access, &primary.address, true)?;
        let is_importing = !start.is_marked && probe.moves_whole_slots()?;
        let reading = Reading::of(probe.read()?, &primary.address);
        if is_importing || reading.has_open_slots() || !reading.entry.own.is_empty() {
            return Err(ErrorKind::Server.error(format!("{} has just got slots.", primary.address)).into());
        }
        let position = StreamPosition {
            part,
            replication_id: start.replication_id.unwrap_or_default(),
            is_of_cluster: true,
            offset: start.origin.unwrap_or(0),
            counted: Counted { marked: start.is_marked.then(Holding::default), ..Counted::default() },
            ..StreamPosition::default()
        };
        let mut stream = SourceStream::new(&position, &self.directory);
        recorder.record_into(&stream.spool);
        stream.attach(&primary.address, recorder, Reading { entry: stream.last.entry.clone(), ..reading });
        mailbox.open().streams.push((position, Arc::clone(&stream.spool)));
        self.streams.push(stream);
        Ok(())
    }

    /// Checks that the attached streams have all changes of the source, and ends the others.
    fn check_streams(&mut self) -> Flow {
        let attached = || self.streams.iter().filter(|stream| stream.is_attached());
        let missing =
            attached().fold(self.slots.clone(), |missing, stream| missing.minus(&stream.last.entry.own));
        let is_known = |id: &String| attached().any(|stream| stream.last.node_id == *id);
        let has_gap = self.streams.iter().any(|stream| !stream.is_of_cluster && !stream.is_attached());
        if has_gap
            || !missing.is_empty()
            || !attached().flat_map(|stream| &stream.last.receiving_nodes).all(is_known)
        {
            return Err(ErrorKind::Server
                .error("A shard of the source has no primary that can be read.")
                .into());
        }
        for (index, stream) in self
            .streams
            .iter_mut()
            .enumerate()
            .filter(|(_, stream)| !stream.is_attached() && !stream.has_ended())
        {
            if !stream.end(&self.parts[stream.part].servers.access) {
                return Err(Halt::Lost(
                    "a shard has left the source with changes that were not read".to_owned(),
                ));
            }
            self.pending.retain(|round| {
                round.entries.get(index).is_none_or(|entry| entry.offset <= stream.spool.end())
            });
        }
        Ok(())
    }

    fn send_rounds(&mut self, mailbox: &Mailbox) {
        let is_ready = |round: &mut Round| {
            self.streams.iter().zip(&round.entries).all(|(stream, entry)| stream.has(entry.offset))
        };
        while !self.streams.iter().any(SourceStream::is_held)
            && let Some(round) = self.pending.pop_front_if(is_ready)
        {
            mailbox.send_round(round);
        }
    }

    /// Whether a node knows another number of primaries than the last survey.
    fn is_outdated(&self, part: &Part) -> bool {
        let count = part.view().map_or(0, |view| view.primaries.len());
        self.streams
            .iter()
            .any(|stream| stream.is_of_cluster && stream.is_attached() && stream.last.primaries != count)
    }
}

fn unreadable(address: &Address, reason: &str) -> String {
    format!("Cannot read {address}: {}.", reason.trim_end_matches('.'))
}

fn serves(primary: &Primary) -> bool {
    primary.slots.as_ref().is_none_or(|slots| !slots.is_empty())
}

impl Part {
    fn start(servers: &Servers) -> Outcome<Arc<Self>> {
        let part = Arc::new(Self {
            servers: servers.clone(),
            view: Mutex::new(None),
            is_changing: AtomicBool::new(false),
        });
        let own = Arc::downgrade(&part);
        let mut surveyor = Surveyor::without_settings(servers.clone());
        spawn("survey", move || {
            let mut calm_steps = CALM_SURVEY_STEPS;
            while let Some(part) = own.upgrade() {
                calm_steps += 1;
                if calm_steps >= CALM_SURVEY_STEPS || part.is_changing.load(Ordering::Relaxed) {
                    let view = surveyor.survey();
                    let mut known = part.view.lock().unwrap_or_else(PoisonError::into_inner);
                    // The known primaries can still work while no Sentinel answers.
                    if view.is_ok() || !matches!(*known, Some(Ok(_))) {
                        *known = Some(view);
                    }
                    calm_steps = 0;
                }
                drop(part);
                std::thread::sleep(SURVEY_STEP);
            }
        })?;
        Ok(part)
    }

    fn view(&self) -> Outcome<SourceView> {
        let view = self.view.lock().unwrap_or_else(PoisonError::into_inner).clone();
        view.unwrap_or_else(|| {
            Err(ErrorKind::Server.error(format!("{} has not answered yet.", self.servers.address)))
        })
    }
}
