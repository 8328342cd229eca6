//! A client that writes values of all types through the forwarding ports, and checks the confirmed ones.

use super::site::{LIMIT, connect};
use shoal_client::{Client, wait_for};
use shoal_harness::Outcome;
use shoal_protocol::value::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// The interval between two rounds. It leaves the processors to the servers.
const PACE: Duration = Duration::from_millis(100);
/// The number of further rounds that show that the cluster takes writes.
const PROOF_ROUNDS: usize = 4;
/// The word that a key replaces.
const KEY: &str = "KEY";

/// The writes that create a value, and a read that shows it.
struct Kind {
    writes: &'static [&'static str],
    read: &'static str,
}

const KINDS: [Kind; 19] = [
    Kind { writes: &["SET KEY a EX 86400", "APPEND KEY b"], read: "GET KEY" },
    Kind { writes: &["SETBIT KEY 70 1"], read: "BITPOS KEY 1" },
    Kind { writes: &["PFADD KEY a b"], read: "PFCOUNT KEY" },
    Kind { writes: &["RPUSH KEY a b c", "LPOP KEY"], read: "LRANGE KEY 0 -1" },
    Kind { writes: &["SADD KEY a b c", "SREM KEY b"], read: "SMISMEMBER KEY a b c" },
    Kind { writes: &["ZADD KEY 1 a 2 b", "ZINCRBY KEY 5 a"], read: "ZRANGE KEY 0 -1 WITHSCORES" },
    Kind { writes: &["GEOADD KEY 13 38 a"], read: "GEOHASH KEY a" },
    Kind { writes: &["HSET KEY a 1 b 2", "HINCRBY KEY a 5"], read: "HMGET KEY a b" },
    Kind {
        writes: &["HSET KEY a 1", "HEXPIREAT KEY 4000000000 FIELDS 1 a"],
        read: "HEXPIRETIME KEY FIELDS 1 a",
    },
    Kind {
        writes: &["XADD KEY 1-1 a 1", "XGROUP CREATE KEY g 0", "XREADGROUP GROUP g c STREAMS KEY >"],
        read: "XPENDING KEY g",
    },
    Kind { writes: &["ARSET KEY 5 a"], read: "ARGET KEY 5" },
    Kind { writes: &["JSON.SET KEY $ {\"a\":1}", "JSON.NUMINCRBY KEY $.a 5"], read: "JSON.GET KEY" },
    Kind { writes: &["VADD KEY VALUES 2 1 0 a"], read: "VRANDMEMBER KEY" },
    Kind { writes: &["TS.ADD KEY 1 5", "TS.ADD KEY 2 6"], read: "TS.RANGE KEY - +" },
    Kind { writes: &["BF.ADD KEY a"], read: "BF.EXISTS KEY a" },
    Kind { writes: &["CF.ADD KEY a", "CF.ADD KEY a"], read: "CF.COUNT KEY a" },
    Kind { writes: &["CMS.INITBYDIM KEY 9 2", "CMS.INCRBY KEY a 5"], read: "CMS.QUERY KEY a" },
    Kind { writes: &["TOPK.RESERVE KEY 2", "TOPK.ADD KEY a"], read: "TOPK.LIST KEY" },
    Kind { writes: &["TDIGEST.CREATE KEY", "TDIGEST.ADD KEY 1 5"], read: "TDIGEST.MAX KEY" },
];

/// A thread that writes until this value is dropped.
///
/// Each round writes one new key of each kind, and every second round is a transaction across shards. A
/// round that fails is not repeated, so no write runs twice.
pub struct AllTypes {
    shared: Arc<Shared>,
}

struct Shared {
    hosts: Vec<String>,
    port: u16,
    /// The kinds that the first release knows, each with the reply to its read.
    kinds: Vec<(&'static Kind, Value)>,
    confirmed_rounds: Mutex<Vec<u64>>,
    is_paused: AtomicBool,
}

impl AllTypes {
    pub fn start(hosts: Vec<String>, port: u16) -> Outcome<Self> {
        let mut client = connect(&hosts[0], port)?;
        let mut kinds = Vec::new();
        for (index, kind) in KINDS.iter().enumerate() {
            if kind.writes.iter().all(|line| is_known(&mut client, line)) {
                kinds.push((kind, kind.try_out(&mut client, &format!("sample:{index}"))?));
            }
        }
        let shared = Arc::new(Shared {
            hosts,
            port,
            kinds,
            confirmed_rounds: Mutex::default(),
            is_paused: AtomicBool::new(false),
        });
        let weak = Arc::downgrade(&shared);
        std::thread::spawn(move || write(&weak));
        Ok(Self { shared })
    }

    /// Stops or continues the writes. A round that has begun is still completed.
    pub fn set_paused(&self, is_paused: bool) {
        self.shared.is_paused.store(is_paused, Ordering::SeqCst);
    }

    /// Waits for further writes, and then reads the keys of all confirmed rounds.
    pub fn verify(&self) -> Outcome<String> {
        let Shared { hosts, port, kinds, .. } = &*self.shared;
        let wanted = self.shared.confirmed().len() + PROOF_ROUNDS;
        wait_for("further writes of all types", LIMIT, || self.shared.confirmed().len() >= wanted)?;
        let rounds = self.shared.confirmed();
        let mut client = connect(&hosts[0], *port)?;
        for &round in &rounds {
            for (index, (kind, _)) in kinds.iter().enumerate() {
                client.queue(&words(kind.read, &key(round, index)));
            }
            for (index, (kind, expected)) in kinds.iter().enumerate() {
                let reply = client.receive().map_err(|error| error.to_string())?;
                if reply != *expected {
                    let request = words(kind.read, &key(round, index)).join(" ");
                    return Err(format!("`{request}` gives {reply:?} instead of {expected:?}"));
                }
            }
        }
        Ok(format!("all {} values of {} kinds are right", rounds.len() * kinds.len(), kinds.len()))
    }
}

impl Kind {
    /// Writes a value, and returns the reply to the read. That reply must differ from the one without a key.
    fn try_out(&self, client: &mut Client, key: &str) -> Outcome<Value> {
        let without_key = client.call(&words(self.read, key)).map_err(|error| error.to_string())?;
        let mut run = |line: &str| client.run(&words(line, key)).map_err(|error| format!("{line}: {error}"));
        for line in self.writes {
            run(line)?;
        }
        let reply = run(self.read)?;
        if reply == without_key { Err(format!("`{}` does not show the value", self.read)) } else { Ok(reply) }
    }
}

impl Shared {
    fn confirmed(&self) -> Vec<u64> {
        self.confirmed_rounds.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns `None` unless all writes are confirmed.
    fn write_round(&self, round: u64) -> Option<()> {
        let host = &self.hosts[round as usize % self.hosts.len()];
        let mut client = connect(host, self.port).ok()?;
        let is_transaction = round.is_multiple_of(2);
        if is_transaction {
            client.run(&["MULTI"]).ok()?;
        }
        for (index, (kind, _)) in self.kinds.iter().enumerate() {
            for line in kind.writes {
                client.run(&words(line, &key(round, index))).ok()?;
            }
        }
        if !is_transaction {
            return Some(());
        }
        let replies = client.run(&["EXEC"]).ok()?;
        replies.as_elements()?.iter().all(|reply| reply.as_error().is_none()).then_some(())
    }
}

fn write(shared: &Weak<Shared>) {
    for round in 0.. {
        let Some(shared) = shared.upgrade() else { return };
        if !shared.is_paused.load(Ordering::SeqCst) && shared.write_round(round).is_some() {
            shared.confirmed_rounds.lock().unwrap_or_else(PoisonError::into_inner).push(round);
        }
        std::thread::sleep(PACE);
    }
}

/// Whether the server has the command with which a line begins.
pub fn is_known(client: &mut Client, line: &str) -> bool {
    let name = line.split(' ').next().unwrap_or_default();
    let reply = client.run(&["COMMAND", "INFO", name]);
    reply.is_ok_and(|reply| matches!(reply.as_elements(), Some([Value::Array(_)])))
}

/// The words of a line, with this key in place of `KEY`.
pub fn words(line: &str, key: &str) -> Vec<String> {
    line.split(' ').map(|word| if word == KEY { key } else { word }.to_owned()).collect()
}

fn key(round: u64, kind: usize) -> String {
    format!("round:{round}:{kind}")
}
