//! The consumer groups of a stream, with the consumers and the pending entries of one group.

use super::link::{Link, Servers, Target};
use crate::refusal::Refusal;
use crate::text::{Id, Name, bytes_of, count, elements, field_text, shown};
use serde::{Deserialize, Serialize};
use shoal_client::ClientError;
use shoal_protocol::value::Value;
use std::cmp::Reverse;

/// The number of groups, and of consumers, in a result. Those with the most pending entries stay.
const ROWS_MAX: usize = 500;
const PAGE_ENTRIES: usize = 100;

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    target: Target,
    /// The group whose details are wanted. Without it, or if it does not exist, this is the first group.
    group: Option<Id>,
    /// The id of the first pending entry.
    from: Option<String>,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    groups: Vec<Group>,
    /// The number of all groups.
    count: usize,
    chosen: Option<Details>,
}

#[derive(Serialize)]
struct Group {
    #[serde(flatten)]
    name: Name,
    consumers: u64,
    pending: u64,
    /// The number of entries that the group has not read.
    /// `None` if the server cannot tell, as after some deletions.
    lag: Option<i64>,
    last_delivered_id: String,
}

#[derive(Serialize)]
struct Details {
    #[serde(flatten)]
    name: Name,
    consumers: Vec<Consumer>,
    pending: Vec<Pending>,
    next: Option<String>,
}

#[derive(Serialize)]
struct Consumer {
    name: String,
    pending: u64,
    idle_ms: u64,
}

/// An entry that a consumer has received and not acknowledged.
#[derive(Serialize)]
struct Pending {
    id: String,
    consumer: String,
    idle_ms: u64,
    deliveries: u64,
}

pub(crate) fn groups(servers: Servers<'_>, request: &Request) -> Result<Reply, Refusal> {
    let key = request.target.id.0.as_slice();
    servers.at_key(&request.target, |link| {
        let reply = link.run(&[b"XINFO".as_slice(), b"GROUPS", key])?;
        let groups = busiest(&reply);
        let wanted = request.group.as_ref().map(|id| id.0.as_slice());
        let chosen = elements(&reply).iter().find(|group| Some(name_of(group)) == wanted);
        let chosen = chosen.or(groups.first().copied());
        let from = request.from.as_deref().unwrap_or("-");
        Ok(Reply {
            chosen: chosen.map(|group| details(link, key, name_of(group), from)).transpose()?,
            groups: groups.into_iter().map(Group::new).collect(),
            count: elements(&reply).len(),
        })
    })
}

impl Group {
    fn new(group: &Value) -> Self {
        Self {
            name: Name::new(name_of(group)),
            consumers: count(group.field("consumers")),
            pending: count(group.field("pending")),
            lag: group.field("lag").and_then(Value::as_integer),
            last_delivered_id: field_text(group, "last-delivered-id"),
        }
    }
}

fn details(link: &mut Link<'_>, key: &[u8], group: &[u8], from: &str) -> Result<Details, ClientError> {
    let consumer = |consumer: &Value| Consumer {
        name: field_text(consumer, "name"),
        pending: count(consumer.field("pending")),
        idle_ms: count(consumer.field("idle")),
    };
    let consumers = link.run(&[b"XINFO".as_slice(), b"CONSUMERS", key, group])?;
    // The entry after the page says where the next page begins.
    let limit = (PAGE_ENTRIES + 1).to_string();
    let reply = link.run(&[b"XPENDING", key, group, from.as_bytes(), b"+", limit.as_bytes()])?;
    let mut entries = elements(&reply).iter().filter_map(|entry| {
        let [id, consumer, idle, deliveries, ..] = elements(entry) else { return None };
        let id = shown(bytes_of(id));
        let consumer = shown(bytes_of(consumer));
        Some(Pending { id, consumer, idle_ms: count(Some(idle)), deliveries: count(Some(deliveries)) })
    });
    Ok(Details {
        name: Name::new(group),
        consumers: busiest(&consumers).into_iter().map(consumer).collect(),
        pending: entries.by_ref().take(PAGE_ENTRIES).collect(),
        next: entries.next().map(|entry| entry.id),
    })
}

/// The groups or the consumers with the most pending entries.
fn busiest(reply: &Value) -> Vec<&Value> {
    let mut rows: Vec<&Value> = elements(reply).iter().collect();
    rows.sort_by_cached_key(|row| Reverse(count(row.field("pending"))));
    rows.truncate(ROWS_MAX);
    rows
}

fn name_of(group: &Value) -> &[u8] {
    group.field("name").map(bytes_of).unwrap_or_default()
}
