//! Frees memory by compression and by the disk tier, before the server evicts a key or refuses a write.
//!
//! ```text
//!  over the limit ──▶ relief ──┬─ enough is free ──────────▶ all commands run
//!                              ├─ more can be freed ───────▶ writers wait, and readers run
//!                              └─ nothing is left to free ─▶ the server is full: `maxmemory-policy` applies
//! ```

use super::compression::start_training;
use super::{Below, Housekeeping};
use shoal_state_machine::Monotonic;
use shoal_store::compression::Compression;
use shoal_store::relief::{Awaited, Need, Relief};

/// The values in use may stay plain in this part of a full cache.
const SPARED_SHARE: u64 = 64;
/// A full server has room again when this part of its limit is free, or can be freed.
const ROOM_SHARE: u64 = 16;
/// The time between two checks of a training or of the disk, for which writers wait.
const POLL_MS: u64 = 2;

/// The part of a relief that runs at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Other clients get their turn after a slice.
    Slice,
    /// The caller cannot be deferred, so it also waits for a training and for the disk.
    Whole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Fits,
    /// More can be freed in later turns.
    Pending,
    Exhausted,
}

#[derive(Debug, Default)]
pub(super) struct Reliever {
    /// The limit was exceeded although nothing was left to free, and the server has not had room since.
    is_full: bool,
    /// The last relief was a whole one, and has not reached its target. The request of a long script can take
    /// that memory, and its next commands would otherwise each wait for a cycle in vain.
    has_fallen_short: bool,
    /// The time at which to look at the training or the disk again.
    poll_at: Option<Monotonic>,
}

impl Reliever {
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.poll_at
    }

    pub fn note_full(&mut self) {
        self.is_full = true;
    }

    pub fn reset(&mut self) {
        *self = Self::default();
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    pub fn seek_room(&mut self, below: &mut Below<'_>, housekeeping: &Housekeeping) {
        if self.is_full {
            let limit_bytes = below.core.config.maxmemory_bytes;
            let freeable_bytes = below.dataset.keys().freeable_bytes();
            let needed_bytes = housekeeping.apparent_bytes(below).saturating_sub(freeable_bytes);
            self.is_full = needed_bytes > limit_bytes - limit_bytes / ROOM_SHARE;
        }
    }

    /// Shrinks values until the counted memory is within `target_bytes`.
    pub fn relieve(
        &mut self,
        below: &mut Below<'_>,
        housekeeping: &Housekeeping,
        target_bytes: u64,
        extent: Extent,
    ) -> Outcome {
        self.poll_at = None;
        let config = &below.core.config;
        let spared_bytes = if self.is_full && config.may_evict() { target_bytes / SPARED_SHARE } else { 0 };
        let refuses = config.maxmemory_bytes > 0 && !config.may_evict() && !below.is_replica();
        let has_fallen_short = std::mem::take(&mut self.has_fallen_short) && extent == Extent::Whole;
        let awaited = match (self.is_full, refuses) {
            (false, _) if has_fallen_short && config.maxmemory_bytes > 0 => Awaited::Overdue,
            // Without `maxmemory` nothing would be lost.
            (false, _) if config.maxmemory_bytes > 0 => Awaited::All,
            (_, true) => Awaited::Overdue,
            (_, false) => Awaited::None,
        };
        let mut last = Relief::Enough;
        while let bytes @ 1.. = housekeeping.apparent_bytes(below).saturating_sub(target_bytes) {
            match last {
                Relief::Continues if extent == Extent::Slice => return Outcome::Pending,
                Relief::Enough | Relief::Continues => {}
                Relief::AwaitsTraining | Relief::AwaitsDisk if extent == Extent::Slice => {
                    start_training(below);
                    self.poll_at = Some(below.now.monotonic.plus_ms(POLL_MS));
                    return Outcome::Pending;
                }
                Relief::AwaitsTraining => {
                    below.dataset.keys().compression().into_iter().for_each(Compression::finish_training);
                }
                Relief::AwaitsDisk | Relief::Exhausted => {
                    self.has_fallen_short = extent == Extent::Whole;
                    return Outcome::Exhausted;
                }
            }
            last = below.base.dataset.relieve(Need {
                bytes,
                awaited,
                spared_bytes,
                blocks: extent == Extent::Whole,
            });
        }
        Outcome::Fits
    }
}
