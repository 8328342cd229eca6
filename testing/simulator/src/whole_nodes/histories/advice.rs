//! An operator who runs `shoal recover` for each unresolved loss, as `shoal status` advises.
//!
//! A recovery may undo no confirmed write and no confirmed deletion. Afterwards, each confirmed write that only
//! a file or the backup had must be back, unless a recovery has listed its key as a conflict.

use super::backup::Backups;
use super::source::Source;
use super::{last_copies, recovery};
use crate::whole_nodes::contents::{FILLER, Writes};
use crate::whole_nodes::keys::{Key, numbers_in};
use shoal_backup::save::rehearsal::MemoryStorage;
use shoal_protocol::loss::{LastCopy, Loss};
use std::cmp::Reverse;

#[derive(Default)]
pub(super) struct Advice {
    deletions: Vec<KeyDeletion>,
    /// The missing writes to the keys that a recovery has listed as conflicts.
    in_conflict: Writes,
    /// The writes that single backups have brought back. No list shows it if they are lost again before the next one.
    unwatched: Writes,
}

/// A confirmed DEL. A fault can lose it like any other write.
struct KeyDeletion {
    key: Key,
    writes: Writes,
    /// A key that the same transaction has created. While it exists, the served data have the deletion.
    witness: String,
}

impl Advice {
    /// Deletes a key that the last event may have affected, at its present primary.
    pub fn delete_key(&mut self, source: &mut Source) {
        let slot = source.affected_slot;
        let keys = Vec::from_iter(
            Key::all(source.cluster.settings.shards).into_iter().filter(|key| key.slot == slot),
        );
        let key = keys[source.rng().index(keys.len())];
        let Some(node) = source.primary_of(slot) else { return };
        let witness = format!("{key}deleted{}", source.cluster.network.now_us());
        let Source { cluster, operator, .. } = source;
        operator.database = key.database(cluster.settings.databases());
        let lines = format!("MULTI\n{}\nDEL {key}\nSET {witness} {FILLER}\nEXEC", key.read_all());
        let reply = operator.order(cluster, node, &lines).ok();
        match reply.as_ref().and_then(|reply| numbers_in(reply.as_elements()?.first()?)) {
            Some(numbers) => {
                source.flushed.extend(&numbers);
                self.deletions.push(KeyDeletion { key, writes: numbers.into_iter().collect(), witness });
            }
            // Without a reply, the deletion can have removed any of them.
            None => source.flushed.extend(cluster.clients.history.writes_to(key)),
        }
    }

    /// Recovers all listed losses, the newest first. Does nothing while a node is down, or a slot has no primary.
    pub fn follow(&mut self, source: &mut Source, backups: &Backups) -> Result<(), String> {
        backups.pause(source, |source, memory| self.recover_all(source, backups, memory))
    }

    fn recover_all(
        &mut self,
        source: &mut Source,
        backups: &Backups,
        memory: &MemoryStorage,
    ) -> Result<(), String> {
        last_copies::check_list(source)?;
        let Ok(of_nodes) = last_copies::listed(source) else { return Ok(()) };
        let of_nodes = of_nodes.into_iter().filter(|(_, loss)| matches!(loss.last_copy, LastCopy::File(_)));
        let mut losses = Vec::from_iter(of_nodes.map(|(node, loss)| (Some(node), loss)));
        losses.extend(backups.unresolved_losses()?.into_iter().map(|loss| (None, loss)));
        losses.sort_by_key(|(_, loss)| Reverse(loss.since_unix_s));
        let Ok(mut served) = source.served() else { return Ok(()) };
        let mut lost = std::mem::take(&mut source.set_aside);
        lost.extend(&backups.lost_writes(&served) - &self.unwatched);
        for (node, loss) in &losses {
            let after = self.recover(source, memory, *node, loss, &served)?;
            if node.is_none() && !backups.follows() {
                self.unwatched.extend(&after - &served);
            }
            served = after;
        }
        lost = &(&(&lost - &served) - &source.flushed) - &self.in_conflict;
        lost.retain(|write| source.cluster.clients.history.confirmed(*write).is_some());
        if lost.is_empty() {
            Ok(())
        } else {
            Err(format!("the confirmed writes {lost:?} are neither recovered nor listed as conflicts"))
        }
    }

    /// `node` is `None` for a loss of the backup. Returns the writes that are served afterwards.
    fn recover(
        &mut self,
        source: &mut Source,
        memory: &MemoryStorage,
        node: Option<usize>,
        loss: &Loss,
        before: &Writes,
    ) -> Result<Writes, String> {
        let deleted = self.deleted_writes(source);
        source.cluster.record(|| format!("recovery at {node:?}: {loss}"));
        let conflicts = match node {
            Some(node) => recovery::from_node(source, node, loss.id),
            None => recovery::from_backup(source, memory, loss.id),
        };
        let conflicts = conflicts.map_err(|text| format!("the recovery of {} fails: {text}", loss.id))?;
        source
            .cluster
            .journal
            .count(if node.is_some() { "recoveries from files" } else { "recoveries from backups" }, 1);
        let after = source.served()?;
        let history = &source.cluster.clients.history;
        let of_conflicts = conflicts.into_iter().flat_map(|key| history.writes_to(key));
        self.in_conflict.extend(of_conflicts.filter(|write| !after.contains(write)));
        let mut undone = &(before - &after) - &source.flushed;
        undone.retain(|write| history.confirmed(*write).is_some());
        if !undone.is_empty() {
            return Err(format!("the recovery of {} undoes the confirmed writes {undone:?}", loss.id));
        }
        let revived = &(&after - before) & &deleted;
        if !revived.is_empty() {
            return Err(format!("the recovery of {} undoes the deletion of {revived:?}", loss.id));
        }
        Ok(after)
    }

    /// The writes whose deletions the served data have. A deletion that a fault has lost does not count as a newer write.
    fn deleted_writes(&mut self, source: &mut Source) -> Writes {
        self.deletions.retain(|KeyDeletion { key, witness, .. }| {
            let Some(node) = source.primary_of(key.slot) else { return true };
            source.operator.database = key.database(source.cluster.settings.databases());
            let reply = source.operator.ask(&mut source.cluster, node, &format!("EXISTS {witness}"));
            !reply.is_ok_and(|reply| reply.as_integer() == Some(0))
        });
        self.deletions.iter().flat_map(|deletion| &deletion.writes).copied().collect()
    }
}
