//! A thread that reads one primary as a replica would. It writes the snapshot to a local file, so the target cannot slow it.

use super::dating::{Beginning, Dating};
use super::placing::Placing;
use super::prober::{Reading, SteadyClock};
use crate::Target;
use crate::catalog::{Point, TimelineId};
use shoal_client::{Address, Client, Timeouts};
use shoal_manager::Access;
use shoal_protocol::SlotRanges;
use shoal_protocol::cluster_nodes::parse_nodes;
use shoal_protocol::info::{info_field, info_number};
use shoal_source::servers::replication_ids;
use shoal_source::tap::{self, Download, Greeting, LOOK_TIME, Received, Tap};
use shoal_source::{Error, ErrorKind, Outcome, fail};
use std::fs::File;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::Xxh3;

/// The time for a connection, and for each reply of the handshake.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The time between two readings of the clock and the number of keys.
const PROBE_TIME: Duration = Duration::from_millis(500);
/// The time for which a server without marks is read after it has begun to shut down. Its last changes need a later point.
const FAREWELL_TIME: Duration = Duration::from_millis(800);
/// The size from which bytes go to the recorder at once.
const PIECE_BYTES: usize = 256 * 1024;

pub(super) type ReaderId = u64;

pub(super) enum Report {
    /// The replication IDs of the primary. The answer is the stream to continue.
    Greeted {
        ids: Vec<String>,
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

#[derive(Clone)]
pub(super) struct Reader {
    pub id: ReaderId,
    pub address: Address,
    /// The node that the cluster expects at the address.
    pub node_id: Option<String>,
    pub access: Arc<Access>,
    pub target: Arc<Target>,
    /// The time for which the primary writes marks after the end of this reader.
    pub lease_s: u64,
    pub clock: SteadyClock,
    /// The lead of a clock that agrees with most others.
    pub usual_lead_ms: i64,
    pub assigned_slots: Weak<AssignedSlots>,
    pub reports: SyncSender<(ReaderId, Report)>,
}

impl Reader {
    pub fn run(self) {
        let Err(error) = self.read();
        // The recorder may have ended.
        _ = self.report(Report::Ended(error));
    }

    fn read(&self) -> Outcome<std::convert::Infallible> {
        let mut client = self.connect()?;
        let (reading, info) = Reading::take(&mut client, self.clock)?;
        if info_field(&info, "role").is_none_or(|role| role.trim() != "master") {
            fail!(Server: "it is not a primary");
        }
        let Some(keys) = reading.keys.filter(|_| !reading.is_shutting_down) else {
            fail!(Server: "it is loading its data, or shutting down")
        };
        self.check_node(&mut client)?;
        let tap = &mut Tap::greet(
            client,
            Greeting { name: "shoal-backup", lease_s: self.lease_s, is_urgent: false },
        )?;
        let is_marked = tap.is_marked();
        let ids = replication_ids(&info);
        let (answer, answered) = mpsc::sync_channel(1);
        let probe = reading.probe;
        self.report(Report::Greeted { ids, reading, is_marked, answer })?;
        let (offset, earlier) = self.synchronise(tap, answered.recv().map_err(|_| not_needed())?, keys)?;
        let (is_continued, is_cluster) = (earlier.is_some(), info_number(&info, "cluster_enabled") == 1);
        let placing = Placing::new(probe, self.usual_lead_ms, earlier);
        let dating = Dating::new(Beginning { offset, is_continued, is_cluster, is_marked }, placing);
        let (prober, (sender, readings)) = (self.clone(), mpsc::sync_channel(1));
        shoal_source::spawn("prober", move || prober.probe(&sender, info_field(&info, "run_id")))?;
        self.follow(tap, dating, &readings)
    }

    fn connect(&self) -> Outcome<Client> {
        Ok(self.access.connect(&self.address, Timeouts::all(ANSWER_LIMIT))?)
    }

    /// The cluster needs some time to notice that another node has the address of a primary.
    fn check_node(&self, client: &mut Client) -> Outcome {
        let Some(id) = &self.node_id else { return Ok(()) };
        let nodes = parse_nodes(&client.text(&["CLUSTER", "NODES"])?).unwrap_or_default();
        if !nodes.iter().any(|node| node.has_flag("myself") && node.id == *id) {
            fail!(Server: "another node than {id} has this address now");
        }
        Ok(())
    }

    /// Runs in a thread of its own, until the reader ends. The stream shows the failures of the server.
    fn probe(&self, readings: &SyncSender<Option<Reading>>, run_id: Option<&str>) {
        let mut client = None;
        loop {
            let taken = client.take().map_or_else(|| self.connect(), Ok).and_then(|mut connection| {
                let (reading, info) = Reading::take(&mut connection, self.clock)?;
                client = Some(connection);
                // Another process at this address says nothing about the stream.
                Ok((info_field(&info, "run_id") == run_id).then_some(reading))
            });
            if readings.send(taken.ok().flatten()).is_err() {
                return;
            }
            std::thread::sleep(PROBE_TIME);
        }
    }

    /// Returns the offset before the stream, and the last point of the timeline that it continues.
    fn synchronise(
        &self,
        tap: &mut Tap,
        wish: Option<Continuation>,
        keys: u64,
    ) -> Outcome<(u64, Option<(u64, i64)>)> {
        match (tap.synchronise(wish.as_ref().map(|wish| (wish.replication_id.as_str(), wish.offset)))?, wish)
        {
            (
                tap::Beginning::Continued(id),
                Some(Continuation { timeline, replication_id, offset, last }),
            ) => {
                self.report(Report::Continued {
                    timeline,
                    offset,
                    replication_id: id.unwrap_or(replication_id),
                })?;
                Ok((offset, Some(last)))
            }
            (tap::Beginning::Continued(_), None) => {
                unreachable!("the handshake continues only a stream that was asked for")
            }
            (tap::Beginning::Snapshot { replication_id, origin, download }, _) => {
                self.report(Report::Began { replication_id, origin, keys })?;
                self.take_snapshot(self.target.spool_file()?, download)?;
                Ok((origin, None))
            }
        }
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

    fn follow(
        &self,
        tap: &mut Tap,
        mut dating: Dating,
        readings: &Receiver<Option<Reading>>,
    ) -> Outcome<std::convert::Infallible> {
        let (mut buffer, mut bytes) = (vec![0; PIECE_BYTES], Vec::new());
        let (mut reported_at, mut shutdown_at) = (Instant::now(), None::<Instant>);
        loop {
            if let Ok(Some(reading)) = readings.try_recv() {
                dating.see_probe(reading.probe);
                let has_all =
                    reading.is_shutting_down && !tap.is_marked() && dating.offset() >= reading.probe.offset;
                shutdown_at = has_all.then(|| shutdown_at.unwrap_or_else(Instant::now));
                self.report(Report::Probed(reading))?;
            }
            // Redis waits for each replica that has not confirmed all, and this one never does.
            if shutdown_at.is_some_and(|at| at.elapsed() >= FAREWELL_TIME) {
                fail!(Server: "it is shutting down");
            }
            let count = tap.receive(&mut buffer)?;
            let slots = self.slots()?;
            if count > 0 {
                dating.see_arrival(self.clock.now_ms(), slots.as_ref());
                dating.feed(&buffer[..count], self.clock.now_ms())?;
                bytes.extend_from_slice(&buffer[..count]);
            }
            dating.see_clock(self.clock.now_ms(), slots.as_ref());
            let points = dating.take_points();
            if !points.is_empty()
                || bytes.len() >= PIECE_BYTES
                || !bytes.is_empty() && reported_at.elapsed() >= LOOK_TIME
            {
                let start = dating.offset() - bytes.len() as u64;
                self.report(Report::Stream {
                    start,
                    bytes: std::mem::take(&mut bytes),
                    points,
                    has_changes: dating.take_activity(),
                })?;
                reported_at = Instant::now();
            }
        }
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

fn not_needed() -> Error {
    ErrorKind::Interrupted.error("the reader is not needed")
}
