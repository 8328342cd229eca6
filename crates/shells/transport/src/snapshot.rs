//! Writes snapshots: directly, in a thread that receives the keys in batches, or in a forked child.
//!
//! ```text
//!  executor ──batches, or fork──▶ thread or child: writes the keys to a file, or into the pipe
//!      ▲                             │
//!      └──────────── pipe ───────────┘   stream: the snapshot's bytes; file: a child's reason of a failure
//! ```
//!
//! The child has only one thread, and a copy of the whole memory. This includes locks that other threads
//! held. So the child takes no locks, logs nothing and runs no destructors. The allocator makes itself usable
//! after a fork.

use crate::aof;
use crate::child_report::{ChildReport, Reporter};
use crate::disk::{self, Disk, DiskWriter, ReadFile, SharedDisk};
use crate::snapshot_thread::{Batches, Permit, Shared, SnapshotThread};
use crate::spooled_pipe::{SpooledPipe, Spooling};
use crate::tier_disk::UNREADABLE_VALUE_CODE;
use mio::unix::pipe;
use mio::{Interest, Registry, Token, Waker};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus, kill_process, waitid, waitpid,
};
use shoal_event_loop::PROGRAM_TOKENS;
use shoal_node::{
    Handle, Node, SnapshotContext, SnapshotProgress, SnapshotReport, SnapshotStart, SnapshotTarget,
};
use shoal_store::snapshot::{Chunk, Snapshot};
use shoal_store::{Census, Keyspace};
use shoal_system::page_cache::dirty_max_bytes;
use shoal_system::processors::{Work, run_as};
use shoal_system::spool::SpoolFile;
use shoal_system::{Fork, close_sockets, end_with, exit_immediately, fork, give_way};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// The pipe of the snapshot child.
pub(crate) const SNAPSHOT: Token = Token(PROGRAM_TOKENS.start);

/// The buffer between snapshot and file.
const WRITE_BUFFER_BYTES: usize = 256 * 1024;
/// The number of bytes after which the disk gets the file.
/// That keeps the number of dirty pages in the system's cache small.
const SYNC_EVERY_BYTES: usize = 4 * 1024 * 1024;
/// The maximum length of an error text from a child.
const REASON_MAX_BYTES: usize = 4096;
/// The number of bytes of a file that are passed to a replica at once.
const FILE_CHUNK_BYTES: usize = 64 * 1024;
/// A replica gets more of the file while it has less waiting output than this.
const FILE_SEND_LOW_BYTES: usize = 1024 * 1024;

/// The result of reading from the child.
pub enum Progress {
    Nothing,
    /// The buffer contains this number of bytes of the snapshot.
    Bytes(usize),
    Ended(Result<SnapshotReport, String>),
}

enum Worker {
    Process(i32),
    Thread(SnapshotThread),
}

struct Child {
    worker: Worker,
    target: SnapshotTarget,
    pipe: pipe::Receiver,
    is_readable: bool,
    has_ended: bool,
    reason: Vec<u8>,
    temporary: PathBuf,
}

impl Child {
    fn new(worker: Worker, target: SnapshotTarget, pipe: pipe::Receiver, temporary: PathBuf) -> Self {
        Self { worker, target, pipe, is_readable: true, has_ended: false, reason: Vec::new(), temporary }
    }
}

struct FileSend {
    handle: Handle,
    file: Option<Box<dyn ReadFile>>,
}

/// Writes snapshots. Only one can be written in the background at a time.
pub struct SnapshotWriter {
    /// `dbfilename`, in the working directory.
    pub file_name: String,
    disk: SharedDisk,
    waker: Arc<Waker>,
    child: Option<Child>,
    /// The progress report of the current child, or of the last one.
    report: Option<ChildReport>,
    sends: Vec<FileSend>,
}

impl SnapshotWriter {
    pub fn new(disk: SharedDisk, file_name: String, waker: Arc<Waker>) -> Self {
        Self { file_name, disk, waker, child: None, report: None, sends: Vec::new() }
    }

    /// Writes the file while all clients wait. Returns its size in bytes.
    pub fn save(&self, keyspace: &Keyspace, context: &SnapshotContext) -> Result<u64, String> {
        self.save_as(&self.file_name, keyspace, context)
    }

    /// Like [`Self::save`], for a file with another name.
    pub fn save_as(&self, name: &str, keyspace: &Keyspace, context: &SnapshotContext) -> Result<u64, String> {
        let path = Path::new(name);
        let temporary = temporary_of(std::process::id(), SnapshotTarget::File, path);
        write_now(&*self.disk, keyspace, context, &temporary, path)
    }

    /// Passes the file to `take` piece by piece, until `take` returns true.
    pub fn read_file(&self, take: &mut dyn FnMut(&[u8]) -> Result<bool, String>) -> Result<(), String> {
        let mut file = self.disk.open(Path::new(&self.file_name)).map_err(|error| error.to_string())?;
        let mut buffer = vec![0; FILE_CHUNK_BYTES];
        loop {
            let count = file.read(&mut buffer).map_err(|error| error.to_string())?;
            if count == 0 || take(&buffer[..count])? {
                return Ok(());
            }
        }
    }

    /// Forks a child that writes a snapshot.
    pub fn begin(
        &mut self,
        registry: &Registry,
        keyspace: &Keyspace,
        target: SnapshotTarget,
        context: &SnapshotContext,
    ) -> Result<SnapshotStart, String> {
        let (mut sender, receiver) = self.new_pipe(registry)?;
        // Without this page, the snapshot is still written, but its progress is unknown.
        self.report = ChildReport::new().ok();
        let path = self.path_of(target);
        let parent = std::process::id();
        let began = Instant::now();
        let forked_at = SystemTime::now();
        // The child only does what is allowed after a fork of a process with several threads.
        // See the comment of this module.
        match fork().map_err(|error| error.to_string())? {
            Fork::Child => {
                drop(receiver);
                close_sockets();
                end_with(parent);
                run_as(work_of(target));
                // A replica or another node waits for a stream, so a child that writes one keeps its
                // priority.
                if !is_piped(target) {
                    give_way();
                }
                // The pipe stays open until the system has freed the child's memory.
                let report = self.report.as_ref();
                let code = run_child(&*self.disk, keyspace, context, target, &path, &mut sender, report);
                if target == SnapshotTarget::AofBase {
                    aof::date_child_file(&aof::child_file(std::process::id()), forked_at);
                }
                exit_immediately(code)
            }
            Fork::Parent { child: process_id } => {
                let fork_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
                drop(sender);
                let temporary = temporary_of(process_id.unsigned_abs(), target, &path);
                self.child = Some(Child::new(Worker::Process(process_id), target, receiver, temporary));
                Ok(SnapshotStart { process_id: process_id.unsigned_abs(), fork_us: Some(fork_us) })
            }
        }
    }

    /// Starts a thread that writes the batches of a walk.
    pub fn open(
        &mut self,
        registry: &Registry,
        census: Census,
        target: SnapshotTarget,
        context: &SnapshotContext,
    ) -> Result<SnapshotStart, String> {
        let (mut sender, receiver) = self.new_pipe(registry)?;
        let process_id = std::process::id();
        let began_at = SystemTime::now();
        let path = &self.path_of(target);
        let (temporary, path) = match target {
            SnapshotTarget::AofBase => (temporary_of(process_id, target, path), aof::child_file(process_id)),
            // DEBUG RELOAD can save under the usual name meanwhile.
            _ => (path.with_file_name(format!("temp-bg-{process_id}.rdb")), path.to_owned()),
        };
        // CONFIG SET can change the working directory meanwhile.
        let absolute = |path| std::path::absolute(path).map_err(|error| error.to_string());
        let temporary = absolute(temporary)?;
        let path = absolute(path)?;
        let disk = Arc::clone(&self.disk);
        let context = context.clone();
        let written_path = temporary.clone();
        let memory = context.options.memory.clone();
        let work = move |batches: &mut Batches, shared: &Shared| {
            run_as(work_of(target));
            let snapshot = Snapshot::of_walk(census, batches, &context.options);
            let job = Job {
                context: &context,
                permit: &shared.permit,
                progress: &mut |chunk| shared.record_chunk(chunk),
            };
            let result = if is_piped(target) {
                job.write_spooled(snapshot, &mut sender, &shared.spooling)
            } else {
                give_way();
                job.write_file(snapshot, &*disk, &written_path, &path)
            };
            if target == SnapshotTarget::AofBase {
                let _ = shared.permit.run(|| {
                    aof::date_child_file(&path, began_at);
                    Ok(())
                });
            }
            shared.record_result(result);
            drop(sender);
        };
        let thread = SnapshotThread::start(Arc::clone(&self.waker), memory, work)
            .map_err(|error| error.to_string())?;
        self.report = None;
        self.child = Some(Child::new(Worker::Thread(thread), target, receiver, temporary));
        Ok(SnapshotStart { process_id, fork_us: None })
    }

    fn path_of(&self, target: SnapshotTarget) -> PathBuf {
        let suffix = if target == SnapshotTarget::SetAside { shoal_node::SET_ASIDE_SUFFIX } else { "" };
        PathBuf::from(format!("{}{suffix}", self.file_name))
    }

    fn new_pipe(&self, registry: &Registry) -> Result<(pipe::Sender, pipe::Receiver), String> {
        if self.child.is_some() {
            return Err("a snapshot is being written already".to_owned());
        }
        let (sender, mut receiver) = pipe::new().map_err(|error| error.to_string())?;
        registry.register(&mut receiver, SNAPSHOT, Interest::READABLE).map_err(|error| error.to_string())?;
        Ok((sender, receiver))
    }

    pub fn thread(&self) -> Option<&SnapshotThread> {
        match &self.child.as_ref()?.worker {
            Worker::Thread(thread) => Some(thread),
            Worker::Process(_) => None,
        }
    }

    /// Ends the batches of the thread.
    pub fn close(&mut self) {
        if let Some(Child { worker: Worker::Thread(thread), .. }) = &mut self.child {
            thread.close();
        }
    }

    /// The progress of the running snapshot, or of the last child.
    pub fn progress(&self) -> SnapshotProgress {
        let of_child = || self.report.as_ref().map(ChildReport::progress).unwrap_or_default();
        self.thread().map_or_else(of_child, SnapshotThread::progress)
    }

    /// Ends the running snapshot if there is one.
    pub fn cancel(&mut self) {
        if let Some(child) = &mut self.child {
            match &mut child.worker {
                Worker::Thread(thread) => {
                    thread.cancel();
                    child.has_ended = true;
                }
                // Nothing has waited for this child yet, so the process ID still belongs to it.
                Worker::Process(process_id) => {
                    if let Some(process) = Pid::from_raw(*process_id) {
                        let _ = kill_process(process, Signal::USR1);
                        // A stopped process handles no signal.
                        let _ = kill_process(process, Signal::CONT);
                    }
                }
            }
            // The server may end before it notices the end of the child. So the file is removed now.
            let _ = self.disk.remove(&child.temporary);
        }
    }

    /// Records that the pipe is readable.
    pub fn mark_readable(&mut self) {
        if let Some(child) = &mut self.child {
            child.is_readable = true;
        }
    }

    /// Reads the output of the child. Bytes of a stream are read only if `wants_bytes` is true.
    pub fn read(&mut self, wants_bytes: bool, buffer: &mut [u8]) -> Progress {
        let Some(child) = &mut self.child else { return Progress::Nothing };
        let is_stream = is_piped(child.target);
        while child.is_readable && !child.has_ended && (wants_bytes || !is_stream) {
            match child.pipe.read(buffer) {
                Ok(0) => child.has_ended = true,
                Ok(count) if is_stream => return Progress::Bytes(count),
                Ok(count) => {
                    let room = REASON_MAX_BYTES - child.reason.len().min(REASON_MAX_BYTES);
                    child.reason.extend_from_slice(&buffer[..count.min(room)]);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => child.is_readable = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => child.has_ended = true,
            }
        }
        // While replicas are slow, the pipe is not read, and so its end is not noticed.
        if let Worker::Process(process_id) = child.worker
            && is_stream
            && !wants_bytes
        {
            child.has_ended = child.has_ended || was_killed(process_id);
        }
        if !child.has_ended {
            return Progress::Nothing;
        }
        let (result, copied_bytes) = match &child.worker {
            Worker::Thread(thread) => (thread.result(), thread.progress().peak_copied_bytes),
            // The child has a low priority, so it can exist for some time after the end of its pipe.
            Worker::Process(process_id) => match waitpid(Pid::from_raw(*process_id), WaitOptions::NOHANG) {
                Ok(None) => return Progress::Nothing,
                other => {
                    let status = other.ok().flatten().map(|(_, status)| status);
                    (finish(&*self.disk, child, status, &self.file_name), self.progress().copied_bytes)
                }
            },
        };
        self.child = None;
        Progress::Ended(result.map(|size_bytes| SnapshotReport { size_bytes, copied_bytes }))
    }

    /// Begins to send the file to a replica.
    pub fn send_file(&mut self, handle: Handle) {
        self.sends.push(FileSend { handle, file: self.disk.open(Path::new(&self.file_name)).ok() });
    }

    /// Passes more of the file to replicas that have little waiting output.
    /// Adds replicas to `ended` if they have the whole file, or if reading has failed.
    pub fn poll_file_sends(&mut self, node: &mut Node, ended: &mut Vec<(Handle, Result<(), String>)>) {
        let mut buffer = vec![0; FILE_CHUNK_BYTES];
        self.sends.retain_mut(|send| {
            let result = loop {
                match node.output_waiting_bytes(send.handle) {
                    // The replica has disconnected.
                    None => return false,
                    Some(waiting) if waiting >= FILE_SEND_LOW_BYTES => return true,
                    Some(_) => {}
                }
                let Some(file) = &mut send.file else {
                    break Err("the snapshot file cannot be opened".to_owned());
                };
                match file.read(&mut buffer) {
                    Ok(0) => break Ok(()),
                    Ok(count) => node.file_chunk(send.handle, &buffer[..count]),
                    Err(error) => break Err(error.to_string()),
                }
            };
            ended.push((send.handle, result));
            false
        });
    }

    pub fn is_writing(&self) -> bool {
        self.child.is_some()
    }

    /// Whether the child has closed its pipe. No event reports its end.
    pub fn is_ending(&self) -> bool {
        self.child.as_ref().is_some_and(|child| child.has_ended)
    }

    /// Whether replicas can get more data now, without waiting for an event.
    pub fn can_go_on(&self, node: &Node) -> bool {
        let is_low = |send: &FileSend| {
            node.output_waiting_bytes(send.handle).is_none_or(|waiting| waiting < FILE_SEND_LOW_BYTES)
        };
        let child = self.child.as_ref();
        child.is_some_and(|child| child.is_readable && !child.has_ended) && node.wants_snapshot_bytes()
            || self.sends.iter().any(is_low)
    }

    /// Whether files are being sent to replicas.
    pub fn is_sending(&self) -> bool {
        !self.sends.is_empty()
    }
}

fn run_child(
    disk: &dyn Disk,
    keyspace: &Keyspace,
    context: &SnapshotContext,
    target: SnapshotTarget,
    path: &Path,
    pipe: &mut pipe::Sender,
    report: Option<&ChildReport>,
) -> i32 {
    let mut reporter = report.map(Reporter::new);
    let progress =
        &mut |chunk: Chunk<'_>| reporter.iter_mut().for_each(|reporter| reporter.wrote(chunk.keys));
    // The child does not handle the signals of the executor.
    // SIGUSR1 has its default effect and ends the child.
    let process_id = std::process::id();
    let temporary = temporary_of(process_id, target, path);
    let job = Job { context, permit: &Permit::default(), progress };
    let snapshot = Snapshot::new(keyspace, &context.options);
    let written = match target {
        SnapshotTarget::Stream | SnapshotTarget::Slots => job.write_stream(snapshot, pipe),
        SnapshotTarget::File | SnapshotTarget::SetAside => job.write_file(snapshot, disk, &temporary, path),
        SnapshotTarget::AofBase => job.write_file(snapshot, disk, &temporary, &aof::child_file(process_id)),
    };
    // The parent does not wait for the end of this process while the pipe is open.
    if let Some(reporter) = &mut reporter {
        reporter.look();
    }
    if let Err(reason) = &written
        && !is_piped(target)
    {
        let _ = pipe.write_all(reason.as_bytes());
    }
    i32::from(written.is_err())
}

fn work_of(target: SnapshotTarget) -> Work {
    if target == SnapshotTarget::AofBase { Work::Rewrite } else { Work::Snapshot }
}

/// Whether the pipe carries the snapshot itself. Otherwise it carries the reason of a failure.
fn is_piped(target: SnapshotTarget) -> bool {
    matches!(target, SnapshotTarget::Stream | SnapshotTarget::Slots)
}

/// The path of a snapshot while it is being written. Tools know these names.
fn temporary_of(process_id: u32, target: SnapshotTarget, path: &Path) -> PathBuf {
    if target == SnapshotTarget::AofBase {
        return PathBuf::from(format!("temp-rewriteaof-{process_id}.aof"));
    }
    path.with_file_name(format!("temp-{process_id}.rdb"))
}

/// Writes a file to `temporary`, and then renames it to `path`. The caller waits.
pub fn write_now(
    disk: &dyn Disk,
    keyspace: &Keyspace,
    context: &SnapshotContext,
    temporary: &Path,
    path: &Path,
) -> Result<u64, String> {
    let job = Job { context, permit: &Permit::default(), progress: &mut |_| () };
    job.write_file(Snapshot::new(keyspace, &context.options), disk, temporary, path)
}

/// The writing of one snapshot. The methods return its size in bytes.
struct Job<'a> {
    context: &'a SnapshotContext,
    permit: &'a Permit,
    progress: &'a mut dyn FnMut(Chunk<'_>),
}

impl Job<'_> {
    /// Writes into the pipe, and waits while it is full.
    fn write_stream(mut self, snapshot: Snapshot<'_>, pipe: &mut pipe::Sender) -> Result<u64, String> {
        pipe.set_nonblocking(false).map_err(|error| error.to_string())?;
        self.write_keys(snapshot, pipe, |_| Ok(())).map_err(|error| error.to_string())
    }

    /// Writes into the pipe, and into a file while the pipe is full and memory is short.
    fn write_spooled(
        mut self,
        snapshot: Snapshot<'_>,
        pipe: &mut pipe::Sender,
        spooling: &Spooling,
    ) -> Result<u64, String> {
        let pipe = SpooledPipe::new(pipe, spooling, SpoolFile::create);
        pipe.and_then(|mut pipe| self.write_keys(snapshot, &mut pipe, |_| Ok(())))
            .map_err(|error| error.to_string())
    }

    /// Writes a file to `temporary`, and then renames it to `path`.
    fn write_file(
        mut self,
        snapshot: Snapshot<'_>,
        disk: &dyn Disk,
        temporary: &Path,
        path: &Path,
    ) -> Result<u64, String> {
        let permit = self.permit;
        let sync_often = self.context.sync_often;
        let attempt = || -> io::Result<u64> {
            let file = permit.run(|| disk.create(temporary))?;
            let mut unsynced = 0;
            let mut writer = BufWriter::with_capacity(WRITE_BUFFER_BYTES, DiskWriter(&*file));
            let size = self.write_keys(snapshot, &mut writer, |count| {
                unsynced += count;
                if sync_often && unsynced >= dirty_max_bytes(SYNC_EVERY_BYTES) {
                    unsynced = 0;
                    file.write_back()?;
                }
                Ok(())
            })?;
            drop(writer);
            file.sync()?;
            // The last close frees the blocks of the old file.
            // That can take seconds, so it must not hold the permit.
            let replaced =
                std::fs::metadata(path).is_ok_and(|facts| facts.is_file()).then(|| std::fs::File::open(path));
            permit.run(|| disk.rename(temporary, path))?;
            drop(replaced);
            disk.sync_directory(disk::directory_of(path))?;
            Ok(size)
        };
        attempt().map_err(|error| {
            let _ = permit.run(|| disk.remove(temporary));
            error.to_string()
        })
    }

    /// Writes all keys. `written` receives the size of each piece.
    fn write_keys(
        &mut self,
        snapshot: Snapshot<'_>,
        writer: &mut dyn Write,
        mut written: impl FnMut(usize) -> io::Result<()>,
    ) -> io::Result<u64> {
        let mut result = Ok(());
        let mut keys = 0;
        let outcome = snapshot.write_to(&mut |chunk| {
            let delay_us = self.context.key_delay_us.saturating_mul(chunk.keys - keys);
            keys = chunk.keys;
            (self.progress)(chunk);
            if !self.permit.sleep(Duration::from_micros(delay_us)) {
                return false;
            }
            result = writer.write_all(chunk.bytes).and_then(|()| written(chunk.bytes.len()));
            result.is_ok()
        });
        result?;
        let summary = outcome.map_err(|_| io::Error::other("interrupted"))?;
        writer.flush().map(|()| summary.bytes)
    }
}

/// Whether a signal has ended the child. The child can still be waited for afterwards.
fn was_killed(process_id: i32) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    Pid::from_raw(process_id)
        .and_then(|process| waitid(WaitId::Pid(process), options).ok().flatten())
        .is_some_and(|status| status.killed() || status.dumped())
}

/// Returns the size of the file of a child that has ended, or the reason of its failure.
fn finish(
    disk: &dyn Disk,
    child: &Child,
    status: Option<WaitStatus>,
    file_name: &str,
) -> Result<u64, String> {
    let is_good = status.is_some_and(|status| status.exit_status() == Some(0));
    if is_good {
        // Replicas receive the size before the file.
        return match child.target {
            SnapshotTarget::File => disk.size(Path::new(file_name)).map_err(|error| error.to_string()),
            SnapshotTarget::Stream
            | SnapshotTarget::Slots
            | SnapshotTarget::AofBase
            | SnapshotTarget::SetAside => Ok(0),
        };
    }
    let _ = disk.remove(&child.temporary);
    // The child has logged the reason.
    if status.and_then(WaitStatus::exit_status) == Some(UNREADABLE_VALUE_CODE) {
        exit_immediately(1);
    }
    if let Some(signal) = status.and_then(WaitStatus::terminating_signal) {
        return Err(format!("terminated by signal {signal}"));
    }
    let reason = String::from_utf8_lossy(&child.reason).into_owned();
    Err(if reason.is_empty() { "the child failed".to_owned() } else { reason })
}
