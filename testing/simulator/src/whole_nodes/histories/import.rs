//! A new node without slots imports keys one by one, and returns without them. Only a backup has these keys then.

use super::backups::Backups;
use super::source::{Snapshot, Source};
use crate::addresses::address;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::plan::Fault;
use crate::world::PORT;
use shoal_protocol::SlotRanges;

/// The time for a start, or for meeting the other nodes.
const START_US: u64 = 1_000_000;
/// A primary serves two seconds after its start.
const RETURN_US: u64 = 3 * START_US;
/// The number of backups after the crash. Each one can end before it removes anything.
const LATER_BACKUPS: usize = 2;

struct Import {
    slot: u16,
    owner: usize,
    importer: usize,
    primaries: Vec<(usize, SlotRanges)>,
}

/// Leaves the migration open, so no further event can follow.
pub(super) fn crash(source: &mut Source, backups: &mut Backups) -> Result<(), String> {
    source.cluster.record(|| "event CrashedImport".to_owned());
    let Ok(import) = Import::begin(source) else { return Ok(()) };
    import.back_up(source, backups)?;
    let now_us = source.cluster.network.now_us();
    source.cluster.schedule_fault(now_us, Fault::LoseKeys, vec![import.importer], START_US / 2);
    source.cluster.run_for(RETURN_US)?;
    source.cluster.journal.count("crashed imports", 1);
    (0..LATER_BACKUPS).try_for_each(|_| import.back_up(source, backups))
}

impl Import {
    /// Moves all keys of a slot to a new node, but not the slot itself.
    fn begin(source: &mut Source) -> Result<Self, String> {
        let primaries = source.primaries()?;
        let slot = source.random_slot();
        let Source { cluster, operator, layout, .. } = source;
        let owner = layout.primary(layout.owners[&slot]);
        let importer = cluster.add_empty(cluster.settings.configuration(), 0);
        cluster.run_for(START_US)?;
        operator.database = 0;
        operator.order(cluster, importer, &format!("CLUSTER MEET {} {PORT}", address(owner)))?;
        cluster.run_for(START_US)?;
        let id = cluster.view(importer).and_then(|view| Some(view.my_facts()?.id)).ok_or("no ID")?;
        operator.order(
            cluster,
            importer,
            &format!("CLUSTER SETSLOT {slot} IMPORTING {}", layout.ids[&owner]),
        )?;
        operator.order(cluster, owner, &format!("CLUSTER SETSLOT {slot} MIGRATING {id}"))?;
        for key in Key::all(cluster.settings.shards).into_iter().filter(|key| key.slot == slot) {
            let database = key.database(cluster.settings.databases());
            operator.database = database;
            operator.order(
                cluster,
                owner,
                &format!("MIGRATE {} {PORT} {key} {database} 5000", address(importer)),
            )?;
        }
        Ok(Self { slot, owner, importer, primaries })
    }

    fn back_up(&self, source: &mut Source, backups: &mut Backups) -> Result<(), String> {
        match self.snapshots(source) {
            Ok(snapshots) => backups.store(source, snapshots)?,
            Err(text) => source.cluster.record(|| format!("backup: {text}")),
        }
        Ok(())
    }

    fn snapshots(&self, source: &mut Source) -> Result<Vec<Snapshot>, String> {
        let moving = SlotRanges::one(self.slot);
        let mut snapshots = Vec::new();
        for (node, slots) in &self.primaries {
            let with_keys = if *node == self.owner { slots.minus(&moving) } else { slots.clone() };
            snapshots.push(Snapshot { slots: slots.clone(), ..source.snapshot(*node, &with_keys)? });
        }
        let imported = source.snapshot(self.importer, &moving)?;
        snapshots.push(Snapshot { slots: SlotRanges::default(), importing: moving, ..imported });
        Ok(snapshots)
    }
}
