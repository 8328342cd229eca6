//! Writes snapshots, either directly or in a forked child. The child has a copy of the memory that does not change.
//!
//! ```text
//!  executor ──fork──▶ child: writes the keys to a file, or into the pipe, and ends with _exit
//!      ▲                 │
//!      └────── pipe ─────┘   stream: the snapshot's bytes; file: the reason of a failure
//! ```
//!
//! The child has only one thread, and a copy of the whole memory. This includes locks that other threads held. So the child
//! takes no locks, logs nothing and runs no destructors. The allocator makes itself usable after a fork.

use crate::aof;
use crate::child_report::{ChildReport, Reporter};
use crate::disk::{self, Disk, DiskWriter, ReadFile, SharedDisk};
use crate::server::SNAPSHOT;
use mio::unix::pipe;
use mio::{Interest, Registry};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus, kill_process, waitid, waitpid,
};
use shoal_node::{
    Handle, Node, SnapshotContext, SnapshotProgress, SnapshotReport, SnapshotStart, SnapshotTarget,
};
use shoal_store::Keyspace;
use shoal_store::snapshot::Snapshot;
use shoal_system::{Fork, close_sockets, end_with, exit_immediately, fork, give_way};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

/// The buffer between snapshot and file.
const WRITE_BUFFER_BYTES: usize = 256 * 1024;
/// The number of bytes after which the file is synced. Regular syncs keep the number of dirty pages in the system's cache
/// small.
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

struct Child {
    process_id: i32,
    target: SnapshotTarget,
    pipe: pipe::Receiver,
    is_readable: bool,
    has_ended: bool,
    reason: Vec<u8>,
    temporary: PathBuf,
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
    child: Option<Child>,
    /// The progress report of the current child, or of the last one.
    report: Option<ChildReport>,
    sends: Vec<FileSend>,
}

impl SnapshotWriter {
    pub fn new(disk: SharedDisk, file_name: String) -> Self {
        Self { file_name, disk, child: None, report: None, sends: Vec::new() }
    }

    /// Writes the file while all clients wait. Returns its size in bytes.
    pub fn save(&self, keyspace: &Keyspace, context: &SnapshotContext) -> Result<u64, String> {
        let path = Path::new(&self.file_name);
        let temporary = temporary_of(std::process::id(), SnapshotTarget::File, path);
        write_file(&*self.disk, keyspace, context, (&temporary, path), &mut |_| ())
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
        if self.child.is_some() {
            return Err("a snapshot is being written already".to_owned());
        }
        let (mut sender, mut receiver) = pipe::new().map_err(|error| error.to_string())?;
        registry.register(&mut receiver, SNAPSHOT, Interest::READABLE).map_err(|error| error.to_string())?;
        // Without this page, the snapshot is still written, but its progress is unknown.
        self.report = ChildReport::new().ok();
        let path = PathBuf::from(&self.file_name);
        let parent = std::process::id();
        let (began, forked_at) = (Instant::now(), SystemTime::now());
        // The child only does what is allowed after a fork of a process with several threads. See the comment of this module.
        match fork().map_err(|error| error.to_string())? {
            Fork::Child => {
                drop(receiver);
                close_sockets();
                end_with(parent);
                // A replica or another node waits for a stream, so a child that writes one keeps its priority.
                if !is_piped(target) {
                    give_way();
                }
                // The pipe stays open until the system has freed the child's memory.
                let report = self.report.as_ref();
                let code = run_child(&*self.disk, keyspace, context, (target, &path), &mut sender, report);
                if target == SnapshotTarget::AofBase {
                    aof::date_child_file(std::process::id(), forked_at);
                }
                exit_immediately(code)
            }
            Fork::Parent { child: process_id } => {
                let fork_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
                drop(sender);
                let temporary = temporary_of(process_id.unsigned_abs(), target, &path);
                self.child = Some(Child {
                    process_id,
                    target,
                    pipe: receiver,
                    is_readable: true,
                    has_ended: false,
                    reason: Vec::new(),
                    temporary,
                });
                Ok(SnapshotStart { process_id: process_id.unsigned_abs(), fork_us })
            }
        }
    }

    /// The progress report of the current child, or of the last one.
    pub fn progress(&self) -> SnapshotProgress {
        self.report.as_ref().map(ChildReport::progress).unwrap_or_default()
    }

    /// Ends the child if there is one.
    pub fn cancel(&mut self) {
        if let Some(child) = &self.child {
            // Nothing has waited for this child yet, so the process ID still belongs to it.
            if let Some(process) = Pid::from_raw(child.process_id) {
                let _ = kill_process(process, Signal::USR1);
                // A stopped process handles no signal.
                let _ = kill_process(process, Signal::CONT);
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
        if is_stream && !wants_bytes && !child.has_ended {
            child.has_ended = was_killed(child.process_id);
        }
        if !child.has_ended {
            return Progress::Nothing;
        }
        // The child has a low priority, so it can exist for some time after the end of its pipe.
        let status = match waitpid(Pid::from_raw(child.process_id), WaitOptions::NOHANG) {
            Ok(None) => return Progress::Nothing,
            other => other.ok().flatten().map(|(_, status)| status),
        };
        let Some(child) = self.child.take() else { return Progress::Nothing };
        let copied_bytes = self.progress().copied_bytes;
        Progress::Ended(
            finish(&*self.disk, child, status, &self.file_name)
                .map(|size_bytes| SnapshotReport { size_bytes, copied_bytes }),
        )
    }

    /// Begins to send the file to a replica.
    pub fn send_file(&mut self, handle: Handle) {
        self.sends.push(FileSend { handle, file: self.disk.open(Path::new(&self.file_name)).ok() });
    }

    /// Passes more of the file to replicas that have little waiting output. Adds replicas to `ended` if they have the whole
    /// file, or if reading has failed.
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
    (target, path): (SnapshotTarget, &Path),
    pipe: &mut pipe::Sender,
    report: Option<&ChildReport>,
) -> i32 {
    let mut reporter = report.map(Reporter::new);
    let progress = &mut |keys| {
        if let Some(reporter) = &mut reporter {
            reporter.wrote(keys);
        }
    };
    // The child does not handle the signals of the executor. SIGUSR1 has its default effect and ends the child.
    let process_id = std::process::id();
    let temporary = temporary_of(process_id, target, path);
    let written = match target {
        SnapshotTarget::Stream | SnapshotTarget::Slots => write_stream(keyspace, context, pipe, progress),
        SnapshotTarget::File => write_file(disk, keyspace, context, (&temporary, path), progress),
        SnapshotTarget::AofBase => {
            write_file(disk, keyspace, context, (&temporary, &aof::child_file(process_id)), progress)
        }
    };
    // The parent does not wait for the end of this process while the pipe is open.
    if let Some(reporter) = &mut reporter {
        reporter.look();
    }
    if let Some(reason) = written.as_ref().err().filter(|_| !is_piped(target)) {
        let _ = pipe.write_all(reason.as_bytes());
    }
    i32::from(written.is_err())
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

/// Writes the snapshot into the pipe, and waits while the pipe is full.
fn write_stream(
    keyspace: &Keyspace,
    context: &SnapshotContext,
    pipe: &mut pipe::Sender,
    progress: &mut dyn FnMut(u64),
) -> Result<u64, String> {
    let blocking = pipe.set_nonblocking(false);
    blocking.map_err(|error| error.to_string())?;
    let mut writer = BufWriter::with_capacity(FILE_CHUNK_BYTES, pipe);
    write_keys(keyspace, context, &mut writer, progress, |_| Ok(()))
}

/// Writes a file to `temporary`, and then renames it to `path`. `progress` receives the number of written keys.
pub fn write_file(
    disk: &dyn Disk,
    keyspace: &Keyspace,
    context: &SnapshotContext,
    (temporary, path): (&Path, &Path),
    progress: &mut dyn FnMut(u64),
) -> Result<u64, String> {
    let mut attempt = || -> Result<u64, String> {
        let text = |error: io::Error| error.to_string();
        let file = disk.create(temporary).map_err(text)?;
        let mut unsynced = 0;
        let mut writer = BufWriter::with_capacity(WRITE_BUFFER_BYTES, DiskWriter(&*file));
        let size = write_keys(keyspace, context, &mut writer, progress, |count| {
            unsynced += count;
            if context.sync_often && unsynced >= SYNC_EVERY_BYTES {
                unsynced = 0;
                file.sync()?;
            }
            Ok(())
        })?;
        drop(writer);
        file.sync().map_err(text)?;
        disk.rename(temporary, path).map_err(text)?;
        disk.sync_directory(disk::directory_of(path)).map_err(text)?;
        Ok(size)
    };
    attempt().inspect_err(|_| {
        let _ = disk.remove(temporary);
    })
}

/// Writes all keys, and returns the size in bytes. For each piece, `progress` receives the number of keys so far, and
/// `written` receives the size of the piece.
fn write_keys(
    keyspace: &Keyspace,
    context: &SnapshotContext,
    writer: &mut dyn Write,
    progress: &mut dyn FnMut(u64),
    mut written: impl FnMut(usize) -> io::Result<()>,
) -> Result<u64, String> {
    let mut failure = None;
    let mut keys = 0;
    let outcome = Snapshot::new(keyspace, &context.options).write_to(&mut |chunk| {
        let delay_us = context.key_delay_us.saturating_mul(chunk.keys - keys);
        keys = chunk.keys;
        progress(keys);
        if delay_us > 0 {
            std::thread::sleep(std::time::Duration::from_micros(delay_us));
        }
        let result = writer.write_all(chunk.bytes).and_then(|()| written(chunk.bytes.len()));
        failure = result.err();
        failure.is_none()
    });
    match (outcome, failure) {
        (Ok(summary), None) => {
            writer.flush().map_err(|error| error.to_string())?;
            Ok(summary.bytes)
        }
        (_, failure) => Err(failure.map_or_else(|| "interrupted".to_owned(), |error| error.to_string())),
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
fn finish(disk: &dyn Disk, child: Child, status: Option<WaitStatus>, file_name: &str) -> Result<u64, String> {
    let is_good = status.is_some_and(|status| status.exit_status() == Some(0));
    if is_good {
        // Replicas receive the size before the file.
        return match child.target {
            SnapshotTarget::File => disk.size(Path::new(file_name)).map_err(|error| error.to_string()),
            SnapshotTarget::Stream | SnapshotTarget::Slots | SnapshotTarget::AofBase => Ok(0),
        };
    }
    let _ = disk.remove(&child.temporary);
    if let Some(signal) = status.and_then(WaitStatus::terminating_signal) {
        return Err(format!("terminated by signal {signal}"));
    }
    let reason = String::from_utf8_lossy(&child.reason).into_owned();
    Err(if reason.is_empty() { "the child failed".to_owned() } else { reason })
}
