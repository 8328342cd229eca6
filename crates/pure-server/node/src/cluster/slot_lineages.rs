//! Lets the lineage of a slot follow its keys to another shard.
//!
//! ```text
//!  former owner:  the slot leaves ─▶ record "departed", or "released" if a copy of its keys stays behind
//!                 it leaves after a migration ──────── its lineage, on the bus ──┐
//!  new owner:     the slot arrives after an import ─▶ record "imported" ─▶ record "inherited"
//!                 the slot arrives in another way ──▶ record "assigned"
//! ```
//!
//! The message can get lost. The earlier history of the slot is then unknown, so backups and copies set their
//! data aside.

use super::slot_migration::Migrations;
use crate::base::Below;
use shoal_cluster::view::NodeKey;
use shoal_cluster::{ClusterView, NodeId, NodeMessage, SlotRanges};
use shoal_replication::{Lineage, LineageRecord};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The maximum number of lineages that wait for their slots. The oldest one is dropped.
const EARLY_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct SlotLineages {
    /// The slots whose import key by key this primary has seen from its beginning.
    /// A restart can have lost keys of the others.
    whole_imports: SlotRanges,
    /// The imported slots whose lineage has not arrived.
    awaited: SlotRanges,
    /// The former owner can give up a slot before the new one claims it.
    early: VecDeque<Lineage>,
}

impl SlotLineages {
    /// Must run before the migrations see the new view, because they end their jobs then.
    pub fn see_view(
        &mut self,
        below: &mut Below<'_>,
        migrations: &Migrations,
        old: &ClusterView,
        view: &ClusterView,
    ) {
        if below.is_replica() || below.is_loading() {
            *self = Self::default();
            return;
        }
        if !Arc::ptr_eq(&old.migrating, &view.migrating) || !view.importing.is_empty() {
            end_interrupted_histories(below, old, view);
        }
        if !Arc::ptr_eq(&old.owners, &view.owners) {
            send_lineages(below, migrations, old, view);
            self.take_over(below, migrations, old, view);
            end_histories(below, migrations, old, view);
        }
        let is_whole = |slot: &u16| {
            self.whole_imports.contains(*slot)
                || !old.importing.contains_key(slot) && below.keys().slot_len(*slot) == 0
        };
        self.whole_imports = view.importing.keys().copied().filter(is_whole).collect();
        let is_arriving = |slot| self.whole_imports.contains(slot) || migrations.imports.contains(slot);
        self.early.retain(|lineage| lineage.slots().iter().any(is_arriving));
    }

    /// Takes the message of a former owner.
    pub fn receive(&mut self, below: &mut Below<'_>, migrations: &Migrations, bytes: &[u8]) {
        let Some(LineageRecord::Inherited(lineage)) = LineageRecord::parse(bytes) else { return };
        self.inherit(below, &lineage);
        let is_arriving =
            |slot: &u16| self.whole_imports.contains(*slot) || migrations.imports.contains(*slot);
        let arriving: SlotRanges = lineage.slots().iter().filter(is_arriving).collect();
        if !arriving.is_empty() {
            if self.early.len() == EARLY_MAX {
                self.early.pop_front();
            }
            self.early.push_back(lineage.of_slots(&arriving));
        }
    }

    fn take_over(
        &mut self,
        below: &mut Below<'_>,
        migrations: &Migrations,
        old: &ClusterView,
        view: &ClusterView,
    ) {
        let own = own_slots(view);
        self.awaited = self.awaited.intersection(&own);
        // The slots of the same shard come with a failover, and the data have them already.
        let gained = old
            .rivals()
            .fold(own.minus(&old.shard_slots()), |gained, rival| gained.minus(&rival.slots.ranges()));
        let is_imported = |slot: &u16| old.importing.contains_key(slot) || migrations.imports.may_get(*slot);
        let imported: SlotRanges = gained.iter().filter(is_imported).collect();
        let assigned = gained.minus(&imported);
        let is_whole = |slot: &u16| self.whole_imports.contains(*slot) || migrations.imports.contains(*slot);
        self.awaited.extend(imported.iter().filter(is_whole));

        let offset = below.stream().offset();
        if has_history(below) && !assigned.is_empty() {
            record(below, &LineageRecord::Assigned { offset, slots: assigned });
        }
        if !imported.is_empty() {
            record(below, &LineageRecord::Imported { offset, slots: imported });
            for lineage in self.early.clone() {
                self.inherit(below, &lineage);
            }
        }
    }

    fn inherit(&mut self, below: &mut Below<'_>, lineage: &Lineage) {
        let slots = lineage.slots().intersection(&self.awaited);
        if !slots.is_empty() && !below.is_replica() {
            self.awaited = self.awaited.minus(&slots);
            record(below, &LineageRecord::Inherited(lineage.of_slots(&slots)));
        }
    }
}

/// Sends the lineage of the slots that have left after a migration.
/// Slots that were only taken away pass no lineage on.
fn send_lineages(below: &mut Below<'_>, migrations: &Migrations, old: &ClusterView, view: &ClusterView) {
    let mut slots_by_owner = BTreeMap::<NodeId, SlotRanges>::new();
    for slot in own_slots(old).minus(&own_slots(view)).iter() {
        let Some(owner) = view.owners.get(slot).and_then(|key| view.node(key)) else { continue };
        let is_emptied = old.migrating.get(&slot) == Some(&owner.key) && below.keys().slot_len(slot) == 0;
        if (is_emptied || migrations.exports.has_delivered(slot, view)) && !is_in_own_shard(old, owner.key) {
            slots_by_owner.entry(owner.id).or_default().insert(slot);
        }
    }
    for (to, slots) in slots_by_owner {
        let lineage = LineageRecord::Inherited(below.stream().recorded_lineage().of_slots(&slots));
        below.notify(NodeMessage::Handover { to, bytes: lineage.to_string().as_bytes().into() });
    }
}

/// Records the slots that have left the shard.
fn end_histories(below: &mut Below<'_>, migrations: &Migrations, old: &ClusterView, view: &ClusterView) {
    let own = own_slots(view);
    let has_left = |slot: &u16| view.owners.get(*slot).is_none_or(|owner| !is_in_own_shard(old, owner));
    let left: SlotRanges = own_slots(old).minus(&own).iter().filter(has_left).collect();
    let released: SlotRanges =
        left.iter().filter(|slot| migrations.exports.has_delivered(*slot, view)).collect();
    let departed = left.minus(&released);
    let offset = below.stream().offset();
    let mut records = Vec::new();
    if !departed.is_empty() && has_history(below) {
        records.push(LineageRecord::Departed { offset, slots: departed });
    }
    if !released.is_empty() {
        records.push(LineageRecord::Released { offset, slots: released });
    }
    for change in &records {
        if own.is_empty() {
            // This node may be about to follow a successor, whose stream must continue its own.
            below.stream_mut().lineage.apply(change);
        } else {
            record(below, change);
        }
    }
}

/// Records the own slots whose migration has ended or has got another target, because MIGRATE may have taken
/// keys to the former one. A released slot gets such a record when it is imported again, because its new keys
/// exist only here.
fn end_interrupted_histories(below: &mut Below<'_>, old: &ClusterView, view: &ClusterView) {
    let mut slots = SlotRanges::default();
    for (&slot, target) in old.migrating.iter() {
        if view.owns(slot) && view.migrating.get(&slot) != Some(target) {
            slots.insert(slot);
        }
    }
    let released = below.stream().lineage.released();
    slots.extend(view.importing.keys().copied().filter(|slot| released.contains(*slot)));
    if !slots.is_empty() && has_history(below) {
        record(below, &LineageRecord::Departed { offset: below.stream().offset(), slots });
    }
}

/// A failover gives the slots to such a node, which has this lineage itself.
fn is_in_own_shard(view: &ClusterView, key: NodeKey) -> bool {
    view.node(key).zip(view.my_facts()).is_some_and(|(node, myself)| node.shard_id == myself.shard_id)
}

/// A new cluster has no history that a change of its slots could end.
fn has_history(below: &Below<'_>) -> bool {
    below.stream().has_backlog() || !below.stream().lineage.is_blank()
}

fn own_slots(view: &ClusterView) -> SlotRanges {
    view.my_facts().map(|myself| myself.slots.ranges()).unwrap_or_default()
}

/// Changes the lineage of this primary, of its replicas and of its files.
pub(super) fn record(below: &mut Below<'_>, record: &LineageRecord) {
    below.stream_mut().lineage.apply(record);
    below.dataset_mut().count_changes(1);
    // A planned failover needs a stream that has ended.
    if !below.pauses().awaits_replica() {
        below.changes_mut().add_own(0, ["ECHO", &record.to_string()]);
    }
}
