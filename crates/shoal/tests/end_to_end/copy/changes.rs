//! Changes of the source under a running copy: its file, its nodes, its directives and its functions.

use super::{Copy, Forwarded, LIBRARY, SOURCE_LINES, call, refuse, try_run};
use crate::support::{Server, directory};

#[test]
fn a_pool_that_places_its_keys_differently_ends_the_copy() {
    let (members, destination) = ([(); 2].map(|()| Server::shoal(SOURCE_LINES)), Server::shoal(""));
    let scratch = directory().unwrap();
    let file = scratch.path().join("pool.yml");
    let write = |lines: &str| {
        let servers = members.each_ref().map(|member| format!("   - {}:1\n", member.address())).concat();
        std::fs::write(
            &file,
            format!("pool:\n  listen: 127.0.0.1:1\n  redis: true\n{lines}  servers:\n{servers}"),
        )
        .unwrap();
    };
    write("");
    let mut copy = Copy::follow(&format!("{} {}", file.display(), destination.address()));
    write("  hash: murmur\n");
    copy.wait_for_end(1);
    assert!(copy.log().contains("keys on other servers"), "{}", copy.log());
    write("  timeout: 400\n");
    copy.restart(|| {});
    copy.wait_until_whole();
    assert_eq!(copy.snapshots(), 1);
    call(&members[0], "SELECT 2; SET of-another-pool 1");
    refuse(&format!("switch {}", destination.address()), "closes the whole source");
}

#[test]
fn keys_on_the_wrong_server_of_a_pool_are_counted() {
    let members = [(); 2].map(|()| Server::shoal(SOURCE_LINES));
    let scratch = directory().unwrap();
    let file = scratch.path().join("pool.yml");
    let servers = members.each_ref().map(|member| format!("   - {}:1\n", member.address())).concat();
    std::fs::write(&file, format!("pool:\n  listen: 127.0.0.1:1\n  redis: true\n  servers:\n{servers}"))
        .unwrap();
    for member in &members {
        call(member, "DEBUG POPULATE 100");
    }
    for option in ["", " --scan"] {
        let destination = Server::shoal("");
        let text = try_run(&format!("{} {}{option}", file.display(), destination.address())).unwrap();
        assert!(text.contains("Left out 100 keys"), "{text}");
        assert_eq!(call(&destination, "DBSIZE"), "100");
    }
}

#[test]
fn the_named_node_of_the_source_can_fail() {
    let (mut source, destination) = (Forwarded::start(1, 2, SOURCE_LINES), Server::shoal(""));
    let named = source.cluster.nodes[2].address();
    let mut copy = Copy::follow(&format!("{named} {}", destination.address()));
    source.cluster.nodes[2].kill();
    copy.restart(|| refuse(&format!("open {}", destination.address()), "still works"));
    source.call("SET last 1");
    copy.wait_until_whole();
    copy.order(&format!("switch {}", destination.address()));
    assert_eq!(call(&destination, "INCR last"), "2");
}

#[test]
fn a_scanned_source_keeps_its_events_and_can_have_large_values() {
    let (source, destination) = (Server::shoal(""), Forwarded::start(2, 0, "proto-max-bulk-len 1mb"));
    let copy = Copy::follow(&format!("{} {} --scan", source.address(), destination.address()));
    let elements = String::from_iter(
        (0..150_000_u64).map(|number| format!(" {:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))),
    );
    call(&source, &format!("CONFIG SET notify-keyspace-events Ex; RPUSH large{elements}"));
    copy.wait_for("the key without an event", || destination.call("LLEN large") == "150000");
    call(&source, LIBRARY);
    copy.wait_for("the library", || destination.call("FCALL_RO f 0") == "7");
    call(&source, "FLUSHALL");
    copy.wait_for("the flush", || destination.call("DBSIZE") == "0");
}

#[test]
fn libraries_of_the_source_replace_those_of_earlier_snapshots() {
    let named = |library: &str, function: &str| LIBRARY.replace("=lib", library).replace("'f'", function);
    for option in ["", " --scan"] {
        let (source, destination) = (Server::shoal(SOURCE_LINES), Server::shoal(""));
        call(&source, LIBRARY);
        call(&destination, &named("=own", "'g'"));
        let mut copy = Copy::follow(&format!("{} {}{option}", source.address(), destination.address()));
        copy.restart(|| {
            try_run(&format!("reset {}", destination.address())).unwrap();
            call(&source, &format!("FUNCTION DELETE lib; {}", named("=renamed", "'f'").replace('7', "8")));
        });
        copy.wait_until_whole();
        assert_eq!([call(&destination, "FCALL_RO f 0"), call(&destination, "FCALL_RO g 0")], ["8", "7"]);
        call(&source, &format!("FUNCTION FLUSH; {}", named("=clashing", "'g'")));
        refuse(&format!("switch {}", destination.address()), "A library of functions was not copied");
        assert!(call(&destination, "FUNCTION LIST").contains("own"));
    }
}

#[test]
fn keys_that_were_deleted_during_an_outage_are_not_a_loss() {
    let (source, destination) = (
        Server::shoal(&format!("{SOURCE_LINES}\nrepl-backlog-size 16kb\nbackup-backlog-size 0")),
        Server::shoal(""),
    );
    call(&source, "MSET a 1 b 1 c 1");
    let mut copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    copy.restart(|| {
        (0..30).for_each(|_| drop(call(&source, &format!("DEL a b; SET c {}", "x".repeat(10_000)))));
    });
    copy.wait_until_whole();
    assert_eq!((call(&destination, "KEYS *"), copy.snapshots()), ("c".to_owned(), 2));
}

#[test]
fn fields_keep_their_expiry_from_a_source_with_an_old_format() {
    let (source, destination) = (Server::shoal("rdb-version-compat 10"), Server::shoal(""));
    call(&source, "HSET h f 1; HEXPIREAT h 4000000000 FIELDS 1 f");
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    assert_eq!(call(&destination, "HEXPIRETIME h FIELDS 1 f"), "4000000000");
    refuse(&format!("switch {}", destination.address()), "rdb-version-compat 10");
    call(&source, "CONFIG SET rdb-version-compat 11");
    assert!(!copy.order(&format!("switch {}", destination.address())).contains("again because"));
}
