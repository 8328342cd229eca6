//! The databases of a node (`cluster-databases`). Between the steps of a command, each connection has database 0 selected.

use super::client::{CallError, Cluster, Member};
use super::costs::count_selected;
use crate::exit::Step;
use shoal_protocol::info::database_sizes;

/// Database 0 of a cluster node, and the others that have keys.
pub(super) fn used(member: &mut Member) -> Step<Vec<u64>> {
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
pub(super) fn in_each(
    member: &mut Member,
    databases: &[u64],
    mut work: impl FnMut(&mut Member) -> Step,
) -> Step {
    let outcome =
        databases.iter().try_for_each(|&database| member.select(database).and_then(|()| work(member)));
    outcome.and(member.select(0))
}

/// Whether a node lets the manager use a database.
pub(super) fn has(member: &mut Member, database: u64) -> Step<bool> {
    match member.try_select(database) {
        Ok(()) => member.select(0).map(|()| true),
        Err(CallError::Refused(_)) => Ok(false),
        Err(error) => Err(member.complain(&error)),
    }
}

/// The address of an owner of slots that lacks a database.
pub(super) fn owner_without(cluster: &mut Cluster, database: u64) -> Step<Option<String>> {
    for member in cluster.members.iter_mut().filter(|member| !member.node.slots.is_empty()) {
        if !has(member, database)? {
            return Ok(Some(member.node.address()));
        }
    }
    Ok(None)
}

/// Describes keys of these slots that cannot move, because the target lacks their database. `None` if there are none.
pub(super) fn find_missing(
    cluster: &mut Cluster,
    (source, target): (usize, usize),
    slots: &[u16],
) -> Step<Option<String>> {
    for database in used(&mut cluster.members[source])? {
        let mut count = 0;
        if !has(&mut cluster.members[target], database)? {
            in_each(&mut cluster.members[source], &[database], |member| {
                count = count_selected(member, slots)?.iter().sum();
                Ok(())
            })?;
        }
        if count > 0 {
            let (from, to) = (cluster.address(source), cluster.address(target));
            return Ok(Some(format!(
                "Node {from} has {count} keys to move in database {database}, which {to} lacks. Raise its cluster-databases. Redis has no such directive."
            )));
        }
    }
    Ok(None)
}
