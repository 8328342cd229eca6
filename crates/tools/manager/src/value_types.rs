//! Finds the values that Shoal cannot hold, before they would stop a move half way.

use crate::client::{CallError, Cluster, LinkedNode};
use crate::databases;
use crate::definitions::RECORDS;
use crate::error::{Outcome, fail};
use crate::operator::log;
use shoal_protocol::ErrorCode;
use shoal_protocol::info::{info_field, info_number};
use shoal_protocol::quoting::quote;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_protocol::value_types::ValueType;
use std::collections::BTreeSet;

/// The number of keys that a refusal names.
const NAMED_MAX: usize = 10;
/// The first version of Redis that can have further types without modules.
const FIRST_VERSION_WITH_MORE: i64 = 8;

/// Whether a primary or one of its replicas runs Shoal.
pub(crate) fn has_shoal(cluster: &mut Cluster, primary: usize) -> bool {
    let id = cluster.members[primary].node.id.clone();
    let mut shard = cluster
        .members
        .iter_mut()
        .filter(|member| *member.node.primary_id.as_ref().unwrap_or(&member.node.id) == id);
    shard.any(|member| info_field(&info(member), "shoal_version").is_some())
}

/// Describes the keys in these slots that Shoal cannot hold. `None` if there are none.
pub(crate) fn find_unheld(source: &mut LinkedNode, slots: &BTreeSet<u16>) -> Outcome<Option<String>> {
    let used = databases::used(source)?;
    find_unheld_in(source, &used, slots)
}

/// Does the same as [`find_unheld`] for some databases.
pub(crate) fn find_unheld_in(
    source: &mut LinkedNode,
    used: &[u64],
    slots: &BTreeSet<u16>,
) -> Outcome<Option<String>> {
    let info = info(source);
    let may_have = info_field(&info, "shoal_version").is_none()
        && (info_field(&info, "module").is_some()
            || info_number(&info, "redis_version") >= FIRST_VERSION_WITH_MORE);
    // The user of the manager may lack the right to list keys.
    if slots.is_empty() || !may_have || source.call(&["SCAN", "0"]).is_err() {
        return Ok(None);
    }
    let mut count = 0;
    let mut named = String::new();
    databases::scan(source, used, |source, keys| {
        let keys: Vec<&[u8]> = keys.iter().copied().filter(|key| slots.contains(&key_slot(key))).collect();
        for (key, kind) in unheld_among(source, &keys)? {
            count += 1;
            if count <= NAMED_MAX {
                named += &format!("    {} ({kind}, slot {})\n", quote(key), key_slot(key));
            }
        }
        Ok(())
    })?;
    let address = source.node.address();
    Ok((count > 0).then(|| format!("Node {address} has {count} keys that Shoal cannot hold, such as:\n{named}*** Delete or convert them first.")))
}

/// The owner for a slot whose keys are at several nodes.
/// It is the chosen one, unless that cannot hold the keys of another.
pub(crate) fn able_owner(
    cluster: &mut Cluster,
    slot: u16,
    chosen: usize,
    holders: &[usize],
) -> Outcome<usize> {
    if has_shoal(cluster, chosen) {
        for &holder in holders.iter().filter(|holder| **holder != chosen) {
            if let Some(text) = find_unheld(&mut cluster.members[holder], &[slot].into())? {
                log!(cluster.operator, Warning, "*** {text} Slot {slot} stays at this node.\n");
                return Ok(holder);
            }
        }
    }
    Ok(chosen)
}

/// Ends the command if Shoal cannot hold a key in these slots.
pub(crate) fn require_held(source: &mut LinkedNode, slots: &BTreeSet<u16>) -> Outcome {
    match find_unheld(source, slots)? {
        Some(text) => fail!("[ERR] {text} Nothing was moved."),
        None => Ok(()),
    }
}

/// Ends the command if a move would take the documents of Shoal's indexes to a primary without its search.
pub(crate) fn require_search(cluster: &mut Cluster, source: usize, target: usize) -> Outcome {
    let reply = cluster.members[source].call(&["INFO", "server", "search"]).ok();
    let info = reply.as_ref().and_then(Value::as_text).unwrap_or_default();
    let is_unknown = |error: CallError| error.code() == Some(ErrorCode::UnknownCommand);
    if info_field(&info, "shoal_version").is_some()
        && info_number(&info, "search_number_of_indexes") > 0
        && cluster.members[target].call(&RECORDS).is_err_and(is_unknown)
    {
        let address = cluster.members[target].node.address();
        fail!(
            "[ERR] Node {address} lacks the search of Shoal, so all queries would fail. Drop the indexes first. Nothing was moved."
        );
    }
    Ok(())
}

/// The keys that Shoal cannot hold, each with the kind of its value.
fn unheld_among<'a>(source: &mut LinkedNode, keys: &[&'a [u8]]) -> Outcome<Vec<(&'a [u8], String)>> {
    let mut unheld = Vec::new();
    for (&key, kind) in keys.iter().zip(ask_each(source, keys, |key| vec![b"TYPE", key])?) {
        match kind {
            Value::Simple(kind) if kind != b"none" && ValueType::named(&kind).is_none() => {
                unheld.push((key, kind.escape_ascii().to_string()));
            }
            _ => {}
        }
    }
    Ok(unheld)
}

/// Sends one command for each key, in a pipeline.
fn ask_each(source: &mut LinkedNode, keys: &[&[u8]], words: fn(&[u8]) -> Vec<&[u8]>) -> Outcome<Vec<Value>> {
    let is_importing = !source.node.importing.is_empty();
    for key in keys {
        if is_importing {
            source.connection.queue(&["ASKING"]);
        }
        source.connection.queue(&words(key));
    }
    let replies = keys.iter().map(|_| {
        if is_importing {
            source.receive()?;
        }
        source.receive()
    });
    replies.collect::<Result<_, _>>().map_err(|error| source.complain(&error))
}

fn info(member: &mut LinkedNode) -> String {
    member.call(&["INFO"]).ok().and_then(|reply| reply.as_text().map(String::from)).unwrap_or_default()
}
