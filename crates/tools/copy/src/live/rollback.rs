//! Finds out whether a source can follow its destination, before a cutover reverses the copy.

use super::destination::may_evict;
use super::reach;
use super::writer::Writer;
use crate::links::Link;
use crate::live::batch::Filter;
use crate::side::Side;
use crate::topology::Databases;
use shoal_copy_control::cutover::{
    CutoverOptions, Facts as _, FormatFacts, RollbackSource, Verdict, WithFacts,
};
use shoal_protocol::info::info_field;
use shoal_source::{ErrorKind, Outcome};
use std::collections::BTreeSet;

/// Opens the writer that will make the source follow the destination.
///
/// # Errors
/// A side cannot be reached, or the source could evict copied keys.
pub(super) fn prepare(filter: &Filter, forward: &mut Writer) -> Outcome<RollbackSource<Writer>> {
    if !filter.choice.is_everything() || filter.topology.databases != Databases::All {
        return Ok(RollbackSource::PartlyCopied);
    }
    let mut back = match Writer::open(reach(filter.topology.clone())?, &forward.operator) {
        Err(error) if error.kind == ErrorKind::Refused => return Ok(RollbackSource::Unsupported),
        back => back?,
    };
    back.destination.require_no_eviction()?;
    let facts = formats(&mut back.destination.side, forward)?;
    Ok(RollbackSource::Reached(WithFacts { value: back, facts }))
}

/// Returns sentences about the changes that a cutover with `--reverse` needs first. The source has one
/// primary.
pub(super) fn needs(source: &mut Side, forward: &mut Writer) -> Outcome<Vec<String>> {
    let options = CutoverOptions { reverses: true, ..CutoverOptions::default() };
    let mut needs = match formats(source, forward).map(|facts| facts.decide(options)) {
        Ok(Verdict::Continue) => Vec::new(),
        Ok(Verdict::Warn(line)) => vec![line],
        Ok(Verdict::Refuse(refusal)) => vec![format!("A cutover with {refusal}")],
        Err(error) if error.kind == ErrorKind::Refused => vec![format!("A cutover with {error}")],
        Err(error) => return Err(error),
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

fn formats(source: &mut Side, forward: &mut Writer) -> Outcome<FormatFacts> {
    let redis_version = redis_version(source)?;
    let side = &mut forward.destination.side;
    let mut values = BTreeSet::new();
    if redis_version.is_some() {
        for shard in side.serving() {
            values.insert(side.at(&shard, Link::compatibility)?);
        }
    }
    let compatibility = if values.len() == 1 { values.pop_first().flatten() } else { None };
    Ok(FormatFacts { redis_version, destination: forward.name().to_owned(), compatibility })
}
