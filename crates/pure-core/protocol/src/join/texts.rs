//! Joins the texts of INFO and CLIENT LIST. The first reply comes from the client's node, and decides the
//! protocol.

use crate::info::{numbered_fields, property};
use crate::scanner::bulk;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The name of a connection that one node opens to another.
pub const LINK_NAME: &str = "shoal-node";

const KEYSPACE_TITLE: &str = "# Keyspace\r\n";
/// The fields of a database in INFO.
const DATABASE_FIELDS: [&str; 5] = ["keys", "expires", "avg_ttl", "subexpiry", "keys_with_volatile_items"];
/// The id of another node's client has the number of its part above this many bits. So CLIENT KILL ID cannot
/// hit a wrong client. The ids stay exact in a double.
const CLIENT_ID_BITS: u32 = 37;

/// A reply of INFO with an empty section Keyspace. The keys of a replica must not count twice.
pub fn without_databases(info: &[u8]) -> Vec<u8> {
    with_keyspace(info, |_| String::new())
}

/// Whether the client with this name gets only the four fields of Redis 8 for a database.
///
/// `redis_exporter` before 1.81 drops a line with more fields, and no version reads the fifth.
/// Other programs can read each field by its name, so they keep all.
pub fn reads_short_databases(client_name: &[u8]) -> bool {
    client_name == b"redis_exporter"
}

/// A reply of INFO for a client of [`reads_short_databases`].
pub fn with_short_databases(info: &[u8]) -> Vec<u8> {
    let shortened = |line: &str| match line.split_once(",keys_with_volatile_items=") {
        Some((start, _)) => format!("{start}\r\n"),
        None => line.to_owned(),
    };
    with_keyspace(info, |section| section.split_inclusive('\n').map(shortened).collect())
}

/// Replaces the section Keyspace of the first reply with the sums of all.
pub(super) fn keyspace(replies: &[(u32, &[u8])], uncounted: usize) -> Option<Vec<u8>> {
    let ((_, first), others) = replies.split_first()?;
    let others = others.iter().filter_map(|(_, reply)| str::from_utf8(bulk(reply)?).ok());
    Some(with_keyspace(first, |own| {
        let mut databases: BTreeMap<u64, [u128; DATABASE_FIELDS.len()]> = BTreeMap::new();
        let lines = others.flat_map(|section| numbered_fields(section, "db"));
        for (index, fields) in Vec::from_iter(lines).into_iter().chain(numbered_fields(own, "db")) {
            let sums = databases.entry(index).or_default().iter_mut();
            sums.zip(read_database(fields)).for_each(|(sum, number)| *sum = sum.saturating_add(number));
        }
        let mut text = String::new();
        for (index, [keys, expires, total_ttl, subexpiry, volatile]) in databases {
            let numbers = [keys, expires, total_ttl / expires.max(1), subexpiry, volatile];
            let fields = DATABASE_FIELDS.iter().zip(numbers).map(|(name, number)| format!("{name}={number}"));
            let _ = write!(text, "db{index}:{}\r\n", Vec::from_iter(fields).join(","));
        }
        if uncounted > 0 {
            let _ = write!(text, "uncounted_shards:{uncounted}\r\n");
        }
        text
    }))
}

/// Adds the clients of the other nodes to those of the first reply. Links between nodes are not clients.
pub(super) fn clients(replies: &[(u32, &[u8])]) -> Option<Vec<u8>> {
    let is_link = |field: &str| match field.split_once('=') {
        Some(("name", name)) => name.starts_with(LINK_NAME),
        Some(("flags", flags)) => flags.contains(['M', 'S']),
        _ => false,
    };
    let ((_, first), others) = replies.split_first()?;
    Some(with_text(first, |own| {
        let mut text = own.to_owned();
        for &(part, reply) in others {
            let list = String::from_utf8_lossy(bulk(reply).unwrap_or_default());
            let lines = list.lines().filter(|line| !line.split(' ').any(is_link));
            for (id, rest) in lines.filter_map(|line| line.strip_prefix("id=")?.split_once(' ')) {
                let id = id.parse::<u64>().unwrap_or(0) | u64::from(part) << CLIENT_ID_BITS;
                let _ = writeln!(text, "id={id} {rest}");
            }
        }
        text
    }))
}

/// Returns the [`DATABASE_FIELDS`]. The time to live is that of all keys together.
fn read_database(fields: &str) -> [u128; DATABASE_FIELDS.len()] {
    let number = |name| property(fields, ',', name).and_then(|value| value.parse::<u64>().ok());
    let [keys, expires, average_ttl, subexpiry, volatile] =
        DATABASE_FIELDS.map(|name| u128::from(number(name).unwrap_or(0)));
    [keys, expires, average_ttl * expires, subexpiry, volatile]
}

/// Replaces the lines of the section Keyspace.
fn with_keyspace(reply: &[u8], change: impl FnOnce(&str) -> String) -> Vec<u8> {
    with_text(reply, |info| {
        let Some((before, rest)) = info.split_once(KEYSPACE_TITLE) else { return info.to_owned() };
        let (section, after) = rest.split_at(rest.find("\r\n# ").unwrap_or(rest.len()));
        [before, KEYSPACE_TITLE, &change(section), after].concat()
    })
}

/// Replaces the text of a bulk string or of a verbatim string.
fn with_text(reply: &[u8], change: impl FnOnce(&str) -> String) -> Vec<u8> {
    let reply = String::from_utf8_lossy(reply);
    let content = reply.split_once("\r\n").and_then(|(_, rest)| rest.strip_suffix("\r\n"));
    let (kind, format) = if reply.starts_with('=') { ('=', "txt:") } else { ('$', "") };
    let text = change(content.and_then(|content| content.strip_prefix(format)).unwrap_or_default());
    format!("{kind}{}\r\n{format}{text}\r\n", format.len() + text.len()).into_bytes()
}
