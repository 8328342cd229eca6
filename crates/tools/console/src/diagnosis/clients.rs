//! The clients of all nodes, from CLIENT LIST.

use super::greatest;
use crate::nodes::{CLIENT_NAME, Peer, ask_all, cause};
use crate::text::shown;
use serde_json::{Value as Json, json};
use shoal_manager::Access;
use shoal_protocol::info::property;

/// The number of clients in the result. Those with the most memory stay.
const ROWS_MAX: usize = 1000;

/// Lists the clients, without the connections of consoles.
pub(crate) fn clients(access: &Access, servers: &[Peer]) -> Json {
    let answers = ask_all(servers, |peer| {
        let list = peer.open(access, 0)?.text(&["CLIENT", "LIST"]).map_err(cause)?;
        let lines = list.lines().filter(|line| property(line, ' ', "name") != Some(CLIENT_NAME));
        let mut lines: Vec<&str> = lines.collect();
        lines.sort_by_cached_key(|line| std::cmp::Reverse(number(line, "tot-mem")));
        Ok((
            lines.len(),
            lines.iter().take(ROWS_MAX).map(|line| row(line, &peer.address)).collect::<Vec<_>>(),
        ))
    });
    let count: usize = answers.found.iter().map(|(_, (count, _))| count).sum();
    let rows = greatest(answers.found.into_iter().flat_map(|(_, (_, rows))| rows), "bytes", ROWS_MAX);
    json!({"rows": rows, "count": count, "missing": answers.missing})
}

fn number(line: &str, name: &str) -> Option<u64> {
    property(line, ' ', name)?.parse().ok()
}

fn row(line: &str, node: &str) -> Json {
    const KINDS: [(char, &str); 6] = [
        ('M', "primary"),
        ('O', "monitor"),
        ('S', "replica"),
        ('P', "subscriber"),
        ('b', "blocked"),
        ('x', "transaction"),
    ];
    let text = |name| shown(property(line, ' ', name).unwrap_or_default().as_bytes());
    let flags = text("flags");
    json!({
        "node": node, "address": text("addr"), "name": text("name"), "user": text("user"), "library": text("lib-name"),
        "kind": KINDS.iter().find(|(flag, _)| flags.contains(*flag)).map_or("normal", |(_, kind)| kind),
        "command": text("cmd"), "age_s": number(line, "age"), "idle_s": number(line, "idle"), "bytes": number(line, "tot-mem"),
    })
}
