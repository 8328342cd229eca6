//! Checks that a source can follow its destination, before a cutover reverses the copy.

use super::destination::may_evict;
use super::reach;
use super::writer::Writer;
use crate::links::Link;
use crate::live::batch::Filter;
use crate::side::Side;
use crate::topology::Databases;
use shoal_protocol::info::info_field;
use shoal_source::{Error, ErrorKind, Outcome};

/// Returns the writer for the source, and a warning.
///
/// # Errors
/// The source could not take the later writes.
pub(super) fn open(filter: &Filter, forward: &mut Writer) -> Outcome<(Writer, Option<String>)> {
    if !filter.choice.is_everything() || filter.topology.databases != Databases::All {
        return Err(refusal("a copy of all keys, from a source that is not a pool."));
    }
    let mut back = Writer::open(reach(filter.topology.clone())?, &forward.operator).map_err(|error| {
        let is_other = error.kind == ErrorKind::Refused;
        if is_other { refusal("a source that runs Shoal, or one primary of Redis.") } else { error }
    })?;
    back.destination.require_no_eviction()?;
    let warning = check_values(&mut back.destination.side, forward)?;
    Ok((back, warning))
}

/// Returns sentences about the changes that a cutover with `--reverse` needs first. The source has one
/// primary.
pub(super) fn needs(source: &mut Side, forward: &mut Writer) -> Outcome<Vec<String>> {
    let mut needs = match check_values(source, forward) {
        Err(error) if error.kind == ErrorKind::Refused => vec![format!("A cutover with {error}")],
        checked => Vec::from_iter(checked?),
    };
    for shard in source.serving() {
        if source.at(&shard, |link| Ok(!link.is_shoal && may_evict(link)?))? {
            needs.push(format!(
                "A cutover with --reverse needs `CONFIG SET maxmemory-policy noeviction` at {}, because it could \
                 evict copied keys. Start the copy before you change that.",
                shard.address
            ));
        }
    }
    Ok(needs)
}

/// Checks that the source can read the values of its destination.
/// Returns a warning if that depends on the data.
///
/// # Errors
/// It cannot read them.
fn check_values(source: &mut Side, forward: &mut Writer) -> Outcome<Option<String>> {
    let (wanted, is_required) = match redis_version(source)? {
        Some((..7, _)) => return Err(refusal("Redis 7.0 or later.")),
        Some((7, 0)) => (10, true),
        Some((7, 4..) | (8.., _)) => (12, false),
        _ => return Ok(None),
    };
    let remedy = format!("`CONFIG SET rdb-version-compat {wanted}` on all nodes of {}", forward.name());
    match has_compatibility(&mut forward.destination.side, wanted)? {
        true => Ok(None),
        false if is_required => {
            Err(refusal(&format!("{remedy}, because Redis 7.0 cannot read newer values.")))
        }
        false => Ok(Some(format!("If hash fields expire, a rollback needs {remedy}."))),
    }
}

/// `None` for Shoal and Valkey.
pub(super) fn redis_version(side: &mut Side) -> Outcome<Option<(u32, u32)>> {
    let Some(shard) = side.serving().pop() else { return Ok(None) };
    let info = side.at(&shard, |link| Ok(link.client.text(&["INFO", "server"])?))?;
    let is_redis = ["shoal_version", "valkey_version"].iter().all(|field| info_field(&info, field).is_none());
    if !is_redis {
        return Ok(None);
    }
    let mut numbers = info_field(&info, "redis_version").unwrap_or_default().split('.').flat_map(str::parse);
    Ok(numbers.next().zip(numbers.next()))
}

fn has_compatibility(side: &mut Side, wanted: u16) -> Outcome<bool> {
    for shard in side.serving() {
        if side.at(&shard, Link::compatibility)? != Some(wanted) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn refusal(need: &str) -> Error {
    ErrorKind::Refused.error(format!("--reverse needs {need}"))
}
