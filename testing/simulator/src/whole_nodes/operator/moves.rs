//! Moves slots, atomically or key by key.

use super::{Layout, Operator};
use crate::addresses::address;
use crate::whole_nodes::cluster::Cluster;
use crate::world::PORT;
use shoal_cluster::{ClusterView, NodeId};
use shoal_protocol::value::Value;
use std::sync::Arc;

/// Longer than all faults, as the minute of `redis-cli` is. After a timeout, a key can still arrive at any time.
const MIGRATE_TIMEOUT_MS: u64 = 15_000;

/// A slot, and the shards between which it moves.
#[derive(Clone, Copy)]
pub(super) struct KeyMove {
    slot: u16,
    from: usize,
    to: usize,
}

/// The present primary of a shard.
struct Side {
    node: usize,
    id: NodeId,
    view: Arc<ClusterView>,
}

impl Operator {
    /// Begins an atomic migration. A fault may prevent it.
    pub fn move_slot(&mut self, cluster: &mut Cluster, layout: &Layout, slot: u16, to: usize) {
        let line = migration(slot, layout.ids[&layout.primary(to)]);
        let _ = self.order(cluster, layout.owner(slot), &line);
    }

    /// Begins to return a slot to its owner in `layout`. The first migration may not have ended.
    pub fn move_slot_back(&mut self, cluster: &mut Cluster, layout: &Layout, slot: u16, from: usize) {
        let line = migration(slot, layout.ids[&layout.owner(slot)]);
        let has_begun = self.order(cluster, layout.primary(from), &line).is_ok();
        cluster.journal.count("returned slots", has_begun.into());
    }

    /// Moves a slot key by key, as `--cluster reshard` of Redis does. With `is_partial`, only one key moves now.
    pub fn move_keys(
        &mut self,
        cluster: &mut Cluster,
        layout: &Layout,
        slot: u16,
        to: usize,
        is_partial: bool,
    ) -> Result<(), String> {
        let key_move = *self.key_move.insert(KeyMove { slot, from: layout.owners[&slot], to });
        cluster.journal.count("migrations by key", 1);
        self.insist(cluster, |operator, cluster| {
            let result = match is_partial {
                true => {
                    key_move.sides(cluster).and_then(|sides| operator.send_keys(cluster, slot, &sides, 1))
                }
                false => operator.finish_key_move(cluster),
            };
            // A shard that has lost one of two members serves no keys until the operator has forgotten that member.
            if result.is_err() {
                operator.change_members(cluster);
            }
            result
        })
    }

    /// Checks that both primaries of a half moved slot name each other.
    pub fn check_open_slot(&mut self, cluster: &mut Cluster) -> Result<(), String> {
        let Some(key_move) = self.key_move else { return Ok(()) };
        self.insist(cluster, |_, cluster| {
            let [source, target] = key_move.sides(cluster)?;
            let named = [
                target.view.route(key_move.slot).importing_from,
                source.view.route(key_move.slot).migrating_to,
            ];
            match named.map(|node| node.map(|node| node.id)) == [Some(source.id), Some(target.id)] {
                true => Ok(()),
                false => Err(format!(
                    "redirections do not follow a failover: n{} to n{}",
                    source.node, target.node
                )),
            }
        })
    }

    /// Sends the missing commands, as `--cluster fix` does. A failover can open a slot again.
    pub(super) fn finish_key_move(&mut self, cluster: &mut Cluster) -> Result<(), String> {
        let Some(key_move @ KeyMove { slot, .. }) = self.key_move else { return Ok(()) };
        let sides = key_move.sides(cluster)?;
        let [source, target] = &sides;
        let line = format!("CLUSTER SETSLOT {slot} NODE {}", target.id);
        if !target.view.owns(slot) {
            if source.view.rivals().any(|node| node.slots.contains(slot)) {
                return Err(format!("n{} has not inherited slot {slot} yet", source.node));
            }
            if source.view.owns(slot) {
                self.send_keys(cluster, slot, &sides, usize::MAX)?;
            }
            self.order(cluster, target.node, &line)?;
        }
        if source.view.owns(slot) || source.view.migrating.contains_key(&slot) {
            self.order(cluster, source.node, &line)?;
        }
        // A source that restarts from an older snapshot imports the slot, and its successor inherits that mark.
        if source.view.importing.contains_key(&slot) {
            let keys = self.order(cluster, source.node, &format!("CLUSTER COUNTKEYSINSLOT {slot}"))?;
            if keys == Value::Integer(0) {
                self.order(cluster, source.node, &format!("CLUSTER SETSLOT {slot} STABLE"))?;
            }
        }
        Ok(())
    }

    pub(super) fn record_finished_move(&mut self) {
        let Some(finished) = self.key_move.take() else { return };
        self.finished_moves.retain(|earlier| earlier.slot != finished.slot || earlier.from != finished.to);
        self.finished_moves.push(finished);
    }

    /// The source of an earlier move can restart from a snapshot that still has the moved keys. Like Redis,
    /// it keeps them and imports the slot, until an operator gives them up.
    pub(super) fn close_reopened_slots(&mut self, cluster: &mut Cluster) -> Result<(), String> {
        for KeyMove { slot, from, .. } in self.finished_moves.clone() {
            let is_moving = self.key_move.is_some_and(|present| present.slot == slot);
            let Ok(source) = primary_of(cluster, from) else { continue };
            if !is_moving && source.view.importing.contains_key(&slot) {
                self.order(cluster, source.node, &format!("CLUSTER FLUSHSLOT {slot}"))?;
                self.order(cluster, source.node, &format!("CLUSTER SETSLOT {slot} STABLE"))?;
            }
        }
        Ok(())
    }

    /// Opens a slot, and moves at most `count` keys.
    fn send_keys(
        &mut self,
        cluster: &mut Cluster,
        slot: u16,
        sides: &[Side; 2],
        mut count: usize,
    ) -> Result<(), String> {
        let [source, target] = sides;
        self.order(cluster, target.node, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id))?;
        self.order(cluster, source.node, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id))?;
        // Database 0 is asked without SELECT, which a node accepts only when the others are empty.
        for database in (0..cluster.settings.databases()).rev() {
            self.database = database;
            while count > 0 {
                let keys = self.order(cluster, source.node, &format!("CLUSTER GETKEYSINSLOT {slot} 1"))?;
                let Some(key) = keys.as_elements().and_then(<[Value]>::first).and_then(Value::as_text) else {
                    break;
                };
                let host = address(target.node);
                let line = format!("MIGRATE {host} {PORT} {key} {database} {MIGRATE_TIMEOUT_MS} REPLACE");
                self.order(cluster, source.node, &line)?;
                count -= 1;
            }
        }
        Ok(())
    }
}

impl KeyMove {
    /// Returns the source and the target.
    fn sides(self, cluster: &Cluster) -> Result<[Side; 2], String> {
        Ok([primary_of(cluster, self.from)?, primary_of(cluster, self.to)?])
    }
}

fn primary_of(cluster: &Cluster, shard: usize) -> Result<Side, String> {
    let claim = |node| {
        let view = cluster.view(node)?;
        let facts = view.my_facts().filter(|facts| !facts.slots.is_empty())?;
        Some((facts.config_epoch, Side { node, id: facts.id, view }))
    };
    let claims = cluster.nodes().filter(|node| node % cluster.settings.shards == shard).filter_map(claim);
    let newest = claims.max_by_key(|(epoch, _)| *epoch).map(|(_, side)| side);
    newest.filter(|side| side.view.is_ok).ok_or_else(|| format!("shard {shard} has no primary"))
}

fn migration(slot: u16, target: NodeId) -> String {
    format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target}")
}
