//! The replication scenarios of the documents, with the output of INFO and the log of the replica.

use super::{setup, wait_until_equal};
use crate::support::sentinels::{DOWN_AFTER_MS, NAME, field_of, primary_port};
use crate::support::{Kind, LATER, SOON, Server, Setup, wait_for};

for_each_kind! {
    info_replication,
}

/// Returns the output of `redis-cli info Replication` as names and values in their order.
fn replication(server: &Server) -> Vec<(String, String)> {
    let text = server.cli(&["info", "Replication"]).replace('\r', "");
    let at = text.find("# Replication\n").unwrap_or_else(|| panic!("{text}"));
    let lines = text[at..].lines().skip(1).filter_map(|line| line.split_once(':'));
    lines.map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

fn value<'a>(fields: &'a [(String, String)], name: &str) -> &'a str {
    &fields.iter().find(|(other, _)| other == name).unwrap_or_else(|| panic!("no {name} in {fields:?}")).1
}

/// Checks that these names appear in this order. Other names may be between them.
fn check_order(fields: &[(String, String)], names: &[&str]) {
    let places: Vec<_> =
        names.iter().map(|name| fields.iter().position(|(other, _)| other == name)).collect();
    assert!(
        places.iter().all(Option::is_some) && places.is_sorted(),
        "{places:?} of {names:?} in {fields:?}"
    );
}

const STREAM: [&str; 8] = [
    "master_replid",
    "master_replid2",
    "master_repl_offset",
    "second_repl_offset",
    "repl_backlog_active",
    "repl_backlog_size",
    "repl_backlog_first_byte_offset",
    "repl_backlog_histlen",
];
const NO_ID: &str = "0000000000000000000000000000000000000000";

/// The output of the primary when its replicas are online.
fn check_primary(fields: &[(String, String)], replicas: &[&Server]) {
    let mut names = vec!["role", "connected_slaves", "slave0"];
    names.extend(STREAM);
    check_order(fields, &names);
    assert_eq!(value(fields, "role"), "master");
    assert_eq!(value(fields, "connected_slaves"), replicas.len().to_string());
    assert_eq!(value(fields, "repl_backlog_active"), "1");
    assert_eq!(value(fields, "repl_backlog_size"), "1048576");
    let number = |name: &str| value(fields, name).parse::<u64>().unwrap();
    let end = number("repl_backlog_first_byte_offset") + number("repl_backlog_histlen");
    assert_eq!(end, number("master_repl_offset") + 1);
    let lines: Vec<&str> = (0..replicas.len()).map(|index| value(fields, &format!("slave{index}"))).collect();
    for replica in replicas {
        let start = format!("ip=127.0.0.1,port={},state=online,offset=", replica.port());
        let line = lines.iter().find_map(|line| line.strip_prefix(&start));
        let (offset, lag) =
            line.and_then(|line| line.split_once(",lag=")).unwrap_or_else(|| panic!("{lines:?}"));
        assert!(offset.parse::<u64>().unwrap() <= number("master_repl_offset"));
        assert!(lag.parse::<u32>().unwrap() <= 2, "{lag}");
    }
}

fn check_replica(fields: &[(String, String)], primary: &Server) {
    let mut names = vec![
        "role",
        "master_host",
        "master_port",
        "master_link_status",
        "master_last_io_seconds_ago",
        "master_sync_in_progress",
        "slave_repl_offset",
        "slave_priority",
        "slave_read_only",
        "connected_slaves",
    ];
    names.extend(STREAM);
    check_order(fields, &names);
    let port = primary.port().to_string();
    for (name, wanted) in [
        ("role", "slave"),
        ("master_host", "127.0.0.1"),
        ("master_port", port.as_str()),
        ("master_link_status", "up"),
        ("master_sync_in_progress", "0"),
        ("slave_priority", "100"),
        ("slave_read_only", "1"),
        ("connected_slaves", "0"),
        ("repl_backlog_active", "1"),
    ] {
        assert_eq!(value(fields, name), wanted, "{name}");
    }
    assert!(value(fields, "master_last_io_seconds_ago").parse::<u32>().unwrap() <= 2);
    assert_eq!(value(fields, "slave_repl_offset"), value(fields, "master_repl_offset"));
}

/// Starts one primary and two configured replicas with passwords. The document writes `masteraut` but means `masterauth`.
/// Then the primary stops, and a Sentinel promotes one replica. The other replica follows it, and the old primary returns as a
/// replica.
fn info_replication(kind: Kind) {
    info_during_failover(kind);
}

fn info_during_failover(kind: Kind) {
    let password = "123456";
    let mut first = setup(kind).password(password).start();
    let conf = format!("slaveof 127.0.0.1 {}", first.port());
    let replicas = [0, 1].map(|_| setup(kind).password(password).conf(&conf).start());
    let monitor = format!(
        "sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel auth-pass {NAME} {password}\n\
         sentinel down-after-milliseconds {NAME} {DOWN_AFTER_MS}",
        first.port()
    );
    let sentinel = Setup::sentinel(Kind::Shoal, &monitor).start();
    let wait_until_all_equal = |primary: &Server, replicas: &[&Server]| {
        replicas.iter().for_each(|replica| wait_until_equal(primary, replica));
    };
    let [second, third] = &replicas;
    wait_until_all_equal(&first, &[second, third]);
    assert_eq!(first.call(&["SET", "before", "1"]), "OK");
    wait_until_all_equal(&first, &[second, third]);
    wait_for("both are online", SOON, || {
        ["slave0", "slave1"]
            .iter()
            .all(|name| first.info("replication", name).is_some_and(|line| line.contains("state=online")))
    });
    wait_for("the Sentinel knows both replicas", SOON, || {
        field_of(&sentinel, NAME, "num-slaves").as_deref() == Some("2")
    });

    let before = replication(&first);
    check_primary(&before, &[second, third]);
    assert_eq!(value(&before, "repl_backlog_first_byte_offset"), "1");
    assert_eq!(value(&before, "master_replid2"), NO_ID);
    assert_eq!(value(&before, "second_repl_offset"), "-1");
    for replica in [second, third] {
        let fields = replication(replica);
        check_replica(&fields, &first);
        assert_eq!(value(&fields, "master_replid"), value(&before, "master_replid"));
    }

    first.stop();
    let (new, other) = wait_for("a replica is promoted", LATER, || {
        let port = primary_port(&sentinel, NAME);
        [(second, third), (third, second)].into_iter().find(|(new, _)| new.port() == port)
    });
    other.wait_for_info("replication", "master_port", &new.port().to_string());
    wait_until_equal(new, other);
    assert_eq!(new.call(&["SET", "after", "1"]), "OK");
    wait_until_equal(new, other);
    let after = replication(new);
    check_primary(&after, &[other]);
    assert_ne!(value(&after, "master_replid"), value(&before, "master_replid"), "a new history begins");
    assert_eq!(value(&after, "master_replid2"), value(&before, "master_replid"), "and the old one is known");
    let second_offset: u64 = value(&after, "second_repl_offset").parse().unwrap();
    assert!(second_offset > 1 && second_offset <= value(&after, "master_repl_offset").parse().unwrap());
    let full = new.info("stats", "sync_full");
    assert_eq!(full.as_deref(), Some("0"), "the sibling continues at its offset");

    first.start();
    first.wait_for_info("replication", "master_port", &new.port().to_string());
    wait_until_equal(new, &first);
    assert_eq!(new.call(&["SET", "again", "1"]), "OK");
    wait_until_all_equal(new, &[&first, other]);
    check_replica(&replication(&first), new);
    check_primary(&replication(new), &[&first, other]);
}

cases!(replica_log_lines {
    shoal_with_a_file(Kind::Shoal, false),
    shoal(Kind::Shoal, true),
    #[ignore = "needs Redis"]
    redis(Kind::Redis, true),
});

/// The log of a replica contains the lines that tools and people search for. They report full synchronisation, loss of the
/// primary, and retries.
fn replica_log_lines(kind: Kind, is_diskless: bool) {
    let bytes = "* MASTER <-> REPLICA sync: receiving ";
    let stream = "* MASTER <-> REPLICA sync: receiving streamed RDB from master with EOF";
    let (diskless, receiving) = if is_diskless { ("yes", stream) } else { ("no", bytes) };
    let mut primary = setup(kind).conf(&format!("repl-diskless-sync {diskless}")).start();
    assert_eq!(primary.call(&["SET", "a", "b"]), "OK");
    let replica = setup(kind).conf(&format!("replicaof 127.0.0.1 {}", primary.port())).start();
    wait_until_equal(&primary, &replica);
    let id = primary.info("replication", "master_replid").unwrap();
    let address = format!("127.0.0.1:{}", primary.port());
    let connecting = format!("* Connecting to MASTER {address}");
    let full = format!("* Full resync from master: {id}:");
    let lines = [
        connecting.as_str(),
        "* MASTER <-> REPLICA sync started",
        "* Non blocking connect for SYNC fired the event.",
        "* Master replied to PING, replication can continue...",
        "* Partial resynchronization not possible (no cached master)",
        full.as_str(),
        receiving,
        "* MASTER <-> REPLICA sync: Flushing old data",
        "* MASTER <-> REPLICA sync: Loading DB in memory",
        "* MASTER <-> REPLICA sync: Finished with success",
    ];
    let place = check_lines(&replica, 0, &lines);
    let role = format!("{}:S ", replica.pid());
    assert!(replica.log().contains(&role), "the replica's role in its log lines");

    // The snapshot file does not contain this write. So the write is lost with the primary.
    assert_eq!(primary.call(&["SET", "lost", "1"]), "OK");
    wait_until_equal(&primary, &replica);
    primary.kill();
    replica.wait_for_log("Error condition on socket for SYNC: Connection refused");
    let lines = [
        "Connection with master lost.",
        "* Caching the disconnected master state.",
        "# Error condition on socket for SYNC: Connection refused",
        connecting.as_str(),
        "* MASTER <-> REPLICA sync started",
        "# Error condition on socket for SYNC: Connection refused",
    ];
    // The replica retries immediately, and again one second later.
    replica.wait_for_log_count("Connection refused", 2);
    let place = check_lines(&replica, place, &lines);

    // The restarted primary has a new replication id. So the replica cannot use its cached state.
    primary.start();
    wait_until_equal(&primary, &replica);
    let partial = format!("* Trying a partial resynchronization (request {id}:");
    let lines = [&partial, "* Full resync from master: ", "* MASTER <-> REPLICA sync: Finished with success"];
    check_lines(&replica, place, &lines);
    let log = primary.log();
    for text in [
        format!("* Replica 127.0.0.1:{} asks for synchronization", replica.port()),
        format!("* Full resync requested by replica 127.0.0.1:{}", replica.port()),
        format!("* Synchronization with replica 127.0.0.1:{} succeeded", replica.port()),
    ] {
        assert!(log.contains(&text), "{text}: {log}");
    }
}

/// Checks that the log contains these texts in this order, from an offset on. Returns the offset after them.
fn check_lines(server: &Server, from: usize, texts: &[&str]) -> usize {
    let log = server.log();
    let mut place = from;
    for text in texts {
        let found = log[place..].find(text);
        place += found.unwrap_or_else(|| panic!("no {text:?} in\n{}", &log[from..])) + text.len();
    }
    place
}
