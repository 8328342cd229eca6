//! Sets keys aside before this node deletes them, if no migration has brought them to the owner of their
//! slot.
//!
//! An operator can give a slot to another shard without its keys, or abandon an import. The keys here are
//! then the last copy. They may be deleted only after the lineage has *released* their slot, which an export
//! or a file causes. The lineage reaches the replicas and the files, so that also holds after a failover or a
//! restart. Keys that cannot be saved stay hidden.
//!
//! A loop of commands can take many slots, one after the other. So the keys also stay hidden while
//! `set-aside-files` is reached, instead of displacing an earlier file.

use super::handovers::record;
use super::slot_migration::Migrations;
use crate::base::Below;
use crate::persistence::{AtLimit, Persistence};
use shoal_cluster::{ClusterView, SlotRanges};
use shoal_replication::LineageRecord;
use shoal_state_machine::{Monotonic, record_situation};

/// The time between two attempts to save the keys. The server waits during each.
const RETRY_MS: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct TakenSlots {
    /// `None` unless the last attempt has failed.
    retry_at: Option<Monotonic>,
    /// The slots whose keys wait for the next attempt.
    unsaved: SlotRanges,
    /// The last warning about these keys. The log gets it only once.
    warning: String,
}

impl TakenSlots {
    /// Must run before a primary deletes the keys of foreign slots among these.
    /// Returns false if they must stay.
    pub fn protect(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        slots: &SlotRanges,
    ) -> bool {
        let taken = with_last_copy(below, migrations, slots);
        if taken.is_empty() {
            return true;
        }
        record_situation("a primary has keys of a slot that has left without them", || true);
        record(below, &LineageRecord::Taken { offset: below.stream().offset(), slots: taken.clone() });
        migrations.imports.hold(&taken);
        self.unsaved.add(&taken);
        if self.retry_at.is_none() {
            self.save(below, persistence, migrations, AtLimit::Wait);
        }
        self.retry_at.is_none()
    }

    /// Must run before this view applies. Keys cannot wait any longer if the node uses their slot again.
    pub fn protect_from_view(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        view: &ClusterView,
    ) {
        if self.unsaved.iter().any(|slot| view.owns(slot) || view.importing.contains_key(&slot)) {
            self.retry_at = None;
            self.save(below, persistence, migrations, AtLimit::Displace);
        }
    }

    /// Repeats an attempt that has failed.
    pub fn tick(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
    ) {
        if !below.is_script_running() && self.retry_at.take_if(|at| *at <= below.now.monotonic).is_some() {
            self.save(below, persistence, migrations, AtLimit::Wait);
        }
    }

    fn save(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        at_limit: AtLimit,
    ) {
        let taken = with_last_copy(below, migrations, &SlotRanges::all());
        if !taken.is_empty() && below.config().set_aside_files_max > 0 {
            let keys: usize = taken.iter().map(|slot| below.keys().slot_len(slot)).sum();
            let reason = format!(
                "Nothing shows that other shards have the {keys} keys that this node had in the slots {}.",
                taken.with_spaces()
            );
            match persistence.set_slots_aside(below, &taken, &reason, at_limit) {
                Ok(name) => {
                    below.warn(&format!("{reason} The file {name} keeps them. `shoal restore` reads it."));
                }
                Err(error) => {
                    let warning = format!(
                        "{reason} They stay hidden until they can be saved: {error}. 'set-aside-files 0' gives them up."
                    );
                    if warning != self.warning {
                        below.warn(&warning);
                        self.warning = warning;
                    }
                    self.unsaved = taken;
                    self.retry_at = Some(below.now.monotonic.plus_ms(RETRY_MS));
                    return;
                }
            }
        }
        if !taken.is_empty() {
            record(below, &LineageRecord::Released { offset: below.stream().offset(), slots: taken });
        }
        migrations.imports.release(below);
        *self = Self::default();
    }
}

/// The slots of other shards whose keys may exist only here.
/// A successor in the same shard has the keys as a replica.
fn with_last_copy(below: &Below<'_>, migrations: &Migrations, slots: &SlotRanges) -> SlotRanges {
    let Some(view) = below.view() else { return SlotRanges::default() };
    if below.is_replica() {
        return SlotRanges::default();
    }
    let shard = view.my_facts().map(|myself| myself.shard_id);
    let is_endangered = |slot: &u16| {
        view.route(*slot).owner.is_some_and(|owner| Some(owner.shard_id) != shard)
            && below.keys().slot_len(*slot) > 0
            && !view.importing.contains_key(slot)
            && !migrations.imports.contains(*slot)
            && !migrations.imports.is_dropping(*slot)
    };
    slots.minus(below.stream().lineage.released()).iter().filter(is_endangered).collect()
}
