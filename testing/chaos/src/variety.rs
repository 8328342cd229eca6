//! The settings that a seed chooses, so that features meet each other.

use crate::Outcome;
use crate::client::{Client, ask};
use crate::load::read;
use shoal_harness::field;
use shoal_state_machine::Rng;

/// The limit of a node with few clients. A run needs less than half of them.
pub const CLIENTS_MAX: usize = 150;
/// All data of a run fit into one node with this limit. Two copies of the largest value do not.
const MEMORY_LIMIT: &str = "32mb";
const LARGEST_VALUE_BYTES: usize = 16 << 20;
const BALLAST_KEYS: usize = 200;
/// Further ballast: an answer, the two commands that write the value, and the question.
const SKETCHES: [[&str; 4]; 5] = [
    ["1", "BF.RESERVE bloom 0.01 200000", "BF.ADD bloom a", "BF.EXISTS bloom a"],
    ["1", "CF.RESERVE cuckoo 200000", "CF.ADD cuckoo a", "CF.COUNT cuckoo a"],
    ["7", "CMS.INITBYDIM counts 20000 3", "CMS.INCRBY counts a 7", "CMS.QUERY counts a"],
    ["7", "TOPK.RESERVE top 5", "TOPK.INCRBY top a 7", "TOPK.COUNT top a"],
    ["3", "TDIGEST.CREATE digest", "TDIGEST.ADD digest 1 2 3", "TDIGEST.RANK digest 9"],
];

#[derive(Clone, Copy, Debug, Default)]
pub struct Variety {
    pub has_memory_limit: bool,
    /// The cluster holds values of very different sizes, which no client changes.
    pub has_ballast: bool,
    /// These values are in a second database.
    pub has_databases: bool,
    /// Some clients of a strict run use the forwarding port.
    pub has_forwarding: bool,
    /// That port reports an outage with errors, instead of closing the connection.
    pub has_outage_errors: bool,
    pub has_few_clients: bool,
    /// Full synchronisations are frequent and slow.
    pub has_slow_replicas: bool,
    pub has_secret: bool,
}

impl Variety {
    pub fn draw(rng: &mut Rng) -> Self {
        Self {
            has_memory_limit: rng.chance(2, 3),
            has_ballast: rng.chance(2, 3),
            has_databases: rng.chance(1, 2),
            has_forwarding: rng.chance(1, 2),
            has_few_clients: rng.chance(1, 2),
            has_slow_replicas: rng.chance(1, 3),
            has_secret: rng.chance(1, 2),
            has_outage_errors: rng.chance(1, 2),
        }
    }

    /// The options of each node.
    pub fn options(&self) -> Vec<String> {
        let lines = [
            (self.has_memory_limit, format!("--maxmemory {MEMORY_LIMIT} --maxmemory-policy allkeys-lru")),
            (self.has_memory_limit || self.has_slow_replicas, "--repl-backlog-size 64kb".to_owned()),
            (self.has_databases, "--cluster-databases 2".to_owned()),
            (self.has_forwarding, "--cluster-forwarding yes".to_owned()),
            (self.has_forwarding && self.has_outage_errors, "--cluster-forwarding-errors yes".to_owned()),
            (self.has_few_clients, format!("--maxclients {CLIENTS_MAX}")),
            (self.has_slow_replicas, "--rdb-key-save-delay 2000 --key-load-delay 1000".to_owned()),
            (self.has_secret, "--cluster-secret a-secret-of-20-bytes".to_owned()),
        ];
        let chosen = lines.iter().filter(|(is_chosen, _)| *is_chosen);
        chosen.flat_map(|(_, line)| line.split(' ').map(str::to_owned)).collect()
    }

    pub fn databases(&self) -> usize {
        1 + usize::from(self.has_databases)
    }

    /// Writes the values that no client changes.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub fn fill(&self, nodes: usize) -> Outcome<()> {
        let mut client = self.ballast_client(nodes);
        for [_, create, add, _] in self.sketches() {
            for line in [create, add] {
                let words = Vec::from_iter(line.split(' '));
                read(&mut client, words[1], &words)?;
            }
        }
        self.ballast().try_for_each(|(key, size)| {
            read(&mut client, &key, &["SETRANGE", &key, &(size - 1).to_string(), "x"]).map(drop)
        })
    }

    /// Checks that the data, which fit, have stayed.
    ///
    /// # Errors
    /// A key is missing or was evicted.
    pub fn check(&self, nodes: usize) -> Outcome<()> {
        for node in 0..nodes {
            let evicted = field(&ask(node, &["INFO", "stats"]).unwrap_or_default(), "evicted_keys");
            if let Some(count) = evicted.filter(|count| count != "0") {
                return Err(format!("node {node} has evicted {count} keys, although all data fit"));
            }
        }
        let mut client = self.ballast_client(nodes);
        for [expected, _, _, question] in self.sketches() {
            let words = Vec::from_iter(question.split(' '));
            let reply = read(&mut client, words[1], &words)?;
            let first = reply.as_elements().and_then(<[_]>::first).unwrap_or(&reply);
            if first.as_integer().map(|number| number.to_string()).as_deref() != Some(expected) {
                return Err(format!("{question} gives {reply:?}"));
            }
        }
        self.ballast().try_for_each(|(key, size)| {
            match read(&mut client, &key, &["STRLEN", &key])?.as_integer() {
                Some(found) if found == size as i64 => Ok(()),
                found => Err(format!("{key} had {size} bytes, and has {found:?}")),
            }
        })
    }

    fn sketches(&self) -> impl Iterator<Item = [&'static str; 4]> {
        SKETCHES.into_iter().filter(|_| self.has_ballast)
    }

    fn ballast(&self) -> impl Iterator<Item = (String, usize)> {
        let count = if self.has_ballast { BALLAST_KEYS } else { 0 };
        (1..=count).map(|rank| (format!("ballast:{rank}"), LARGEST_VALUE_BYTES / rank.pow(3)))
    }

    fn ballast_client(&self, nodes: usize) -> Client {
        Client::new(nodes, Rng::new(0)).in_database(self.databases() - 1)
    }
}
