//! The supply that reads the source as a replica would.
//!
//! ```text
//!  primaries ─┬─ PSYNC ─▶ recorders ─▶ spools ──────────┐
//!             └─ INFO ──▶ the watcher ─▶ rounds, cuts ──┴─▶ the merger ─▶ batches
//! ```

mod reading;
mod recorder;
mod snapshots;
mod source_stream;
mod spool;
mod watcher;

pub(super) use recorder::LEASE_S;
pub(super) use snapshots::{Obstacle, Snapshots};
#[cfg(test)]
pub(super) use watcher::RETRY_RULES;

use super::batch::{Batch, Filter, Flow, Halt, Supply};
use super::merge::{Merger, Round, queue_round};
use super::position::{Position, StreamPosition};
use shoal_source::{Outcome, spawn};
use source_stream::SourceStream;
use spool::Spool;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use watcher::Watcher;

/// The longest wait for a round.
const WAIT_TIME: Duration = Duration::from_millis(50);

/// The supply that reads the source's replication streams. Its threads end soon after it is dropped.
pub(super) struct Streaming {
    merger: Merger,
    spools: Vec<Arc<Spool>>,
    mailbox: Arc<Mailbox>,
    /// The last batch has taken all that the rounds allow.
    is_idle: bool,
}

/// The state that the supply shares with its watcher.
#[derive(Default)]
struct Mailbox {
    mail: Mutex<Mail>,
    arrival: Condvar,
}

#[derive(Default)]
struct Mail {
    streams: Vec<(StreamPosition, Arc<Spool>)>,
    /// The index of a stream, and the offset after which its bytes were replaced. The rounds here are later.
    cuts: Vec<(usize, u64)>,
    rounds: VecDeque<Round>,
    halt: Option<Halt>,
    trouble: Option<String>,
    is_hurried: bool,
}

impl Streaming {
    /// Continues the streams at their positions. `is_whole` is false if no round has followed the snapshots
    /// yet.
    pub fn resume(
        filter: &Filter,
        directory: &Path,
        positions: &[StreamPosition],
        is_whole: bool,
    ) -> Outcome<Self> {
        let streams = Vec::from_iter(positions.iter().map(|position| SourceStream::new(position, directory)));
        let mut streaming = Self::start(filter, directory, streams, is_whole)?;
        streaming.add_streams(positions.to_vec());
        Ok(streaming)
    }

    /// The merger learns about these streams later, through [`Streaming::add_streams`].
    fn start(filter: &Filter, directory: &Path, streams: Vec<SourceStream>, is_whole: bool) -> Outcome<Self> {
        let mailbox = Arc::new(Mailbox::default());
        let spools = streams.iter().map(|stream| Arc::clone(&stream.spool)).collect();
        let watcher = Watcher::new(&filter.topology, directory, streams, &mailbox)?;
        spawn("watcher", move || watcher.run())?;
        let merger = Merger::new(filter.clone(), is_whole);
        Ok(Self { merger, spools, mailbox, is_idle: false })
    }

    fn add_streams(&mut self, positions: Vec<StreamPosition>) {
        positions
            .into_iter()
            .zip(&self.spools)
            .for_each(|(position, spool)| self.merger.add_stream(position, spool.clone()));
    }

    /// Returns whether a round has arrived.
    fn take_mail(&mut self) -> Flow<bool> {
        let mailbox = Arc::clone(&self.mailbox);
        let mut mail = mailbox.open();
        for (position, spool) in mail.streams.drain(..) {
            self.spools.push(Arc::clone(&spool));
            self.merger.add_stream(position, spool);
        }
        mail.cuts.drain(..).try_for_each(|(index, offset)| self.merger.cut(index, offset))?;
        let has_rounds = !mail.rounds.is_empty();
        mail.rounds.drain(..).for_each(|round| self.merger.add_round(round));
        // The rounds before a halt are still good.
        if let Some(halt) = &mail.halt
            && self.is_idle
            && !has_rounds
        {
            return Err(halt.clone());
        }
        Ok(has_rounds)
    }

    fn merge(&mut self, position: &mut Position) -> Flow<Batch> {
        self.take_mail()?;
        let batch = self.merger.next_batch(Batch::is_full);
        // A cut can have replaced bytes of this batch.
        self.is_idle = false;
        let has_rounds = self.take_mail()?;
        let batch = batch?;
        self.is_idle = !batch.is_full() && !has_rounds;
        self.merger.describe(position);
        Ok(batch)
    }
}

impl Supply for Streaming {
    fn next(&mut self, position: &mut Position) -> Flow<Batch> {
        if self.is_idle {
            let waited = self
                .mailbox
                .arrival
                .wait_timeout_while(self.mailbox.open(), WAIT_TIME, |mail| mail.rounds.is_empty());
            drop(waited);
        }
        self.merge(position)
    }

    fn release(&mut self) {
        self.spools.iter().zip(self.merger.offsets()).for_each(|(spool, offset)| spool.release(offset));
    }

    fn hurry(&mut self, is_hurried: bool) {
        self.mailbox.open().is_hurried = is_hurried;
    }

    fn trouble(&self) -> Option<String> {
        self.mailbox.open().trouble.clone()
    }
}

impl Mailbox {
    fn open(&self) -> MutexGuard<'_, Mail> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send_round(&self, round: Round) {
        queue_round(&mut self.open().rounds, round);
        self.arrival.notify_all();
    }

    /// Announces that a stream's bytes after `offset` are replaced. Call it before the spool is cut.
    fn send_cut(&self, index: usize, offset: u64) {
        let mut mail = self.open();
        mail.rounds.retain(|round| round.entries.get(index).is_none_or(|entry| entry.offset <= offset));
        match mail.cuts.iter_mut().find(|(other, _)| *other == index) {
            Some((_, earlier)) => *earlier = offset.min(*earlier),
            None => mail.cuts.push((index, offset)),
        }
    }
}
