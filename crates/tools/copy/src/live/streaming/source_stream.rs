//! One stream of the source, and the primary that has it at present.

use super::reading::Reading;
use super::recorder::Recorder;
use super::spool::Spool;
use crate::live::merge::Entry;
use crate::live::position::StreamPosition;
use shoal_client::Address;
use shoal_manager::Access;
use shoal_source::probe::Probe;
use shoal_source::{ErrorKind, Outcome};
use shoal_stream::ReaderId;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time for which no round counts after a replica has left. That replica may have become the new primary,
/// and would then lack the later writes.
const HOLD_TIME: Duration = Duration::from_secs(5);

pub(super) struct SourceStream {
    pub part: usize,
    pub is_of_cluster: bool,
    /// The merger relies on its marks.
    pub needs_marks: bool,
    pub spool: Arc<Spool>,
    /// The last answer about this stream.
    pub last: Reading,
    /// The primary that has given that answer.
    pub address: Option<Address>,
    /// The number of the recorder in the assignment of its part. It stays until the watcher has reported the
    /// recorder's end.
    pub reader: Option<ReaderId>,
    /// The end of the stream when the primary was first seen without slots. `None` while it has some.
    idle_from: Option<u64>,
    recorder: Option<Recorder>,
    probe: Option<Probe>,
    held_until: Option<Instant>,
}

impl SourceStream {
    pub fn new(position: &StreamPosition, directory: &Path) -> Self {
        let entry = Entry {
            replication_id: position.replication_id.clone(),
            offset: position.offset,
            own: position.held.clone(),
            importing: position.arriving.clone(),
            process: position.process,
            ..Entry::default()
        };
        Self {
            part: position.part,
            is_of_cluster: position.is_of_cluster,
            needs_marks: position.counted.marked.is_some(),
            spool: Arc::new(Spool::new(directory, position.offset)),
            last: Reading { entry, ..Reading::default() },
            address: None,
            reader: None,
            idle_from: (position.held.is_empty() && position.arriving.is_empty()).then_some(position.offset),
            recorder: None,
            probe: None,
            held_until: None,
        }
    }

    pub fn id(&self) -> &str {
        &self.last.entry.replication_id
    }

    pub fn is_attached(&self) -> bool {
        self.recorder.is_some()
    }

    pub fn is_at(&self, address: &Address) -> bool {
        self.is_attached() && self.address.as_ref() == Some(address)
    }

    pub fn has_ended(&self) -> bool {
        self.last.entry.is_last
    }

    pub fn is_held(&self) -> bool {
        self.held_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether the stream up to this offset is here, and no failover of a durable shard can undo it.
    pub fn has(&self, offset: u64) -> bool {
        self.spool.end() >= offset
            && (self.has_ended() || self.last.confirmed.is_none_or(|confirmed| confirmed >= offset))
    }

    /// Makes the primary at `address` the provider of this stream. The recorder must write to this stream's
    /// spool.
    pub fn attach(&mut self, address: &Address, recorder: Recorder, reading: Reading) {
        self.address = Some(address.clone());
        self.recorder = Some(recorder);
        self.last = reading;
    }

    pub fn detach(&mut self) {
        self.recorder.take().into_iter().for_each(Recorder::stop);
        self.probe = None;
        self.held_until = None;
    }

    /// Ends the stream of a shard that has given all its slots away.
    /// Returns false if changes of clients may be missing.
    pub fn end(&mut self, access: &Access) -> bool {
        // A primary that has become a replica shows the end of its own stream, until it has the data of
        // another one.
        let final_offset = || {
            let status = Probe::open(access, self.address.as_ref()?, true).ok()?.read().ok()?;
            let served = if status.node.slots.is_empty() { status.served } else { None };
            let mut ends = served.into_iter().chain([(status.replication_id, status.offset)]);
            ends.find(|(id, _)| id == self.id()).map(|(_, offset)| offset)
        };
        let is_here = |offset: &u64| *offset <= self.spool.end();
        let Some(offset) = self.idle_from.filter(is_here).or_else(final_offset).filter(is_here) else {
            return false;
        };
        self.last.entry =
            Entry { replication_id: self.id().to_owned(), offset, is_last: true, ..Entry::default() };
        true
    }

    /// Sends the questions of a round.
    pub fn ask(&mut self, access: &Access) -> Outcome {
        if let Some(error) = self.recorder.as_ref().and_then(Recorder::failure) {
            self.detach();
            return Err(error);
        }
        let Some(address) = &self.address else { return Ok(()) };
        if !self.is_attached() {
            return Ok(());
        }
        let probe = self.probe.take().map_or_else(|| Probe::open(access, address, self.is_of_cluster), Ok);
        let asked = probe.and_then(|mut probe| probe.ask().map(|()| probe));
        self.probe =
            Some(asked.map_err(|error| error.reworded(|text| format!("Cannot ask {address}: {text}")))?);
        Ok(())
    }

    /// Takes the answers, if [`SourceStream::ask`] has sent questions.
    pub fn answer(&mut self) -> Outcome {
        let Some((mut probe, address)) = self.probe.take().zip(self.address.clone()) else { return Ok(()) };
        let status =
            probe.answer().map_err(|error| error.reworded(|text| format!("Cannot ask {address}: {text}")))?;
        let reading = Reading::of(status, &address);
        self.probe = Some(probe);
        let is_other = reading.entry.replication_id != self.id();
        if let Some(reason) = reading.obstacle.or(is_other.then_some("it has another stream now")) {
            // A Redis that shuts down waits for each replica that has not acknowledged the whole stream, and
            // a copy never acknowledges it. So the recorder disconnects as soon as it has all bytes.
            if !reading.is_shutting_down || self.spool.end() >= reading.entry.offset {
                self.detach();
            }
            return Err(ErrorKind::Server.error(format!("Cannot read {address}: {reason}.")));
        }
        if reading.confirmed.is_none()
            && self.last.replicas.iter().any(|replica| !reading.replicas.contains(replica))
        {
            self.held_until = Some(Instant::now() + HOLD_TIME);
        }
        let is_idle = reading.entry.own.is_empty() && reading.entry.importing.is_empty();
        self.idle_from = if is_idle { self.idle_from.or(Some(reading.entry.offset)) } else { None };
        self.last = reading;
        Ok(())
    }
}
