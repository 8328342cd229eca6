//! The disk tier with real files, threads and the real allocator. Most tests repeat a fault that the users of
//! similar servers have reported, and name these reports.

use crate::support::lines::{self, Forwarded};
use crate::support::{Kind, LATER, Server, Setup, wait_for};
use shoal_harness::cluster::{Cluster, key_of};
use shoal_harness::connection::text_of;
use shoal_protocol::value::encode_request;
use shoal_state_machine::Rng;
use std::collections::BTreeSet;
use std::ops::Range;

const LINES: &str = "disk-tier-dir .\ndisk-tier-size 64mb\nmaxmemory 4mb\nrepl-diskless-sync-delay 0\nsave \"\"\n\
    repl-backlog-size 64kb";
const EAGER: &str = "disk-tier-dir .\ndisk-tier-size 64mb\ndisk-tier-eager yes\nsave \"\"";
/// The values have four times the size of `maxmemory`.
const KEYS: usize = 4000;
const VALUE_BYTES: usize = 4000;
/// `maxmemory`, and the smallest budget that a server has beside it.
const PEAK_MAX_BYTES: u64 = 12 << 20;
const PIPELINE: usize = 50;
/// A `disk-tier-read-delay` that holds all reads until the test ends it.
const HALF_AN_HOUR_US: &str = "1800000000";

fn value(number: usize) -> String {
    let word = format!("{:016x}", Rng::new(number as u64).next_u64());
    word.repeat(VALUE_BYTES / word.len())
}

/// Returns the replies.
fn send(server: &Server, numbers: Range<usize>, words: impl Fn(usize) -> Vec<String>) -> Vec<String> {
    let mut connection = server.connect();
    let requests = Vec::from_iter(numbers.map(words));
    requests.chunks(PIPELINE).flat_map(|chunk| connection.pipeline(chunk)).collect()
}

fn set(number: usize) -> Vec<String> {
    vec!["SET".to_owned(), format!("key:{number}"), value(number)]
}

fn call(name: &str) -> impl Fn(usize) -> Vec<String> {
    move |number| vec![name.to_owned(), format!("key:{number}")]
}

fn fill(server: &Server) {
    assert_eq!(send(server, 0..KEYS, set).into_iter().find(|reply| reply != "OK"), None);
}

fn number(server: &Server, field: &str) -> u64 {
    server.info("everything", field).unwrap().parse().unwrap()
}

fn wait_until_all_are_cold(server: &Server, values: u64) {
    let is_cold =
        || number(server, "disk_tier_values") == values && number(server, "disk_tier_open_bytes") == 0;
    wait_for("all values are cold", LATER, is_cold);
    wait_for("they are written", LATER, || {
        number(server, "disk_tier_written_bytes") >= number(server, "disk_tier_used_bytes")
    });
}

#[track_caller]
fn assert_whole(server: &Server, route: &str) {
    let values = send(server, 0..KEYS, call("GET"));
    assert_eq!((0..KEYS).find(|number| values[*number] != value(*number)), None, "{route}");
    assert_eq!(
        [number(server, "evicted_keys"), number(server, "disk_tier_blocking_reads")],
        [0, 0],
        "{route}"
    );
    let peak_bytes = number(server, "used_memory_peak");
    assert!(peak_bytes < PEAK_MAX_BYTES, "{route}: {peak_bytes}");
}

/// Dragonfly's issues 2434, 4771, 5645 and 6521, KeyDB's 652 and 972, Garnet's 1015 and 1184, and memcached's 794
/// and 922: saves and loads failed, the memory exceeded its limit, and keys were evicted although the disk had room.
#[test]
fn data_beyond_the_memory_survive_each_kind_of_snapshot() {
    let mut server = Server::shoal(&format!("{LINES}\nmaxmemory-policy allkeys-lru"));
    fill(&server);
    assert_whole(&server, "writes");
    let methods: &[&str] = if cfg!(target_os = "linux") { &["walk", "fork"] } else { &["walk"] };
    for method in methods {
        assert_eq!(server.call(&["CONFIG", "SET", "snapshot-method", method]), "OK");
        assert_eq!(server.call(&["BGSAVE"]), "Background saving started");
        fill(&server);
        server.wait_for_info("persistence", "rdb_bgsave_in_progress", "0");
        server.kill();
        server.start();
        server.wait_for_info("persistence", "loading", "0");
        assert_whole(&server, method);
    }
    assert_eq!(server.call(&["DEBUG", "RELOAD"]), "OK");
    assert_whole(&server, "SAVE");
}

#[test]
fn data_beyond_the_memory_reach_a_replica_and_its_append_only_file() {
    let primary = Server::shoal(LINES);
    let mut replica = Setup::shoal().conf(LINES).conf("appendonly yes").start();
    fill(&primary);
    assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
    replica.wait_until_it_follows(&primary);
    send(&primary, 0..KEYS, |number| vec!["APPEND".to_owned(), format!("key:{number}"), String::new()]);
    send(&primary, 0..KEYS, |number| {
        ["SETRANGE", &format!("key:{number}"), "0", &value(number)[..1]].map(String::from).into()
    });
    replica.wait_until_it_follows(&primary);
    assert!(number(&replica, "disk_tier_waits") < number(&replica, "disk_tier_reads") / 2);
    assert_whole(&replica, "replication");
    replica.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
    replica.stop();
    replica.start();
    replica.wait_for_info("persistence", "loading", "0");
    assert_eq!(replica.call(&["DEBUG", "DIGEST"]), primary.call(&["DEBUG", "DIGEST"]));
    assert!(number(&replica, "used_memory_peak") < PEAK_MAX_BYTES);
}

/// Dragonfly's issues 7506 and 7705, and Kvrocks's 511: slot moves or writes stalled.
#[test]
fn data_beyond_the_memory_move_with_their_slots() {
    let start = || Cluster::start(vec![Cluster::setup(Kind::Shoal).conf(LINES)]).nodes.remove(0);
    let source = start();
    let target = start();
    assert_eq!(source.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), "OK");
    wait_for("the cluster is up", LATER, || source.call(&["CLUSTER", "INFO"]).contains("state:ok"));
    fill(&source);
    let [port, bus_port] = [source.port(), source.bus_port()].map(|port| port.to_string());
    assert_eq!(target.call(&["CLUSTER", "MEET", source.host(), &port, &bus_port]), "OK");
    let id = target.call(&["CLUSTER", "MYID"]);
    // The snapshot reads the values of the first move one by one, and those of the second in whole blocks.
    for [first, last] in [["0", "999"], ["1000", "16383"]] {
        wait_for("the move begins", LATER, || {
            target.call(&["CLUSTER", "INFO"]).contains("state:ok")
                && source.call(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", &id]) == "OK"
        });
        let replies = send(&source, 0..KEYS / 4, set);
        assert_eq!(replies.iter().find(|reply| *reply != "OK" && !reply.starts_with("MOVED")), None);
        wait_for("the move ends", LATER, || {
            source.call(&["CLUSTER", "GETSLOTMIGRATIONS"]).lines().filter(|line| *line == "success").count()
                > usize::from(first != "0")
        });
    }
    assert_whole(&target, "a slot move");
}

#[test]
fn a_full_cache_makes_room_in_its_tier_for_a_large_moved_key() {
    let server = Server::shoal(&format!("{LINES}\nmaxmemory-policy allkeys-lru"));
    let large = "x".repeat(400 << 10);
    let mut connection = server.connect();
    assert_eq!(connection.text(&["SET", "large", &large]), "OK");
    let payload = connection.call(&["DUMP", "large"]).as_bytes().unwrap().to_vec();
    assert_eq!(connection.text(&["DEL", "large"]), "1");
    fill(&server);
    let mut request = Vec::new();
    encode_request(&[b"RESTORE-ASKING".as_slice(), b"large", b"0", &payload], &mut request);
    connection.send_raw(&request);
    assert_eq!(text_of(&connection.read()), "OK");
    assert!(connection.text(&["GET", "large"]) == large);
    assert_eq!(number(&server, "evicted_keys"), 0);
}

#[test]
fn a_client_that_waits_for_the_disk_delays_no_other_one() {
    let server = Server::shoal(EAGER);
    send(&server, 0..16, set);
    wait_until_all_are_cold(&server, 16);
    assert_eq!(server.call(&["CONFIG", "SET", "disk-tier-read-delay", HALF_AN_HOUR_US]), "OK");
    let mut reader = server.connect();
    reader.send_raw(
        String::from_iter(
            (0..16).map(|number| format!("*2\r\n$3\r\nGET\r\n${}\r\nkey:{number}\r\n", 5 + number / 10)),
        )
        .as_bytes(),
    );
    server.wait_for_info("memory", "disk_tier_waiting_clients", "1");
    assert_eq!(number(&server, "disk_tier_reads"), 16);
    assert_eq!(server.call(&["SET", "key:15", "new"]), "OK");
    assert_eq!(server.call(&["CONFIG", "SET", "disk-tier-read-delay", "0"]), "OK");
    (0..15).for_each(|number| assert_eq!(text_of(&reader.read()), value(number)));
    assert_eq!(text_of(&reader.read()), "new");
}

#[test]
fn a_replica_skips_no_command_if_its_link_closes_while_the_stream_waits() {
    let primary = Server::shoal(LINES);
    let replica = Server::shoal(LINES);
    fill(&primary);
    assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
    assert_eq!(lines::call(&primary, "SET first 1; WAIT 1 60000"), "1");
    assert_eq!(replica.call(&["CONFIG", "SET", "disk-tier-read-delay", HALF_AN_HOUR_US]), "OK");
    let appends = Vec::from_iter((0..200).map(|number| format!("APPEND key:{number} x")));
    lines::call(&primary, &appends.join("; "));
    replica.wait_for_info("memory", "disk_tier_waiting_clients", "1");
    // The reads end in the turn that closes the link.
    lines::call(
        &replica,
        "MULTI; CONFIG SET disk-tier-read-delay 0; DEBUG SLEEP 0.2; CLIENT KILL TYPE master; EXEC",
    );
    assert_eq!(lines::call(&primary, "SET last 1; WAIT 1 60000"), "1");
    assert_eq!(replica.call(&["DEBUG", "DIGEST"]), primary.call(&["DEBUG", "DIGEST"]));
}

#[test]
fn swapdb_takes_a_file_if_the_tier_lacks_room_for_two_datasets() {
    let primary = Server::shoal(LINES);
    let replica = Server::shoal(&format!("{LINES}\ndisk-tier-size 20mb\nrepl-diskless-load swapdb"));
    fill(&primary);
    fill(&replica);
    assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
    replica.wait_until_it_follows(&primary);
    assert_whole(&replica, "a second dataset");
}

#[test]
fn a_restore_that_exceeds_memory_and_tier_changes_nothing() {
    let source = Server::shoal(LINES);
    let target = Server::shoal(&format!("{LINES}\ndisk-tier-size 8mb\nmaxmemory-policy allkeys-lru"));
    let tool = |words: [&str; 3]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_shoal"));
        shoal_harness::process::caught(command.args(words).current_dir(source.path("")), LATER).unwrap()
    };
    // These values do not shrink in a backup.
    let noise = |number: usize| {
        let mut rng = Rng::new(number as u64);
        String::from_iter((0..VALUE_BYTES / 16).map(|_| format!("{:016x}", rng.next_u64())))
    };
    send(&source, 0..KEYS, |number| vec!["SET".to_owned(), number.to_string(), noise(number)]);
    assert!(tool(["backup", &source.address(), "backup"]).success);
    let refusal = tool(["restore", "backup", &target.address()]);
    assert!(!refusal.success && refusal.output.contains("Raise disk-tier-size"), "{}", refusal.output);
    assert_eq!(target.call(&["DBSIZE"]), "0");
}

#[test]
fn reads_at_a_full_disk_evict_nothing() {
    let server = Server::shoal(&format!("{LINES}\ndisk-tier-size 8mb"));
    send(&server, 0..KEYS, set);
    send(&server, 0..150, call("DEL"));
    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]), "OK");
    send(&server, 0..KEYS, call("GET"));
    let names = (0..KEYS).map(|number| format!("key:{number}"));
    for names in Vec::from_iter(names).chunks(200) {
        lines::call(&server, &format!("MGET {}", names.join(" ")));
    }
    assert_eq!(number(&server, "evicted_keys"), 0);
}

#[test]
fn commands_across_shards_read_in_the_background() {
    let forwarded = Forwarded::start(2, 0, EAGER);
    let nodes = &forwarded.cluster.nodes;
    let [near, far] = [0, 1].map(|shard| key_of(shard, 2, 0));
    assert_eq!(forwarded.call(&format!("MSET {near} near {far} far")), "OK");
    for node in nodes {
        wait_until_all_are_cold(node, 1);
        let settings = format!("CONFIG SET disk-tier-eager no disk-tier-read-delay {HALF_AN_HOUR_US}");
        assert_eq!(lines::call(node, &settings), "OK");
    }
    let mut reader = forwarded.connect();
    reader.send(&["MGET", &near, &far]);
    nodes.iter().for_each(|node| node.wait_for_info("memory", "disk_tier_reads", "1"));
    for node in nodes {
        assert_eq!(node.call(&["CONFIG", "SET", "disk-tier-read-delay", "0"]), "OK");
    }
    assert_eq!(Vec::from_iter(text_of(&reader.read()).lines()), ["near", "far"]);
    nodes.iter().for_each(|node| assert_eq!(number(node, "disk_tier_blocking_reads"), 0));
}

/// Dragonfly's issues 6163, 7820 and 7833: these commands crashed.
#[test]
fn commands_that_change_a_cold_value_begin_with_it() {
    let server = Server::shoal(EAGER);
    lines::call(&server, "SET old text; SET float 1.5; PFADD counter one");
    wait_until_all_are_cold(&server, 3);
    lines::call(&server, "RENAME old new; INCRBYFLOAT float 1; PFADD counter two");
    wait_until_all_are_cold(&server, 3);
    let replies = server.connect().pipeline(&lines::requests("GET new; GET float; PFCOUNT counter; DBSIZE"));
    assert_eq!(replies, ["text", "2.5", "2", "3"]);
}

/// Dragonfly's issue 2199: a flush collided with pending writes.
#[test]
fn a_flush_between_writes_leaves_only_the_later_keys() {
    let server = Server::shoal(LINES);
    for mode in ["SYNC", "ASYNC"] {
        let flush = || vec!["FLUSHALL".to_owned(), mode.to_owned()];
        let request = |step: usize| if step == KEYS / 2 { flush() } else { set(step) };
        assert_eq!(send(&server, 0..KEYS, request).into_iter().find(|reply| reply != "OK"), None);
        assert_eq!(server.call(&["DBSIZE"]), (KEYS / 2 - 1).to_string());
        let later = KEYS / 2 + 1..KEYS;
        assert!(send(&server, later.clone(), call("GET")).into_iter().eq(later.map(value)), "{mode}");
    }
}

/// memcached's issue 1047, KeyDB's 648 and Kvrocks's 275: compaction lost keys, `SCAN` missed some, and `DBSIZE`
/// was wrong.
#[test]
fn compaction_keeps_each_key_and_scan_finds_it() {
    let server = Server::shoal(&format!("{LINES}\ndisk-tier-size 24mb"));
    fill(&server);
    let mut found = BTreeSet::new();
    let mut cursor = "0".to_owned();
    for round in 0..KEYS {
        // The even keys are never written again, so only compaction can move them.
        send(&server, round * 400..(round + 1) * 400, |step| set((2 * step + 1) % KEYS));
        let reply = server.call(&["SCAN", &cursor, "COUNT", "200"]);
        let mut lines = reply.lines().map(str::to_owned);
        cursor = lines.next().unwrap();
        found.extend(lines.filter(|name| !name.is_empty()));
        if cursor == "0" {
            break;
        }
    }
    assert_eq!((found.len(), server.call(&["DBSIZE"])), (KEYS, KEYS.to_string()));
    assert!(number(&server, "disk_tier_copied_bytes") > 0);
    assert_whole(&server, "compaction");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs fincore"]
fn a_snapshot_of_more_data_than_memory_leaves_the_page_cache() {
    // The usual directory of a test can be in memory, where files have no other place than that cache.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut server =
        Server::shoal(&format!("{LINES}\nrdbcompression no\ndir {}", directory.path().display()));
    let cached_bytes = || -> u64 {
        let mut fincore = std::process::Command::new("fincore");
        fincore.args(["--bytes", "--noheadings", "--output", "RES"]).arg(directory.path().join("dump.rdb"));
        shoal_harness::process::output(&mut fincore).unwrap().trim().parse().unwrap()
    };
    fill(&server);
    assert_eq!(server.call(&["SAVE"]), "OK");
    let max_bytes = (KEYS * VALUE_BYTES / 3) as u64;
    assert!(cached_bytes() < max_bytes);
    server.kill();
    server.start();
    server.wait_for_info("persistence", "loading", "0");
    assert!(cached_bytes() < max_bytes);
}

#[test]
fn only_commands_that_need_a_value_read_it_and_only_undeclared_keys_block() {
    let server = Server::shoal(EAGER);
    let mut client = server.connect();
    let read_script = "return redis.call('GET',KEYS[1]or'a')";
    let cases = [
        (
            "EXISTS a; TYPE a; TTL a; EXPIRE a 99; PERSIST a; STRLEN a; TOUCH a; MEMORY USAGE a; SCAN 0 TYPE hash",
            0,
            0,
        ),
        ("WATCH a; UNWATCH; DBSIZE; RANDOMKEY; SETNX a 1; SET a 1; MSET h 1 j 1; DEL n; UNLINK p", 0, 0),
        ("PEXPIRE a 0; PEXPIRE h 0", 0, 0),
        ("MGET a n; HGET h field; JSON.GET j", 4, 0),
        ("RENAME a n; PFADD p other; COPY h h2; MOVE j 1", 4, 0),
        ("INCRBYFLOAT n 1; SET a 1 GET; DUMP h", 3, 0),
        ("MULTI; APPEND a x; HSET h field 2; JSON.SET j $.a 2; EXEC", 3, 0),
        (&format!("EVAL {} 1 a", read_script.replace(' ', "\t")), 1, 0),
        (&format!("EVAL {} 0", read_script.replace(' ', "\t")), 0, 1),
    ];
    for (lines, reads, blocking_reads) in cases {
        let data = "FLUSHALL; SET a text; SET n 1.5; HSET h field 1; PFADD p one; JSON.SET j $ {\"a\":1}";
        let mut run = |line: &str| {
            let reply = client.text(&Vec::from_iter(line.split(' ')));
            assert!(!reply.contains("ERR"), "{line}: {reply}");
        };
        run("CONFIG RESETSTAT");
        data.split("; ").for_each(&mut run);
        wait_until_all_are_cold(&server, 5);
        lines.split("; ").for_each(&mut run);
        let counts = [number(&server, "disk_tier_reads"), number(&server, "disk_tier_blocking_reads")];
        assert_eq!(counts, [reads, blocking_reads], "{lines}");
    }
}

/// KeyDB's issue 870: deleting did not free the disk.
#[test]
fn the_policy_applies_at_a_full_disk_and_deletions_free_it() {
    let server = Server::shoal(&format!("{LINES}\ndisk-tier-size 8mb"));
    let replies = send(&server, 0..KEYS, set);
    let stored = replies.iter().filter(|reply| *reply == "OK").count();
    assert!((2200..3000).contains(&stored) && replies[KEYS - 1].starts_with("OOM"), "{stored}");
    assert_eq!(server.info("memory", "disk_tier_state").unwrap(), "full");
    assert_eq!(server.call(&["DBSIZE"]), stored.to_string());

    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory-policy", "allkeys-random"]), "OK");
    fill(&server);
    // A full cache also evicts before a read, so the next replies would otherwise count different keys.
    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]), "OK");
    let kept: usize = server.call(&["DBSIZE"]).parse().unwrap();
    assert!(kept.abs_diff(stored) < stored / 10, "{kept} after {stored}");
    assert!(number(&server, "disk_tier_file_bytes") <= 8 << 20);
    assert_eq!(server.call(&["KEYS", "*"]).lines().count(), kept);

    send(&server, 0..KEYS, call("DEL"));
    wait_for("the disk is free", LATER, || number(&server, "disk_tier_file_bytes") == 0);
}

#[test]
fn the_tier_is_turned_off_only_if_the_data_fit() {
    let server = Server::shoal(LINES);
    fill(&server);
    let refusals = [
        (["disk-tier-size", "0"], "Raise maxmemory"),
        (["disk-tier-size", "2mb"], "four fifths"),
        (["disk-tier-size", "1000"], "at least 1mb"),
    ];
    for ([name, value], reason) in refusals {
        let reply = server.call(&["CONFIG", "SET", name, value]);
        assert!(reply.contains(reason), "{reply}");
    }
    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory", "30mb", "disk-tier-size", "0"]), "OK");
    server.wait_for_info("memory", "disk_tier_state", "off");
    wait_for("the disk is free", LATER, || number(&server, "disk_tier_file_bytes") == 0);
    assert_eq!(server.call(&["CONFIG", "SET", "maxmemory", "4mb", "disk-tier-size", "64mb"]), "OK");
    assert_eq!(server.call(&["SET", "next", "1"]), "OK");
    assert_eq!(server.call(&["GET", "key:7"]), value(7));
}

#[test]
fn a_directory_that_cannot_be_used_is_refused() {
    let server = Server::shoal("enable-protected-configs yes");
    assert!(server.call(&["CONFIG", "SET", "disk-tier-size", "1gb"]).contains("needs disk-tier-dir"));
    let reply = server.call(&["CONFIG", "SET", "disk-tier-dir", "missing", "disk-tier-size", "1gb"]);
    assert!(reply.contains("disk-tier-dir cannot be used: missing: No such file"), "{reply}");
    assert_eq!(server.info("memory", "disk_tier_state").unwrap(), "off");
}

#[test]
#[cfg(target_os = "linux")]
fn a_damaged_file_ends_the_server_before_a_value_leaves_it() {
    check_end_at_damage(|server| assert!(server.connect().try_call(&["GET", "key:0"]).is_none()));
    check_end_at_damage(|server| _ = server.connect().try_call(&["BGSAVE"]));
}

#[cfg(target_os = "linux")]
fn check_end_at_damage(read: impl FnOnce(&Server)) {
    let mut server = Server::shoal(&format!("{EAGER}\nsnapshot-method fork"));
    send(&server, 0..1, set);
    wait_until_all_are_cold(&server, 1);
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", number(&server, "process_id"))).unwrap();
    let is_nameless = |path: &std::path::PathBuf| {
        std::fs::read_link(path).is_ok_and(|target| target.to_string_lossy().ends_with("(deleted)"))
    };
    for path in descriptors.map(|entry| entry.unwrap().path()).filter(is_nameless) {
        let file = std::fs::File::options().write(true).open(path).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, b"?", 100).unwrap();
    }
    read(&server);
    assert_eq!(server.wait_for_end().code(), Some(1));
    assert!(server.log().contains("cannot be read: its checksum is wrong"));
    assert!(!server.path("dump.rdb").exists());
}
