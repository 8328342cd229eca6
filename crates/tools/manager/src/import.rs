//! The command `--cluster import`. It moves the keys of a server that is not in cluster mode into a cluster.

use crate::access::Login;
use crate::client::{Cluster, LinkedNode};
use crate::context::{Context, Entry};
use crate::error::{Error, ErrorKind, Outcome, abort, fail};
use crate::hints::{SOURCE_WITH_TLS, Side, hint_on};
use crate::node::{Node, parse_address};
use crate::operator::{Unit, log, out};
use crate::progress::Progress;
use crate::{check, databases, node_settings, value_types};
use shoal_planner::plans::step::{self, Action, Arrival, ArrivalRules, PlannedStep};
use shoal_protocol::info::{database_sizes, info_number};
use shoal_routing::SlotMap;
use std::collections::BTreeMap;

#[derive(Clone)]
pub struct Import {
    pub entry: Entry,
    /// The source, as `host:port`.
    pub from: Option<String>,
    pub login: Login,
    /// Whether the operator is asked for the password of the source.
    pub asks_for_password: bool,
    pub rules: ArrivalRules,
}

/// Imports the databases of the server that `--cluster-from` names, as far as the cluster has them.
pub fn run(command: &Import, context: &Context) -> Outcome<i32> {
    let (host, port) = source_address(command)?;
    log!(
        context.operator,
        Information,
        ">>> Importing data from {host}:{port} to cluster {}\n",
        command.entry
    );
    let mut cluster = Cluster::load(&command.entry, context)?;
    check::show_clean(&mut cluster)?;
    let mut source = connect(&host, port, command, context)?;
    let info = info_of(&mut source)?;
    if info_number(&info, "cluster_enabled") != 0 {
        abort!("[ERR] The source node should not be a cluster node.");
    }
    let Databases { imported, left_out } = Databases::of(&mut cluster, &info)?;
    for (database, keys) in &imported {
        log!(context.operator, Warning, "*** Importing {keys} keys from DB {database}\n");
    }
    let size: i64 = imported.values().sum();
    let used: Vec<u64> = imported.into_keys().collect();
    if !left_out.is_empty() {
        let list = left_out.join(" and database ");
        log!(context.operator, Warning, "*** The keys in database {list} of the source are left out\n");
    }
    let map = cluster.slot_map();
    prepare(&mut cluster, &mut source, &used)?;
    let progress = Progress::new("Importing", Unit::Keys, u64::try_from(size).ok(), context);
    databases::scan(&mut source, &used, |source, keys| {
        for key in keys {
            let owner = cluster.node(owner_of(key, &map)?);
            progress.aside(|| {
                out!(context.operator, "Migrating {} to {}: ", String::from_utf8_lossy(key), owner.address());
                migrate(source, owner, key, command.rules, context)?;
                log!(context.operator, Success, "OK\n");
                Outcome::Ok(())
            })?;
            progress.advance(1);
        }
        Ok(())
    })?;
    drop(progress);
    if command.rules.copy && source.text(&["INFO"]).is_ok_and(|now| has_changed(&info, &now)) {
        context.operator.warn(
            "*** Clients have written to the source during the import. The cluster can lack these changes.",
        );
        context.operator.warn("*** Stop the writers, empty the cluster, and import again.");
    }
    Ok(0)
}

/// Whether a server has had writes between two replies to INFO.
/// A snapshot resets the counter, and can hide some of them.
fn has_changed(before: &str, after: &str) -> bool {
    let has_saved = info_number(before, "rdb_last_save_time") != info_number(after, "rdb_last_save_time");
    let changes = |info| info_number(info, "rdb_changes_since_last_save");
    changes(after) > if has_saved { 0 } else { changes(before) }
}

/// Makes sure that the primaries can hold the values, and gives them the functions of the source.
fn prepare(cluster: &mut Cluster, source: &mut LinkedNode, used: &[u64]) -> Outcome {
    let mut slots = std::collections::BTreeSet::new();
    for index in 0..cluster.members.len() {
        if value_types::has_shoal(cluster, index) {
            slots.extend(&cluster.members[index].node.slots);
        }
    }
    if let Some(text) = value_types::find_unheld_in(source, used, &slots)? {
        fail!("[ERR] {text} Nothing was moved.");
    }
    let libraries = node_settings::libraries(source).unwrap_or_default();
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        node_settings::give_libraries(&libraries, member);
    }
    Ok(())
}

/// The databases of the source.
struct Databases {
    /// The numbers of keys by database. Database 0 is always there.
    imported: BTreeMap<u64, i64>,
    /// The databases with keys that the cluster lacks.
    left_out: Vec<String>,
}

impl Databases {
    fn of(cluster: &mut Cluster, info: &str) -> Outcome<Self> {
        let mut found = Self { imported: [(0, 0)].into(), left_out: Vec::new() };
        for (database, keys) in database_sizes(info) {
            match databases::owner_without(cluster, database)? {
                Some(_) => found.left_out.push(database.to_string()),
                None => _ = found.imported.insert(database, keys),
            }
        }
        Ok(found)
    }
}

/// Asks for the size first, which waits for the end of a load. Until then, INFO lacks databases.
fn info_of(source: &mut LinkedNode) -> Outcome<String> {
    source.size()?;
    source.text(&["INFO"])
}

/// The steps of an import, one for each primary. Lists all keys of the source and asks the primaries which of
/// them exist already.
pub(crate) fn planned(
    cluster: &mut Cluster,
    command: &Import,
    context: &Context,
) -> Outcome<Vec<PlannedStep>> {
    let (host, port) = source_address(command)?;
    let mut source = connect(&host, port, command, context)?;
    let info = info_of(&mut source)?;
    if info_number(&info, "cluster_enabled") != 0 {
        fail!("[ERR] The source node should not be a cluster node.");
    }
    let size = source.size()?;
    let bytes_per_key = info_number(&info, "used_memory_dataset") / size.max(1);
    let bytes_per_key = u64::try_from(bytes_per_key).unwrap_or(0);
    let map = cluster.slot_map();
    let mut seen = vec![(0, 0); cluster.members.len()];
    let used: Vec<u64> = Databases::of(cluster, &info)?.imported.into_keys().collect();
    databases::scan(&mut source, &used, |source, keys| {
        let mut asked = vec![0; cluster.members.len()];
        for key in keys {
            let at = owner_of(key, &map)?;
            cluster.members[at].select(source.database())?;
            cluster.members[at].connection.queue(&[b"EXISTS".as_slice(), key]);
            asked[at] += 1;
        }
        for (at, count) in asked.into_iter().enumerate() {
            for _ in 0..count {
                let found = cluster.members[at]
                    .receive()
                    .or_else(|error| fail!(Node: "Node {}: {error}", cluster.address(at)))?;
                let (keys, present) = &mut seen[at];
                *keys += 1;
                *present += u64::from(found.as_integer() == Some(1));
            }
        }
        Ok(())
    })?;
    cluster.members.iter_mut().try_for_each(|member| member.select(0))?;
    let of_member = |(at, (keys, present)): (usize, (u64, u64))| {
        let node = &cluster.members[at].node;
        let text = format!("import keys of {host}:{port} to {}", node.address());
        let arrival = Arrival { keys, bytes: keys * bytes_per_key, present, new_bytes: 0 };
        (keys > 0).then(|| step::arrival(Action::ImportKeys, text, node, arrival, command.rules))
    };
    Ok(seen.into_iter().enumerate().filter_map(of_member).collect())
}

/// The server that `--cluster-from` names.
fn source_address(command: &Import) -> Outcome<(String, i64)> {
    let Some(from) = &command.from else {
        fail!("[ERR] Option '--cluster-from' is required for subcommand 'import'.");
    };
    match parse_address(from).filter(|(host, port, _)| !host.is_empty() && *port > 0) {
        Some((host, port, _)) => Ok((host, port)),
        None => {
            fail!("[ERR] Invalid --cluster-from host. You need to pass a valid address (ie. 120.0.0.1:7000).")
        }
    }
}

/// The server that is read, with its own name and password.
fn connect(host: &str, port: i64, command: &Import, context: &Context) -> Outcome<LinkedNode> {
    let mut own = context.clone();
    own.access.login = command.login.clone();
    if command.asks_for_password {
        let prompt = "Please input import source node password: ";
        let typed = context.operator.frontend().and_then(|frontend| frontend.read_password(prompt));
        own.access.login.password =
            Some(typed.ok_or_else(|| Error::new(ErrorKind::Cancelled, "No password was given."))?);
    }
    LinkedNode::connect_as(Side::Source, Node::at(host, port), &own)
        .map_err(|error| error.with_hint(shoal_client::uses_tls().then_some(SOURCE_WITH_TLS)))
}

/// The check before the command has found an owner for every slot.
fn owner_of(key: &[u8], map: &SlotMap) -> Outcome<usize> {
    map.owner_of(key).ok_or_else(|| Error::new(ErrorKind::Refused, "A slot has no owner."))
}

fn migrate(
    source: &mut LinkedNode,
    owner: &Node,
    key: &[u8],
    rules: ArrivalRules,
    context: &Context,
) -> Outcome {
    let database = source.database().to_string();
    let port = owner.port.to_string();
    let timeout = context.access.limits.migrate_ms.to_string();
    let mut words: Vec<&[u8]> = vec![
        b"MIGRATE",
        owner.host.as_bytes(),
        port.as_bytes(),
        key,
        database.as_bytes(),
        timeout.as_bytes(),
    ];
    words.extend(context.access.login.for_migrate());
    if rules.copy {
        words.push(b"COPY");
    }
    if rules.replace {
        words.push(b"REPLACE");
    }
    source.call(&words).map(drop).map_err(|error| {
        let text = format!("Source {} replied with error:\n{error}", source.node.address());
        let hint = error.inner_code().and_then(|code| hint_on(code, Side::Cluster));
        Error::in_output(ErrorKind::Node, text).with_hint(hint)
    })
}

#[cfg(test)]
mod tests {
    use super::has_changed;

    #[test]
    fn writes_to_the_source_are_noticed() {
        let info = |changes, saved| {
            format!("rdb_changes_since_last_save:{changes}\r\nrdb_last_save_time:{saved}\r\n")
        };
        for (changes, saved, expected) in [(7, 100, false), (8, 100, true), (0, 160, false), (2, 160, true)] {
            assert_eq!(has_changed(&info(7, 100), &info(changes, saved)), expected, "{changes} {saved}");
        }
    }
}
