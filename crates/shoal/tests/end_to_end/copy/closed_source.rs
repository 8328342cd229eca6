//! The old source after a switch: its replicas, its clients, its restarts, and the way back to it.

use super::{Copy, SOURCE_LINES, call, refuse};
use crate::support::{Kind, LATER, SHOAL, Server, Setup, process, wait_for};

fn source(kind: Kind, lines: &str) -> Server {
    let source = Setup::new(kind).conf(SOURCE_LINES).conf(lines).start();
    call(&source, "SET first 1");
    source
}

for_each_kind! {
    a_cutover_releases_blocked_clients,
    the_permissions_in_the_manual_suffice,
}

fn a_cutover_releases_blocked_clients(kind: Kind) {
    let (old, new) = (source(kind, ""), Server::shoal(""));
    let copy = Copy::follow(&format!("{} {}", old.address(), new.address()));
    std::thread::scope(|scope| {
        let consumer = scope.spawn(|| call(&old, "BLPOP jobs 0"));
        old.wait_for_info("clients", "blocked_clients", "1");
        copy.order(&format!("switch {}", new.address()));
        assert!(consumer.join().unwrap().starts_with("UNBLOCKED"));
    });
}

fn the_permissions_in_the_manual_suffice(kind: Kind) {
    let closing = if kind == Kind::Shoal { "+destination" } else { "+config" };
    let reading = "+info +psync +replconf +scan +exists +dump +pexpiretime +select +function|list";
    let user = format!("user reader on >word ~* {reading} +client|pause +client|unpause {closing}");
    let (old, new) = (source(kind, &user), Server::shoal(""));
    let login = "--source-user reader --source-pass word --no-auth-warning";
    let copy = Copy::follow(&format!("{} {} {login}", old.address(), new.address()));
    copy.order(&format!("switch {}", new.address()));
    assert_eq!(call(&new, "INCR first"), "2");
}

#[test]
fn a_closed_source_stays_closed_after_a_crash() {
    let (mut old, new) = (source(Kind::Shoal, "save 9000 1"), Server::shoal(""));
    call(&old, "SAVE");
    let copy = Copy::follow(&format!("{} {}", old.address(), new.address()));
    assert!(!copy.order(&format!("switch {}", new.address())).contains("restart"));
    old.wait_for_info("persistence", "rdb_saves", "2");
    old.kill();
    old.start();
    assert!(call(&old, "SET a 1").contains("have moved to"));
}

#[test]
#[ignore = "needs Redis"]
fn the_replica_of_a_replica_is_closed() {
    let (mut chain, new) = (vec![source(Kind::Redis, "")], Server::shoal(""));
    for index in 0..2 {
        let line = format!("replicaof 127.0.0.1 {}", chain[index].port());
        chain.push(Setup::new(Kind::Redis).conf(SOURCE_LINES).conf(&line).start());
        chain[index + 1].wait_for_info("replication", "master_link_status", "up");
    }
    let copy = Copy::follow(&format!("{} {}", chain[0].address(), new.address()));
    copy.order(&format!("switch {}", new.address()));
    assert!(call(&chain[2], "REPLICAOF NO ONE; SET late 1").starts_with("NOREPLICAS"));
}

#[test]
#[ignore = "needs Redis"]
fn a_frozen_replica_does_not_lengthen_the_pause() {
    let (old, new) = (source(Kind::Redis, ""), Server::shoal(""));
    let replica = Setup::new(Kind::Redis).conf(&format!("replicaof 127.0.0.1 {}", old.port())).start();
    replica.wait_for_info("replication", "master_link_status", "up");
    let copy = Copy::follow(&format!("{} {}", old.address(), new.address()));
    process::signal(replica.pid(), "STOP").unwrap();
    let text = copy.order(&format!("switch {}", new.address()));
    process::signal(replica.pid(), "CONT").unwrap();
    assert!(text.contains(&format!("replica {} cannot be reached", replica.address())), "{text}");
}

#[test]
#[ignore = "needs Redis"]
fn a_rollback_takes_long_commands_and_admits_a_failure() {
    let (old, mut new) = (source(Kind::Redis, ""), Server::shoal(""));
    let sides = format!("{} {}", old.address(), new.address());
    let plan = super::try_run(&format!("{sides} --dry-run")).unwrap();
    assert!(plan.contains("--reverse needs `CONFIG SET rdb-version-compat 10`"), "{plan}");
    let copy = Copy::follow(&sides);
    refuse(&format!("switch {} --reverse", new.address()), "rdb-version-compat 10");
    call(&new, "CONFIG SET rdb-version-compat 10");
    call(&old, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru");
    refuse(&format!("switch {} --reverse", new.address()), "could evict");
    call(&old, "CONFIG SET maxmemory-policy noeviction");
    copy.order(&format!("switch {} --reverse", new.address()));
    call(&old, "CONFIG SET maxmemory 1");
    call(&new, "MULTI; SET waiting 1; DEL first; EXEC");
    copy.wait_for_line("all of maxmemory");
    call(&old, "CONFIG SET maxmemory 0");
    copy.wait_for("the transaction", || call(&old, "MGET first waiting") == "\n1");
    let pairs = String::from_iter((0..9000).map(|number| format!(" {number} m{number}")));
    call(&new, &format!("RPUSH list{pairs}; HSET hash{pairs}; ZADD sorted NX CH{pairs}; SET last 1"));
    copy.wait_for("the last write", || call(&old, "GET last") == "1");
    for line in ["LRANGE list 0 -1", "HLEN hash", "ZRANGE sorted 0 -1 WITHSCORES"] {
        assert_eq!(call(&old, line), call(&new, line), "{line}");
    }
    call(&new, &format!("XADD stream 1-1{pairs}"));
    copy.wait_for("a command that cannot be split", || call(&old, "XLEN stream") == "1");

    call(&old, "ACL SETUSER default -restore");
    call(&new, "SET refused 1");
    wait_for("the failure is noted", LATER, || {
        call(&old, "HGET shoal-copy:state record").contains("RESTORE refused")
    });
    wait_for("the source reports the failure", LATER, || {
        let status = std::process::Command::new(SHOAL).args(["status", &new.address()]).output().unwrap();
        String::from_utf8_lossy(&status.stdout).contains("has refused a write of the reverse copy")
    });
    new.kill();
    refuse(&format!("open {}", old.address()), "lacks a change");
}

#[test]
#[ignore = "needs Redis"]
fn a_rollback_admits_a_key_that_has_expired_too_early() {
    let (old, mut new) = (source(Kind::Redis, ""), Server::shoal("rdb-version-compat 10"));
    let mut copy = Copy::follow(&format!("{} {}", old.address(), new.address()));
    copy.order(&format!("switch {} --reverse", new.address()));
    call(&new, "SET session 1 PX 3000");
    copy.wait_for("the key", || call(&old, "EXISTS session") == "1");
    copy.restart(|| {
        assert_eq!(call(&new, "EXPIRE session 900"), "1");
        wait_for("Redis expires the key", LATER, || call(&old, "EXISTS session") == "0");
    });
    copy.wait_for_line("lacks a change");
    new.kill();
    refuse(&format!("open {}", old.address()), "has expired here before");
}
