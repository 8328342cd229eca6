//! Dates the stream of one primary, and reports it to the recorder. The shared reader of `shoal-source` gets
//! the bytes. The snapshot goes to a local file, so the target cannot slow the reader.

use super::dating::{Beginning, Dating};
use super::placing::Placing;
use super::prober::{Reading, SteadyClock};
use crate::Target;
use crate::catalog::{Point, TimelineId};
use shoal_client::{Address, Client, Timeouts};
use shoal_manager::Access;
use shoal_protocol::SlotRanges;
use shoal_source::probe::myself_in;
use shoal_source::reader::{ANSWER_LIMIT, PIECE_BYTES, Reader, Recipient, Sink};
use shoal_source::tap::{self, Download, Greeting, LOOK_TIME, Received, ResumePoint};
use shoal_source::{Error, ErrorKind, Outcome, fail};
use shoal_stream::ReaderId;
use std::fs::File;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::Xxh3;

/// The time between two readings of the clock and the number of keys.
const PROBE_TIME: Duration = Duration::from_millis(500);
/// The time for which a server without marks is read after it has begun to shut down. Its last changes need a later point.
const FAREWELL_TIME: Duration = Duration::from_millis(800);

pub(super) enum Report {
    /// The primary can be read. The answer is the stream to continue.
    Greeted {
        reading: Reading,
        is_marked: bool,
        answer: SyncSender<Option<Continuation>>,
    },
    Probed(Reading),
    Continued {
        timeline: TimelineId,
        offset: u64,
        replication_id: String,
    },
    /// A snapshot follows.
    Began {
        replication_id: String,
        origin: u64,
        keys: u64,
    },
    Snapshot {
        file: File,
        received: Received,
        checksum: u64,
    },
    Stream {
        start: u64,
        bytes: Vec<u8>,
        points: Vec<Point>,
        has_changes: bool,
    },
    Ended(Error),
}

pub(super) struct Continuation {
    pub timeline: TimelineId,
    pub replication_id: String,
    pub offset: u64,
    /// The time and the lead of the last point.
    pub last: (u64, i64),
}

/// The slots that the cluster names for a primary. Its reader ends when the recorder drops them.
pub(super) type AssignedSlots = Mutex<Option<SlotRanges>>;

/// The part of a backup that runs in the thread of a reader.
#[derive(Clone)]
pub(super) struct Reporter {
    pub id: ReaderId,
    pub address: Address,
    /// The node that the cluster expects at the address.
    pub node_id: Option<String>,
    pub access: Arc<Access>,
    pub target: Arc<Target>,
    pub clock: SteadyClock,
    /// The lead of a clock that agrees with most others.
    pub usual_lead_ms: i64,
    pub assigned_slots: Weak<AssignedSlots>,
    pub reports: SyncSender<(ReaderId, Report)>,
}

/// The facts from the time before the stream.
pub(super) struct Handshake {
    reading: Reading,
    continuation: Option<Continuation>,
}

/// Gives a stream its points, and reports it in pieces.
pub(super) struct DatingSink {
    reporter: Reporter,
    dating: Dating,
    is_marked: bool,
    readings: Receiver<Option<Reading>>,
    /// The bytes since the last report. They go to the recorder at once when they reach [`PIECE_BYTES`].
    bytes: Vec<u8>,
    reported_at: Instant,
    /// The time since which the stream has had all changes of a server that shuts down.
    shutdown_at: Option<Instant>,
}

impl Recipient for Reporter {
    type Handshake = Handshake;
    type Sink = DatingSink;

    fn inspect(&self, client: &mut Client) -> Outcome<Handshake> {
        let reading = Reading::take(client, self.clock)?;
        if !reading.status.is_primary {
            fail!(Server: "it is not a primary");
        }
        if reading.status.is_loading || reading.status.is_shutting_down {
            fail!(Server: "it is loading its data, or shutting down");
        }
        // The cluster needs some time to notice that another node has the address of a primary.
        if let Some(id) = &self.node_id
            && myself_in(&client.text(&["CLUSTER", "NODES"])?).id != *id
        {
            fail!(Server: "another node than {id} has this address now");
        }
        Ok(Handshake { reading, continuation: None })
    }

    fn resume_point(&self, handshake: &mut Handshake, is_marked: bool) -> Outcome<Option<ResumePoint>> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.report(Report::Greeted { reading: handshake.reading.clone(), is_marked, answer })?;
        handshake.continuation = answered.recv().map_err(|_| not_needed())?;
        Ok(handshake.continuation.as_ref().map(|continuation| ResumePoint {
            replication_id: continuation.replication_id.clone(),
            offset: continuation.offset,
        }))
    }

    fn begin(
        &self,
        handshake: Handshake,
        beginning: tap::Beginning<'_>,
        is_marked: bool,
    ) -> Outcome<DatingSink> {
        let Reading { probe, status } = handshake.reading;
        let (offset, earlier) = match (beginning, handshake.continuation) {
            (
                tap::Beginning::Continued(id),
                Some(Continuation { timeline, replication_id, offset, last }),
            ) => {
                self.report(Report::Continued {
                    timeline,
                    offset,
                    replication_id: id.unwrap_or(replication_id),
                })?;
                (offset, Some(last))
            }
            (tap::Beginning::Continued(_), None) => {
                unreachable!("the handshake continues only a stream that was asked for")
            }
            (tap::Beginning::Snapshot { replication_id, origin, download }, _) => {
                self.report(Report::Began { replication_id, origin, keys: status.keys })?;
                self.take_snapshot(self.target.spool_file()?, download)?;
                (origin, None)
            }
        };
        let beginning =
            Beginning { offset, is_continued: earlier.is_some(), is_cluster: status.is_cluster, is_marked };
        let dating = Dating::new(beginning, Placing::new(probe, self.usual_lead_ms, earlier));
        let prober = self.clone();
        let (sender, readings) = mpsc::sync_channel(1);
        shoal_source::spawn("prober", move || prober.probe(&sender, status.run_id()))?;
        Ok(DatingSink {
            reporter: self.clone(),
            dating,
            is_marked,
            readings,
            bytes: Vec::new(),
            reported_at: Instant::now(),
            shutdown_at: None,
        })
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

    fn take_snapshot(&self, mut file: File, download: Download<'_>) -> Outcome {
        let mut checksum = Xxh3::new();
        let received = download.save(&mut file, true, |piece| {
            checksum.update(piece);
            // This ends a reader that is no longer needed.
            self.slots().map(drop)
        })?;
        self.report(Report::Snapshot { file, received, checksum: checksum.digest() })
    }

    /// Fails when the reader must end.
    fn slots(&self) -> Outcome<Option<SlotRanges>> {
        let assigned_slots = self.assigned_slots.upgrade().ok_or_else(not_needed)?;
        Ok(assigned_slots.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    fn report(&self, report: Report) -> Outcome {
        self.reports.send((self.id, report)).map_err(|_| not_needed())
    }
}

impl Sink for DatingSink {
    fn take(&mut self, bytes: &[u8]) -> Outcome {
        let slots = self.reporter.slots()?;
        let clock = self.reporter.clock;
        if !bytes.is_empty() {
            self.dating.see_arrival(clock.now_ms(), slots.as_ref());
            self.dating.feed(bytes, clock.now_ms())?;
            self.bytes.extend_from_slice(bytes);
        }
        self.dating.see_clock(clock.now_ms(), slots.as_ref());
        self.report_stream()?;
        self.take_reading()
    }
}

impl DatingSink {
    fn report_stream(&mut self) -> Outcome {
        let points = self.dating.take_points();
        let is_due = !points.is_empty()
            || self.bytes.len() >= PIECE_BYTES
            || !self.bytes.is_empty() && self.reported_at.elapsed() >= LOOK_TIME;
        if is_due {
            self.reporter.report(Report::Stream {
                start: self.dating.offset() - self.bytes.len() as u64,
                bytes: std::mem::take(&mut self.bytes),
                points,
                has_changes: self.dating.take_activity(),
            })?;
            self.reported_at = Instant::now();
        }
        Ok(())
    }

    fn take_reading(&mut self) -> Outcome {
        if let Ok(Some(reading)) = self.readings.try_recv() {
            self.dating.see_probe(reading.probe);
            let has_all = reading.status.is_shutting_down
                && !self.is_marked
                && self.dating.offset() >= reading.probe.offset;
            self.shutdown_at = has_all.then(|| self.shutdown_at.unwrap_or_else(Instant::now));
            self.reporter.report(Report::Probed(reading))?;
        }
        // Redis waits for each replica that has not confirmed all, and this one never does.
        if self.shutdown_at.is_some_and(|at| at.elapsed() >= FAREWELL_TIME) {
            fail!(Server: "it is shutting down");
        }
        Ok(())
    }
}

fn not_needed() -> Error {
    ErrorKind::Interrupted.error("the reader is not needed")
}
