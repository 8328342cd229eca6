//! Writes the snapshot and the stream of one primary to files. The shared reader of `shoal-source` gets the
//! bytes.

use super::spool::Spool;
use shoal_client::{Address, Client};
use shoal_manager::Access;
use shoal_source::reader::{Reader, Recipient, Sink};
use shoal_source::tap::{Beginning, Download, Greeting, Received, ResumePoint};
use shoal_source::{Error, ErrorKind, Outcome};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender, TryRecvError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The time for which a primary writes marks without a reader. A stopped copy can continue within it.
pub(in crate::live) const LEASE_S: u64 = 24 * 3600;
/// The time for which a recorder that must stop still takes the bytes that are on their way.
const FAREWELL_TIME: Duration = Duration::from_millis(200);

pub(super) enum StreamRequest {
    /// The stream after this point.
    Continue(ResumePoint),
    /// A snapshot for this file.
    Snapshot { path: PathBuf, is_parsed: bool },
    /// The stream of a primary without keys.
    Empty,
}

/// The reply of the primary.
pub(super) struct Start {
    /// `None` if the stream continues with the ID in the request.
    pub replication_id: Option<String>,
    /// The offset before the stream, if a snapshot comes first.
    pub origin: Option<u64>,
    pub is_marked: bool,
}

/// The handle of a thread that records one replication stream. The thread ends soon after this is dropped.
pub(super) struct Recorder {
    starts: Receiver<Start>,
    spools: SyncSender<Arc<Spool>>,
    snapshots: Option<Receiver<Outcome<Received>>>,
    ends: Receiver<Error>,
    is_wanted: Arc<()>,
}

/// The part of a recorder that runs in the reader's thread. It has the other ends of the channels.
struct Recording {
    address: Address,
    request: StreamRequest,
    starts: SyncSender<Start>,
    spools: Receiver<Arc<Spool>>,
    snapshots: SyncSender<Outcome<Received>>,
    ends: SyncSender<Error>,
    is_wanted: Weak<()>,
}

/// Appends the stream to a spool.
struct SpoolSink {
    spool: Arc<Spool>,
    is_wanted: Weak<()>,
    /// The time at which the sink has first seen that it must stop.
    unwanted_at: Option<Instant>,
}

impl Recorder {
    pub fn start(access: &Arc<Access>, address: &Address, request: StreamRequest) -> Outcome<Self> {
        // Each channel carries one message.
        let (start_sender, starts) = mpsc::sync_channel(1);
        let (spools, spool_receiver) = mpsc::sync_channel(1);
        let (snapshot_sender, snapshots) = mpsc::sync_channel(1);
        let (end_sender, ends) = mpsc::sync_channel(1);
        let is_wanted = Arc::new(());
        let greeting = Greeting {
            name: "shoal-copy",
            lease_s: LEASE_S,
            is_urgent: matches!(request, StreamRequest::Empty),
        };
        let recording = Recording {
            address: address.clone(),
            request,
            starts: start_sender,
            spools: spool_receiver,
            snapshots: snapshot_sender,
            ends: end_sender,
            is_wanted: Arc::downgrade(&is_wanted),
        };
        Reader { access: Arc::clone(access), address: address.clone(), greeting }.start(recording)?;
        Ok(Self { starts, spools, snapshots: Some(snapshots), ends, is_wanted })
    }

    /// Waits for the reply to PSYNC.
    pub fn await_start(&self) -> Outcome<Start> {
        self.starts.recv().map_err(|_| self.ends.recv().unwrap_or_else(|_| not_wanted()))
    }

    /// Lets the thread continue after [`Recorder::await_start`].
    /// The receiver gets the result of the snapshot.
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

impl Recipient for Recording {
    type Handshake = ();
    type Sink = SpoolSink;

    /// There is nothing to check, because a probe has examined the primary already.
    fn inspect(&self, _: &mut Client) -> Outcome {
        Ok(())
    }

    fn resume_point(&self, _: &mut (), _: bool) -> Outcome<Option<ResumePoint>> {
        Ok(if let StreamRequest::Continue(point) = &self.request { Some(point.clone()) } else { None })
    }

    fn begin(&self, _: (), beginning: Beginning<'_>, is_marked: bool) -> Outcome<SpoolSink> {
        let (start, download) = match beginning {
            Beginning::Continued(replication_id) => (Start { replication_id, origin: None, is_marked }, None),
            Beginning::Snapshot { replication_id, origin, download } => (
                Start { replication_id: Some(replication_id), origin: Some(origin), is_marked },
                Some(download),
            ),
        };
        self.starts.send(start).map_err(|_| not_wanted())?;
        let spool = self.spools.recv().map_err(|_| not_wanted())?;
        if let Some(download) = download {
            let saved = self.save(download);
            // Only the owner of a wanted snapshot waits for this result.
            _ = self.snapshots.send(saved.clone());
            saved?;
        }
        Ok(SpoolSink { spool, is_wanted: Weak::clone(&self.is_wanted), unwanted_at: None })
    }

    fn end(&self, error: Error) {
        let address = &self.address;
        // The owner may have ended.
        _ = self
            .ends
            .send(error.reworded(|text| format!("Cannot read {address}: {}.", text.trim_end_matches('.'))));
    }
}

impl Recording {
    fn save(&self, download: Download<'_>) -> Outcome<Received> {
        let (path, is_parsed) = match &self.request {
            StreamRequest::Snapshot { path, is_parsed } => (path.as_path(), *is_parsed),
            StreamRequest::Continue(_) | StreamRequest::Empty => (Path::new("/dev/null"), false),
        };
        let mut file = File::create(path).map_err(Error::of_spool)?;
        download.save(&mut file, is_parsed, |_| self.is_wanted.upgrade().map(drop).ok_or_else(not_wanted))
    }
}

impl Sink for SpoolSink {
    fn take(&mut self, bytes: &[u8]) -> Outcome {
        self.spool.append(bytes)?;
        let is_unwanted = self.is_wanted.strong_count() == 0;
        if is_unwanted
            && (bytes.is_empty()
                || self.unwanted_at.get_or_insert_with(Instant::now).elapsed() >= FAREWELL_TIME)
        {
            return Err(not_wanted());
        }
        Ok(())
    }
}

fn not_wanted() -> Error {
    ErrorKind::Server.error("the connection has ended")
}
