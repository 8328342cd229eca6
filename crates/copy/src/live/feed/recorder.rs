//! A thread that writes the snapshot and the stream of one primary to files.

use super::spool::Spool;
use shoal_client::{Address, Timeouts};
use shoal_manager::Access;
use shoal_source::tap::{Beginning, Greeting, Received, Tap};
use shoal_source::{Error, ErrorKind, Outcome, spawn};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender, TryRecvError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The time for a connection, and for each reply of the handshake.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The time for which a primary writes marks without a reader. A stopped copy can continue within it.
pub(in crate::live) const LEASE_S: u64 = 24 * 3600;
/// The time for which a recorder that must stop still takes the bytes that are on their way.
const FAREWELL_TIME: Duration = Duration::from_millis(200);
const PIECE_BYTES: usize = 256 * 1024;

pub(super) enum Wish {
    /// The stream with this ID, after this offset.
    Continue(String, u64),
    /// A snapshot for this file.
    Snapshot { path: PathBuf, is_parsed: bool },
    /// The stream of a primary without keys.
    Empty,
}

/// The reply of the primary.
pub(super) struct Start {
    /// `None` if the stream continues with the ID of the wish.
    pub replication_id: Option<String>,
    /// The offset before the stream, if a snapshot comes first.
    pub origin: Option<u64>,
    pub is_marked: bool,
}

/// The thread ends soon after this is dropped.
pub(super) struct Recorder {
    starts: Receiver<Start>,
    spools: SyncSender<Arc<Spool>>,
    snapshots: Option<Receiver<Outcome<Received>>>,
    ends: Receiver<Error>,
    is_wanted: Arc<()>,
}

/// The other ends of the channels.
struct Thread {
    starts: SyncSender<Start>,
    spools: Receiver<Arc<Spool>>,
    snapshots: SyncSender<Outcome<Received>>,
    is_wanted: Weak<()>,
}

impl Recorder {
    pub fn start(access: &Arc<Access>, address: &Address, wish: Wish) -> Outcome<Self> {
        let (starts, spools) = (mpsc::sync_channel(1), mpsc::sync_channel(1));
        let (snapshots, ends, is_wanted) = (mpsc::sync_channel(1), mpsc::sync_channel(1), Arc::new(()));
        let thread = Thread {
            starts: starts.0,
            spools: spools.1,
            snapshots: snapshots.0,
            is_wanted: Arc::downgrade(&is_wanted),
        };
        let (access, address) = (Arc::clone(access), address.clone());
        spawn("recorder", move || {
            let error = thread.record(&access, &address, &wish).err().unwrap_or_else(not_wanted);
            // The owner may have ended.
            _ = ends.0.send(
                error.reworded(|text| format!("Cannot read {address}: {}.", text.trim_end_matches('.'))),
            );
        })?;
        Ok(Self { starts: starts.1, spools: spools.0, snapshots: Some(snapshots.1), ends: ends.1, is_wanted })
    }

    /// Waits for the reply to PSYNC.
    pub fn await_start(&self) -> Outcome<Start> {
        self.starts.recv().map_err(|_| self.ends.recv().unwrap_or_else(|_| not_wanted()))
    }

    /// Lets the thread continue after [`Recorder::await_start`]. The receiver gets the result of the snapshot.
    pub fn record_into(&mut self, spool: &Arc<Spool>) -> Option<Receiver<Outcome<Received>>> {
        // A thread that has ended leaves its reason for `failure`.
        _ = self.spools.send(Arc::clone(spool));
        self.snapshots.take()
    }

    /// The reason why the thread has ended.
    pub fn failure(&self) -> Option<Error> {
        self.ends.try_recv().map_or_else(|error| (error == TryRecvError::Disconnected).then(not_wanted), Some)
    }

    /// Returns when the spool gets no further bytes.
    pub fn stop(self) {
        drop((self.is_wanted, self.spools));
        _ = self.ends.recv();
    }
}

impl Thread {
    fn record(&self, access: &Access, address: &Address, wish: &Wish) -> Outcome {
        let greeting =
            Greeting { name: "shoal-copy", lease_s: LEASE_S, is_urgent: matches!(wish, Wish::Empty) };
        let mut tap = Tap::greet(access.connect(address, Timeouts::all(ANSWER_LIMIT))?, greeting)?;
        let is_marked = tap.is_marked();
        let resume = if let Wish::Continue(id, offset) = wish { Some((id.as_str(), *offset)) } else { None };
        let (replication_id, origin, download) = match tap.synchronise(resume)? {
            Beginning::Continued(id) => (id, None, None),
            Beginning::Snapshot { replication_id, origin, download } => {
                (Some(replication_id), Some(origin), Some(download))
            }
        };
        self.starts.send(Start { replication_id, origin, is_marked }).map_err(|_| not_wanted())?;
        let spool = self.spools.recv().map_err(|_| not_wanted())?;
        if let Some(download) = download {
            let (path, is_parsed) = match wish {
                Wish::Snapshot { path, is_parsed } => (path.as_path(), *is_parsed),
                Wish::Continue(..) | Wish::Empty => (Path::new("/dev/null"), false),
            };
            let check = |_: &[u8]| self.is_wanted.upgrade().map(drop).ok_or_else(not_wanted);
            let file = File::create(path).map_err(Error::of_spool);
            let saved = file.and_then(|mut file| download.save(&mut file, is_parsed, check));
            _ = self.snapshots.send(saved.clone());
            saved?;
        }
        let (mut piece, mut unwanted_at) = (vec![0; PIECE_BYTES], None);
        loop {
            let count = tap.receive(&mut piece)?;
            spool.append(&piece[..count])?;
            let is_unwanted = self.is_wanted.strong_count() == 0;
            if is_unwanted
                && (count == 0 || unwanted_at.get_or_insert_with(Instant::now).elapsed() >= FAREWELL_TIME)
            {
                return Ok(());
            }
        }
    }
}

fn not_wanted() -> Error {
    ErrorKind::Server.error("the connection has ended")
}
