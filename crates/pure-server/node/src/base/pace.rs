//! Slows the clients whose writes make the memory beside `maxmemory` grow.
//!
//! Each byte that a command adds costs its client some time, and the client's next write waits until this
//! time has passed. The price doubles with each small step of the memory. So the writers together settle at
//! the speed of the disk or the receiver. A client that writes less than the others does not wait, and
//! neither do reads.

use super::Base;
use crate::host::Action;
use shoal_server_core::{ClientKind, Handle, Session};
use shoal_state_machine::Monotonic;
use std::collections::BTreeSet;

/// The price of a byte at the start of a range. It allows a client 2 GB per second.
const LEAST_PICOSECONDS: u64 = 500;
/// The number of times that the price doubles within a range. At its end, a client gets 120 kB per second.
/// Thousands of clients need more, so the price rises further for half a range.
const DOUBLINGS: u64 = 14;
/// A client can be this far ahead of its time. The timers of the event loop are not finer.
const AHEAD_US: u64 = 1000;

/// The cost of growth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Price {
    byte_picoseconds: u64,
    /// The highest cost of one command.
    command_max_us: u64,
}

impl Price {
    /// The price while the memory has this size. `None` below the range.
    pub fn within(range: std::ops::Range<u64>, bytes: u64, command_max_us: u64) -> Option<Self> {
        const STEPS: u64 = 256;
        let above = bytes.checked_sub(range.start)?;
        let width = (range.end - range.start).max(1);
        let steps = (u128::from(above.min(width.saturating_add(width / 2))) * u128::from(DOUBLINGS * STEPS)
            / u128::from(width)) as u64;
        let byte_picoseconds = (LEAST_PICOSECONDS << (steps / STEPS)) * (STEPS + steps % STEPS) / STEPS;
        Some(Self { byte_picoseconds, command_max_us })
    }

    fn cost_us(self, bytes: u64) -> u64 {
        (bytes.saturating_mul(self.byte_picoseconds) / 1_000_000).min(self.command_max_us)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The price that protects the budget.
    pub(super) of_budget: Option<Price>,
    /// The price that keeps a snapshot small although memory is plentiful.
    /// The stream of a primary does not pay it.
    pub(super) of_snapshot: Option<Price>,
    /// All writers wait, because compression can free the memory that they need.
    pub(super) awaits_compression: bool,
    /// The clients whose write is deferred, with the end of their wait. A client has at most one entry.
    waiting: BTreeSet<(Monotonic, Handle)>,
    /// The link to the primary while its stream waits, and the end of that wait.
    /// The link is not read meanwhile.
    stream: Option<(Handle, Monotonic)>,
}

impl Pace {
    #[inline]
    pub fn is_slowing(&self) -> bool {
        self.of_budget.is_some() || self.of_snapshot.is_some() || self.awaits_compression
    }

    /// Records that a command has added this much memory.
    pub fn charge(&self, now: Monotonic, session: &mut Session, bytes: u64) {
        let is_stream = session.kind == ClientKind::Primary;
        let prices = [self.of_budget, if is_stream { None } else { self.of_snapshot }];
        let cost_us = prices.into_iter().flatten().map(|price| price.cost_us(bytes)).max().unwrap_or(0);
        let at = &mut session.memory.next_write_at;
        *at = Monotonic(at.0.max(now.0) + cost_us);
    }

    /// Whether a write of this client must wait.
    #[inline]
    pub fn is_ahead(&self, now: Monotonic, session: &Session) -> bool {
        self.is_slowing() && session.memory.next_write_at.0 > now.0 + AHEAD_US
    }

    #[inline]
    pub fn awaits_compression(&self) -> bool {
        self.awaits_compression
    }

    #[inline]
    pub fn holds_stream(&self, handle: Handle) -> bool {
        self.stream.is_some_and(|(link, _)| link == handle)
    }

    /// The time from which the stream of the primary can continue. `None` while that is unknown.
    pub fn stream_at(&self) -> Option<Monotonic> {
        (!self.awaits_compression).then(|| self.stream.map_or(Monotonic(0), |(_, at)| at))
    }

    pub fn has_deferred(&self, handle: Handle, session: &Session) -> bool {
        self.waiting.contains(&(session.memory.next_write_at, handle))
    }

    pub fn wake_at(&self) -> Option<Monotonic> {
        if self.awaits_compression { None } else { self.waiting.first().map(|&(at, _)| at) }
    }

    /// Ends the wait of a client whose time has come. All waits end together with the shortage.
    pub(super) fn next_due(&mut self, now: Monotonic) -> Option<Handle> {
        self.wake_at().filter(|&at| at <= now || !self.is_slowing())?;
        self.waiting.pop_first().map(|(_, handle)| handle)
    }

    /// Removes a client that has disconnected.
    pub(super) fn forget(&mut self, handle: Handle, session: &Session) {
        self.waiting.remove(&(session.memory.next_write_at, handle));
    }
}

impl Base {
    /// Defers a write until the time of its client. If that is the primary, the link is not read meanwhile.
    pub fn slow_down(&mut self, handle: Handle, session: &mut Session) {
        self.stats.slowed_writes += 1;
        if session.kind == ClientKind::Primary {
            self.budget.pace.stream = Some((handle, session.memory.next_write_at));
        } else {
            session.is_deferred = true;
            self.budget.pace.waiting.insert((session.memory.next_write_at, handle));
        }
    }

    /// Lets the shell read the link to the primary again, if possible.
    /// `is_delayed` tells whether received commands still wait.
    pub fn release_stream(&mut self, is_delayed: bool) {
        let is_over = !is_delayed || !self.budget.pace.is_slowing();
        if let Some((link, _)) = self.budget.pace.stream.take_if(|_| is_over) {
            self.ask(Action::Resume(link));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Price;

    #[test]
    fn the_price_rises_in_small_steps_up_to_its_bound() {
        let cost_us =
            |bytes| Price::within(1000..2400, bytes, 9_000_000).map(|price| price.cost_us(1_000_000));
        assert_eq!(
            [999, 1000, 1100, 2400, u64::MAX].map(cost_us),
            [None, Some(500), Some(1000), Some(8_192_000), Some(9_000_000)]
        );
        for bytes in 1000..2400 {
            let low = cost_us(bytes).unwrap();
            let high = cost_us(bytes + 1).unwrap();
            assert!((low..=low + low / 50).contains(&high), "{bytes}");
        }
        assert_eq!(Price::within(0..1, 1, 7).unwrap().cost_us(u64::MAX), 7);
    }
}
