//! Which replies wait, and what a client sees without a majority.

use super::{REFUSED, field, follow, group, insist, wait_for_members, wait_for_state};
use crate::support::{LATER, Server, Setup, wait_for};
use std::io::{Read, Write};
use std::time::Duration;

const QUIET: Duration = Duration::from_millis(150);

/// The replicas keep reporting, but apply nothing.
fn pause_replicas(servers: &[Server], command: &[&str]) {
    servers[1..].iter().for_each(|replica| assert_eq!(replica.call(command), "OK"));
}

#[test]
fn replies_and_messages_wait_for_a_majority() {
    let servers = group(3, "notify-keyspace-events KA\ndurability-timeout 60000");
    let [mut writer, mut reader, mut waiter, mut listener] = [(); 4].map(|()| servers[0].connect());
    listener.call(&["SUBSCRIBE", "__keyspace@0__:key"]);
    waiter.send(&["BLPOP", "list", "0"]);
    servers[0].wait_for_info("clients", "blocked_clients", "1");
    pause_replicas(&servers, &["CLIENT", "PAUSE", "60000", "WRITE"]);

    writer.send_raw(b"SET key 1\r\nEVAL \"return redis.call('RPUSH', 'list', 'x')\" 0\r\nPING\r\n");
    servers[0].wait_for_info("clients", "blocked_clients", "0");
    reader.send(&["GET", "key"]);
    for client in [&mut writer, &mut reader, &mut waiter, &mut listener] {
        client.reply_timeout(QUIET);
        assert_eq!(client.try_read(), None);
        client.reply_timeout(LATER);
    }
    assert_eq!(servers[0].call(&["PING"]), "PONG");
    assert_ne!(field(&servers[0], "held_bytes"), "0");

    assert_eq!(servers[2].call(&["CLIENT", "UNPAUSE"]), "OK");
    assert_eq!(writer.read_raw(16), b"+OK\r\n:1\r\n+PONG\r\n");
    assert_eq!(reader.read().as_text().as_deref(), Some("1"));
    assert_eq!(waiter.read().as_elements().map(<[_]>::len), Some(2));
    assert_eq!(listener.read().as_elements().unwrap()[2].as_text().as_deref(), Some("set"));
    assert!(field(&servers[0], "wait_usec").parse::<u128>().unwrap() >= QUIET.as_micros());
}

#[test]
fn a_replica_of_a_large_shard_shows_only_confirmed_writes() {
    let servers = group(5, "durability-timeout 60000");
    let (primary, others, replica) = (&servers[0], &servers[..4], &servers[4]);
    let mut writer = primary.connect();
    let mut write_unconfirmed = |key: &str, keys: usize| {
        pause_replicas(others, &["CLIENT", "PAUSE", "60000", "WRITE"]);
        writer.send(&["SET", key, "1"]);
        let arrived = format!("keys={keys},");
        wait_for("the write arrives", LATER, || replica.call(&["INFO", "keyspace"]).contains(&arrived));
    };
    write_unconfirmed("first", 1);
    let mut reader = replica.connect();
    reader.send(&["GET", "first"]);
    reader.reply_timeout(QUIET);
    assert_eq!(reader.try_read(), None);
    reader.reply_timeout(LATER);
    pause_replicas(others, &["CLIENT", "UNPAUSE"]);
    assert_eq!(reader.read().as_text().as_deref(), Some("1"));

    write_unconfirmed("second", 2);
    primary.signal("KILL");
    replica.wait_for_info("replication", "master_link_status", "down");
    assert!(replica.call(&["GET", "second"]).starts_with("MASTERDOWN"));
    pause_replicas(others, &["CLIENT", "UNPAUSE"]);
    assert_eq!(servers[1].call(&["REPLICAOF", "NO", "ONE"]), "OK");
    servers[2..].iter().for_each(|member| follow(member, &servers[1]));
    wait_for("the replica serves again", LATER, || replica.call(&["GET", "first"]) == "1");
}

#[test]
fn a_replica_of_a_small_shard_serves_without_its_primary() {
    let servers = group(3, "");
    assert_eq!(servers[0].call(&["SET", "key", "1"]), "OK");
    wait_for("the write arrives", LATER, || servers[1].call(&["GET", "key"]) == "1");
    servers[0].signal("KILL");
    servers[1].wait_for_info("replication", "master_link_status", "down");
    assert_eq!(servers[1].call(&["GET", "key"]), "1");
}

#[test]
fn commands_wait_while_held_replies_take_a_quarter_of_the_memory_for_clients() {
    const VALUE_BYTES: usize = 600 * 1024;
    let servers = group(2, "durability-timeout 60000\nmaxmemory-clients 4mb");
    let value = "x".repeat(VALUE_BYTES);
    assert_eq!(servers[0].call(&["SET", "large", &value]), "OK");
    let [mut writer, mut late] = [(); 2].map(|()| servers[0].connect());
    let mut readers = [(); 2].map(|()| servers[0].connect());
    let wait_until_held = |bytes: usize| {
        wait_for("the held replies", LATER, || {
            field(&servers[0], "held_bytes").parse::<usize>().is_ok_and(|held| held > bytes)
        });
    };
    pause_replicas(&servers, &["CLIENT", "PAUSE", "60000", "WRITE"]);
    writer.send(&["INCR", "counter"]);
    wait_until_held(0);
    // The first reply stays below 1 MiB, so the second command still runs.
    for (index, reader) in readers.iter_mut().enumerate() {
        reader.send(&["GET", "large"]);
        wait_until_held((index + 1) * VALUE_BYTES);
    }
    late.send(&["INCR", "counter"]);
    servers[0].wait_for_info("clients", "blocked_clients", "1");

    pause_replicas(&servers, &["CLIENT", "UNPAUSE"]);
    assert_eq!(writer.read().as_integer(), Some(1));
    for reader in &mut readers {
        assert_eq!(reader.read().as_bytes().map(<[u8]>::len), Some(VALUE_BYTES));
    }
    assert_eq!(late.read().as_integer(), Some(2));
}

#[test]
fn an_unknown_outcome_ends_the_connection_and_later_writes_are_refused() {
    let servers = group(3, "durability-timeout 300\nenable-debug-command yes");
    pause_replicas(&servers, &["CLIENT", "PAUSE", "60000", "WRITE"]);
    assert_eq!(servers[0].connect().try_call(&["INCR", "counter"]), None);
    assert_eq!(field(&servers[0], "unknown_outcomes"), "1");

    servers[1..].iter().for_each(|replica| replica.signal("STOP"));
    wait_for_state(&servers[0], "no_majority");
    for words in [
        &["INCR", "counter"][..],
        &["GET", "counter"],
        &["EVAL", "return 1", "0"],
        &["FUNCTION", "LIST"],
        &["DEBUG", "DIGEST"],
    ] {
        assert!(servers[0].call(words).starts_with(REFUSED), "{words:?}");
    }
    assert_eq!(servers[0].call(&["PUBLISH", "news", "x"]), "0");

    servers[1..].iter().for_each(|replica| replica.signal("CONT"));
    pause_replicas(&servers, &["CLIENT", "UNPAUSE"]);
    wait_for_members(&servers[0], 3);
    assert_eq!(insist(&servers[0], &["GET", "counter"]), "1");
}

#[test]
fn a_client_that_has_ended_its_input_gets_its_replies() {
    for lines in ["", "io-threads 2\nio-threads-beyond-cores yes"] {
        let servers = group(2, lines);
        for last in ["", "QUIT\r\n"] {
            let mut stream = std::net::TcpStream::connect(servers[0].address()).unwrap();
            stream.set_read_timeout(Some(LATER)).unwrap();
            for _ in 0..10 {
                stream.write_all(b"SET key 1\r\n").unwrap();
                stream.read_exact(&mut [0; 5]).unwrap();
            }
            stream.write_all(format!("SET key 1\r\n{last}").as_bytes()).unwrap();
            stream.shutdown(std::net::Shutdown::Write).unwrap();
            let mut replies = String::new();
            stream.read_to_string(&mut replies).unwrap();
            assert_eq!(replies, "+OK\r\n".repeat(1 + usize::from(!last.is_empty())));
        }
    }
}

#[test]
fn held_replies_reach_a_client_that_ends_its_input_after_quit() {
    let servers = group(2, "durability-timeout 60000");
    pause_replicas(&servers, &["CLIENT", "PAUSE", "60000", "WRITE"]);
    let mut stream = std::net::TcpStream::connect(servers[0].address()).unwrap();
    stream.set_read_timeout(Some(LATER)).unwrap();
    stream.write_all(b"SET key 1\r\nQUIT\r\n").unwrap();
    wait_for("QUIT has run", LATER, || servers[0].call(&["INFO", "commandstats"]).contains("cmdstat_quit"));
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    // The server sees the end of the input before it answers a new connection.
    assert_eq!(servers[0].call(&["PING"]), "PONG");
    assert_eq!(servers[1].call(&["CLIENT", "UNPAUSE"]), "OK");
    let mut replies = String::new();
    stream.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, "+OK\r\n+OK\r\n");
}

#[test]
fn the_directive_changes_in_a_running_group_without_an_error() {
    let servers = [(); 3].map(|()| Server::shoal("repl-diskless-sync-delay 0"));
    servers[1..].iter().for_each(|replica| follow(replica, &servers[0]));
    let (mut writer, mut count) = (servers[0].connect(), 0);
    for (level, order) in [
        ("replicated", [0, 1, 2]),
        ("disk", [0, 2, 1]),
        ("async", [1, 2, 0]),
        ("disk", [2, 1, 0]),
        ("async", [0, 1, 2]),
    ] {
        for index in order {
            assert_eq!(servers[index].call(&["CONFIG", "SET", "durability", level]), "OK");
            count += 1;
            assert_eq!(writer.text(&["INCR", "counter"]), count.to_string(), "{level} at {index}");
        }
        if level != "async" {
            wait_for_members(&servers[0], 3);
        }
        assert_eq!(field(&servers[0], "holds"), if level == "async" { "0" } else { "1" });
    }
    wait_for("equal data", LATER, || {
        servers.iter().all(|server| server.call(&["GET", "counter"]) == count.to_string())
    });
}

#[test]
fn disk_keeps_the_append_only_file_on() {
    let server = Server::shoal("durability disk");
    assert_eq!(server.call(&["CONFIG", "GET", "appendonly"]), "appendonly\nyes");
    assert!(server.call(&["CONFIG", "SET", "appendonly", "no"]).contains("'durability disk' needs"));
}

#[test]
#[ignore = "needs Redis"]
fn a_replica_of_redis_follows_but_does_not_count() {
    let mut servers = group(2, "rdb-version-compat 10");
    let redis = Setup::redis().start();
    follow(&redis, &servers[0]);
    assert_eq!(servers[0].call(&["SET", "key", "1"]), "OK");
    wait_for("the copy", LATER, || redis.call(&["GET", "key"]) == "1");
    servers[1].kill();
    wait_for_state(&servers[0], "no_majority");
    assert!(servers[0].call(&["SET", "key", "2"]).starts_with(REFUSED));

    // A durable replica can also follow Redis.
    servers[1].start();
    assert_eq!(redis.call(&["REPLICAOF", "NO", "ONE"]), "OK");
    assert_eq!(redis.call(&["SET", "key", "3"]), "OK");
    follow(&servers[1], &redis);
    wait_for("the copy", LATER, || servers[1].call(&["GET", "key"]) == "3");
    assert_eq!(field(&servers[1], "state"), "primary_differs");
}

#[test]
fn a_former_primary_saves_the_writes_that_it_discards() {
    let [old, new] =
        [(); 2].map(|()| Server::shoal("repl-diskless-sync-delay 0\nrepl-ping-replica-period 1"));
    follow(&new, &old);
    new.wait_until_it_follows(&old);
    assert_eq!(new.call(&["REPLICAOF", "NO", "ONE"]), "OK");
    let mut writer = old.connect();
    for words in [&["SET", "a", "1"][..], &["SELECT", "3"], &["RPUSH", "b", "x", "y"]] {
        writer.call(words);
    }
    follow(&old, &new);
    old.wait_for_log("discards 2 writes");
    let file = std::fs::File::open(old.path("discarded-writes.resp")).unwrap();
    let mut pipe = std::process::Command::new(crate::support::SHOAL);
    assert!(
        pipe.args(["cli", "-p", &new.port().to_string(), "--pipe"])
            .stdin(file)
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!([new.call(&["GET", "a"]), new.cli(&["-n", "3", "LLEN", "b"])], ["1", "2"]);
}

#[test]
fn a_slow_command_disconnects_no_waiting_client() {
    let servers = group(3, "durability-timeout 4000\nenable-debug-command yes");
    let [mut writer, mut sleeper] = [(); 2].map(|()| servers[0].connect());
    pause_replicas(&servers, &["CLIENT", "PAUSE", "60000", "WRITE"]);
    writer.send(&["INCR", "counter"]);
    wait_for("the held reply", LATER, || field(&servers[0], "held_bytes") != "0");
    assert_eq!(sleeper.text(&["DEBUG", "SLEEP", "4.1"]), "OK");
    pause_replicas(&servers, &["CLIENT", "UNPAUSE"]);
    assert_eq!(writer.read().as_integer(), Some(1));
}

#[test]
fn members_that_confirm_nothing_show_in_the_state() {
    let servers = group(2, "durability-timeout 100");
    pause_replicas(&servers, &["CLIENT", "PAUSE", "60000", "WRITE"]);
    assert_eq!(servers[0].connect().try_call(&["INCR", "counter"]), None);
    wait_for_state(&servers[0], "stalled");
    wait_for("the primary wants a successor", LATER, || field(&servers[0], "outage_ms") != "0");
    pause_replicas(&servers, &["CLIENT", "UNPAUSE"]);
    wait_for_state(&servers[0], "ok");
}
