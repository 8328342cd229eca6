//! Atomic slot migration: moves of slots with all their keys, under load and with failures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;

use crate::support::cluster::{key_of, share};
use crate::support::connection::words;
use crate::support::{Cluster, Connection, Kind, LATER, wait_for};

/// The number of keys before the slots move.
const KEYS: usize = 3000;
/// The last slot that moves from the first node.
const LAST_SLOT: u16 = 2999;
/// A rate at which a migration takes several seconds, in bytes per second.
const SLOW: &str = "30000";
/// The number of keys that the test writes during a migration, at the source and at the target.
const CONFIRMED_KEYS: usize = 200;
/// The write load, in writes per second.
const WRITES_PER_SECOND: u32 = 2000;
/// The time after which a source ends a pause without a grant. No write must wait for it. `cargo xtask bench` measures the
/// latency.
const PAUSE_LIMIT: Duration = Duration::from_secs(5);

fn migrate(cluster: &Cluster, from: usize, to: usize, (first, last): (u16, u16)) -> String {
    let (first, last, target) = (first.to_string(), last.to_string(), cluster.id(to));
    let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &first, &last, "NODE", &target];
    cluster.nodes[from].call(&words)
}

/// Returns a field of the newest migration of a node.
fn newest(cluster: &Cluster, index: usize, field: &str) -> String {
    let reply = cluster.nodes[index].connect().call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
    let newest = reply.as_elements().and_then(<[Value]>::first);
    let value = newest.and_then(|job| job.field(field));
    let number = value.and_then(Value::as_integer).map(|number| number.to_string());
    number.or_else(|| value?.as_text().map(std::borrow::Cow::into_owned)).unwrap_or_default()
}

fn wait_for_state(cluster: &Cluster, index: usize, state: &str) {
    wait_for(&format!("migration at node {index}: {state}"), LATER, || {
        newest(cluster, index, "state") == state
    });
}

/// Waits for the end of the last export of these slots, and returns its state and message. The slots identify it, because the
/// list has running migrations first, whatever their age.
fn outcome(cluster: &Cluster, source: usize, slots: &str) -> [String; 2] {
    let exported = || {
        let reply = cluster.nodes[source].connect().call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
        let text = |job: &Value, field| job.field(field).unwrap().as_text().unwrap().into_owned();
        let is_wanted =
            |job: &&Value| text(job, "operation") == "EXPORT" && text(job, "slot_ranges") == slots;
        let job = reply.as_elements().unwrap().iter().find(is_wanted).unwrap();
        ["state", "message"].map(|field| text(job, field))
    };
    wait_for("the migration ends", LATER, || ["success", "failed"].contains(&exported()[0].as_str()));
    exported()
}

/// Migrates slots, with retries. A node that has granted slots accepts no new ones until it knows their new owner. Until
/// then the migration fails.
fn migrate_until_done(cluster: &Cluster, from: usize, to: usize, slots: (u16, u16)) {
    wait_for(&format!("slots {slots:?} move to node {to}"), LATER, || {
        assert_eq!(migrate(cluster, from, to, slots), "OK");
        let [state, message] = outcome(cluster, from, &format!("{}-{}", slots.0, slots.1));
        assert!(state == "success" || message.starts_with("The receiving node has given up"), "{message}");
        state == "success"
    });
}

/// Writes many strings, and keys of all types in a slot that moves and in one that stays.
fn fill(cluster: &Cluster) {
    let mut requests = Vec::new();
    let mut run = |request: &[&str]| requests.push(words(request));
    for number in 0..KEYS {
        let (key, value) = (format!("key:{number}"), number.to_string().repeat(20));
        let expiry: &[&str] = if number % 10 == 0 { &["EX", "3600"] } else { &[] };
        run(&[&["SET", &key, &value], expiry].concat());
    }
    for tag in [moving_tag(), "stays".to_owned()] {
        let key = |name: &str| format!("{{{tag}}}{name}");
        run(&["RPUSH", &key("list"), "a", "b", "c"]);
        run(&["SADD", &key("set"), "a", "b", "c"]);
        run(&["HSET", &key("hash"), "f", "v", "g", "w"]);
        run(&["ZADD", &key("sorted"), "1.5", "a", "2", "b"]);
        run(&["XADD", &key("stream"), "1-1", "f", "v"]);
        run(&["XGROUP", "CREATE", &key("stream"), "group", "0"]);
        run(&["ARMSET", &key("array"), "3", "a", "9000000000", "1.5"]);
        run(&["PFADD", &key("sketch"), "a", "b"]);
        let members: Vec<String> = (0..20_000).map(|number| format!("member:{number}")).collect();
        for part in members.chunks(1000) {
            let part = part.iter().map(String::as_str);
            run(&["SADD", &key("big")].into_iter().chain(part).collect::<Vec<_>>());
        }
    }
    cluster.write(&requests);
}

/// Returns a hash tag whose slot moves.
fn moving_tag() -> String {
    (0..).map(|number| format!("t{number}")).find(|tag| key_slot(tag.as_bytes()) <= LAST_SLOT).unwrap()
}

/// Returns the keys of all primaries with the digest of each value, and whether the key expires.
fn contents(cluster: &Cluster) -> BTreeMap<String, (String, bool)> {
    cluster.contents(&["DEBUG", "DIGEST-VALUE"])
}

/// Checks that every key exists exactly once, even while old copies are being deleted.
fn check_contents(cluster: &Cluster, expected: &BTreeMap<String, (String, bool)>) {
    let found = contents(cluster);
    let missing: Vec<_> = expected.keys().filter(|key| !found.contains_key(*key)).take(5).collect();
    assert!(missing.is_empty(), "missing: {missing:?}");
    assert_eq!(found.len(), expected.len());
    assert_eq!(&found, expected);
}

fn setup(lines: &str) -> crate::support::Setup {
    Cluster::setup(Kind::Shoal).conf("enable-debug-command yes").conf(lines)
}

#[test]
fn a_restarted_target_takes_slots_while_its_replica_is_lost() {
    let mut cluster = Cluster::of_six("");
    cluster.nodes[4].kill();
    cluster.wait_for_flag(1, 4, "fail");
    cluster.nodes[1].stop();
    cluster.nodes[1].start();
    cluster.wait_until_ok();
    cluster.wait_for_flag(1, 4, "fail");
    migrate_until_done(&cluster, 0, 1, (0, LAST_SLOT));
}

#[test]
fn idempotent_messages_and_returned_entries_move_with_their_slot() {
    let cluster = Cluster::start((0..3).map(|_| setup("")).collect());
    cluster.join(3);
    let key = moving_tag();
    let run = |index: usize, line: &str| {
        cluster.nodes[index].call(&line.replace("KEY", &key).split(' ').collect::<Vec<_>>())
    };
    // The second message trims the entry of the first one.
    let messages = ["XADD KEY IDMP p m * f v", "XADD KEY IDMPAUTO p MAXLEN 1 * f v"];
    let ids = messages.map(|line| run(0, line));
    for line in [
        "XGROUP CREATE KEY g 0",
        "XREADGROUP GROUP g c STREAMS KEY >",
        &format!("XNACK KEY g FATAL IDS 1 {}", ids[1]),
    ] {
        run(0, line);
    }
    let pending = run(0, "XPENDING KEY g - + 9");
    migrate_until_done(&cluster, 0, 1, (0, LAST_SLOT));
    cluster.wait_until_settled();
    assert_eq!(messages.map(|line| run(1, line)), ids);
    assert!(pending.contains("9223372036854775807") && run(1, "XPENDING KEY g - + 9") == pending);
}

#[test]
fn atomic_migration_moves_keys_of_all_types() {
    let cluster = Cluster::start((0..3).map(|_| setup("")).collect());
    cluster.join(3);
    fill(&cluster);
    let expected = contents(&cluster);
    assert_eq!(migrate(&cluster, 0, 1, (0, LAST_SLOT)), "OK");
    wait_for_state(&cluster, 0, "success");
    wait_for_state(&cluster, 1, "success");
    cluster.wait_until_settled();
    check_contents(&cluster, &expected);
    let line = cluster.line(2, 1).unwrap();
    assert_eq!(line.slots, [format!("0-{LAST_SLOT}"), "5461-10922".to_owned()]);
    // This single command starts two migrations.
    let (first, third) = (cluster.id(0), cluster.id(2));
    let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "0", "999", "2000", "2999", "NODE", &first];
    let words = [&words[..], &["SLOTSRANGE", "1000", "1999", "NODE", &third]].concat();
    assert_eq!(cluster.nodes[1].call(&words), "OK");
    for slots in ["0-999 2000-2999", "1000-1999"] {
        assert_eq!(outcome(&cluster, 1, slots), ["success", ""], "{slots}");
    }
    // Each node exports and imports slots at the same time.
    std::thread::scope(|scope| {
        for (from, to, slots) in [(0, 1, (4000, 4999)), (1, 2, (7000, 7999)), (2, 0, (16_000, 16_383))] {
            let cluster = &cluster;
            scope.spawn(move || migrate_until_done(cluster, from, to, slots));
        }
    });
    wait_for("the owners", LATER, || {
        let slots = |index| cluster.line(2, index).map(|line| line.slots.join(" "));
        slots(0).as_deref() == Some("0-999 2000-3999 5000-5460 16000-16383")
            && slots(1).as_deref() == Some("4000-4999 5461-6999 8000-10922")
            && slots(2).as_deref() == Some("1000-1999 7000-7999 10923-15999")
    });
    cluster.wait_until_settled();
    check_contents(&cluster, &expected);
}

/// Runs a client that writes and follows redirects. Returns the written keys, the longest latency and the errors.
fn write_all_the_time(cluster: &Cluster, is_done: &AtomicBool) -> (Vec<String>, Duration, Vec<String>) {
    let mut nodes: Vec<Connection> = cluster.nodes.iter().map(|node| node.connect()).collect();
    let (mut owner, mut written, mut slowest, mut errors) = (0, Vec::new(), Duration::ZERO, Vec::new());
    let began = Instant::now();
    let mut keys = (0..).map(|number| format!("live:{number}"));
    while !is_done.load(Ordering::Relaxed) {
        let key = keys.by_ref().find(|key| key_slot(key.as_bytes()) <= LAST_SLOT).unwrap();
        let sent = Instant::now();
        loop {
            let reply = nodes[owner].text(&["SET", &key, "x"]);
            if reply == "OK" {
                break;
            }
            match reply.strip_prefix("MOVED ") {
                Some(place) => {
                    let address = place.rsplit(' ').next().unwrap();
                    owner = cluster.nodes.iter().position(|node| node.address() == address).unwrap();
                }
                None => errors.push(reply),
            }
        }
        slowest = slowest.max(sent.elapsed());
        written.push(key);
        let due = Duration::from_secs(1) * written.len() as u32 / WRITES_PER_SECOND;
        if let Some(rest) = due.checked_sub(began.elapsed()) {
            std::thread::sleep(rest);
        }
    }
    (written, slowest, errors)
}

/// Clients write while slots move in both directions. The only errors are MOVED, the latency stays low, and no data is lost.
#[test]
fn slots_move_under_writes() {
    let cluster = Cluster::start((0..2).map(|_| setup("")).collect());
    cluster.join(2);
    fill(&cluster);
    let mut expected = contents(&cluster);
    let is_done = AtomicBool::new(false);
    let (written, slowest, errors) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_all_the_time(&cluster, &is_done));
        for round in 0..6 {
            let (from, to) = (round % 2, (round + 1) % 2);
            let count = || newest(&cluster, from, "name");
            let before = count();
            assert_eq!(migrate(&cluster, from, to, (0, LAST_SLOT)), "OK");
            wait_for("a new migration", LATER, || count() != before);
            wait_for_state(&cluster, from, "success");
            wait_for_state(&cluster, to, "success");
        }
        is_done.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    assert_eq!(errors, Vec::<String>::new());
    assert!(slowest < PAUSE_LIMIT, "{slowest:?}");
    assert!(written.len() > 100, "{}", written.len());
    let digest = {
        let mut node = cluster.nodes[0].connect();
        node.text(&["DEBUG", "DIGEST-VALUE", &written[0]])
    };
    expected.extend(written.into_iter().map(|key| (key, (digest.clone(), false))));
    check_contents(&cluster, &expected);
}

/// An event in the middle of a migration.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Cancel,
    KillSource,
    KillTarget,
    RestartSource,
    RestartTarget,
    FailOverSource,
    FailOverTarget,
}

impl Fault {
    fn happen(self, cluster: &mut Cluster) {
        match self {
            Self::Cancel => {
                assert_eq!(cluster.nodes[0].call(&["CLUSTER", "CANCELSLOTMIGRATIONS"]), "OK");
                wait_for_state(cluster, 0, "cancelled");
            }
            Self::KillSource | Self::KillTarget => {
                let index = usize::from(self == Self::KillTarget);
                cluster.nodes[index].kill();
                cluster.wait_for_promotion(index + 3);
                cluster.nodes[index].start();
            }
            Self::RestartSource | Self::RestartTarget => {
                let index = usize::from(self == Self::RestartTarget);
                cluster.nodes[index].kill();
                cluster.nodes[index].start();
            }
            Self::FailOverSource | Self::FailOverTarget => {
                let index = usize::from(self == Self::FailOverTarget);
                assert_eq!(cluster.nodes[index + 3].call(&["CLUSTER", "FAILOVER"]), "OK");
                cluster.wait_for_promotion(index + 3);
            }
        }
    }
}

/// Writes keys to the source and the target, and waits until their replicas confirm them (WAIT).
fn write_confirmed(cluster: &Cluster, prefix: &str) -> Vec<String> {
    let mut written = Vec::new();
    for (index, server) in cluster.nodes[..2].iter().enumerate() {
        let mut node = server.connect();
        let keys = (0..).map(|number| format!("{prefix}:{index}:{number}"));
        let (first, last) = share(index, 3);
        let slots = first.parse().unwrap()..=last.parse().unwrap();
        let keys: Vec<String> =
            keys.filter(|key| slots.contains(&key_slot(key.as_bytes()))).take(CONFIRMED_KEYS).collect();
        let requests: Vec<_> = keys.iter().map(|key| words(&["SET", key, "x"])).collect();
        // After a fault, a node may briefly report that the cluster is down.
        wait_for(&format!("writes at node {index}"), LATER, || {
            node.pipeline(&requests).iter().all(|reply| reply == "OK")
        });
        written.extend(keys);
        wait_for(&format!("node {index}: the replica confirms"), LATER, || {
            node.text(&["WAIT", "1", "1000"]) == "1"
        });
    }
    written
}

/// Causes each fault while keys are being copied. Afterwards each slot has one owner, and each key exists exactly once, on
/// replicas too. This includes the keys that were confirmed during the migration. A new migration then succeeds.
fn survives(faults: &[Fault], lines: &str) {
    let setups =
        (0..6).map(|_| setup(lines).conf(&format!("cluster-slot-migration-max-rate {SLOW}"))).collect();
    let mut cluster = Cluster::start(setups);
    cluster.join(3);
    fill(&cluster);
    let mut expected = contents(&cluster);
    for (number, &fault) in faults.iter().enumerate() {
        let find = |cluster: &Cluster, shard: usize| {
            [shard, shard + 3]
                .into_iter()
                .find(|&index| cluster.role(index).as_deref() == Some("master"))
                .unwrap()
        };
        if find(&cluster, 0) != 0 || find(&cluster, 1) != 1 {
            // Failovers are reversed, so that the first nodes are primaries again.
            for index in [0, 1].into_iter().filter(|&index| find(&cluster, index) != index) {
                wait_for("the way back", LATER, || {
                    cluster.nodes[index].call(&["CLUSTER", "FAILOVER"]) == "OK"
                });
                cluster.wait_for_promotion(index);
            }
            cluster.wait_until_settled();
        }
        wait_for("the migration begins", LATER, || migrate(&cluster, 0, 1, (0, LAST_SLOT)) == "OK");
        wait_for_state(&cluster, 1, "receiving-snapshot");
        wait_for("keys arrive", LATER, || {
            newest(&cluster, 1, "bytes").parse::<u64>().is_ok_and(|bytes| bytes > 0)
        });
        let written = write_confirmed(&cluster, &format!("confirmed:{number}"));
        let digest = cluster.nodes[0].connect().text(&["DEBUG", "DIGEST-VALUE", &written[0]]);
        expected.extend(written.into_iter().map(|key| (key, (digest.clone(), false))));
        assert_eq!(newest(&cluster, 1, "state"), "receiving-snapshot", "{fault:?}: in the middle");
        fault.happen(&mut cluster);
        cluster.wait_until_settled();
        let source = find(&cluster, 0);
        wait_for(&format!("{fault:?}: no migration is running"), LATER, || {
            let over = ["", "failed", "cancelled", "success"];
            cluster.running().all(|index| over.contains(&newest(&cluster, index, "state").as_str()))
        });
        assert!(cluster.line(2, source).unwrap().slots[0].starts_with("0-"), "{fault:?}: the slots stay");
        check_contents(&cluster, &expected);
        wait_for(&format!("{fault:?}: replicas hold what their primaries hold"), LATER, || {
            let size = |index: usize| cluster.nodes[index].call(&["DBSIZE"]);
            (0..3).all(|index| size(index) == size(index + 3))
        });
    }
    for node in &cluster.nodes {
        assert_eq!(node.call(&["CONFIG", "SET", "cluster-slot-migration-max-rate", "0"]), "OK");
    }
    let primary = |shard: usize| {
        [shard, shard + 3]
            .into_iter()
            .find(|&index| cluster.role(index).as_deref() == Some("master"))
            .unwrap()
    };
    let (source, target) = (primary(0), primary(1));
    wait_for("the last migration begins", LATER, || {
        migrate(&cluster, source, target, (0, LAST_SLOT)) == "OK"
    });
    wait_for_state(&cluster, source, "success");
    cluster.wait_until_settled();
    check_contents(&cluster, &expected);
}

#[test]
fn a_cancelled_migration_leaves_nothing_behind() {
    survives(&[Fault::Cancel, Fault::FailOverTarget, Fault::FailOverSource], "");
}

#[test]
fn killed_nodes_in_the_middle_of_a_migration() {
    survives(&[Fault::KillTarget, Fault::KillSource], "appendonly yes");
}

#[test]
fn restarted_nodes_in_the_middle_of_a_migration() {
    survives(
        &[Fault::RestartTarget, Fault::RestartSource],
        "appendonly yes\ncluster-replica-no-failover yes",
    );
}

/// Such a replica could be elected, and would own the slots without their keys.
#[test]
fn a_target_waits_for_a_replica_that_has_lost_its_link() {
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal); 6]);
    cluster.join(3);
    let (target, replica) = (&cluster.nodes[1], &cluster.nodes[4]);
    let key = format!("{{{}}}key", moving_tag());
    cluster.write(&[words(&["SET", &key, "1"]), words(&["SET", &key_of(1, 3, 0), "1"])]);
    wait_for("the target knows that its replica has data", LATER, || {
        let shards = target.call(&["CLUSTER", "SHARDS"]);
        shards
            .split_once(&cluster.id(4))
            .and_then(|(_, rest)| rest.split_once("replication-offset\n"))
            .is_some_and(|(_, rest)| !rest.starts_with('0'))
    });
    replica.call(&["CONFIG", "SET", "masterauth", "wrong"]);
    target.call(&["CLIENT", "KILL", "TYPE", "replica"]);
    assert_eq!(migrate(&cluster, 0, 1, (0, LAST_SLOT)), "OK");
    wait_for_state(&cluster, 1, "waiting-for-replicas");
    replica.call(&["CONFIG", "SET", "masterauth", ""]);
    assert_eq!(outcome(&cluster, 0, &format!("0-{LAST_SLOT}"))[0], "success");
    assert_eq!(replica.call(&["CLUSTER", "COUNTKEYSINSLOT", &key_slot(key.as_bytes()).to_string()]), "1");
}
