//! Brings the batches of a supply to the destination, and shows the progress.

use super::batch::{DestinationCommand, Flow, Supply};
use super::increments;
use super::notices::{Troubles, seconds_text, tell, warn};
use super::position::Defect;
use super::writer::Writer;
use crate::choice::Key;
use shoal_copy_control::Fault;
use shoal_formats::destination::CopyState;
use shoal_protocol::CommandId;
use shoal_source::ErrorKind;
use shoal_source::time::uptime_ms;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The time between two batches without changes. They renew the lag at the destination, and fetch requests.
const IDLE_TIME: Duration = Duration::from_millis(250);
/// The time between two lines of progress, and between two such lines without changes.
const PROGRESS_TIME: Duration = Duration::from_secs(10);
const IDLE_PROGRESS_TIME: Duration = Duration::from_secs(600);
/// The memory for the names of changed keys, with this overhead for each.
const CHANGED_BYTES_MAX: usize = 32 << 20;
const NAME_OVERHEAD_BYTES: usize = 64;

pub(super) struct Follower<'a> {
    pub writer: &'a mut Writer,
    pub supply: Box<dyn Supply>,
    /// The destination has all writes up to this uptime.
    reached_ms: Option<u64>,
    /// See [`Batch::drained_ms`](super::batch::Batch::drained_ms).
    drained_ms: Option<u64>,
    has_open_spans: bool,
    /// The user knows that samples arrive without their time.
    has_warned: bool,
    /// The number of steps so far that no expiry can have caused.
    pub writes: u64,
    /// Only a cutover collects them.
    pub changed: Option<Changed>,
    written_at: Instant,
    /// The time of the last line of progress, and the number of steps since then.
    progress: (Instant, u64),
    troubles: Troubles,
}

/// The keys that batches have changed.
#[derive(Default)]
pub(super) struct Changed {
    pub keys: BTreeSet<Key>,
    bytes: usize,
    /// Some keys are missing here.
    pub is_incomplete: bool,
    /// A change was the command of a module.
    pub has_module_commands: bool,
}

impl<'a> Follower<'a> {
    pub fn new(writer: &'a mut Writer, supply: Box<dyn Supply>) -> Self {
        let now = Instant::now();
        let troubles = Troubles::new(&writer.operator);
        let (reached_ms, has_open_spans, writes, changed) = Default::default();
        Self {
            writer,
            supply,
            reached_ms,
            drained_ms: None,
            has_open_spans,
            has_warned: false,
            writes,
            changed,
            written_at: now,
            progress: (now, 0),
            troubles,
        }
    }

    /// Whether the destination has all writes that the source had begun at this uptime. With SCAN, only
    /// the writes with an event count.
    pub fn has_reached(&self, uptime_ms: u64) -> bool {
        self.reached_ms.is_some() && self.reached_ms.max(self.drained_ms) > Some(uptime_ms)
    }

    /// The destination has all writes up to this uptime.
    pub fn reached_ms(&self) -> Option<u64> {
        self.reached_ms
    }

    /// See [`Supply::unseen_writes`].
    pub fn unseen_writes(&mut self) -> Flow<u64> {
        self.supply.unseen_writes(&mut self.writer.position)
    }

    /// Whether a closed source cannot change further.
    pub fn has_no_open_spans(&self) -> bool {
        !self.has_open_spans
    }

    /// Applies one batch, or waits a moment. After an error, the supply is ahead of the destination.
    pub fn step(&mut self) -> Flow {
        let batch = self.supply.next(&mut self.writer.position)?;
        self.see_lost_times(&batch.steps);
        let reached_ms = batch.reached_ms.or(self.reached_ms);
        let old_state = self.writer.record().state;
        let state = if reached_ms.is_some() { CopyState::Following } else { old_state };
        if !batch.steps.is_empty() || state != old_state || self.written_at.elapsed() >= IDLE_TIME {
            self.writer.write(&batch.steps, state, reached_ms)?;
            self.supply.release();
            self.written_at = Instant::now();
        }
        let is_first = self.reached_ms.is_none() && reached_ms.is_some();
        self.reached_ms = reached_ms;
        self.drained_ms = self.drained_ms.max(batch.drained_ms);
        self.has_open_spans = batch.has_open_spans;
        self.count(&batch.steps);
        self.show_progress(is_first);
        let Some(trouble) = self.supply.trouble() else {
            self.troubles.end();
            return Ok(());
        };
        if !self.troubles.see(&trouble, Fault::Passing, self.writer.retry_time) {
            return Err(ErrorKind::Server.error(trouble).into());
        }
        Ok(())
    }

    /// The position gets the loss before the batch is written, so that both are stored together.
    fn see_lost_times(&mut self, steps: &[DestinationCommand]) {
        if let Some(step) = steps.iter().find(|step| increments::lacks_time(step))
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let text = increments::warning(step);
            warn(&self.writer.operator, &text);
            let defects = &mut self.writer.position.defects;
            if !defects.has(Defect::LostTime) {
                defects.insert(Defect::LostTime, text);
            }
        }
    }

    fn count(&mut self, steps: &[DestinationCommand]) {
        let is_write = |step: &&DestinationCommand| {
            !matches!(step.command.id, CommandId::Del | CommandId::Unlink | CommandId::Hdel)
        };
        self.writes += steps.iter().filter(is_write).count() as u64;
        self.progress.1 += steps.len() as u64;
        if let Some(changed) = &mut self.changed {
            changed.has_module_commands |= steps.iter().any(|step| step.command.family.is_some());
            steps.iter().flat_map(DestinationCommand::keys).for_each(|key| changed.add(key));
        }
    }

    fn show_progress(&mut self, is_first: bool) {
        let elapsed = self.progress.0.elapsed();
        let steps = self.progress.1;
        if !is_first && elapsed < if steps > 0 { PROGRESS_TIME } else { IDLE_PROGRESS_TIME } {
            return;
        }
        let rate = (steps as f64 / elapsed.as_secs_f64()).ceil();
        let lag = self.reached_ms.map(|reached_ms| seconds_text(uptime_ms().saturating_sub(reached_ms)));
        let text = match (lag, self.writer.position.defects.description(Defect::FailedChange)) {
            (Some(lag), Some(change)) => format!(
                "The destination lacks a change until the next cutover: {}. The lag of the other keys is {lag}.",
                change.trim_end_matches('.')
            ),
            (Some(lag), None) if is_first => format!("The destination has all keys, with a lag of {lag}."),
            (Some(lag), None) => format!("The lag is {lag}, at {rate} changes per second."),
            (None, _) => format!("Catching up, at {rate} changes per second."),
        };
        tell(&self.writer.operator, &text);
        self.progress = (Instant::now(), 0);
    }
}

impl Changed {
    fn add(&mut self, key: Key) {
        let bytes = key.1.len() + NAME_OVERHEAD_BYTES;
        if self.bytes + bytes > CHANGED_BYTES_MAX {
            self.is_incomplete |= !self.keys.contains(&key);
        } else if self.keys.insert(key) {
            self.bytes += bytes;
        }
    }
}
