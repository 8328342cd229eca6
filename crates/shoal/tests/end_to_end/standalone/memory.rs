//! Memory as the real allocator counts it.

use crate::support::{LATER, SOON, Server, field, wait_for};
use std::io::Write as _;
use std::net::{Shutdown, TcpStream};

#[test]
fn defragmentation_frees_pages_and_keeps_the_data() {
    let server = Server::shoal(
        "activedefrag no\nactive-defrag-ignore-bytes 1mb\nactive-defrag-cycle-min 50\nactive-defrag-cycle-max 75",
    );
    let script = "local value = string.rep('v', 300)
        for n = 1, 10000 do
            redis.call('SET', n, value .. value) redis.call('RPUSH', 'list:' .. n, value) redis.call('XADD', 'log:' .. n, '*', 'f', value)
            redis.call('HSET', 'hash', n, value) redis.call('SADD', 'set', value .. n) redis.call('ZADD', 'zset', n, value .. n)
        end
        for n = 1, 10000 do if n % 5 ~= 0 then
            redis.call('DEL', n, 'list:' .. n, 'log:' .. n)
            redis.call('HDEL', 'hash', n) redis.call('SREM', 'set', value .. n) redis.call('ZREM', 'zset', value .. n)
        end end
        return 'done'";
    assert_eq!(server.call(&["EVAL", script, "0"]), "done");
    let digest = server.call(&["DEBUG", "DIGEST"]);
    let waste_mib = || server.info("memory", "allocator_frag_bytes").unwrap().parse::<i64>().unwrap() >> 20;
    wait_for("the deletions have left gaps", SOON, || waste_mib() >= 15);
    assert_eq!(server.call(&["CONFIG", "SET", "activedefrag", "yes"]), "OK");
    wait_for("the gaps are closed", SOON, || waste_mib() < 4);
    assert_eq!(server.call(&["DEBUG", "DIGEST"]), digest);
}

#[test]
fn maxmemory_can_be_a_percentage() {
    let mut server = Server::shoal("maxmemory 50%");
    let bytes = |server: &Server, name| server.info("memory", name).unwrap().parse::<u64>().unwrap();
    let limits = ["total_system_memory", "cgroup_memory_limit"].map(|name| bytes(&server, name));
    let available = limits.into_iter().filter(|&limit| limit > 0).min().unwrap();
    assert_eq!(bytes(&server, "maxmemory"), available / 2);
    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory", "25%"]), "OK");
    assert_eq!(bytes(&server, "maxmemory"), available / 4);
    assert_eq!(server.call(&["CONFIG", "REWRITE"]), "OK");
    server.stop();
    server.start();
    assert_eq!(server.call(&["CONFIG", "GET", "maxmemory"]), "maxmemory\n25%");
    assert_eq!(bytes(&server, "maxmemory"), available / 4);
}

#[test]
fn info_does_not_count_its_own_text() {
    let server = Server::shoal("maxmemory-policy allkeys-random");
    let mut client = server.connect();
    let used = |text: String| field(&text, "used_memory").unwrap().parse::<u64>().unwrap();
    let limit = used(client.text(&["INFO"])) + 100_000;
    assert_eq!(client.text(&["CONFIG", "SET", "maxmemory", &limit.to_string()]), "OK");
    for key in 0..5000 {
        assert_eq!(client.text(&["SET", &key.to_string(), "a value of a full cache"]), "OK");
    }
    let shown = used(client.text(&["INFO"]));
    assert!((limit - 50_000..limit + 4096).contains(&shown), "{shown} of {limit}");
}

#[test]
fn keystats_finds_the_largest_keys() {
    let server = Server::shoal("enable-debug-command yes");
    assert_eq!(server.call(&["DEBUG", "POPULATE", "100"]), "OK");
    assert_eq!(server.call(&["RPUSH", "big", "a", "b", &"c".repeat(5000)]), "3");
    let report = server.cli(&["--keystats", "--top", "1"]);
    assert!(report.contains("Keys sampled: 101\n"), "{report}");
    assert!(report.contains(" list       \"big\"\n\n--- Top size per type"), "{report}");
    assert!(report.contains("list       \"big\" has 3 items"), "{report}");
}

fn memory(server: &Server, name: &str) -> u64 {
    server.info("memory", name).unwrap().parse().unwrap()
}

/// Each script runs during a snapshot that hangs at its first chunk. The data always fit.
#[test]
fn the_old_values_of_a_snapshot_evict_nothing() {
    const FILL: &str = "for n = 1, 4000 do local value = string.rep('v', n % 10 == 0 and 9000 or 100) .. n
        redis.call('SET', n, value) redis.call('HSET', 'hash', n, value) redis.call('ZADD', 'zset', n, value)
        redis.call('SADD', 'set', value) redis.call('RPUSH', 'list', value) redis.call('XADD', 'log', n, 'f', value)
        end redis.call('SETRANGE', 'bits', 9000000, 'x') return 'done'";
    const CHANGE: &str = "redis.call('HSET', 'hash', 1, 1) redis.call('ZADD', 'zset', 1, 1) redis.call('SADD', 'set', 1)
        redis.call('LPOP', 'list') redis.call('XDEL', 'log', 1) redis.call('SETBIT', 'bits', 1, 1) return 'done'";
    let delete = "redis.call('UNLINK', 'hash', 'zset', 'set', 'list', 'log', 'bits')";
    for script in [CHANGE, &format!("{delete} {FILL}"), &format!("redis.call('FLUSHDB', 'ASYNC') {FILL}")] {
        let server = Server::shoal("maxmemory-policy allkeys-lru\nrdb-key-save-delay 600000000");
        assert_eq!(server.call(&["EVAL", FILL, "0"]), "done");
        let limit = memory(&server, "used_memory") + 1_000_000;
        assert_eq!(server.call(&["CONFIG", "SET", "maxmemory", &limit.to_string()]), "OK");
        server.call(&["BGSAVE"]);
        assert_eq!(server.call(&["EVAL", script, "0"]), "done");
        assert_eq!(server.call(&["DBSIZE"]), "4006", "{script}");
        // A change copies the long string, but only parts of the collections.
        let old_bytes = if script == CHANGE { 9_000_000..12_000_000 } else { 25_000_000..u64::MAX };
        wait_for("INFO shows the old values", SOON, || old_bytes.contains(&memory(&server, "mem_snapshot")));
        // The limit still holds for new data.
        server.call(&["SETRANGE", "more", "20000000", "x"]);
        wait_for("keys are evicted", SOON, || server.info("stats", "evicted_keys").unwrap() != "0");
    }
}

#[test]
fn a_large_value_evicts_nothing_while_it_arrives() {
    let server = Server::shoal("maxmemory-policy allkeys-lru");
    server.call(&["SETRANGE", "large", "30000000", "x"]);
    let limit = memory(&server, "used_memory") + 1_000_000;
    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory", &limit.to_string()]), "OK");
    let mut writer = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
    writer.write_all(b"*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n$18000000\r\n").unwrap();
    writer.write_all(&vec![1; 17_500_000]).unwrap();
    wait_for("the bytes have arrived", SOON, || memory(&server, "mem_clients_normal") > 17_500_000);
    assert_eq!(server.call(&["DBSIZE"]), "1");
}

/// The replica is frozen while all keys change. Its snapshot and its stream then need several times the budget.
#[test]
fn a_slow_replica_gets_its_data_from_temporary_files() {
    const BUDGET_BYTES: u64 = 8 << 20;
    // The usual directory of a test can be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let primary = Server::shoal(&format!(
        "dir {:?}\nmaxmemory-extra {BUDGET_BYTES}\nrdbcompression no\nrepl-diskless-sync-delay 1000\nrepl-timeout 1000",
        directory.path()
    ));
    let write = |letter: &str| {
        let mut client = primary.connect();
        let value = letter.repeat(10_000);
        (0..4000).for_each(|key| assert_eq!(client.text(&["SET", &key.to_string(), &value]), "OK"));
    };
    write("a");
    let replica =
        Server::shoal(&format!("replicaof {} {}\nrepl-timeout 1000", primary.host(), primary.port()));
    primary.wait_for_info("replication", "connected_slaves", "1");
    replica.signal("STOP");
    assert_eq!(primary.call(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]), "OK");
    primary.wait_for_info("persistence", "rdb_bgsave_in_progress", "1");
    let before_bytes = memory(&primary, "used_memory");
    write("b");
    assert!(memory(&primary, "mem_extra_on_disk") > 5 * BUDGET_BYTES, "{}", primary.log());
    assert!(memory(&primary, "used_memory") < before_bytes + BUDGET_BYTES * 3 / 2);
    replica.signal("CONT");
    replica.wait_until_it_follows(&primary);
    let digest = primary.call(&["DEBUG", "DIGEST"]);
    wait_for("the replica has all changes", LATER, || replica.call(&["DEBUG", "DIGEST"]) == digest);
    assert_eq!(primary.info("stats", "sync_full").unwrap(), "1");
    primary.wait_for_info("memory", "mem_extra_on_disk", "0");
}

/// Both servers have a snapshot that hangs at its first chunk.
#[test]
fn slowed_writes_run_after_the_end_of_their_input_and_reach_a_slowed_replica() {
    const KEYS: usize = 1000;
    let lines = "repl-diskless-sync-delay 0";
    let (primary, replica) = (Server::shoal(lines), Server::shoal(lines));
    let writes = |letter: &str| {
        let value = letter.repeat(10_000);
        String::from_iter((0..KEYS).map(|key| format!("SET {key} {value}\r\n")))
    };
    let send = |text: String| {
        let mut stream = TcpStream::connect(("127.0.0.1", primary.port())).unwrap();
        std::thread::spawn(move || {
            stream.write_all(text.as_bytes()).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            std::io::read_to_string(stream).unwrap().lines().count()
        })
    };
    assert_eq!(send(writes("a")).join().unwrap(), KEYS);
    assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
    replica.wait_until_it_follows(&primary);
    for server in [&primary, &replica] {
        assert_eq!(
            server.call(&["CONFIG", "SET", "rdb-key-save-delay", "600000000", "maxmemory-extra", "8mb"]),
            "OK"
        );
        server.call(&["BGSAVE"]);
    }
    let writer = send(writes("b"));
    for server in [&primary, &replica] {
        let slowed = || server.info("stats", "slowed_writes").unwrap().parse::<u64>().unwrap();
        wait_for("writes wait, and continue", LATER, || slowed() > 10);
        assert_eq!(server.call(&["CONFIG", "SET", "maxmemory-extra", "1gb"]), "OK");
    }
    assert_eq!(writer.join().unwrap(), KEYS);
    let digest = primary.call(&["DEBUG", "DIGEST"]);
    wait_for("the replica has all changes", LATER, || replica.call(&["DEBUG", "DIGEST"]) == digest);
    assert_eq!(primary.info("stats", "sync_full").unwrap(), "1");
}
