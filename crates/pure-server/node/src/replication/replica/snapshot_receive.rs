//! Receives a snapshot from the primary and loads it.
//!
//! ```text
//!                    ┌ beside the old data ─────────────────────────┐
//! bytes ── framing ──┤                                              ├──▶ the new data
//!                    └ into a file ─▶ old data dropped ─▶ file read ┘
//! ```
//!
//! A snapshot can be loaded in memory next to the old dataset. It replaces the old dataset when it is
//! complete, and is discarded if the link breaks. This needs memory for both datasets. So with
//! `repl-diskless-load disabled`, the snapshot goes through a file if there is an old dataset.
//!
//! | `repl-diskless-load` | old data | clients meanwhile | after a failure |
//! |---|---|---|---|
//! | `disabled` | some | see the old data, then `-LOADING` | old data; new data if the file was complete |
//! | `disabled` | none | see no data | no data |
//! | `on-empty-db` | some | as `disabled` | as `disabled` |
//! | `on-empty-db` | none | `-LOADING` | no data |
//! | `swapdb` | another ID | `-LOADING` | old data |
//! | `swapdb` | the same ID | see the old data | old data |
//!
//! `swapdb` acts as `disabled` if the disk tier has no room for a second dataset.
//!
//! The complete file replaces the snapshot file, so a restart finds it.

use super::gate::{Clearance, Keeper, Passage};
use super::snapshot_check::SnapshotCheck;
use crate::base::{Base, Below, Event};
use crate::host::Host;
use shoal_config::DisklessLoad;
use shoal_formats::rdb::LINEAGE_AUX;
use shoal_replication::{
    CHANGED_KEYS_AUX, ChangedKeys, Framing, Lineage, Permit, Received, ReplicationId, Transfer,
};
use shoal_state_machine::Now;
use shoal_store::snapshot::{LoadOptions, Loader};
use shoal_store::{Keyspace, snapshot};
use std::fmt::Write as _;

/// The number of bytes that are loaded from a file at once.
/// This takes one or two milliseconds, during which clients wait.
const FILE_PIECE_BYTES: usize = 256 * 1024;

/// The effect of loading on clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoadKind {
    /// Clients use the old dataset and notice nothing.
    Hidden,
    /// The node has no dataset. Commands get `-LOADING`.
    Blocking,
    /// Clients use the old dataset, which has the same history.
    /// Commands that would disturb loading get `-LOADING`.
    Async,
}

/// A snapshot that is being received or loaded.
#[derive(Debug)]
pub(crate) struct SnapshotReceiver {
    /// The replication ID of the stream, and the offset of the last byte before it.
    /// `None` if the primary does not support offsets.
    pub origin: Option<(ReplicationId, u64)>,
    transfer: Transfer,
    sink: Sink,
    kind: LoadKind,
    /// The start of the transfer.
    pub began: Now,
    /// The size, if it is known.
    pub total_bytes: Option<u64>,
    /// The number of received bytes.
    pub read_bytes: u64,
    /// The value of `key-load-delay`.
    key_delay_us: i32,
    /// `None` until all bytes have arrived.
    passage: Option<Passage>,
}

/// The destination of the received bytes.
#[derive(Debug)]
enum Sink {
    /// The bytes are loaded as they arrive.
    Beside(Box<Loading>),
    /// The bytes are checked and written to a file.
    File(Box<SnapshotCheck>),
    /// The file is complete and is being loaded. The number is the offset of the next byte to read.
    FromFile(Box<Loading>, u64),
}

/// The progress of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::replication) enum Arrival {
    /// There are more bytes to receive or to load.
    Incomplete,
    /// All bytes have arrived. The caller drops the old dataset, and continues with
    /// [`SnapshotReceiver::load_piece`].
    InFile,
    /// The snapshot is loaded. [`SnapshotReceiver::finish`] returns the dataset.
    Loaded,
}

/// The effect of a new snapshot on clients. `None` if the snapshot goes to a file.
fn kind_of(base: &Base, origin: Option<(ReplicationId, u64)>) -> Option<LoadKind> {
    let is_empty = base.keys().is_empty();
    let has_own_history = origin.is_some_and(|(id, _)| id == base.stream().id());
    let lacks_room = base.keys().tier_balance().is_some_and(|balance| !balance.has_room_for_copy());
    match base.config().repl_diskless_load {
        DisklessLoad::SwapDatabase if lacks_room => None,
        DisklessLoad::SwapDatabase if has_own_history => Some(LoadKind::Async),
        DisklessLoad::SwapDatabase => Some(LoadKind::Blocking),
        DisklessLoad::OnEmptyDatabase if is_empty => Some(LoadKind::Blocking),
        // Without an old dataset, a file would save no memory.
        DisklessLoad::Disabled if is_empty => Some(LoadKind::Hidden),
        DisklessLoad::OnEmptyDatabase | DisklessLoad::Disabled => None,
    }
}

/// Ends the current history, because the new data belongs to another one.
fn leave_history(base: &mut Base) {
    base.stream_mut().leave_history();
    base.stream_mut().lose_offset();
    base.stream_mut().lineage = Lineage::of_empty_server();
    base.raise(Event::HistoryChanged);
}

impl SnapshotReceiver {
    /// Appends the progress to INFO.
    pub fn info(&self, silent_s: u64, text: &mut String) {
        let total = self.total_bytes.unwrap_or(0);
        let read = self.read_bytes;
        let percent = if total > 0 { read as f64 / total as f64 * 100.0 } else { 0.0 };
        let _ = write!(
            text,
            "master_sync_total_bytes:{total}\r\nmaster_sync_read_bytes:{read}\r\nmaster_sync_left_bytes:{}\r\n\
             master_sync_perc:{percent:.2}\r\nmaster_sync_last_io_seconds_ago:{silent_s}\r\n",
            total.cast_signed() - read.cast_signed(),
        );
    }

    /// Begins to receive a snapshot, in the way that `repl-diskless-load` selects.
    ///
    /// # Errors
    /// Returns a text for the log if the file cannot be created.
    pub(super) fn begin(
        below: &mut Below<'_>,
        origin: Option<(ReplicationId, u64)>,
        framing: Framing,
    ) -> Result<Self, String> {
        let kind = kind_of(below, origin);
        let medium = if kind.is_some() { "parser" } else { "disk" };
        let (total_bytes, text) = match framing {
            Framing::Mark(_) => (
                None,
                format!("MASTER <-> REPLICA sync: receiving streamed RDB from master with EOF to {medium}"),
            ),
            Framing::Length(length) => {
                let text =
                    format!("MASTER <-> REPLICA sync: receiving {length} bytes from master to {medium}");
                (Some(length), text)
            }
        };
        below.notice(&text);
        let sink = match kind {
            Some(_) => Sink::Beside(Box::new(Loading::new(below))),
            None => {
                below.host.received_snapshot().begin().map_err(|reason| {
                    format!("Opening the temp file needed for MASTER <-> REPLICA synchronization: {reason}")
                })?;
                Sink::File(Box::new(SnapshotCheck::new(below.keys().database_count())))
            }
        };
        if kind.is_some_and(|kind| kind != LoadKind::Hidden) {
            if below.config().repl_diskless_load != DisklessLoad::SwapDatabase {
                leave_history(below);
            }
            below.notice("MASTER <-> REPLICA sync: Loading DB in memory");
        }
        Ok(Self {
            origin,
            transfer: Transfer::new(framing),
            sink,
            kind: kind.unwrap_or(LoadKind::Hidden),
            began: below.now,
            total_bytes,
            read_bytes: 0,
            key_delay_us: below.config().key_load_delay_us,
            passage: None,
        })
    }

    /// The effect on clients.
    pub fn kind(&self) -> LoadKind {
        if self.waiting_arrival().is_some() { LoadKind::Hidden } else { self.kind }
    }

    /// Whether all bytes have arrived.
    pub fn has_arrived(&self) -> bool {
        self.passage.is_some()
    }

    /// Whether the old data are gone, and the complete file is being loaded.
    pub fn is_loading_file(&self) -> bool {
        matches!(self.sink, Sink::FromFile(..))
    }

    /// The progress of a complete snapshot that waits while the old data are being saved.
    pub(super) fn waiting_arrival(&self) -> Option<Arrival> {
        let arrival = if matches!(self.sink, Sink::File(_)) { Arrival::InFile } else { Arrival::Loaded };
        matches!(self.passage, Some(Passage::Waiting(_))).then_some(arrival)
    }

    /// Asks for the permit to replace the old data, after all bytes have arrived. `origin` is the place of
    /// the snapshot in the stream. Returns false while these data are being saved.
    ///
    /// # Errors
    /// Returns a text for the log if the snapshot is incomplete, or if the old data must stay.
    pub(super) fn pass_gate(
        &mut self,
        below: &mut Below<'_>,
        keeper: &mut Keeper<'_>,
        origin: Option<(ReplicationId, u64)>,
    ) -> Result<bool, String> {
        let mut passage = match self.passage.take() {
            Some(passage) => passage,
            None => keeper.enter(below, self.new_data(origin)?),
        };
        if let Passage::Waiting(waiting) = passage {
            passage = keeper.review(below, waiting)?;
        }
        Ok(matches!(self.passage.insert(passage), Passage::Cleared(_)))
    }

    /// The result of [`SnapshotReceiver::pass_gate`].
    pub(super) fn permit(&self) -> Option<&Permit> {
        if let Some(Passage::Cleared(clearance)) = &self.passage { Some(&clearance.permit) } else { None }
    }

    pub fn loaded_bytes(&self) -> u64 {
        match &self.sink {
            Sink::Beside(loading) => self.read_bytes.saturating_sub(loading.loader.queued_bytes()),
            Sink::File(_) => self.read_bytes,
            Sink::FromFile(loading, offset) => offset.saturating_sub(loading.loader.queued_bytes()),
        }
    }

    /// Whether a mark ends the snapshot. The primary then sends nothing more until the replica has
    /// acknowledged the snapshot.
    pub fn is_marked(&self) -> bool {
        matches!(self.transfer, Transfer::Mark { .. })
    }

    /// Receives bytes. Returns how many of them belong to the snapshot, and its progress.
    ///
    /// # Errors
    /// Returns a text for the log if the snapshot cannot be loaded or written.
    pub(super) fn receive(
        &mut self,
        host: &mut dyn Host,
        bytes: &[u8],
    ) -> Result<(Received, Arrival), String> {
        let Self { transfer, sink, read_bytes, .. } = self;
        let keys_before = sink.loaded_keys();
        let mut outcome = Ok(());
        let received = transfer.receive(bytes, &mut |payload| {
            *read_bytes += payload.len() as u64;
            if outcome.is_ok() {
                outcome = match sink {
                    Sink::Beside(loading) => loading.feed(payload).map_err(failed_from_socket),
                    Sink::File(check) => check.feed(payload).and_then(|()| {
                        host.received_snapshot().append(payload).map_err(|reason| {
                            format!(
                                "Write error or short write writing to the DB dump file needed for MASTER <-> REPLICA \
                                 synchronization: {reason}"
                            )
                        })
                    }),
                    Sink::FromFile(..) => Ok(()),
                };
            }
        });
        outcome?;
        if received.is_complete {
            self.load_queued()?;
        }
        delay_loading(host, self.key_delay_us, self.sink.loaded_keys() - keys_before);
        let arrival = match (&self.sink, received.is_complete) {
            (_, false) => Arrival::Incomplete,
            (Sink::Beside(_), true) => Arrival::Loaded,
            (Sink::File(_) | Sink::FromFile(..), true) => Arrival::InFile,
        };
        Ok((received, arrival))
    }

    /// Loads the received bytes that the loader has queued. Otherwise they wait for further bytes.
    ///
    /// # Errors
    /// Returns a text for the log if the snapshot cannot be loaded.
    pub(super) fn load_queued(&mut self) -> Result<(), String> {
        let Sink::Beside(loading) = &mut self.sink else { return Ok(()) };
        loading.feed(&[]).map_err(failed_from_socket)
    }

    fn new_data(&self, origin: Option<(ReplicationId, u64)>) -> Result<NewData, String> {
        match &self.sink {
            Sink::File(check) => Ok(NewData::of(check.finish()?, |name| check.aux_value(name), origin)),
            Sink::Beside(loading) | Sink::FromFile(loading, _) => {
                loading.check_end().map_err(failed_from_socket)?;
                let keys = loading.keyspace.len() as u64;
                Ok(NewData::of(keys, |name| loading.loader.loaded().aux_value(name), origin))
            }
        }
    }

    /// Begins to load the complete file into an empty keyspace.
    /// The file replaces the snapshot file of this node.
    ///
    /// # Errors
    /// Returns a text for the log if the file cannot be renamed.
    pub(super) fn begin_file(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        let size = below.host.received_snapshot().finish().map_err(|reason| {
            format!(
                "Failed trying to rename the temp DB into the final one in MASTER <-> REPLICA sync: {reason}"
            )
        })?;
        self.sink = Sink::FromFile(Box::new(Loading::new(below)), 0);
        leave_history(below);
        self.kind = LoadKind::Blocking;
        self.total_bytes = Some(size);
        Ok(())
    }

    /// Loads the next piece of the file.
    ///
    /// # Errors
    /// Returns a text for the log if the file cannot be loaded.
    pub(super) fn load_piece(&mut self, host: &mut dyn Host) -> Result<Arrival, String> {
        let Sink::FromFile(loading, offset) = &mut self.sink else { return Ok(Arrival::Incomplete) };
        let failed = |reason: String| {
            format!(
                "Failed trying to load the MASTER synchronization DB from disk, check server logs: {reason}"
            )
        };
        let mut buffer = vec![0; FILE_PIECE_BYTES];
        let keys_before = loading.keyspace.len();
        let count = host.received_snapshot().read(*offset, &mut buffer).map_err(failed)?;
        loading.feed(&buffer[..count.min(FILE_PIECE_BYTES)]).map_err(failed)?;
        *offset += count as u64;
        // A small file is loaded before the next requests, which then get no `-LOADING`.
        let is_whole = count == 0 || self.key_delay_us == 0 && self.total_bytes == Some(*offset);
        if is_whole {
            loading.feed(&[]).map_err(failed)?;
        }
        delay_loading(host, self.key_delay_us, loading.keyspace.len() - keys_before);
        Ok(if is_whole { Arrival::Loaded } else { Arrival::Incomplete })
    }

    /// Returns the dataset after [`Arrival::Loaded`].
    ///
    /// # Errors
    /// Returns a text for the log if the dataset is not complete.
    pub(super) fn finish(self) -> Result<Loaded, String> {
        match (self.sink, self.passage) {
            (Sink::Beside(loading) | Sink::FromFile(loading, _), Some(Passage::Cleared(clearance))) => {
                loading.finish(clearance).map_err(failed_from_socket)
            }
            _ => Err("The snapshot has not been loaded.".to_owned()),
        }
    }

    pub(super) fn discard(self, host: &mut dyn Host) {
        if matches!(self.sink, Sink::File(_)) {
            host.received_snapshot().discard();
        }
    }
}

impl Sink {
    fn loaded_keys(&self) -> usize {
        match self {
            Self::Beside(loading) | Self::FromFile(loading, _) => loading.keyspace.len(),
            Self::File(_) => 0,
        }
    }
}

fn failed_from_socket(reason: String) -> String {
    format!("Failed trying to load the MASTER synchronization DB from socket, check server logs: {reason}")
}

/// Applies `key-load-delay`, a debugging aid. A positive value means microseconds per key.
/// A negative value means keys per microsecond.
fn delay_loading(host: &mut dyn Host, delay_us: i32, keys: usize) {
    let per_unit = u64::from(delay_us.unsigned_abs());
    let keys = keys as u64;
    match delay_us {
        0 => {}
        1.. => host.process().sleep_us(keys * per_unit, true),
        ..0 => host.process().sleep_us(keys / per_unit, true),
    }
}

/// A snapshot that is being loaded into a new keyspace.
#[derive(Debug)]
struct Loading {
    keyspace: Keyspace,
    loader: Loader,
}

#[derive(Debug)]
pub(super) struct Loaded {
    pub keyspace: Keyspace,
    /// The database that is selected at the start of the stream after the snapshot.
    pub stream_database: usize,
    /// The information in the file besides the keys.
    pub file: snapshot::Loaded,
    pub clearance: Clearance,
}

/// The facts about a complete snapshot that decide whether it may replace the dataset.
pub(super) struct NewData {
    pub keys: u64,
    /// It includes the stream of the snapshot.
    pub lineage: Lineage,
    pub changed_keys: Option<ChangedKeys>,
}

impl NewData {
    fn of<'a>(
        keys: u64,
        aux_value: impl Fn(&str) -> Option<&'a [u8]>,
        origin: Option<(ReplicationId, u64)>,
    ) -> Self {
        let mut lineage = aux_value(LINEAGE_AUX).and_then(Lineage::parse).unwrap_or_default();
        if let Some((id, offset)) = origin {
            lineage.end_stream(id, offset);
        }
        Self { keys, lineage, changed_keys: aux_value(CHANGED_KEYS_AUX).and_then(ChangedKeys::decode) }
    }
}

impl Loading {
    fn new(below: &Below<'_>) -> Self {
        Self {
            keyspace: below.keys().empty_like(),
            loader: Loader::new(LoadOptions { fails_early: true, ..below.dataset().load_options(below.now) }),
        }
    }

    /// Loads the next bytes. See [`Loader::feed`].
    fn feed(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.loader.feed(&mut self.keyspace, bytes).map(|_| ()).map_err(|error| error.to_string())
    }

    fn check_end(&self) -> Result<(), String> {
        if self.loader.is_done() {
            Ok(())
        } else {
            Err(format!("it ends at offset {}", self.loader.offset()))
        }
    }

    /// Returns the loaded snapshot, or an error if its end is missing.
    fn finish(self, clearance: Clearance) -> Result<Loaded, String> {
        self.check_end()?;
        let file = self.loader.loaded().clone();
        let stream_database = file
            .replication()
            .map_or(0, |place| place.database as usize)
            .min(self.keyspace.database_count() - 1);
        Ok(Loaded { keyspace: self.keyspace, stream_database, file, clearance })
    }
}
