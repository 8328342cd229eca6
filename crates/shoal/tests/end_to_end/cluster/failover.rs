//! Primaries that crash, hang, run long commands, or are lost permanently.
//!
//! A limit for an outage is the timeout that the failover must not need. The simulator checks exact durations, because its
//! time does not depend on the load of the machine.

use std::time::{Duration, Instant};

use shoal_protocol::value::Value;

use crate::support::cluster::{NODE_TIMEOUT_MS, key_of};
use crate::support::{Cluster, Connection, FAILOVER, Kind, LATER, SOON, always, wait_for};

/// The environment variable with the number of measurements.
const RUNS_VARIABLE: &str = "SHOAL_FAILOVER_RUNS";
/// The node timeout of the tests that show a failover before its end.
const LONG_TIMEOUT: Duration = Duration::from_millis(5000);
/// The time after which a replica repeats a failed election, at the usual node timeout of the tests.
const ELECTION_RETRY: Duration = Duration::from_millis(4 * NODE_TIMEOUT_MS as u64);
/// The minimum and the intended duration of the long command, at a node timeout of 5000 ms.
const BUSY_MIN: Duration = Duration::from_millis(5800);
const BUSY_WANTED: Duration = Duration::from_millis(6800);

/// Without fast failure detection, the first election replaces a killed primary.
#[test]
fn kill_master_outage() {
    let mut cluster = Cluster::of_six("cluster-fast-failure-detection no");
    assert_outages_below(ELECTION_RETRY, &mut cluster);
}

/// With fast failure detection, writes succeed again before the node timeout is over. The other nodes notice the
/// refused connections.
#[test]
fn kill_master_fast_failover() {
    let mut cluster = with_long_timeout();
    assert_outages_below(LONG_TIMEOUT, &mut cluster);
}

/// A shard survives crashes that follow each other closely. A killed primary restarts without data, and gets them without
/// the delay that lets a primary wait for further replicas.
#[test]
#[allow(clippy::print_stderr, reason = "prints the results of a long test")]
fn restarted_master_takes_over_soon() {
    let setup = || Cluster::setup(Kind::Shoal).conf("cluster-node-timeout 5000");
    let with_delay = || setup().arguments(&["--repl-diskless-sync-delay", "600"]);
    let mut cluster = Cluster::start((0..6).map(|_| with_delay()).collect());
    cluster.join(3);
    let (key, kept) = (key_of(1, 3, 0), key_of(1, 3, 1));
    assert_eq!(cluster.nodes[1].call(&["SET", &kept, "still here"]), "OK");
    assert_eq!(cluster.nodes[1].call(&["WAIT", "1", "10000"]), "1");
    let mut outages = Vec::new();
    for _ in 0..=runs(3) {
        let owner = cluster.owner(&key);
        cluster.nodes[owner].kill();
        let outage = time_until_write(&cluster, &key);
        eprintln!("writes failed for {outage:?}");
        outages.push(outage);
        let successor = cluster.owner(&key);
        assert_eq!(cluster.nodes[successor].call(&["GET", &kept]), "still here");
        cluster.nodes[owner].start();
        cluster.wait_until_ready();
        assert_eq!(cluster.owner(&key), successor);
    }
    assert!(outages.iter().all(|outage| *outage < LONG_TIMEOUT), "{outages:?}");
}

/// A script that never ends does not stop the cluster bus. So its node stays a primary until SCRIPT KILL ends the script.
#[test]
fn endless_script_no_failover() {
    let cluster = Cluster::of_six("busy-reply-threshold 200");
    let before = cluster.line(1, 0).unwrap();
    let mut caller = cluster.nodes[0].connect();
    caller.send(&["EVAL", "while true do end", "0"]);
    let mut other = cluster.nodes[0].connect();
    wait_for("other clients get BUSY", SOON, || other.text(&["PING"]).starts_with("BUSY "));
    always(2 * Duration::from_millis(NODE_TIMEOUT_MS.into()), "the node is a healthy primary", || {
        let line = cluster.line(1, 0).unwrap();
        line.has("master") && !line.has("fail") && !line.has("fail?")
    });
    assert_eq!(other.text(&["SCRIPT", "KILL"]), "OK");
    assert!(caller.read().as_error().unwrap().contains("Script killed by user"));
    let after = cluster.line(1, 0).unwrap();
    assert_eq!((after.epoch, after.slots), (before.epoch, before.slots));
    cluster.wait_until_ok();
}

/// A primary that is stopped for less than the node timeout stays a primary.
#[test]
fn stopped_master_no_failover() {
    let cluster = with_long_timeout();
    for _ in 0..runs(1) {
        let epoch = cluster.line(1, 0).unwrap().epoch;
        cluster.nodes[0].signal("STOP");
        always(LONG_TIMEOUT / 2, "it keeps its place", || {
            let line = cluster.line(1, 0).unwrap();
            line.has("master") && !line.has("fail")
        });
        cluster.nodes[0].signal("CONT");
        always(Duration::from_secs(2), "and afterwards", || {
            (0..6).all(|observer| cluster.line(observer, 0).is_some_and(|line| line.has("master")))
        });
        assert_eq!(cluster.line(1, 0).unwrap().epoch, epoch);
    }
}

/// After SIGTERM, a replica takes over with all writes before the primary ends. Clients wait no longer than for an election.
#[test]
fn terminated_master_hands_over() {
    let mut cluster = with_long_timeout();
    let key = key_of(0, 3, 0);
    let mut writer = cluster.nodes[0].connect();
    let mut last = 0;
    for _ in 0..1000 {
        last += 1;
        assert_eq!(writer.text(&["SET", &key, &last.to_string()]), "OK");
    }
    cluster.nodes[0].signal("TERM");
    // Confirmed writes count. After the handover, the client gets a redirect or loses its connection.
    while writer
        .try_call(&["SET", &key, &(last + 1).to_string()])
        .is_some_and(|reply| reply.as_error().is_none())
    {
        last += 1;
    }
    let start = Instant::now();
    cluster.nodes[0].wait_for_end();
    assert!(cluster.nodes[0].log().contains("A replica has taken over before the shutdown."));
    assert_eq!(cluster.nodes[3].call(&["GET", &key]), last.to_string());
    let outage = time_until_write(&cluster, &key);
    assert!(start.elapsed() < LONG_TIMEOUT, "{:?}, of it {outage:?} after the end", start.elapsed());
    cluster.nodes[0].start();
    cluster.wait_until_settled();
}

fn with_long_timeout() -> Cluster {
    let setup = || Cluster::setup(Kind::Shoal).conf("cluster-node-timeout 5000");
    let cluster = Cluster::start((0..6).map(|_| setup()).collect());
    cluster.join(3);
    cluster
}

fn runs(usual: usize) -> usize {
    std::env::var(RUNS_VARIABLE).map_or(usual, |count| count.parse().unwrap())
}

/// Kills the owner of a key several times, and measures how long writes to the key fail.
#[allow(clippy::print_stderr, reason = "prints the results of a long test")]
fn assert_outages_below(limit: Duration, cluster: &mut Cluster) {
    let key = key_of(1, 3, 0);
    let mut outages = Vec::new();
    for _ in 0..runs(2) {
        let owner = cluster.owner(&key);
        cluster.nodes[owner].kill();
        let outage = time_until_write(cluster, &key);
        eprintln!("writes failed for {outage:?}");
        outages.push(outage);
        cluster.nodes[owner].start();
        wait_for("it came back as replica", LATER, || cluster.role(owner).as_deref() == Some("slave"));
        cluster.wait_until_ready();
    }
    assert!(outages.iter().all(|outage| *outage < limit), "{outages:?}");
}

/// The cluster fails over a hung process, as the document shows with DEBUG SLEEP. The process becomes a replica when it
/// continues.
#[test]
fn debug_sleep_failover() {
    let cluster = with_long_timeout();
    let key = key_of(0, 3, 0);
    assert_eq!(cluster.nodes[0].call(&["SET", &key, "value"]), "OK");
    assert_eq!(cluster.nodes[0].call(&["WAIT", "1", "10000"]), "1");

    let mut sleeper = cluster.nodes[0].connect();
    let start = Instant::now();
    sleeper.send(&["DEBUG", "SLEEP", "30"]);
    let is_new_primary = |observer| {
        cluster.line(observer, 3).is_some_and(|line| line.has("master") && line.slots == ["0-5460"])
    };
    wait_for("its replica takes over while it sleeps", Duration::from_secs(28), || {
        (1..6).all(is_new_primary)
    });
    assert_eq!(cluster.nodes[3].call(&["SET", &key, "newer"]), "OK");
    assert_eq!(sleeper.read().as_text().unwrap(), "OK");
    assert!(start.elapsed() >= Duration::from_secs(30));

    cluster.wait_until_settled();
    let line = cluster.line(0, 0).unwrap();
    assert!(line.has("slave") && line.primary == cluster.id(3), "{line:?}");
    assert_eq!(
        cluster.nodes[0].call(&["SET", &key, "lost"]),
        format!("MOVED {} {}", slot(&key), cluster.nodes[3].address())
    );
}

/// A command that runs longer than the node timeout does not cause a suspicion.
#[test]
fn busy_command_no_failover() {
    let setup = || Cluster::setup(Kind::Shoal).conf("cluster-node-timeout 5000");
    let cluster = Cluster::start((0..6).map(|_| setup()).collect());
    cluster.join(3);
    let key = key_of(0, 3, 0);
    let mut worker = cluster.nodes[0].connect();
    let (first, second) = (format!("{{{key}}}a"), format!("{{{key}}}b"));
    assert_eq!(worker.text(&["SET", &first, &"abcdefgh".repeat(250)]), "OK");
    assert_eq!(worker.text(&["SET", &second, &"hgfedcba".repeat(250)]), "OK");
    // One EXEC must take longer than the node timeout. The necessary number of commands depends on the load of the machine.
    let mut count = 1;
    let mut took = work(&mut worker, &first, &second, count);
    for _ in 0..10 {
        if took > BUSY_MIN {
            break;
        }
        count = (BUSY_WANTED.div_duration_f64(took).min(20.0) * f64::from(count)).ceil() as u32;
        took = std::thread::scope(|scope| {
            let busy = scope.spawn(|| work(&mut worker, &first, &second, count));
            while !busy.is_finished() {
                // The busy node cannot answer, so the test asks the other nodes.
                for line in (1..6).flat_map(|observer| cluster.table(observer)) {
                    assert!(!line.has("fail?") && !line.has("fail"), "{line:?}");
                }
                std::thread::sleep(Duration::from_millis(100));
            }
            busy.join().unwrap()
        });
    }
    assert!(took > BUSY_MIN, "it worked for {took:?} only");
    let suspicions = || {
        (0..6).flat_map(|observer| cluster.table(observer)).any(|line| line.has("fail?") || line.has("fail"))
    };
    assert!(!suspicions());
    for node in &cluster.nodes {
        let log = node.log();
        assert!(!log.contains("Start of election") && !log.contains("as failing"), "{log}");
    }
    assert_eq!(cluster.role(0).as_deref(), Some("master"));
}

/// `cluster-require-full-coverage` decides whether the other shards still serve clients after the loss of one shard.
#[test]
fn coverage_option() {
    let setup = || Cluster::setup(Kind::Shoal).conf("cluster-require-full-coverage yes");
    let mut cluster = Cluster::start((0..3).map(|_| setup()).collect());
    cluster.join(3);
    let (kept, lost) = (key_of(0, 3, 0), key_of(2, 3, 0));
    assert_eq!(cluster.nodes[0].call(&["SET", &kept, "here"]), "OK");
    let third = cluster.nodes[2].address();
    cluster.nodes[2].kill();

    let down = "CLUSTERDOWN The cluster is down";
    for index in 0..2 {
        cluster.wait_for_state(index, "fail");
    }
    assert_eq!(cluster.nodes[0].call(&["GET", &kept]), down);
    assert_eq!(cluster.nodes[1].call(&["GET", &lost]), down);
    assert_eq!(cluster.cluster_info(0, "cluster_slots_fail").as_deref(), Some("5461"));

    for index in 0..2 {
        assert_eq!(
            cluster.nodes[index].call(&["CONFIG", "SET", "cluster-require-full-coverage", "no"]),
            "OK"
        );
        cluster.wait_for_state(index, "ok");
    }
    assert_eq!(cluster.nodes[0].call(&["GET", &kept]), "here");
    assert_eq!(cluster.nodes[0].call(&["SET", &kept, "still"]), "OK");
    // The keys of the lost shard stay where they were.
    assert_eq!(cluster.nodes[0].call(&["GET", &lost]), format!("MOVED {} {third}", slot(&lost)));
    always(Duration::from_secs(2), "the rest serves", || cluster.nodes[0].call(&["GET", &kept]) == "still");

    for index in 0..2 {
        assert_eq!(
            cluster.nodes[index].call(&["CONFIG", "SET", "cluster-require-full-coverage", "yes"]),
            "OK"
        );
        cluster.wait_for_state(index, "fail");
    }
    cluster.nodes[2].start();
    cluster.wait_until_settled();
    wait_for("all shards serve", SOON, || cluster.nodes[0].call(&["GET", &kept]) == "still");
    assert_eq!(cluster.nodes[2].call(&["SET", &lost, "back"]), "OK");
}

/// Runs LCS this many times inside one EXEC, and returns the duration of the EXEC.
fn work(connection: &mut Connection, first: &str, second: &str, count: u32) -> Duration {
    assert_eq!(connection.text(&["MULTI"]), "OK");
    for _ in 0..count {
        assert_eq!(connection.text(&["LCS", first, second, "LEN"]), "QUEUED");
    }
    let start = Instant::now();
    let Value::Array(replies) = connection.call(&["EXEC"]) else { panic!("no array") };
    assert_eq!(replies.len(), count as usize);
    assert!(replies.iter().all(|reply| matches!(reply, Value::Integer(length) if *length > 0)));
    start.elapsed()
}

/// Tries all running nodes in turn until one accepts a write to this key.
fn time_until_write(cluster: &Cluster, key: &str) -> Duration {
    let start = Instant::now();
    let mut connections: Vec<Connection> =
        cluster.running().map(|index| cluster.nodes[index].connect()).collect();
    wait_for("a write succeeds", FAILOVER, || {
        connections.iter_mut().any(|node| node.text(&["SET", key, "value"]) == "OK")
    });
    start.elapsed()
}

fn slot(key: &str) -> u16 {
    shoal_protocol::slot::key_slot(key.as_bytes())
}
