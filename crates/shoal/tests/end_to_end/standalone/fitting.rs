//! Random datasets take random routes into a server with `value-compression`, whose limit is a tenth above
//! the memory that they need at rest. They must fit, need about the same memory afterwards, and let the
//! server come to rest.
//!
//! `SHOAL_FITTING_SEEDS=FIRST..END` chooses other cases than the usual ones. Commas separate several ranges.

mod dataset;

use crate::support::{Kind, LATER, Server, Setup, wait_for};
use dataset::{Dataset, Key};
use shoal_harness::cluster::Cluster;
use shoal_harness::connection::{Connection, text_of};
use shoal_harness::server::program;
use shoal_state_machine::Rng;
use std::process::Command;
use std::sync::Mutex;

/// A transaction has the whole dataset in its queue. The histogram of each used command would be a large part
/// of the smallest datasets.
const LINES: &str = "value-compression yes\nrepl-diskless-sync-delay 0\nsave \"\"\nrepl-backlog-size 64kb\n\
    maxmemory-clients 100mb\nlatency-tracking no";
/// One case for each route, and a transaction of seven times the limit.
const USUAL_SEEDS: &str = "0..10,1012..1013";
const DATASET_BYTES: usize = 12 << 20;
/// The memory may differ by this much between two histories of the same data.
const DIFFERENCE_MAX_PERCENT: u64 = 15;
/// A server that has loaded a file or has been a replica keeps some state besides its data. That would be
/// over a tenth of the smallest datasets.
const OWN_STATE_BYTES: u64 = 256 << 10;
/// The smallest budget that a server has beside `maxmemory`.
const BUDGET_BYTES: u64 = 8 << 20;
/// The cases mostly wait for a server to rest.
const THREADS: usize = 20;
/// The client sends this much before it reads the replies.
const PIPELINE_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Writes,
    /// Other values have passed through before.
    LaterWrites,
    Transaction,
    Script,
    Snapshot,
    AppendOnlyFile,
    Synchronisation,
    SlotMove,
    Restore,
    Copy,
}

struct Case {
    rng: Rng,
    route: Route,
    dataset: Dataset,
}

#[test]
fn data_that_fit_at_rest_fit_by_every_route() {
    let parse = |text: &str| {
        let (first, end) = text.split_once("..").expect("SHOAL_FITTING_SEEDS is FIRST..END");
        first.parse::<u64>().unwrap()..end.parse().unwrap()
    };
    let ranges = std::env::var("SHOAL_FITTING_SEEDS").unwrap_or_else(|_| USUAL_SEEDS.to_owned());
    let seeds = Mutex::new(ranges.split(',').flat_map(parse));
    let run_cases = || {
        let next = || seeds.lock().unwrap().next();
        let fails = |seed: &u64| std::panic::catch_unwind(|| Case::draw(*seed).run(*seed)).is_err();
        Vec::from_iter(std::iter::from_fn(next).filter(fails))
    };
    let failed: Vec<u64> = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..THREADS).map(|_| scope.spawn(run_cases)));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

impl Route {
    const ALL: [Self; 10] = [
        Self::Writes,
        Self::LaterWrites,
        Self::Transaction,
        Self::Script,
        Self::Snapshot,
        Self::AppendOnlyFile,
        Self::Synchronisation,
        Self::SlotMove,
        Self::Restore,
        Self::Copy,
    ];
}

impl Case {
    fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let dataset = Dataset::draw(&mut rng, "key", DATASET_BYTES);
        Self { rng, route: Route::ALL[seed as usize % Route::ALL.len()], dataset }
    }

    fn run(mut self, seed: u64) {
        let name = format!("seed {seed}, {:?}, {:?}", self.route, self.dataset.kinds);
        let source = self.start(LINES);
        if self.route == Route::SlotMove {
            assert_eq!(source.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), "OK");
            wait_for("the cluster is up", LATER, || source.call(&["CLUSTER", "INFO"]).contains("state:ok"));
        }
        let keys = self.keys_in_some_order();
        write(&source, &keys, &name);
        let first_bytes = bytes_at_rest(&source, &name);
        let digest = source.call(&["DEBUG", "DIGEST"]);
        let limit_bytes = first_bytes * 10 / 9 + OWN_STATE_BYTES;
        let policy = ["noeviction", "allkeys-lru", "allkeys-lfu"][self.rng.index(3)];
        let name = format!("{name}, {policy}, {first_bytes} bytes at rest, {}", summary(&source));

        let target =
            self.take_route(source, &format!("maxmemory {limit_bytes}\nmaxmemory-policy {policy}"), &name);
        assert_eq!(
            [target.call(&["SET", "next", "1"]), target.call(&["DEL", "next"])],
            ["OK", "1"],
            "{name}"
        );
        let later_bytes = bytes_at_rest(&target, &name);
        let name = format!("{name}, then {later_bytes} bytes, {}", summary(&target));
        assert_eq!(number(&target, "evicted_keys"), 0, "{name}");
        // The requests of a transaction wait in memory.
        let queued_bytes = if self.route == Route::Transaction { 3 * DATASET_BYTES as u64 } else { 0 };
        let peak_bytes = number(&target, "used_memory_peak");
        assert!(peak_bytes <= limit_bytes + BUDGET_BYTES + queued_bytes, "{name}: the peak is {peak_bytes}");
        assert_eq!(target.call(&["DEBUG", "DIGEST"]), digest, "{name}");
        let percent = 100 * first_bytes.abs_diff(later_bytes).saturating_sub(OWN_STATE_BYTES)
            / first_bytes.min(later_bytes);
        assert!(percent < DIFFERENCE_MAX_PERCENT, "{name}");
    }

    fn start(&self, lines: &str) -> Server {
        match self.route {
            Route::SlotMove => Cluster::start(vec![Cluster::setup(Kind::Shoal).conf(lines)]).nodes.remove(0),
            Route::AppendOnlyFile => Setup::shoal().conf(lines).conf("appendonly yes").start(),
            _ => Server::shoal(lines),
        }
    }

    /// Returns the server that has the data afterwards.
    fn take_route(&mut self, mut source: Server, limit: &str, name: &str) -> Server {
        if matches!(self.route, Route::Snapshot | Route::AppendOnlyFile) {
            assert_eq!(source.call(&["SAVE"]), "OK");
            for (directive, value) in limit.lines().filter_map(|line| line.split_once(' ')) {
                assert_eq!(source.call(&["CONFIG", "SET", directive, value]), "OK");
            }
            assert_eq!(source.call(&["CONFIG", "REWRITE"]), "OK");
            source.stop();
            source.start();
            source.wait_for_info("persistence", "loading", "0");
            return source;
        }
        let target = self.start(&format!("{LINES}\n{limit}"));
        match self.route {
            Route::Writes | Route::LaterWrites | Route::Script => self.write_again(&target, name),
            Route::Transaction => {
                let mut all = Key { requests: b"MULTI\r\n".to_vec(), request_count: 2, touch: Vec::new() };
                for key in self.keys_in_some_order() {
                    all.requests.extend(key.requests);
                    all.request_count += key.request_count;
                }
                all.requests.extend(b"EXEC\r\n");
                write(&target, &[all], name);
            }
            Route::Synchronisation => {
                assert_eq!(target.call(&["REPLICAOF", source.host(), &source.port().to_string()]), "OK");
                target.wait_until_it_follows(&source);
                assert_eq!(target.call(&["REPLICAOF", "NO", "ONE"]), "OK");
            }
            Route::SlotMove => move_all_slots(&source, &target, name),
            Route::Restore => {
                assert_eq!(source.call(&["SAVE"]), "OK");
                run_tool(&["restore", &source.path("dump.rdb").to_string_lossy(), &target.address()], name);
            }
            Route::Copy => run_tool(&["copy", &source.address(), &target.address()], name),
            Route::Snapshot | Route::AppendOnlyFile => unreachable!("these routes restart the source"),
        }
        target
    }

    fn write_again(&mut self, target: &Server, name: &str) {
        if self.route == Route::LaterWrites {
            let others = Dataset::draw(&mut self.rng, "other", DATASET_BYTES / 2);
            assert_eq!(target.call(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]), "OK");
            // These need not fit.
            send(&mut target.connect(), &others.keys);
            let deletions = others.keys.iter().map(|key| vec!["DEL".to_owned(), key.touch[1].clone()]);
            let removal =
                if self.rng.chance(1, 3) { vec![vec!["FLUSHALL".to_owned()]] } else { deletions.collect() };
            target.connect().pipeline(&removal);
        }
        let is_saving = self.route == Route::Writes && self.rng.chance(1, 2);
        if is_saving {
            assert_eq!(target.call(&["CONFIG", "SET", "save", "1 1", "rdb-key-save-delay", "20"]), "OK");
        }
        let keys = self.keys_in_some_order();
        write(target, &keys, name);
        if is_saving {
            assert_eq!(target.call(&["CONFIG", "SET", "save", "", "rdb-key-save-delay", "0"]), "OK");
            target.wait_for_info("persistence", "rdb_bgsave_in_progress", "0");
        }
        if self.route == Route::Script {
            let script =
                "for _, line in ipairs(ARGV) do redis.call(unpack(cjson.decode(line))) end return 'done'";
            let lines = Vec::from_iter(keys.iter().map(|key| serde_json::to_string(&key.touch).unwrap()));
            let words =
                Vec::from_iter(["EVAL", script, "0"].into_iter().chain(lines.iter().map(String::as_str)));
            assert_eq!(target.call(&["CONFIG", "SET", "busy-reply-threshold", "0"]), "OK");
            assert_eq!(target.call(&words), "done", "{name}");
            // The interpreter keeps memory, which does not count for the limit.
            assert_eq!(target.call(&["SCRIPT", "FLUSH", "SYNC"]), "OK");
        }
    }

    /// One template after another, or all mixed.
    fn keys_in_some_order(&mut self) -> Vec<Key> {
        let mut keys = self.dataset.keys.clone();
        if self.rng.chance(1, 2) {
            (1..keys.len()).for_each(|index| keys.swap(index, self.rng.index(index + 1)));
        }
        keys
    }
}

fn write(server: &Server, keys: &[Key], name: &str) {
    assert_eq!(send(&mut server.connect(), keys), None, "{name}");
}

/// Writes at full speed. Returns the first refusal.
fn send(connection: &mut Connection, keys: &[Key]) -> Option<String> {
    let mut refusal = None;
    let mut requests = Vec::new();
    let mut count = 0;
    for (index, key) in keys.iter().enumerate() {
        requests.extend_from_slice(&key.requests);
        count += key.request_count;
        if requests.len() >= PIPELINE_BYTES || index + 1 == keys.len() {
            connection.send_raw(&std::mem::take(&mut requests));
            let replies = (0..std::mem::take(&mut count)).map(|_| text_of(&connection.read()));
            let first = replies.filter(|reply| reply.contains("OOM") || reply.contains("ERR")).min();
            refusal = refusal.or(first);
        }
    }
    refusal
}

/// The memory that counts for the limit, when the server has nothing left to do.
fn bytes_at_rest(server: &Server, name: &str) -> u64 {
    let mut connection = server.connect();
    let info = wait_for(&format!("the server rests, {name}"), LATER * 3, || {
        Some(connection.text(&["INFO", "memory"])).filter(|info| info.contains("compression_running:0"))
    });
    let field = |name: &str| {
        info.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok()).unwrap()
    };
    field("used_memory:") - field("mem_not_counted_for_evict:")
}

fn summary(server: &Server) -> String {
    let info = server.call(&["INFO", "memory"]);
    let names = ["compressed_values", "compression_held_bytes", "compression_exemplars"];
    Vec::from_iter(info.lines().filter(|line| names.iter().any(|name| line.starts_with(name)))).join(" ")
}

fn move_all_slots(source: &Server, target: &Server, name: &str) {
    let [port, bus_port] = [source.port(), source.bus_port()].map(|port| port.to_string());
    assert_eq!(target.call(&["CLUSTER", "MEET", source.host(), &port, &bus_port]), "OK");
    let id = target.call(&["CLUSTER", "MYID"]);
    wait_for("the move begins", LATER, || {
        target.call(&["CLUSTER", "INFO"]).contains("state:ok")
            && source.call(&["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "0", "16383", "NODE", &id]) == "OK"
    });
    let mut visitor = target.connect();
    let report = wait_for("the move ends", LATER * 3, || {
        visitor.call(&["PING"]);
        let report = source.call(&["CLUSTER", "GETSLOTMIGRATIONS"]);
        report.lines().any(|line| ["success", "failed"].contains(&line)).then_some(report)
    });
    assert!(report.lines().any(|line| line == "success"), "{name}: {report}");
}

fn run_tool(words: &[&str], name: &str) {
    let output = Command::new(program(Kind::Shoal)).args(words).output().unwrap();
    assert!(output.status.success(), "{name}: {output:?}");
}

fn number(server: &Server, field: &str) -> u64 {
    server.info("everything", field).unwrap().parse().unwrap()
}
