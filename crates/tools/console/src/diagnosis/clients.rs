//! The clients of all nodes, from CLIENT LIST. The links between nodes are listed apart from applications.

use super::greatest;
use crate::nodes::{CLIENT_NAME, Peer, ask_all, cause};
use crate::text::shown;
use serde_json::{Value as Json, json};
use shoal_manager::Access;
use shoal_protocol::info::property;
use shoal_protocol::join::LINK_NAME;

/// The number of connections in each list. Those with the most memory stay.
const ROWS_MAX: usize = 1000;
/// The user of a connection that has proved `cluster-secret`.
const NODE_USER: &str = "(node)";
const MIGRATION: &str = "migration";

/// Some connections, and the number of all such connections.
#[derive(Default)]
struct List {
    rows: Vec<Json>,
    count: usize,
}

#[derive(Default)]
struct Connections {
    applications: List,
    links: List,
}

/// Lists the clients, without the connections of consoles.
pub(crate) fn clients(access: &Access, servers: &[Peer]) -> Json {
    let answers = ask_all(servers, |peer| {
        let list = peer.open(access, 0)?.text(&["CLIENT", "LIST"]).map_err(cause)?;
        Ok(read(&list, &peer.address, servers))
    });
    let Connections { applications, links } = join(answers.found.into_iter().map(|(_, found)| found));
    json!({
        "rows": greatest(applications.rows, "bytes", ROWS_MAX), "count": applications.count,
        "links": greatest(links.rows, "bytes", ROWS_MAX), "link_count": links.count,
        "missing": answers.missing,
    })
}

/// Reads the reply of one node.
fn read(text: &str, node: &str, servers: &[Peer]) -> Connections {
    let mut lines: Vec<&str> = text.lines().filter(|line| field(line, "name") != CLIENT_NAME).collect();
    lines.sort_by_cached_key(|line| std::cmp::Reverse(number(line, "tot-mem")));
    let mut found = Connections::default();
    for line in lines {
        let (list, kind) = match link_kind(line, servers) {
            Some(kind) => (&mut found.links, kind),
            None => (&mut found.applications, application_kind(line)),
        };
        list.count += 1;
        if list.rows.len() < ROWS_MAX {
            list.rows.push(row(line, node, kind));
        }
    }
    found
}

/// Joins the lists of all nodes. Without `cluster-secret`, the target of a migration lists its source like an
/// application. Only the source's own line shows which connection that is.
fn join(nodes: impl Iterator<Item = Connections>) -> Connections {
    let mut all = Connections::default();
    let mut unchecked = Vec::new();
    for Connections { applications, links } in nodes {
        all.applications.count += applications.count;
        unchecked.extend(applications.rows);
        all.links.count += links.count;
        all.links.rows.extend(links.rows);
    }
    let migrations: Vec<Json> =
        all.links.rows.iter().filter(|link| link["kind"] == MIGRATION).cloned().collect();
    for mut row in unchecked {
        let is_other_end =
            |link: &Json| link["local_address"] == row["address"] && link["address"] == row["node"];
        if migrations.iter().any(is_other_end) {
            row["kind"] = json!(MIGRATION);
            all.applications.count -= 1;
            all.links.count += 1;
            all.links.rows.push(row);
        } else {
            all.applications.rows.push(row);
        }
    }
    all
}

/// Returns the purpose of a link between nodes, or `None` for the connection of an application.
fn link_kind(line: &str, servers: &[Peer]) -> Option<&'static str> {
    let flags = field(line, "flags");
    let name = field(line, "name");
    let is_of_sentinel =
        name.starts_with("sentinel-") && (name.ends_with("-cmd") || name.ends_with("-pubsub"));
    // The source of a migration has opened the connection, so the other end is the port of a node.
    let leads_to_node = flags.contains('e') && servers.iter().any(|peer| peer.address == field(line, "addr"));
    match name.strip_prefix(LINK_NAME) {
        _ if flags.contains('M') => Some("primary"),
        _ if flags.contains('S') => Some("replica"),
        Some("") => Some("requests"),
        Some("-events") => Some("notifications"),
        _ if is_of_sentinel => Some("sentinel"),
        _ if field(line, "cmd") == "replconf" => Some("replication"),
        _ if leads_to_node => Some(MIGRATION),
        _ if field(line, "user") != NODE_USER && field(line, "link").is_empty() => None,
        _ if flags.contains('e') => Some(MIGRATION),
        _ => Some("requests"),
    }
}

fn application_kind(line: &str) -> &'static str {
    const KINDS: [(char, &str); 4] =
        [('O', "monitor"), ('P', "subscriber"), ('b', "blocked"), ('x', "transaction")];
    let flags = field(line, "flags");
    KINDS.iter().find(|(flag, _)| flags.contains(*flag)).map_or("normal", |(_, kind)| *kind)
}

fn field<'a>(line: &'a str, name: &str) -> &'a str {
    property(line, ' ', name).unwrap_or_default()
}

fn number(line: &str, name: &str) -> Option<u64> {
    field(line, name).parse().ok()
}

fn row(line: &str, node: &str, kind: &str) -> Json {
    let text = |name: &str| shown(field(line, name).as_bytes());
    json!({
        "node": node, "address": text("addr"), "local_address": text("laddr"), "kind": kind,
        "name": text("name"), "user": text("user"), "library": text("lib-name"), "command": text("cmd"),
        "age_s": number(line, "age"), "idle_s": number(line, "idle"), "bytes": number(line, "tot-mem"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers() -> [Peer; 2] {
        ["h:1", "h:2"].map(|address| Peer { address: address.to_owned(), ..Peer::default() })
    }

    #[test]
    fn links_differ_from_applications() {
        for (line, expected) in [
            ("name= flags=M cmd=ping user=(superuser)", Some("primary")),
            ("name= flags=S cmd=replconf user=default", Some("replica")),
            ("name= flags=e cmd=replconf user=default", Some("replication")),
            ("name=shoal-node flags=b cmd=blpop user=default", Some("requests")),
            ("name=shoal-node-events flags=P cmd=psubscribe user=(node)", Some("notifications")),
            ("name=sentinel-01234567-cmd flags=N cmd=ping user=default", Some("sentinel")),
            ("name= flags=e cmd=set user=(node)", Some("migration")),
            ("name= flags=e cmd=set user=default link=node", Some("migration")),
            ("name= flags=e cmd=set user=default", None),
            ("name=shoal-nodejs flags=N cmd=get user=default", None),
            ("name= flags=O cmd=monitor user=default", None),
        ] {
            assert_eq!(link_kind(line, &servers()), expected, "{line}");
        }
    }

    #[test]
    fn both_ends_of_a_migration_are_links() {
        let source = read("addr=h:2 laddr=h:500 flags=e cmd=NULL", "h:1", &servers());
        let lines = "addr=h:500 laddr=h:2 flags=e cmd=set\naddr=h:501 laddr=h:2 flags=e cmd=set";
        let all = join([source, read(lines, "h:2", &servers())].into_iter());
        assert_eq!((all.applications.count, all.links.count), (1, 2));
        assert_eq!(all.applications.rows[0]["address"], "h:501");
        assert!(all.links.rows.iter().all(|link| link["kind"] == MIGRATION));
    }
}
