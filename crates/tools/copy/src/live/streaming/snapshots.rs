//! Takes one snapshot of each primary, and begins a supply behind them.
//!
//! The snapshots have different times. So no slot may move between them, or a key could be in none.

use super::Streaming;
use super::reading::Reading;
use super::recorder::{Recorder, StreamRequest};
use super::source_stream::SourceStream;
use crate::live::batch::Filter;
use crate::live::position::{Size, StreamPosition, span_key};
use crate::side::{Shard, Side};
use shoal_copy_control::Primary;
use shoal_replication::ReplicationId;
use shoal_source::head::open_records;
use shoal_source::probe::Probe;
use shoal_source::tap::Received;
use shoal_source::{Error, ErrorKind, Outcome};
use shoal_spanning::Record;
use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

pub(in crate::live) struct Snapshots {
    streaming: Streaming,
    pub files: Vec<Snapshot>,
    /// Whether the snapshots are parsed while they arrive.
    pub is_checked: bool,
}

/// The snapshot of one primary. Dropping this value deletes its file.
pub(in crate::live) struct Snapshot {
    pub path: PathBuf,
    pub position: StreamPosition,
    pub size: Size,
    has_past: bool,
    download: Option<Receiver<Outcome<Received>>>,
    result: OnceCell<Outcome<Received>>,
}

/// The reason why the snapshots have not begun.
pub(in crate::live) struct Obstacle {
    pub error: Error,
    /// The primary has answered other questions, but REPLCONF or PSYNC has failed.
    pub is_of_handshake: bool,
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Self {
        Self { error, is_of_handshake: false }
    }
}

impl Snapshots {
    /// Returns when all primaries have begun their snapshots.
    ///
    /// # Errors
    /// A primary cannot be read, or slots are moving.
    pub fn begin(
        filter: &Filter,
        source: &Side,
        directory: &Path,
        is_checked: bool,
    ) -> Result<Self, Obstacle> {
        let shards = source.serving();
        let access = |shard: &Shard| &filter.topology.parts[shard.part].access;
        let read = |shard: &Shard| {
            let mut probe = Probe::open(access(shard), &shard.address, shard.slots.is_some())?;
            let is_moving = probe.moves_whole_slots()?;
            let reading = Reading::of(probe.read()?, &shard.address);
            if reading.entry.replication_id.is_empty() {
                let text = format!("The INFO of {} shows no replication stream.", shard.address);
                return Err(ErrorKind::Refused.error(text));
            }
            if let Some(reason) = reading.obstacle {
                return Err(ErrorKind::Server.error(format!("Cannot read {}: {reason}.", shard.address)));
            }
            if is_moving
                || reading.has_open_slots()
                || reading.entry.own != shard.slots.clone().unwrap_or_default()
            {
                let text =
                    format!("Slots of {} are moving. The snapshots wait until they rest.", shard.address);
                return Err(ErrorKind::Busy.error(text));
            }
            Outcome::Ok(reading)
        };
        shards.iter().try_for_each(|shard| read(shard).map(drop))?;
        let new_path = || {
            tempfile::NamedTempFile::new_in(directory)?.into_temp_path().keep().map_err(|error| error.error)
        };
        let mut files = Vec::new();
        let mut recorders = Vec::new();
        for shard in &shards {
            let path = new_path().map_err(Error::of_spool)?;
            let (position, size, download, result) = Default::default();
            files.push(Snapshot { path: path.clone(), position, size, has_past: false, download, result });
            let request = StreamRequest::Snapshot { path, is_parsed: is_checked };
            recorders.push(Recorder::start(access(shard), &shard.address, request)?);
        }
        let mut streams = Vec::new();
        for ((shard, file), recorder) in shards.iter().zip(&mut files).zip(&mut recorders) {
            let start = recorder.await_start().map_err(|error| Obstacle { error, is_of_handshake: true })?;
            let position = StreamPosition::of_shard(shard, start.is_marked);
            file.position = position.at(start.replication_id.unwrap_or_default(), start.origin.unwrap_or(0));
            let stream = SourceStream::new(&file.position, directory);
            file.download = recorder.record_into(&stream.spool);
            streams.push(stream);
        }
        for (((shard, file), recorder), stream) in
            shards.iter().zip(&mut files).zip(recorders).zip(&mut streams)
        {
            let reading = read(shard)?;
            file.position.process = reading.entry.process;
            file.has_past = reading.has_past;
            file.size = Size {
                part: shard.part,
                slots: file.position.held.clone(),
                keys: reading.entry.keys,
                process: reading.entry.process,
            };
            stream.attach(&shard.address, recorder, Reading { entry: stream.last.entry.clone(), ..reading });
        }
        Ok(Self { streaming: Streaming::start(filter, directory, streams, false)?, files, is_checked })
    }

    /// Fails if a download has failed. It does not wait.
    pub fn check(&self) -> Outcome {
        let failure = self.files.iter().find_map(|file| file.result.get()?.clone().err());
        failure.map_or(Ok(()), |error| Err(error.reworded(|text| format!("Cannot take a snapshot: {text}"))))
    }

    /// Describes the snapshots, which must have arrived and be checked.
    pub fn primaries(&self) -> Outcome<Vec<Primary>> {
        let unreadable =
            || ErrorKind::Server.error("A snapshot of the source cannot be parsed, so it replaces no data.");
        self.files.iter().map(|file| file.primary().ok_or_else(unreadable)).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.files.iter().filter_map(|file| file.path.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    /// Returns the supply, and the positions at which it begins.
    pub fn into_streaming(mut self) -> Outcome<(Streaming, Vec<StreamPosition>)> {
        let mut positions = Vec::new();
        for file in &self.files {
            let prepared = open_records(&file.path)?
                .into_iter()
                .filter(|record| matches!(record, Record::Prepared { .. }));
            positions.push(StreamPosition {
                open: prepared.map(|record| span_key(record.id())).collect(),
                ..file.position.clone()
            });
        }
        self.streaming.add_streams(positions.clone());
        Ok((self.streaming, positions))
    }
}

impl Snapshot {
    /// Waits for at most this time for the end of its download.
    pub fn is_arriving(&self, limit: Duration) -> bool {
        if self.result.get().is_some() {
            return false;
        }
        let Some(download) = &self.download else { return false };
        let result = match download.recv_timeout(limit) {
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => return true,
            Err(RecvTimeoutError::Disconnected) => Err(ErrorKind::Server.error("it has broken off.")),
        };
        self.result.get_or_init(|| result);
        false
    }

    fn primary(&self) -> Option<Primary> {
        let contents = self.result.get()?.as_ref().ok()?.contents.as_ref()?;
        let id = ReplicationId::parse(self.position.replication_id.as_bytes())?;
        Some(Primary {
            part: self.position.part,
            slots: self.size.served_slots(),
            lineage: contents.lineage.with_stream(id, self.position.offset),
            run: self.position.process.run,
            address: self.position.process.address,
            keys: contents.keys,
            has_past: self.has_past,
        })
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        // The whole directory is removed at the end of the process.
        _ = std::fs::remove_file(&self.path);
    }
}
