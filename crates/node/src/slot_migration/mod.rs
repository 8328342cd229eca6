//! Atomic slot migration, the part for keys and clients. It carries out the outputs of the state machines in
//! [`shoal_cluster::slot_migration`].
//!
//! ```text
//!  exports.rs       a child writes the keys of the slots ─▶ pipe ─▶ link     changes wait meanwhile, then follow
//!  imports.rs       commands of the link run as those of a primary; the keys are hidden until this node owns the slots
//!  key_deletion.rs  the keys of lost slots and of failed imports are deleted piece by piece
//! ```
//!
//! Two commands in the stream tell replicas about an import. They are also in the append-only file. CLUSTER SYNCSLOTS
//! ESTABLISH begins the import, and CLUSTER SYNCSLOTS FINISH ends it. A snapshot lists the running imports. So a node that
//! is promoted or restarted during an import knows which keys it must delete.
//!
//! | node | recovery |
//! |---|---|
//! | promoted replica of the target | It deletes the keys of slots that it does not own. |
//! | restarted target | It deletes these keys before it serves clients. |
//! | restarted source | It forgets the migration; nodes.conf has its slots. It deletes the loaded keys of `givenSlots`. |
//! | elected replica | `givenSlots` names the slots of others. After a crash, the next start deletes their remaining keys. |

mod exports;
mod imports;
mod key_deletion;
#[cfg(test)]
mod tests;

use crate::host::{Host, LogLevel};
use crate::node::Node;
use exports::ExportJob;
pub(crate) use imports::EpochBounds;
use imports::ImportJob;
use key_deletion::Drops;
use shoal_cluster::slot_migration::{JobName, Outcome};
use shoal_cluster::{NodeId, SlotRanges, SlotSet};
use shoal_server_core::{Handle, Session};
use shoal_state_machine::{Monotonic, Now};
use std::collections::VecDeque;

/// The maximum number of running migrations on one node. Further migrations are refused.
pub const JOBS_MAX: usize = 16;

/// The client whose command is running.
type Own<'a> = Option<(Handle, &'a mut Session)>;

/// The data of a migration, for CLUSTER GETSLOTMIGRATIONS.
#[derive(Clone, Debug)]
pub(crate) struct JobFacts {
    pub name: JobName,
    pub is_import: bool,
    pub slots: SlotRanges,
    /// The same slots as a set, for fast lookup.
    pub set: Box<SlotSet>,
    /// The source node. `None` for an import that runs on another node.
    pub source: Option<NodeId>,
    pub target: Option<NodeId>,
    pub created_s: u64,
    pub updated_s: u64,
    pub acknowledged_s: u64,
    pub state: &'static str,
    pub message: String,
    /// The number of bytes that were copied while the child wrote.
    pub copied_bytes: u64,
    pub progress: Progress,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The number of keys when the export began. 0 at a target whose source does not tell it.
    pub keys_total: u64,
    /// The number of keys that the child has written, or that have arrived.
    pub keys: u64,
    /// All keys of the snapshot were sent, or have arrived.
    pub is_complete: bool,
    /// The number of bytes that were sent or received.
    pub bytes: u64,
    /// The start time of the snapshot.
    pub began: Option<Monotonic>,
}

impl Progress {
    fn complete(&mut self) {
        self.keys_total = self.keys_total.max(self.keys);
        (self.keys, self.is_complete) = (self.keys_total, true);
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
        left.saturating_mul(elapsed_ms).checked_div(self.keys).filter(|_| self.keys_total > 0)
    }
}

impl JobFacts {
    fn new(now: Now, name: JobName, slots: SlotRanges, is_import: bool) -> Self {
        let set = Box::new(slots.to_set());
        Self {
            name,
            is_import,
            slots,
            set,
            source: None,
            target: None,
            created_s: now.unix_s(),
            updated_s: now.unix_s(),
            acknowledged_s: now.unix_s(),
            state: "",
            message: String::new(),
            copied_bytes: 0,
            progress: Progress::default(),
        }
    }

    /// Describes the migration for the log.
    fn describe(&self) -> String {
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
}

#[derive(Debug, Default)]
pub(crate) struct Migrations {
    exports: Vec<ExportJob>,
    imports: Vec<ImportJob>,
    /// The finished migrations, the newest first.
    past: VecDeque<JobFacts>,
    /// Slots that were granted, but stay with this node. They are not served until the cluster state machine has claimed them
    /// again.
    reclaiming: Vec<SlotRanges>,
    drops: Drops,
    next_ticket: u64,
    /// An export needs the effects of commands.
    takes_changes: bool,
    /// Slots for which writes must wait.
    held_writes: Option<Box<SlotSet>>,
    /// Slots for which all commands must wait.
    held_all: Option<Box<SlotSet>>,
    /// [`Node::tick_migrations`] must run soon.
    pub is_urgent: bool,
}

/// The commands on a slot that must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    Writes,
    All,
}

impl Migrations {
    /// Whether an export needs the effects of commands.
    #[inline]
    pub fn takes_changes(&self) -> bool {
        self.takes_changes
    }

    /// Whether some commands must wait.
    #[inline]
    pub fn is_holding(&self) -> bool {
        self.held_writes.is_some() || self.held_all.is_some()
    }

    /// The commands on this slot that must wait.
    pub fn hold_of(&self, slot: u16) -> Option<Hold> {
        let has = |set: &Option<Box<SlotSet>>| set.as_ref().is_some_and(|set| set.contains(slot));
        if has(&self.held_all) { Some(Hold::All) } else { has(&self.held_writes).then_some(Hold::Writes) }
    }

    /// All migrations. The order is running exports, running imports, and finished migrations. The newest ones come first in
    /// each group.
    pub fn facts(&self) -> impl Iterator<Item = &JobFacts> {
        let exports = self.exports.iter().rev().map(|job| &job.facts);
        let imports = self.imports.iter().rev().map(|job| &job.facts);
        exports.chain(imports).chain(&self.past)
    }

    pub fn is_exporting(&self, slot: u16) -> bool {
        self.exports.iter().any(|job| job.facts.set.contains(slot))
    }

    pub fn is_importing(&self, slot: u16) -> bool {
        self.imports.iter().any(|job| job.facts.set.contains(slot))
    }

    /// Whether `count` more migrations can begin.
    pub fn has_room(&self, count: usize) -> bool {
        self.exports.len() + self.imports.len() + count <= JOBS_MAX
    }

    /// The running imports, for a snapshot.
    pub fn import_marks(&self) -> Vec<(String, Vec<(u16, u16)>)> {
        let mark = |job: &ImportJob| (job.facts.name.to_string(), job.facts.slots.as_slice().to_vec());
        self.imports.iter().map(mark).collect()
    }

    /// The time at which [`Node::tick_migrations`] must run next.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let urgent = self.is_urgent.then_some(Monotonic(0));
        let exports = self.exports.iter().filter_map(ExportJob::next_deadline);
        let imports = self.imports.iter().filter_map(ImportJob::next_deadline);
        exports.chain(imports).chain(urgent).min()
    }

    fn remember(&mut self, facts: JobFacts, max: usize) {
        self.past.push_front(facts);
        self.past.truncate(max);
    }

    /// Updates the fields that depend on the states of the jobs.
    fn refresh(&mut self) {
        self.takes_changes = self.exports.iter().any(ExportJob::takes_changes);
        let mut held = [SlotSet::empty(), SlotSet::empty()];
        for job in &self.exports {
            if let Some(hold) = job.hold {
                let set = &mut held[usize::from(hold == Hold::All)];
                job.facts.slots.iter().for_each(|slot| {
                    set.insert(slot);
                });
            }
        }
        for slot in self.reclaiming.iter().flat_map(SlotRanges::iter) {
            held[1].insert(slot);
        }
        let [writes, all] = held.map(|set| (!set.is_empty()).then(|| Box::new(set)));
        self.held_writes = writes;
        self.held_all = all;
    }
}

impl Node {
    /// Whether the data must not change, because of a pause. Keys must not expire or be evicted then.
    #[inline]
    pub(crate) fn is_data_paused(&self) -> bool {
        self.pauses.kind().is_some() || self.migrations.is_holding() || self.scripts.is_suspended()
    }

    /// Runs the tasks of migrations that are due.
    pub(crate) fn tick_migrations(&mut self, now: Now, host: &mut dyn Host) {
        self.migrations.is_urgent = false;
        if self.migrations.exports.is_empty() && self.migrations.imports.is_empty() {
            return;
        }
        self.tick_exports(now, host);
        self.tick_imports(now, host);
    }

    /// Handles a new view from the cluster state machine.
    pub(crate) fn view_changed_for_migrations(&mut self, now: Now, host: &mut dyn Host) {
        self.exports_see_view(now, host);
        self.imports_see_view(now, host);
    }

    /// Aborts all migrations, because all keys were deleted.
    pub(crate) fn migrations_see_flush(&mut self, now: Now, host: &mut dyn Host) {
        const REASON: &str = "Data was flushed";
        self.abort_exports(now, host, REASON);
        self.abort_imports(now, host, REASON);
    }

    /// Hides the keys of slots that do not belong to this node yet, or not any more.
    fn hide_slots(&mut self) {
        if self.cluster.is_none() {
            return;
        }
        let imports = self.migrations.imports.iter().map(|job| job.facts.slots.as_slice());
        let mut ranges: Vec<(u16, u16)> = imports.flatten().copied().collect();
        ranges.extend(self.migrations.drops.hidden().map(|slot| (slot, slot)));
        self.keyspace.database_mut(0).hide_slots(&ranges);
    }

    /// Records the state of a job. Logs the change and saves its time.
    fn record_state(facts: &mut JobFacts, now: Now, host: &mut dyn Host, state: &'static str) {
        if facts.state == state {
            return;
        }
        if !facts.state.is_empty() {
            let text =
                format!("Slot migration {} state transition: {} -> {state}", facts.describe(), facts.state);
            host.log(LogLevel::Notice, &text);
        }
        facts.state = state;
        facts.updated_s = now.unix_s();
    }

    fn record_end(&mut self, host: &mut dyn Host, mut facts: JobFacts, outcome: Outcome, message: String) {
        let level = if outcome == Outcome::Failed { LogLevel::Warning } else { LogLevel::Notice };
        let shown = if message.is_empty() { "none" } else { &message };
        let text = format!(
            "Slot migration {} finished. State: {}, Message: {shown}",
            facts.describe(),
            outcome.word()
        );
        host.log(level, &text);
        if outcome == Outcome::Success {
            facts.progress.complete();
        }
        facts.message = message;
        let max = self.core.config.cluster_slot_migration_log_max_len as usize;
        self.migrations.remember(facts, max);
    }
}

/// Encodes a request for a link.
fn request(words: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    shoal_protocol::value::encode_request(words, out);
}

/// Returns the first and the last slot of each range as text.
fn range_words(slots: &SlotRanges) -> Vec<String> {
    slots.as_slice().iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]).collect()
}
