//! A new node without slots imports keys one by one, and returns without them. Only a backup has these keys then.

use super::backup::Backups;
use super::source::Source;
use crate::addresses::address;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::plan::Fault;
use crate::world::PORT;

/// The time for a start, or for meeting the other nodes.
const START_US: u64 = 1_000_000;
/// A primary serves two seconds after its start.
const RETURN_US: u64 = 3 * START_US;

/// Leaves the migration open, so no further event can follow.
pub(super) fn crash(source: &mut Source, backups: &mut Backups) -> Result<(), String> {
    source.cluster.record(|| "event CrashedImport".to_owned());
    let Ok(importer) = begin_import(source) else { return Ok(()) };
    backups.catch_up(source)?;
    let now_us = source.cluster.network.now_us();
    source.cluster.schedule_fault(now_us, Fault::LoseKeys, vec![importer], START_US / 2);
    source.cluster.run_for(RETURN_US)?;
    source.cluster.journal.count("crashed imports", 1);
    backups.catch_up(source).map(drop)
}

/// Moves all keys of a slot to a new node, but not the slot itself. Returns that node.
fn begin_import(source: &mut Source) -> Result<usize, String> {
    source.primaries()?;
    let slot = source.random_slot();
    let Source { cluster, operator, layout, .. } = source;
    let owner = layout.owner(slot);
    let importer = cluster.add_empty(cluster.settings.configuration(), 0);
    cluster.run_for(START_US)?;
    operator.database = 0;
    operator.order(cluster, importer, &format!("CLUSTER MEET {} {PORT}", address(owner)))?;
    cluster.run_for(START_US)?;
    let id = cluster.view(importer).and_then(|view| Some(view.my_facts()?.id)).ok_or("no ID")?;
    operator.order(cluster, importer, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", layout.ids[&owner]))?;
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
    Ok(importer)
}
