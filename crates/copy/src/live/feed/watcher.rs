//! A thread that keeps a recorder on each primary of the source, and makes the rounds.

use super::Mailbox;
use super::line::Line;
use super::reading::Reading;
use super::recorder::{Recorder, Wish};
use crate::live::batch::{Flow, Halt};
use crate::live::merge::{Round, queue_round};
use crate::live::position::{Counted, Place};
use crate::topology::Topology;
use shoal_client::Address;
use shoal_protocol::SlotRanges;
use shoal_source::probe::Probe;
use shoal_source::servers::{Primary, Servers, SourceView, Surveyor};
use shoal_source::slots::Holding;
use shoal_source::tap::ResumePoint;
use shoal_source::time::uptime_ms;
use shoal_source::{ErrorKind, Outcome, spawn};
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

/// The time between two rounds, usually and in a hurry.
const ROUND_TIME: Duration = Duration::from_millis(50);
const HURRIED_ROUND_TIME: Duration = Duration::from_millis(5);
/// The time between two surveys of a part while something changes, and the number of such steps otherwise.
const SURVEY_STEP: Duration = Duration::from_millis(100);
const CALM_SURVEY_STEPS: u32 = 10;
/// The time between two attempts to read a primary.
const RETRY_TIME: Duration = Duration::from_millis(100);
/// The time in which a primary with another stream may still give way to a replica with the known one.
const STRANGER_TIME: Duration = Duration::from_secs(5);

pub(super) struct Watcher {
    parts: Vec<Arc<Part>>,
    directory: PathBuf,
    lines: Vec<Line>,
    /// The slots that the primaries must have together.
    slots: SlotRanges,
    /// The rounds that wait for their bytes.
    pending: VecDeque<Round>,
    /// The primaries without a line, by their addresses.
    attempts: BTreeMap<String, Attempts>,
    mailbox: Weak<Mailbox>,
}

/// The attempts to read one primary.
struct Attempts {
    first: Instant,
    last: Instant,
    result: Outcome,
}

/// A thread of its own surveys each part, because a server that is cut off holds up a survey.
struct Part {
    servers: Servers,
    view: Mutex<Option<Outcome<SourceView>>>,
    is_changing: AtomicBool,
}

impl Watcher {
    pub fn new(
        topology: &Topology,
        directory: &Path,
        lines: Vec<Line>,
        mailbox: &Arc<Mailbox>,
    ) -> Outcome<Self> {
        let mut slots = SlotRanges::default();
        lines.iter().for_each(|line| slots.add(&line.last.entry.own));
        let parts = topology.parts.iter().map(Part::start).collect::<Outcome<_>>()?;
        let (pending, attempts) = Default::default();
        Ok(Self {
            parts,
            directory: directory.to_owned(),
            lines,
            slots,
            pending,
            attempts,
            mailbox: Arc::downgrade(mailbox),
        })
    }

    pub fn run(mut self) {
        while let Some(mailbox) = self.mailbox.upgrade() {
            let looked = self.look(&mailbox);
            let is_changing = looked.is_err() || self.lines.iter().any(Line::is_held);
            self.parts.iter().for_each(|part| {
                part.is_changing.store(is_changing || self.is_outdated(part), Ordering::Relaxed);
            });
            self.send_rounds(&mailbox);
            let mut mail = mailbox.open();
            match looked {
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

    fn look(&mut self, mailbox: &Mailbox) -> Flow {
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
        let asked =
            Vec::from_iter(self.lines.iter_mut().map(|line| line.ask(&self.parts[line.part].servers.access)));
        let answered = Vec::from_iter(self.lines.iter_mut().map(Line::answer));
        asked.into_iter().chain(answered).collect::<Outcome>()?;
        let complete = self.check_lines();
        if let Err(Halt::Failed(error)) = complete {
            return Err(trouble.unwrap_or(error).into());
        }
        complete?;
        let fingerprints =
            views.into_iter().map(|view| view.map(|view| view.fingerprint)).collect::<Outcome<_>>()?;
        let entries = self.lines.iter().map(|line| line.last.entry.clone()).collect();
        queue_round(&mut self.pending, Round { at_ms, entries, source: Arc::new(fingerprints) });
        Ok(())
    }

    /// Gives each primary of a view its line.
    fn follow(&mut self, part: usize, view: &SourceView, mailbox: &Mailbox) -> Flow {
        for line in self.lines.iter_mut().filter(|line| line.part == part) {
            if view.primaries.iter().all(|primary| !line.is_at(&primary.address)) {
                line.detach();
            }
        }
        let mut trouble = None;
        for primary in &view.primaries {
            let (name, now) = (primary.address.to_string(), Instant::now());
            if self.lines.iter().any(|line| line.part == part && line.is_at(&primary.address)) {
                self.attempts.remove(&name);
                continue;
            }
            let earlier =
                self.attempts.remove(&name).filter(|earlier| earlier.last.elapsed() < STRANGER_TIME);
            let attempts = match earlier {
                Some(earlier) if earlier.last.elapsed() < RETRY_TIME => earlier,
                earlier => {
                    let first = earlier.map_or(now, |earlier| earlier.first);
                    let result = match self.read(part, primary, first.elapsed() >= STRANGER_TIME, mailbox) {
                        Ok(()) => Ok(()),
                        Err(Halt::Failed(error)) => Err(error),
                        Err(halt) => return Err(halt),
                    };
                    Attempts { first, last: Instant::now(), result }
                }
            };
            trouble = trouble.or(attempts.result.clone().err());
            self.attempts.insert(name, attempts);
        }
        self.attempts.retain(|_, attempts| attempts.last.elapsed() < STRANGER_TIME);
        trouble.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Reads a primary without a line. It gets one, unless new snapshots are needed.
    fn read(&mut self, part: usize, primary: &Primary, is_overdue: bool, mailbox: &Mailbox) -> Flow {
        let (address, access) = (&primary.address, &self.parts[part].servers.access);
        let read = || Probe::open(access, address, primary.slots.is_some())?.read();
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
        let (address, access) = (&primary.address, Arc::clone(&self.parts[part].servers.access));
        let own_id = reading.entry.replication_id.clone();
        let is_its = |line: &Line| match line.id() {
            _ if line.part != part || line.has_ended() => false,
            id if id == own_id => !line.is_attached(),
            id => serves(primary) && id == reading.parent.0,
        };
        let Some(index) = self.lines.iter().position(is_its) else {
            return match (serves(primary), reading.entry.keys) {
                (false, 0) => self.add_line(part, primary, mailbox),
                (false, _) => Ok(()),
                (true, _) if is_overdue => {
                    Err(Halt::Lost(format!("{address} has a stream that the copy does not know")))
                }
                (true, _) => {
                    Err(ErrorKind::Server.error(unreadable(address, "it has another stream")).into())
                }
            };
        };
        let line = &mut self.lines[index];
        line.detach();
        // The same ID has a lower offset after the rollback of a virtual machine.
        let is_same = line.id() == own_id;
        let offset = line.spool.end().min(if is_same { reading.entry.offset } else { reading.parent.1 });
        self.pending.retain(|round| round.entries.get(index).is_none_or(|entry| entry.offset <= offset));
        mailbox.send_cut(index, offset);
        line.spool.cut(offset);
        let resume_point = ResumePoint { replication_id: line.id().to_owned(), offset };
        let mut recorder = Recorder::start(&access, address, Wish::Continue(resume_point))?;
        let start = recorder.await_start()?;
        if start.origin.is_some() {
            let cause = match reading.entry.process.replaces(line.last.entry.process) {
                true => " from before a restart or a failover",
                false => ". A larger repl-backlog-size avoids that",
            };
            return Err(Halt::Lost(format!("the backlog of {address} lacks changes{cause}")));
        }
        if line.needs_marks && !start.is_marked {
            return Err(Halt::Lost(format!("{address} runs another program than the primary before it")));
        }
        recorder.record_into(&line.spool);
        reading.entry.replication_id = start.replication_id.unwrap_or(own_id);
        line.attach(address, recorder, reading);
        Ok(())
    }

    /// Begins the stream of a new shard, which must not have got slots yet.
    fn add_line(&mut self, part: usize, primary: &Primary, mailbox: &Mailbox) -> Flow {
        let access = &self.parts[part].servers.access;
        let mut recorder = Recorder::start(access, &primary.address, Wish::Empty)?;
        let start = recorder.await_start()?;
        let mut probe = Probe::open(access, &primary.address, true)?;
        let is_importing = !start.is_marked && probe.moves_whole_slots()?;
        let reading = Reading::of(probe.read()?, &primary.address);
        if is_importing || reading.has_open_slots() || !reading.entry.own.is_empty() {
            return Err(ErrorKind::Server.error(format!("{} has just got slots.", primary.address)).into());
        }
        let place = Place {
            part,
            replication_id: start.replication_id.unwrap_or_default(),
            is_of_cluster: true,
            offset: start.origin.unwrap_or(0),
            counted: Counted { marked: start.is_marked.then(Holding::default), ..Counted::default() },
            ..Place::default()
        };
        let mut line = Line::new(&place, &self.directory);
        recorder.record_into(&line.spool);
        line.attach(&primary.address, recorder, Reading { entry: line.last.entry.clone(), ..reading });
        mailbox.open().streams.push((place, Arc::clone(&line.spool)));
        self.lines.push(line);
        Ok(())
    }

    /// Checks that the attached lines have all changes of the source, and ends the others.
    fn check_lines(&mut self) -> Flow {
        let attached = || self.lines.iter().filter(|line| line.is_attached());
        let missing =
            attached().fold(self.slots.clone(), |missing, line| missing.minus(&line.last.entry.own));
        let is_known = |id: &String| attached().any(|line| line.last.node_id == *id);
        let has_gap = self.lines.iter().any(|line| !line.is_of_cluster && !line.is_attached());
        if has_gap || !missing.is_empty() || !attached().flat_map(|line| &line.last.targets).all(is_known) {
            return Err(ErrorKind::Server
                .error("A shard of the source has no primary that can be read.")
                .into());
        }
        for (index, line) in
            self.lines.iter_mut().enumerate().filter(|(_, line)| !line.is_attached() && !line.has_ended())
        {
            if !line.end(&self.parts[line.part].servers.access) {
                return Err(Halt::Lost(
                    "a shard has left the source with changes that were not read".to_owned(),
                ));
            }
            self.pending.retain(|round| {
                round.entries.get(index).is_none_or(|entry| entry.offset <= line.spool.end())
            });
        }
        Ok(())
    }

    fn send_rounds(&mut self, mailbox: &Mailbox) {
        let is_ready = |round: &mut Round| {
            self.lines.iter().zip(&round.entries).all(|(line, entry)| line.has(entry.offset))
        };
        while !self.lines.iter().any(Line::is_held)
            && let Some(round) = self.pending.pop_front_if(is_ready)
        {
            mailbox.send_round(round);
        }
    }

    /// Whether a node knows another number of primaries than the last survey.
    fn is_outdated(&self, part: &Part) -> bool {
        let count = part.view().map_or(0, |view| view.primaries.len());
        self.lines.iter().any(|line| line.is_of_cluster && line.is_attached() && line.last.primaries != count)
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
        let (own, mut surveyor) = (Arc::downgrade(&part), Surveyor::without_settings(servers.clone()));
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
