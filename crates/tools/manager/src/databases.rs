//! The databases of a node (`cluster-databases`). Between the steps of a command, each connection has
//! database 0 selected.

use crate::client::{CallError, Cluster, LinkedNode};
use crate::error::{Error, ErrorKind, Outcome, fail};
use shoal_client::Scan;
use shoal_protocol::info::database_sizes;

/// Keys asked for with one SCAN.
const SCAN_COUNT: i64 = 1000;
/// COUNTKEYSINSLOT commands in flight.
const PIPELINE_LENGTH: usize = 1024;

/// Database 0 of a cluster node, and the others that have keys.
pub(crate) fn used(member: &mut LinkedNode) -> Outcome<Vec<u64>> {
    if member.has_one_database() {
        return Ok(vec![0]);
    }
    let info = member.text(&["INFO", "keyspace"])?;
    Ok([0]
        .into_iter()
        .chain(database_sizes(&info).map(|(number, _)| number).filter(|&number| number != 0))
        .collect())
}

/// Lets `work` use each of these databases.
pub(crate) fn in_each(
    member: &mut LinkedNode,
    databases: &[u64],
    mut work: impl FnMut(&mut LinkedNode) -> Outcome,
) -> Outcome {
    let outcome =
        databases.iter().try_for_each(|&database| member.select(database).and_then(|()| work(member)));
    outcome.and(member.select(0))
}

/// Whether a node lets the manager use a database.
pub(crate) fn has(member: &mut LinkedNode, database: u64) -> Outcome<bool> {
    match member.try_select(database) {
        Ok(()) => member.select(0).map(|()| true),
        Err(CallError::Refused(_)) => Ok(false),
        Err(error) => Err(member.complain(&error)),
    }
}

/// The address of an owner of slots that lacks a database.
pub(crate) fn owner_without(cluster: &mut Cluster, database: u64) -> Outcome<Option<String>> {
    for member in cluster.members.iter_mut().filter(|member| !member.node.slots.is_empty()) {
        if !has(member, database)? {
            return Ok(Some(member.node.address()));
        }
    }
    Ok(None)
}

/// Describes keys of these slots that cannot move, because the target lacks their database. `None` if there
/// are none.
pub(crate) fn find_missing(
    cluster: &mut Cluster,
    source: usize,
    target: usize,
    slots: &[u16],
) -> Outcome<Option<String>> {
    for database in used(&mut cluster.members[source])? {
        let mut count = 0;
        if !has(&mut cluster.members[target], database)? {
            in_each(&mut cluster.members[source], &[database], |member| {
                count = count_selected(member, slots)?.iter().sum();
                Ok(())
            })?;
        }
        if count > 0 {
            let from = cluster.address(source);
            let to = cluster.address(target);
            return Ok(Some(format!(
                "Node {from} has {count} keys to move in database {database}, which {to} lacks. Raise its cluster-databases. Redis has no such directive."
            )));
        }
    }
    Ok(None)
}

/// The number of keys that a member holds of each slot, in the selected database.
pub(crate) fn count_selected(member: &mut LinkedNode, slots: &[u16]) -> Outcome<Vec<u64>> {
    let mut counts = Vec::with_capacity(slots.len());
    for slots in slots.chunks(PIPELINE_LENGTH) {
        for slot in slots {
            member.connection.queue(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()]);
        }
        for _ in slots {
            let reply =
                member.receive().or_else(|error| fail!(Node: "Node {}: {error}", member.node.address()))?;
            counts.push(reply.as_integer().and_then(|keys| u64::try_from(keys).ok()).unwrap_or(0));
        }
    }
    Ok(counts)
}

/// Lists all keys in these databases of the source, some at a time. Their database is selected meanwhile.
pub(crate) fn scan(
    source: &mut LinkedNode,
    used: &[u64],
    mut take: impl FnMut(&mut LinkedNode, &[&[u8]]) -> Outcome,
) -> Outcome {
    in_each(source, used, |source| {
        let address = source.node.address();
        let invalid = || Error::new(ErrorKind::Node, format!("Invalid reply to SCAN from {address}"));
        let mut scan = Scan::with_count(SCAN_COUNT);
        while let Some(keys) = scan.next_keys_by(|words| source.call_or_complain(words), invalid)? {
            take(source, &Vec::from_iter(keys.iter().map(Vec::as_slice)))?;
        }
        Ok(())
    })
}
