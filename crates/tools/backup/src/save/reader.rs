//! The part of a backup that runs in the thread of a reader. The shared reader of `shoal-source` gets the
//! bytes, and `reports` interprets them. A snapshot goes to a local file, so the storage cannot slow the
//! reader.

use super::prober::{Reading, SteadyClock};
use super::reports::{ArrivedSnapshot, Continuation, DatedStream, Opening, Report, require_primary};
use super::sealing::Sealer;
use crate::Storage;
use shoal_client::{Address, Client, Timeouts};
use shoal_manager::Access;
use shoal_protocol::SlotRanges;
use shoal_source::election::Election;
use shoal_source::probe::myself_in;
use shoal_source::reader::{ANSWER_LIMIT, Reader, Recipient, Sink};
use shoal_source::tap::{Beginning, Download, Greeting, ResumePoint};
use shoal_source::{Error, ErrorKind, Outcome};
use shoal_stream::ReaderId;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// The time between two readings of the clock and the number of keys.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// A message from the thread of a reader to that of the recorder.
pub(super) enum Message {
    /// The primary can be read. The answer is the stream to continue.
    Greeted {
        reading: Box<Reading>,
        is_marked: bool,
        answer: SyncSender<Option<Continuation>>,
    },
    Snapshot(Box<ArrivedSnapshot>, File),
    Report(Report),
}

/// The slots that the cluster names for a primary. Its reader ends when the recorder drops them.
pub(super) type AssignedSlots = Mutex<Option<SlotRanges>>;

#[derive(Clone)]
pub(super) struct Reporter {
    pub id: ReaderId,
    pub address: Address,
    /// The node that the cluster expects at the address.
    pub node_id: Option<String>,
    pub election: Election,
    pub access: Arc<Access>,
    pub storage: Arc<Storage>,
    pub clock: SteadyClock,
    /// See [`Opening::usual_lead_ms`].
    pub usual_lead_ms: i64,
    pub assigned_slots: Weak<AssignedSlots>,
    pub messages: SyncSender<(ReaderId, Message)>,
}

/// Passes the bytes of a stream and the readings of its prober to a [`DatedStream`].
pub(super) struct DatingSink {
    reporter: Reporter,
    stream: DatedStream,
    readings: Receiver<Option<Reading>>,
}

impl Recipient for Reporter {
    type Handshake = Opening;
    type Sink = DatingSink;

    fn inspect(&self, client: &mut Client) -> Outcome<Opening> {
        let mut reading = Reading::take(client, self.clock)?;
        if self.node_id.is_some() && reading.status.obstacle().is_none() {
            reading.status.node = myself_in(&client.text(&["CLUSTER", "NODES"])?);
        }
        require_primary(&reading.status, self.node_id.as_deref())?;
        self.election.require_end(&reading.status, &self.access)?;
        Ok(Opening { reading, is_marked: false, usual_lead_ms: self.usual_lead_ms, continuation: None })
    }

    fn resume_point(&self, opening: &mut Opening, is_marked: bool) -> Outcome<Option<ResumePoint>> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.send(Message::Greeted { reading: Box::new(opening.reading.clone()), is_marked, answer })?;
        opening.is_marked = is_marked;
        opening.continuation = answered.recv().map_err(|_| not_needed())?;
        Ok(opening.resume_point())
    }

    fn begin(&self, opening: Opening, beginning: Beginning<'_>, _is_marked: bool) -> Outcome<DatingSink> {
        let stream = match beginning {
            Beginning::Continued(new_id) => {
                let (report, stream) = opening.continue_stream(new_id)?;
                self.report(report)?;
                stream
            }
            Beginning::Snapshot { replication_id, origin, download } => {
                self.report(opening.begin_snapshot(replication_id, origin))?;
                self.take_snapshot(download)?;
                opening.after_snapshot(origin)
            }
        };
        let prober = self.clone();
        let (sender, readings) = mpsc::sync_channel(1);
        shoal_source::spawn("prober", move || prober.probe(&sender, opening.reading.status.run_id()))?;
        Ok(DatingSink { reporter: self.clone(), stream, readings })
    }

    fn end(&self, error: Error) {
        // The recorder may have ended.
        _ = self.report(Report::Ended(error));
    }
}

impl Reporter {
    /// Starts a reader. The primary writes marks for `lease_s` after the end of that reader.
    pub fn start(self, lease_s: u64) -> Outcome {
        let greeting = Greeting { name: "shoal-backup", lease_s, is_urgent: false };
        Reader { access: Arc::clone(&self.access), address: self.address.clone(), greeting }.start(self)
    }

    /// Runs in a thread of its own, until the reader ends. The stream shows the failures of the server.
    fn probe(&self, readings: &SyncSender<Option<Reading>>, run_id: Option<&str>) {
        let mut client = None;
        loop {
            let taken = client.take().map_or_else(|| self.connect(), Ok).and_then(|mut connection| {
                let reading = Reading::take(&mut connection, self.clock)?;
                client = Some(connection);
                // Another process at this address says nothing about the stream.
                Ok((reading.status.run_id() == run_id).then_some(reading))
            });
            if readings.send(taken.ok().flatten()).is_err() {
                return;
            }
            std::thread::sleep(PROBE_TIME);
        }
    }

    fn connect(&self) -> Outcome<Client> {
        Ok(self.access.connect(&self.address, Timeouts::all(ANSWER_LIMIT))?)
    }

    fn take_snapshot(&self, download: Download<'_>) -> Outcome {
        let mut file = self.storage.spool_file()?;
        let mut sealer = Sealer::default();
        let received = download.save(&mut file, true, |piece| {
            sealer.feed(piece);
            // This ends a reader that is no longer needed.
            self.slots().map(drop)
        })?;
        let seal = sealer.finish(received.contents);
        file.write_all_at(&seal.end, seal.position).map_err(Error::of_spool)?;
        self.send(Message::Snapshot(Box::new(seal.snapshot), file))
    }

    /// Fails when the reader must end.
    fn slots(&self) -> Outcome<Option<SlotRanges>> {
        let assigned_slots = self.assigned_slots.upgrade().ok_or_else(not_needed)?;
        Ok(assigned_slots.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    fn report(&self, report: Report) -> Outcome {
        self.send(Message::Report(report))
    }

    fn send(&self, message: Message) -> Outcome {
        self.messages.send((self.id, message)).map_err(|_| not_needed())
    }
}

impl Sink for DatingSink {
    fn take(&mut self, bytes: &[u8]) -> Outcome {
        let Self { reporter, stream, readings } = self;
        let slots = reporter.slots()?;
        if let Some(report) = stream.take(bytes, reporter.clock.now_ms(), slots.as_ref())? {
            reporter.report(report)?;
        }
        let now_ms = reporter.clock.now_ms();
        if let Ok(Some(reading)) = readings.try_recv() {
            reporter.report(stream.see_reading(reading, now_ms))?;
        }
        stream.allow_shutdown(now_ms)
    }
}

fn not_needed() -> Error {
    ErrorKind::Interrupted.error("the reader is not needed")
}
