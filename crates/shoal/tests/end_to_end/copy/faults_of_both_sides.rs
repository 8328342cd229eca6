//! The mistakes of operators, and failures of the servers, that must cost no data.

use super::{Copy, Forwarded, SOURCE_LINES, call, refuse, try_run};
use crate::support::data::{change_collections, describe_collections, fill_collections};
use crate::support::{Certificates, Kind, LATER, SHOAL, Server, Setup, process, wait_for};
use std::process::{Command, Stdio};

/// A source with one key, a destination, and the arguments for both.
fn sides(source_lines: &str, destination_lines: &str) -> (Server, Server, String) {
    let (source, destination) =
        (Server::shoal(&format!("{SOURCE_LINES}\n{source_lines}")), Server::shoal(destination_lines));
    call(&source, "SET first 1");
    let arguments = format!("{} {}", source.address(), destination.address());
    (source, destination, arguments)
}

#[track_caller]
fn wait_for_value(copy: &Copy, server: &Server, key: &str, value: &str) {
    copy.wait_for(key, || call(server, &format!("GET {key}")) == value);
}

#[test]
fn only_an_empty_destination_is_filled_and_only_once() {
    let (source, destination, arguments) = sides("", "");
    fill_collections(&mut source.connect());
    change_collections(&mut source.connect());
    call(&destination, "SET own 1");
    refuse(&arguments, "has 1 key. A destination must be empty");
    refuse(&format!("reset {}", destination.address()), "Empty it first");
    refuse(&format!("{0} {0}", source.address()), "in common");
    call(&destination, "DEL own");
    assert!(try_run(&format!("{arguments} --dry-run")).unwrap().contains("Nothing was changed"));
    assert_eq!(call(&destination, "SET own 1; DEL own; DBSIZE"), "0");
    try_run(&arguments).unwrap();
    assert_eq!(describe_collections(&mut destination.connect()), describe_collections(&mut source.connect()));
    assert_eq!([call(&destination, "SET own 2"), call(&source, "SET first 2")], ["OK", "OK"]);
    refuse(&format!("{arguments} --follow"), "clients may use it");
    assert_eq!(call(&destination, "MGET own first"), "2\n1");
}

#[test]
fn chosen_keys_and_databases_are_copied() {
    let (source, destination, arguments) = sides("", "");
    call(&source, "MSET a1 1 b1 1; SELECT 1; SET a2 1; SELECT 2; SET a3 1");
    let mut copy = Copy::follow(&format!("{arguments} --match a* --database 0 --database 2"));
    call(&source, "MSET a4 1 b2 1; RENAME a1 b3; SELECT 1; FLUSHDB; SELECT 0; RENAME b1 a5; SET a6 1");
    wait_for_value(&copy, &destination, "a6", "1");
    destination.wait_for_info("replication", "copy_state", "following");
    assert_eq!(
        [
            call(&destination, "DBSIZE"),
            call(&destination, "EXISTS a4 a5"),
            call(&destination, "SELECT 2; KEYS *")
        ],
        ["3", "2", "a3"]
    );
    refuse(&format!("switch {}", destination.address()), "closes the whole source");
    copy.restart(|| refuse(&format!("{arguments} --follow"), "another --match"));
    copy.order(&format!("switch {} --writers-stopped", destination.address()));
    assert_eq!([call(&source, "SET b1 2"), call(&destination, "SET a1 2")], ["OK", "OK"]);
}

#[test]
fn a_source_that_returns_empty_does_not_empty_its_copy() {
    let (mut source, destination, arguments) = sides("", "");
    let mut copy = Copy::follow(&arguments);
    source.kill();
    source.start();
    copy.wait_for_end(1);
    assert!(copy.log().contains("had 1 keys, and has returned with 0"), "{}", copy.log());
    call(&source, "MSET new 1 newer 1");
    refuse(&format!("{arguments} --follow"), "keeps its data");
    assert_eq!(call(&destination, "KEYS *"), "first");
    copy.order(&format!("reset {}", destination.address()));
    copy.restart(|| {});
    copy.wait_until_whole();
    assert_eq!(call(&destination, "EXISTS first new newer"), "2");
}

for_each_kind! {
    a_source_that_returns_with_an_old_snapshot_does_not_replace_its_copy,
    a_source_that_returns_with_all_writes_is_followed,
}

fn a_source_that_returns_with_an_old_snapshot_does_not_replace_its_copy(kind: Kind) {
    for (lines, option, write) in [
        ("", "", "INCR first"),
        ("", "", "SAVE; INCR first"),
        ("", " --scan", "INCR first"),
        ("appendonly yes\nappendfsync always", "", "INCR first"),
    ] {
        let (mut source, destination) =
            (Setup::new(kind).conf(SOURCE_LINES).conf(lines).start(), Server::shoal(""));
        call(&source, "SET first 1; SAVE");
        let log = source.directory().join("appendonlydir/appendonly.aof.1.incr.aof");
        let old_log = std::fs::read(&log);
        let mut copy = Copy::follow(&format!("{} {}{option}", source.address(), destination.address()));
        call(&source, write);
        wait_for_value(&copy, &destination, "first", "2");
        source.kill();
        old_log.into_iter().for_each(|bytes| std::fs::write(&log, bytes).unwrap());
        source.start();
        // Redis shows no replication ID after it has loaded an append-only file, whether that is old or not.
        if kind != Kind::Shoal && lines.contains("appendonly") {
            wait_for_value(&copy, &destination, "first", "1");
            let mut saved = Setup::shoal().prepare();
            std::fs::copy(destination.path("dump.rdb.before-sync"), saved.path("dump.rdb")).unwrap();
            saved.start();
            assert_eq!(call(&saved, "GET first"), "2");
            continue;
        }
        copy.wait_for_end(1);
        assert!(copy.log().contains("older data"), "{}", copy.log());
        copy.order(&format!("open {}", destination.address()));
        assert_eq!(call(&destination, "INCR first"), "3");
    }
}

fn a_source_that_returns_with_all_writes_is_followed(kind: Kind) {
    let mut source = Setup::new(kind).conf(SOURCE_LINES).conf("appendonly yes\nappendfsync always").start();
    let destination = Server::shoal("");
    call(&source, "SET first 1");
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    for value in ["2", "3", "4"] {
        call(&source, "INCR first");
        wait_for_value(&copy, &destination, "first", value);
        source.kill();
        source.start();
    }
}

#[test]
fn a_scanned_source_that_returns_empty_deletes_no_key() {
    let (mut source, destination, arguments) = sides("", "");
    let pairs = String::from_iter((0..20_000).map(|number| format!(" {number} 1")));
    call(&source, &format!("MSET{pairs}"));
    let mut copy = Copy::follow(&format!("{arguments} --scan"));
    call(&source, &format!("CONFIG RESETSTAT; MSET{pairs}"));
    assert!((0..1_000_000).any(|_| source.info("commandstats", "cmdstat_dump").is_some()));
    source.kill();
    source.start();
    copy.wait_for_end(1);
    assert_eq!(call(&destination, "DBSIZE"), "20001", "{}", copy.log());
}

#[test]
fn a_lost_backlog_needs_new_snapshots() {
    let (source, destination, arguments) = sides("repl-backlog-size 16kb\nbackup-backlog-size 0", "");
    let mut copy = Copy::follow(&arguments);
    copy.restart(|| {
        call(&source, "RENAME first second");
        (0..30).for_each(|_| drop(call(&source, &format!("SET large {}", "x".repeat(10_000)))));
    });
    copy.wait_until_whole();
    assert!(copy.log().contains("repl-backlog-size avoids that"), "{}", copy.log());
    assert_eq!(
        [call(&destination, "MGET first second"), call(&destination, "STRLEN large")],
        ["\n1", "10000"]
    );
}

#[test]
fn a_destination_continues_from_its_own_files() {
    for lines in ["appendonly yes", "appendonly yes\naof-use-rdb-preamble no", "save 9000 1"] {
        let (source, mut destination, arguments) = sides("", lines);
        let copy = Copy::follow(&arguments);
        call(&source, "INCR first; SET renewed 1 PX 9000000");
        wait_for_value(&copy, &destination, "first", "2");
        // The destination saves when it closes, and refuses these commands until that has ended.
        let command = if lines.starts_with("save") { "SAVE" } else { "BGREWRITEAOF" };
        wait_for(command, LATER, || !call(&destination, command).starts_with("ERR"));
        destination.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
        call(&source, "INCR first");
        wait_for_value(&copy, &destination, "first", "3");
        destination.kill();
        call(&source, "INCR first; SET last 1");
        destination.start();
        assert!(call(&destination, "SET a 1").starts_with("CLOSED"), "{lines}");
        wait_for_value(&copy, &destination, "last", "1");
        assert_eq!((call(&destination, "GET first"), copy.snapshots()), ("4".to_owned(), 1), "{lines}");
    }
}

#[test]
fn a_shard_that_loses_batches_is_noticed() {
    let (source, mut destination) = (Server::shoal(SOURCE_LINES), Forwarded::start(2, 0, "save \"\""));
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    let wait_for_sum =
        |destination: &Forwarded, sum| copy.wait_for(sum, || destination.call("MGET a b") == sum);
    call(&source, "INCR a; INCR b");
    wait_for_sum(&destination, "1\n1");
    call(&destination.cluster.nodes[1], "SAVE");
    call(&source, "INCR a; INCR b");
    wait_for_sum(&destination, "2\n2");
    destination.cluster.nodes[1].kill();
    destination.cluster.nodes[1].start();
    copy.wait_for("the keys are copied again", || copy.snapshots() == 2);
    wait_for_sum(&destination, "2\n2");
}

#[test]
fn a_full_destination_holds_the_copy_and_not_the_source() {
    let (source, destination, arguments) =
        sides("client-output-buffer-limit replica 16mb 0 0", "maxmemory-policy allkeys-lru");
    let copy = Copy::follow(&arguments);
    call(&destination, "CONFIG SET maxmemory 1");
    for round in 0..400 {
        call(&source, &format!("SET large{} {}; INCR first", round % 4, "x".repeat(100_000)));
    }
    copy.wait_for_line("maxmemory");
    assert_eq!(
        [call(&destination, "GET first"), source.info("replication", "connected_backups").unwrap()],
        ["1", "1"]
    );
    call(&destination, "CONFIG SET maxmemory 0");
    wait_for_value(&copy, &destination, "first", "401");
    assert_eq!(copy.snapshots(), 1);
}

#[test]
fn a_key_survives_its_old_expiry_while_the_copy_is_behind() {
    let (source, destination) = (Server::shoal(SOURCE_LINES), Forwarded::start(2, 0, ""));
    let mut copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    call(&source, "SET a 1 PX 2000; HSET h f 1; HPEXPIRE h 2000 FIELDS 1 f");
    copy.wait_for("the keys arrive", || destination.call("DBSIZE") == "2");
    copy.restart(|| {
        assert_eq!(call(&source, "INCR a; RENAME a b; HPERSIST h FIELDS 1 f; PERSIST b"), "1");
        wait_for("the old time has passed", LATER, || destination.call("EXISTS a") == "0");
    });
    copy.wait_until_whole();
    assert_eq!([destination.call("GET b"), destination.call("HGET h f")], ["2", "1"]);
}

#[test]
fn a_second_process_changes_nothing() {
    let (source, destination, arguments) = sides("", "");
    let copy = Copy::follow(&arguments);
    refuse(&format!("{arguments} --follow"), "Another process writes the copy");
    let other = Server::shoal("");
    refuse(&format!("{} {} --follow", other.address(), destination.address()), "copy of other servers");
    refuse(&format!("open {}", destination.address()), "still works");
    call(&source, "INCR first");
    wait_for_value(&copy, &destination, "first", "2");
}

#[test]
fn a_cutover_that_fails_leaves_the_source_open() {
    let (source, destination, arguments) = sides("", "");
    let mut copy = Copy::follow(&arguments);
    call(&source, "ACL SETUSER default -dump");
    refuse(&format!("switch {}", destination.address()), "The source continues");
    assert_eq!(call(&source, "ACL SETUSER default +dump; INCR first"), "2");

    // The destination hangs just as the source pauses, and the copy is killed.
    let mut monitor = source.connect();
    monitor.call(&["MONITOR"]);
    let mut command = Command::new(SHOAL);
    let mut switch =
        command.args(["copy", "switch", &destination.address()]).stdout(Stdio::null()).spawn().unwrap();
    let is_switching = |_: &usize| call(&destination, "DESTINATION STATUS").contains("\"is_switching\":true");
    let has_hit = (0..100_000)
        .take_while(|_| !call(&destination, "SET a 1").starts_with("OK"))
        .any(|round| is_switching(&round));
    process::signal(copy.daemon.id(), "STOP").unwrap();
    switch.kill().and_then(|()| switch.wait()).unwrap();
    assert!(has_hit);
    let is_open = !is_switching(&0);
    copy.restart(|| {});
    if !is_open {
        copy.wait_for_line("The source takes writes again");
        assert_eq!(call(&source, "INCR first"), "3");
        wait_for_value(&copy, &destination, "first", "3");
    }
    assert_ne!(call(&source, "SET a 1") == "OK", call(&destination, "SET a 1") == "OK");
}

#[test]
fn each_side_has_its_own_login_and_encryption() {
    let certificates = Certificates::new("copy");
    let user = "user reader on >word ~* +info +psync +replconf +client|setname";
    let source = Setup::shoal().conf(&format!("{SOURCE_LINES}\n{user}")).start();
    let destination = Setup::shoal()
        .tls(&certificates)
        .conf("user writer on >other ~* &* +@all\nuser weak on >other ~* +@all -@admin")
        .start();
    call(&source, "SET a 1");
    let tls = certificates.options().join(" ").replace("--", "--destination-");
    let line = |user: &str| {
        let logins = format!(
            "--source-user reader --source-pass word --destination-user {user} --destination-pass other --no-auth-warning"
        );
        format!("{} 127.0.0.1:{} {tls} {logins}", source.address(), destination.tls_port())
    };
    refuse(&line("weak"), "NOPERM");
    assert!(!try_run(&line("writer")).unwrap().contains("weaker"));
    assert_eq!(call(&destination, "GET a"), "1");
}
