//! Decides when the stream gets a mark with its time and slots.
//! It has marks only for some time after a backup has asked for them.
//!
//! The first change of each step of the clock gets a mark before it.
//! So a crash cannot leave changes without a time.

use shoal_cluster::{ClusterView, SlotRanges};
use shoal_formats::mark::{STEP_MS, StreamTimestamp};
use shoal_state_machine::{Monotonic, Now};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct Marks {
    /// The end of the lease.
    until: Option<Monotonic>,
    lease_s: u64,
    /// The time of the running command, or a later one.
    now_us: u64,
    /// A change from this time on needs a new mark.
    due_us: u64,
    /// The stream has had marks since its last one.
    is_unbroken: bool,
    confirmed: Option<u64>,
    view: Option<Arc<ClusterView>>,
    /// The slots may differ from `marked_slots`.
    has_new_view: bool,
    marked_slots: Option<[String; 3]>,
}

impl Marks {
    #[inline]
    pub fn are_on(&self) -> bool {
        self.until.is_some()
    }

    #[inline]
    pub fn set_time(&mut self, now: Now) {
        self.now_us = self.now_us.max(now.unix_us);
    }

    /// Keeps the marks on for at least this time.
    pub fn extend(&mut self, now: Monotonic, lease_s: u64) {
        let until = now.plus_ms(lease_s.min(u32::MAX.into()) * 1000);
        self.until = self.until.max(Some(until));
        self.lease_s = self.lease_s.max(lease_s);
    }

    /// Takes a mark of the primary, so that this node can continue after a promotion.
    pub fn follow(&mut self, now: Monotonic, mark: &StreamTimestamp<'_>) {
        self.extend(now, mark.lease_s);
        self.is_unbroken = true;
    }

    pub fn see_view(&mut self, view: &Arc<ClusterView>) {
        let is_same = |old: Arc<ClusterView>| {
            Arc::ptr_eq(&old.owners, &view.owners)
                && old.importing == view.importing
                && old.migrating == view.migrating
        };
        if !self.view.replace(Arc::clone(view)).is_some_and(is_same) {
            self.has_new_view = true;
            self.due_us = 0;
        }
    }

    /// Puts the slots into the next mark, and that before the next change.
    pub fn repeat_slots(&mut self) {
        self.marked_slots = None;
        self.has_new_view = true;
        self.due_us = 0;
    }

    /// Returns whether the stream has had no mark for `idle_ms`. `confirmed` is for the next marks.
    pub fn tick(&mut self, now: Now, confirmed: Option<u64>, idle_ms: u64) -> bool {
        // The clock may have been set back.
        self.now_us = now.unix_us;
        self.confirmed = confirmed;
        if self.due_us > self.now_us + STEP_MS * 1000 {
            self.due_us = 0;
        }
        self.until = self.until.filter(|until| *until > now.monotonic);
        self.lease_s = self.until.map_or(0, |until| until.ms_since(now.monotonic).div_ceil(1000));
        self.is_unbroken &= self.are_on();
        self.are_on() && self.now_us >= self.due_us + (idle_ms - STEP_MS) * 1000
    }

    /// Lets the next mark end the present step and the one after it, so that a backup can restore all changes
    /// up to now.
    pub(super) fn end_step(&mut self, now: Now) {
        self.now_us = self.now_us.max(now.unix_us) + 2 * STEP_MS * 1000;
    }

    #[inline]
    pub(super) fn is_due(&self) -> bool {
        self.are_on() && self.now_us >= self.due_us
    }

    /// The text of the next mark.
    pub(super) fn take(&mut self) -> String {
        let time_ms = self.now_us / 1000 / STEP_MS * STEP_MS;
        self.due_us = (time_ms + STEP_MS) * 1000;
        let slots = match self.view.as_deref() {
            Some(view) if std::mem::take(&mut self.has_new_view) => Some(slots_of(view)),
            _ => None,
        };
        let is_new = slots.is_some() && slots != self.marked_slots;
        if is_new {
            self.marked_slots = slots;
        }
        let new_slots = if is_new { self.marked_slots.as_ref() } else { None };
        let mark = StreamTimestamp {
            time_ms,
            confirmed: self.confirmed,
            lease_s: self.lease_s,
            is_first: !std::mem::replace(&mut self.is_unbroken, true),
            slots: new_slots.map(|slots| slots.each_ref().map(String::as_str)),
        };
        mark.to_string()
    }
}

fn slots_of(view: &ClusterView) -> [String; 3] {
    let own = (0..shoal_protocol::slot::SLOT_COUNT).filter(|&slot| view.owns(slot)).collect();
    let sets: [SlotRanges; 3] =
        [own, view.importing.keys().copied().collect(), view.migrating.keys().copied().collect()];
    sets.map(|set| {
        let ranges = set.as_slice().iter().map(|(first, last)| format!("{first}-{last}"));
        ranges.collect::<Vec<_>>().join(",")
    })
}
