//! The facts about a migration that operators see, in CLUSTER GETSLOTMIGRATIONS and in the log.

use crate::base::{Base, Below};
use shoal_cluster::slot_migration::{JobName, Outcome};
use shoal_cluster::{NodeId, SlotRanges, SlotSet};
use shoal_config::LogLevel;
use shoal_state_machine::{Monotonic, Now};
use std::collections::VecDeque;

/// The data of a migration, for CLUSTER GETSLOTMIGRATIONS.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobFacts {
    pub name: JobName,
    pub is_import: bool,
    pub slots: SlotRanges,
    /// The same slots as a set, for fast lookup.
    pub set: Box<SlotSet>,
    /// The source node. `None` for an import that runs on another node.
    pub source: Option<NodeId>,
    pub target: Option<NodeId>,
    /// The times of the start, of the pause of writes, and of the end, in milliseconds since 1970.
    pub created_ms: u64,
    pub paused_ms: Option<u64>,
    pub ended_ms: Option<u64>,
    pub updated_s: u64,
    pub acknowledged_s: u64,
    pub state: &'static str,
    pub message: String,
    /// The number of bytes that were copied while the snapshot was written.
    pub copied_bytes: u64,
    pub progress: Progress,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The number of keys when the export began. 0 at a target whose source does not tell it.
    pub keys_total: u64,
    /// The number of keys that the snapshot has written, or that have arrived.
    pub keys: u64,
    /// All keys of the snapshot were sent, or have arrived.
    pub is_complete: bool,
    /// The number of bytes that were sent or received.
    pub bytes: u64,
    /// The start time of the snapshot.
    pub began: Option<Monotonic>,
}

impl Progress {
    pub(super) fn complete(&mut self) {
        self.keys_total = self.keys_total.max(self.keys);
        self.keys = self.keys_total;
        self.is_complete = true;
    }

    /// The share of the keys that has been sent, in percent.
    pub fn percent(self) -> u64 {
        if self.is_complete {
            100
        } else {
            (self.keys * 100).checked_div(self.keys_total).unwrap_or(0).min(99)
        }
    }

    /// The estimated time for the remaining keys. `None` before the first key was written.
    pub fn remaining_ms(self, now: Monotonic) -> Option<u64> {
        let elapsed_ms = now.ms_since(self.began?);
        let left = self.keys_total.saturating_sub(self.keys);
        if self.keys_total > 0 { left.saturating_mul(elapsed_ms).checked_div(self.keys) } else { None }
    }
}

impl JobFacts {
    pub(super) fn new(now: Now, name: JobName, slots: SlotRanges, is_import: bool) -> Self {
        let set = Box::new(slots.to_set());
        Self {
            name,
            is_import,
            slots,
            set,
            created_ms: now.unix_ms(),
            updated_s: now.unix_s(),
            acknowledged_s: now.unix_s(),
            ..Self::default()
        }
    }

    /// Describes the migration for the log.
    pub(super) fn describe(&self) -> String {
        let (operation, role, other) = match self.is_import {
            true => ("import", "source_node_id", self.source),
            false => ("export", "target_node_id", self.target),
        };
        let other = other.map_or_else(|| "unknown".to_owned(), |id| id.to_string());
        format!(
            "{{name: {}, operation: {operation}, {role}: {other}, slots: {}}}",
            self.name,
            self.slots_text()
        )
    }

    /// The slot ranges in the format of Valkey, such as `0-99 200-200`.
    pub fn slots_text(&self) -> String {
        let ranges = self.slots.as_slice().iter().map(|(first, last)| format!("{first}-{last}"));
        ranges.collect::<Vec<_>>().join(" ")
    }

    /// Returns the first and the last slot of each range as text.
    pub(super) fn range_words(&self) -> impl Iterator<Item = String> {
        self.slots.as_slice().iter().flat_map(|(first, last)| [first.to_string(), last.to_string()])
    }

    /// Records the state of a job. Logs the change and saves its time.
    pub fn record_state(&mut self, below: &mut Below<'_>, state: &'static str) {
        if self.state == state {
            return;
        }
        if !self.state.is_empty() {
            let text =
                format!("Slot migration {} state transition: {} -> {state}", self.describe(), self.state);
            below.notice(&text);
        }
        self.state = state;
        self.updated_s = below.now.unix_s();
    }

    pub fn record_end(&mut self, below: &mut Below<'_>, outcome: Outcome, message: String) {
        let level = if outcome == Outcome::Failed { LogLevel::Warning } else { LogLevel::Notice };
        let shown = if message.is_empty() { "none" } else { &message };
        let text = format!(
            "Slot migration {} finished. State: {}, Message: {shown}",
            self.describe(),
            outcome.word()
        );
        below.host.log(level, &text);
        if outcome == Outcome::Success {
            self.progress.complete();
        }
        self.message = message;
        self.ended_ms = Some(below.now.unix_ms());
    }
}

/// The finished migrations, the newest first.
#[derive(Debug, Default)]
pub(super) struct Archive(VecDeque<JobFacts>);

impl Archive {
    pub fn add(&mut self, base: &Base, facts: &JobFacts) {
        let config = base.config();
        let count =
            config.cluster_slot_migration_max_archived_tasks.max(config.cluster_slot_migration_log_max_len);
        self.0.push_front(facts.clone());
        self.0.truncate(count as usize);
    }

    pub fn iter(&self) -> impl Iterator<Item = &JobFacts> {
        self.0.iter()
    }
}
