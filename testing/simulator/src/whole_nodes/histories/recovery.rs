//! Connects the shipped recovery of `shoal recover` to the simulated nodes.

use super::source::Source;
use crate::whole_nodes::keys::Key;
use shoal_backup::recover::BackupLosses;
use shoal_backup::save::rehearsal::MemoryStorage;
use shoal_loss::{Conflicts, Fate, Keeper, KeyRequest, Options, Part, Primaries, Progress, Recovery, Tally};
use shoal_node::testing::START_UNIX_US;
use shoal_protocol::SlotRanges;
use shoal_protocol::info::info_field;
use shoal_protocol::loss::LossId;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_replication::{ChangedKeys, Lineage};
use shoal_source::Error;
use shoal_store::{Hasher, StoreOptions};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The keys that a recovery has listed as conflicts.
pub(super) type Listed = BTreeSet<Key>;

/// The connections of one recovery.
#[derive(Clone, Copy)]
struct Links<'a, 'b> {
    source: &'a RefCell<&'b mut Source>,
    primaries: &'a [(usize, SlotRanges)],
}

/// The node that lists a loss.
struct Lister<'a, 'b> {
    links: Links<'a, 'b>,
    node: usize,
    id: LossId,
}

/// Recovers a loss from the file of a node, and tells the node the result.
pub(super) fn from_node(source: &mut Source, node: usize, id: LossId) -> Result<Listed, String> {
    let reply = source.operator.ask(&mut source.cluster, node, &format!("LOSS PROGRESS {id}"))?;
    let progress = reply.as_text().and_then(|word| Progress::parse(word.as_bytes()));
    let progress = progress.ok_or("LOSS PROGRESS returns an unknown word")?;
    let (tally, conflicts) = run(source, progress, |links, recovery| {
        shoal_loss::recover_from_node(&mut Lister { links, node, id }, recovery)
    })?;
    let line = format!("LOSS RECOVERED {id} {}", tally.conflicts + tally.missing);
    source.operator.order(&mut source.cluster, node, &line)?;
    Ok(conflicts)
}

/// Recovers a loss from a backup, and records the result there.
pub(super) fn from_backup(source: &mut Source, memory: &MemoryStorage, id: LossId) -> Result<Listed, String> {
    let text = |error: Error| error.to_string();
    let losses = BackupLosses::open(memory.storage()).map_err(text)?;
    let progress = losses.progress(id).map_err(text)?;
    let (tally, conflicts) = run(source, progress, |_, recovery| memory.recover(id, recovery).map_err(text))?;
    let progress = if tally.is_complete() { Progress::Resolved } else { Progress::Conflicts };
    losses.record_progress(id, progress).map_err(text)?;
    Ok(conflicts)
}

/// Runs a recovery without `--replace` and `--add-missing`.
fn run(
    source: &mut Source,
    progress: Progress,
    recover: impl FnOnce(Links<'_, '_>, Recovery<'_>) -> Result<Tally, String>,
) -> Result<(Tally, Listed), String> {
    let options = Options {
        is_dry_run: false,
        progress,
        conflicts: Conflicts::Keep,
        patterns: Vec::new(),
        store: StoreOptions::default(),
        hasher: Hasher::new(1, 2),
        now_ms: (START_UNIX_US + source.cluster.network.now_us()) / 1000,
    };
    let keys = Key::all(source.cluster.settings.shards);
    let primaries = source.primaries()?;
    let source = RefCell::new(source);
    let links = Links { source: &source, primaries: &primaries };
    let mut conflicts = Listed::new();
    let mut listener = |fate, _, name: &[u8]| {
        source.borrow_mut().cluster.record(|| format!("recovery: {} {fate:?}", name.escape_ascii()));
        if matches!(fate, Fate::Conflict | Fate::Missing) {
            conflicts.extend(keys.iter().find(|key| key.to_string().as_bytes() == name));
        }
    };
    let tally = recover(links, Recovery::new(&mut { links }, &options, &mut listener))?;
    let journal = &mut source.borrow_mut().cluster.journal;
    journal.count("recovered keys", tally.restored + tally.deleted);
    journal.count("conflicts", tally.conflicts + tally.missing);
    Ok((tally, conflicts))
}

impl Primaries for Links<'_, '_> {
    fn send(&mut self, database: u64, requests: &[KeyRequest]) -> Result<Vec<Value>, String> {
        let Source { cluster, operator, .. } = &mut **self.source.borrow_mut();
        operator.database = database as usize;
        let send = |KeyRequest { key, words }: &KeyRequest| {
            let owner = self.primaries.iter().find(|(_, slots)| slots.contains(key_slot(key)));
            operator.call_in_database(cluster, owner.ok_or("a slot has no primary")?.0, words)
        };
        requests.iter().map(send).collect()
    }

    fn lineages(&mut self) -> Result<Vec<(SlotRanges, Lineage)>, String> {
        let of_primary = |(node, slots): &(usize, SlotRanges)| {
            let info = self.source.borrow_mut().info(*node, "lineage")?;
            let lineage =
                info_field(&info, "lineage").and_then(|text| Lineage::parse(text.trim().as_bytes()));
            Ok((slots.clone(), lineage.ok_or_else(|| format!("n{node} shows no lineage"))?))
        };
        self.primaries.iter().map(of_primary).collect()
    }

    fn changed_keys(&mut self) -> Result<Vec<(SlotRanges, ChangedKeys)>, String> {
        let Source { cluster, operator, .. } = &mut **self.source.borrow_mut();
        let mut records = Vec::new();
        for (node, slots) in self.primaries {
            let reply =
                operator.insist(cluster, |operator, cluster| operator.ask(cluster, *node, "LOSS CHANGED"))?;
            records
                .extend(reply.as_bytes().and_then(ChangedKeys::decode).map(|record| (slots.clone(), record)));
        }
        Ok(records)
    }
}

impl Keeper for Lister<'_, '_> {
    fn read(&mut self, part: Part, offset: u64) -> Result<Vec<u8>, String> {
        let Source { cluster, operator, .. } = &mut **self.links.source.borrow_mut();
        let line = format!("LOSS READ {} {} {offset}", self.id, part.word());
        // The node refuses while it still looks for the lost keys.
        let reply = operator.insist(cluster, |operator, cluster| operator.ask(cluster, self.node, &line))?;
        Ok(reply.as_bytes().ok_or("LOSS READ returns no string")?.to_vec())
    }
}
