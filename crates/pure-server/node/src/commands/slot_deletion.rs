//! CLUSTER FLUSHSLOT of Valkey 9 and TRIMSLOTS of Redis 8.4, which delete the keys of slots in all databases.
//!
//! Both also arrive from a primary or an append-only file, even on a server without cluster mode.
//! Replicas receive DEL, because no other server knows both commands.

use super::cluster::{distinct_slots, parse_slot};
use crate::cluster::propagate_deletions;
use crate::context::NodeContext;
use shoal_cluster::SlotSet;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_server_core::ClientKind;
use shoal_store::table::Item;
use shoal_store::{Change, Database, Layout};

pub(super) fn flush_slot(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    if context.session.kind != ClientKind::Primary {
        context.view()?;
    }
    let slot = parse_slot(arguments.take()?)?;
    // Both modes free large values on another thread.
    if !arguments.is_empty() && !arguments.take_keyword("SYNC") && !arguments.take_keyword("ASYNC") {
        return Err(errors::SYNTAX);
    }
    if !arguments.is_empty() {
        return Err(context.subcommand_syntax(b"flushslot"));
    }
    delete(context, &[slot].into_iter().collect(), Change::DELETION);
    Ok(())
}

pub(super) fn trim_slots(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let view = (context.session.kind != ClientKind::Primary).then(|| context.view()).transpose()?;
    if !arguments.take_keyword("RANGES") {
        return Err(ErrorReply::new("ERR missing ranges argument"));
    }
    let count = usize::try_from(arguments.take_i64()?).ok();
    if count.and_then(|count| count.checked_mul(2)) != Some(arguments.remaining()) {
        return Err(ErrorReply::new("ERR invalid number of ranges"));
    }
    let slots = distinct_slots(context, &mut arguments)?;
    if let Some(view) = view {
        let shard = view.my_facts().map(|myself| myself.shard_id);
        for slot in slots.iter() {
            let route = view.route(slot);
            if route.is_mine || route.is_my_primarys {
                return Err(format!("ERR the slot {slot} is served by this node").into());
            }
            if route.importing_from.is_some() || context.node.cluster.migrations.imports.may_get(slot) {
                return Err(format!("ERR the slot {slot} is being imported by this node").into());
            }
            // A successor in this shard may still read the stream of this node.
            let is_successors = route.owner.is_some_and(|owner| Some(owner.shard_id) == shard);
            if is_successors || context.node.cluster.migrations.imports.keeps(slot) {
                return Err(format!("ERR this shard may still need the keys of the slot {slot}").into());
            }
        }
    }
    delete(context, &slots, Change::QUIET);
    Ok(())
}

fn delete(context: &mut NodeContext<'_>, slots: &SlotSet, change: Change) {
    context.with_store(|store| {
        for index in 0..store.keyspace.database_count() {
            store.database_index = index;
            for keys in keys_by_slot(store.database(), slots) {
                for key in &keys {
                    if let Some(found) = store.database().find(key) {
                        store.remove(found, key, change);
                    }
                }
                propagate_deletions(store, &keys);
            }
        }
        store.propagate_only_deletions();
        store.reply.ok();
    });
}

fn keys_by_slot(database: &Database, slots: &SlotSet) -> impl Iterator<Item = Vec<Vec<u8>>> + use<> {
    let mut found = std::collections::BTreeMap::<u16, Vec<Vec<u8>>>::new();
    let mut add = |slot, key: &[u8]| found.entry(slot).or_default().push(key.to_vec());
    match database.layout() {
        Layout::PerSlot => {
            slots
                .iter()
                .for_each(|slot| database.slot_entries(slot, usize::MAX, |entry| add(slot, entry.key())));
        }
        Layout::Single => database.for_each_visible(|entry| {
            let slot = key_slot(entry.key());
            if slots.contains(slot) {
                add(slot, entry.key());
            }
        }),
    }
    found.into_values()
}
