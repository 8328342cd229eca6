//! Turns the events of one reader into reports for the recorder. It gets the steady time as an argument, so
//! a thread of `reader` and a simulation can both drive it.
//!
//! ```text
//!  Opening ─┬─ continue_stream ───────────────────┬─▶ DatedStream
//!           └─ begin_snapshot ─▶ after_snapshot ──┘
//! ```

use super::dating::{Beginning, Dating};
use super::id_change::{IdChange, Piece};
use super::placing::Placing;
use super::prober::Reading;
use crate::catalog::TimelineId;
use shoal_protocol::SlotRanges;
use shoal_replication::ReplicationId;
use shoal_source::probe::Status;
use shoal_source::reader::PIECE_BYTES;
use shoal_source::slots::Holding;
use shoal_source::tap::{Contents, ResumePoint};
use shoal_source::{Error, Outcome, fail};

/// The longest time for which bytes without a point wait for their report.
const REPORT_MS: u64 = 50;
/// The time for which a server without marks is read after it has begun to shut down. Its last changes need
/// a later point.
const FAREWELL_MS: u64 = 800;

pub(super) enum Report {
    Probed(Box<Reading>),
    Continued {
        timeline: TimelineId,
        offset: u64,
        replication_id: String,
        /// `None` if the ID has not changed, or the primary does not say where.
        id_change: Option<IdChange>,
    },
    /// A snapshot follows.
    Began {
        replication_id: String,
        origin: u64,
        keys: u64,
        /// The position at which the stream has got its ID, if the primary shows one.
        parent: Option<IdChange>,
        /// See [`crate::catalog::Timeline::named_holding`].
        named_holding: Option<Holding>,
    },
    Stream {
        piece: Piece,
        has_changes: bool,
    },
    Ended(Error),
}

/// A snapshot that has arrived whole, in the form in which it will be stored.
pub(super) struct ArrivedSnapshot {
    pub bytes: u64,
    /// See [`crate::catalog::Snapshot::checksum`].
    pub checksum: u64,
    /// `None` if it cannot be parsed.
    pub contents: Option<Contents>,
}

/// The end of a timeline that a reader can continue.
pub(super) struct Continuation {
    pub timeline: TimelineId,
    pub replication_id: String,
    pub offset: u64,
    /// The time and the lead of the last point.
    pub last: (u64, i64),
}

/// A reader before its stream begins.
pub(super) struct Opening {
    pub reading: Reading,
    /// The primary puts marks into its stream.
    pub is_marked: bool,
    /// The lead of a clock that agrees with most others.
    pub usual_lead_ms: i64,
    /// The recorder's answer to the greeting.
    pub continuation: Option<Continuation>,
}

/// Gives a stream its points, and reports it in pieces.
pub(super) struct DatedStream {
    dating: Dating,
    is_marked: bool,
    /// The bytes since the last report. They are reported at once when they reach [`PIECE_BYTES`].
    bytes: Vec<u8>,
    reported_ms: u64,
    /// The time since which the stream has had all changes of a server that shuts down.
    shutdown_ms: Option<u64>,
}

/// Checks that a server can be read. `expected_id` is the node that the cluster names for its address.
///
/// # Errors
/// The server must not be read now.
pub(super) fn require_primary(status: &Status, expected_id: Option<&str>) -> Outcome {
    if !status.is_primary {
        fail!(Server: "it is not a primary");
    }
    if status.is_loading || status.is_shutting_down {
        fail!(Server: "it is loading its data, or shutting down");
    }
    // The cluster needs some time to notice that another node has the address of a primary.
    if let Some(id) = expected_id
        && status.node.id != id
    {
        fail!(Server: "another node than {id} has this address now");
    }
    Ok(())
}

impl Opening {
    /// The arguments for PSYNC. `None` asks for a snapshot.
    pub fn resume_point(&self) -> Option<ResumePoint> {
        let Continuation { replication_id, offset, .. } = self.continuation.as_ref()?;
        Some(ResumePoint { replication_id: replication_id.clone(), offset: *offset })
    }

    /// The primary has accepted the resume point. `new_id` is the ID of its stream, if it has sent one.
    ///
    /// # Errors
    /// The reader has asked for a snapshot.
    pub fn continue_stream(&self, new_id: Option<String>) -> Outcome<(Report, DatedStream)> {
        let Some(Continuation { timeline, replication_id, offset, last }) = &self.continuation else {
            fail!(Server: "it continues a stream instead of sending a snapshot")
        };
        let new_id = new_id.unwrap_or_else(|| replication_id.clone());
        let id_change = self.id_change_between(replication_id, &new_id);
        let report =
            Report::Continued { timeline: *timeline, offset: *offset, replication_id: new_id, id_change };
        Ok((report, self.stream(*offset, Some(*last))))
    }

    fn id_change_between(&self, old_id: &str, new_id: &str) -> Option<IdChange> {
        let status = &self.reading.status;
        let (parent_id, offset) = &status.parent;
        let has_parent =
            ReplicationId::parse(parent_id.as_bytes()).is_some_and(|id| id != ReplicationId::NONE);
        if !has_parent || parent_id != old_id || status.replication_id != new_id {
            return None;
        }
        Some(IdChange { parent_id: parent_id.clone(), offset: *offset })
    }

    /// The primary has announced a snapshot at the offset `origin`.
    pub fn begin_snapshot(&self, replication_id: String, origin: u64) -> Report {
        let status = &self.reading.status;
        let parent = self.id_change_between(&status.parent.0, &replication_id);
        let node = &status.node;
        let named_holding = (!self.is_marked && !node.id.is_empty()).then(|| Holding {
            own: node.slots.iter().copied().collect(),
            importing: node.importing.keys().copied().collect(),
            migrating: node.migrating.keys().copied().collect(),
        });
        Report::Began { replication_id, origin, keys: status.keys, parent, named_holding }
    }

    pub fn after_snapshot(&self, origin: u64) -> DatedStream {
        self.stream(origin, None)
    }

    /// `earlier` is the [`Continuation::last`] of a timeline that continues.
    fn stream(&self, offset: u64, earlier: Option<(u64, i64)>) -> DatedStream {
        let Self { reading, is_marked, usual_lead_ms, .. } = self;
        let beginning = Beginning {
            offset,
            is_continued: earlier.is_some(),
            is_cluster: reading.status.is_cluster,
            is_marked: *is_marked,
        };
        DatedStream {
            dating: Dating::new(beginning, Placing::new(reading.probe, *usual_lead_ms, earlier)),
            is_marked: *is_marked,
            bytes: Vec::new(),
            reported_ms: reading.probe.at_ms,
            shutdown_ms: None,
        }
    }
}

impl DatedStream {
    /// Takes the bytes that have just arrived, possibly none. `slots` are those that the cluster names for
    /// the primary.
    ///
    /// # Errors
    /// The reader must end.
    pub fn take(&mut self, bytes: &[u8], now_ms: u64, slots: Option<&SlotRanges>) -> Outcome<Option<Report>> {
        if !bytes.is_empty() {
            self.dating.see_arrival(now_ms, slots);
            self.dating.feed(bytes, now_ms)?;
            self.bytes.extend_from_slice(bytes);
        }
        self.dating.see_clock(now_ms, slots);
        let points = self.dating.take_points();
        let has_waited = !self.bytes.is_empty() && now_ms >= self.reported_ms + REPORT_MS;
        if points.is_empty() && self.bytes.len() < PIECE_BYTES && !has_waited {
            return Ok(None);
        }
        self.reported_ms = now_ms;
        let start = self.dating.offset() - self.bytes.len() as u64;
        let piece = Piece { start, bytes: std::mem::take(&mut self.bytes), points };
        Ok(Some(Report::Stream { piece, has_changes: self.dating.take_activity() }))
    }

    /// Takes a reading of the process that sends this stream.
    pub fn see_reading(&mut self, reading: Reading, now_ms: u64) -> Report {
        self.dating.see_probe(reading.probe);
        let has_all = reading.status.is_shutting_down
            && !self.is_marked
            && self.dating.offset() >= reading.probe.offset;
        self.shutdown_ms = has_all.then(|| self.shutdown_ms.unwrap_or(now_ms));
        Report::Probed(Box::new(reading))
    }

    /// A Redis that shuts down waits for each replica that has not confirmed everything, and a backup never
    /// confirms anything.
    ///
    /// # Errors
    /// The reader must end, so that the server can stop.
    pub fn allow_shutdown(&self, now_ms: u64) -> Outcome {
        if self.shutdown_ms.is_some_and(|shutdown_ms| now_ms >= shutdown_ms + FAREWELL_MS) {
            fail!(Server: "it is shutting down");
        }
        Ok(())
    }
}
