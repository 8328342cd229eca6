//! A cluster of three forwarding nodes whose slots move while the commands run.

use super::compare::is_named;
use super::generate::{Choice, Operation};
use super::peer::{CLIENTS, LIMIT, Peer};
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::Outcome;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

const NODES: usize = 3;
/// The slots have this number of equal ranges, which move as a whole.
const RANGES: u16 = 8;
/// The number of commands from the beginning of a move to that of the next one.
const MOVE_EVERY: u64 = 400;
/// These commands are not atomic across shards, so they wait for the end of a move.
const FOR_ALL_SHARDS: [&str; 6] = ["dbsize", "keys", "scan", "randomkey", "flushall", "flushdb"];

pub struct Nodes {
    /// The connections to the ordinary ports, and the ids of the nodes.
    nodes: Vec<(Client, String)>,
    _others: Vec<Peer>,
    owners: Vec<usize>,
    /// The range with all keys, if they have a common tag.
    only_range: Option<usize>,
    /// The moving range and its target.
    moving: Option<(usize, usize)>,
    /// For each client after WATCH, whether slots have moved since.
    watches: [Option<bool>; CLIENTS],
    rng: Rng,
    commands: u64,
    moves: u64,
}

impl Nodes {
    /// Returns the cluster and its first node.
    pub fn start(binary: &str, choice: &Choice, seed: u64) -> Outcome<(Self, Peer)> {
        let threads = choice.io_threads.unwrap_or(1).to_string();
        let options = format!(
            "--cluster-allow-replica-migration no --cluster-databases 16 --io-threads {threads} --io-threads-beyond-cores yes --reply-slice-size {}",
            choice.slice_size()
        );
        let mut command: Vec<&str> = [binary, "server"].into_iter().chain(options.split(' ')).collect();
        command.extend(choice.forms());
        let mut peers = (0..NODES).map(|_| Peer::forwarding(&command)).collect::<Outcome<Vec<Peer>>>()?;
        let owners: Vec<usize> = (0..usize::from(RANGES)).map(|range| range % NODES).collect();
        let mut nodes = Vec::new();
        for (index, peer) in peers.iter().enumerate() {
            let mut client = Client::connect(&Address::local(peer.node_port()), Timeouts::all(LIMIT))
                .map_err(|error| error.to_string())?;
            client.run(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])?;
            client.run(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()])?;
            for [first, last] in (index..owners.len()).step_by(NODES).map(slots_of) {
                client.run(&["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
            }
            for other in &peers[..index] {
                client.run(&["CLUSTER", "MEET", "127.0.0.1", &other.node_port().to_string()])?;
            }
            let id = client.text(&["CLUSTER", "MYID"])?;
            nodes.push((client, id));
        }
        let only_range =
            choice.is_cluster.then(|| usize::from(key_slot(choice.tag().as_bytes()) / (SLOT_COUNT / RANGES)));
        let (first, watches, rng) = (peers.remove(0), Default::default(), Rng::new(seed));
        let mut cluster = Self {
            nodes,
            _others: peers,
            owners,
            only_range,
            moving: None,
            watches,
            rng,
            commands: 0,
            moves: 0,
        };
        cluster.wait_for_agreement()?;
        Ok((cluster, first))
    }

    /// Must precede each command. Returns true for EXEC if the watched keys may have moved.
    pub fn prepare(&mut self, Operation { client, words }: &Operation, is_in_multi: bool) -> Outcome<bool> {
        self.commands += 1;
        if self.commands.is_multiple_of(MOVE_EVERY) {
            self.end_move()?;
            self.begin_move()?;
        }
        if FOR_ALL_SHARDS.iter().any(|name| is_named(words, name)) {
            self.end_move()?;
        }
        if is_named(words, "watch") {
            self.watches[*client].get_or_insert(self.moving.is_some());
        }
        Ok(is_in_multi
            && is_named(words, "exec")
            && words.len() == 1
            && self.watches[*client].take() == Some(true))
    }

    /// Describes the way of the commands.
    pub fn summary(&mut self) -> Outcome<String> {
        self.end_move()?;
        let forwarded = self.nodes[0].0.info("forwarded_requests")?;
        Ok(format!("a node that has forwarded {forwarded} during {} moves of slots", self.moves))
    }

    fn begin_move(&mut self) -> Outcome<()> {
        let range = self.only_range.unwrap_or_else(|| self.rng.index(self.owners.len()));
        let target = (self.owners[range] + 1 + self.rng.index(NODES - 1)) % NODES;
        let ([first, last], id) = (slots_of(range), self.nodes[target].1.clone());
        self.nodes[self.owners[range]].0.run(&[
            "CLUSTER",
            "MIGRATESLOTS",
            "SLOTSRANGE",
            &first,
            &last,
            "NODE",
            &id,
        ])?;
        self.moving = Some((range, target));
        self.watches.iter_mut().flatten().for_each(|has_moved| *has_moved = true);
        Ok(())
    }

    pub fn end_move(&mut self) -> Outcome<()> {
        let Some((range, target)) = self.moving.take() else { return Ok(()) };
        let source = &mut self.nodes[self.owners[range]].0;
        let state = wait_for("the move ends", LIMIT, || {
            let jobs = source.run(&["CLUSTER", "GETSLOTMIGRATIONS"]).ok()?;
            let state = jobs.as_elements()?.first()?.field("state").and_then(Value::as_text)?.into_owned();
            ["success", "failed"].contains(&state.as_str()).then_some(state)
        })?;
        if state == "success" {
            (self.owners[range], self.moves) = (target, self.moves + 1);
        }
        self.wait_for_agreement()
    }

    fn wait_for_agreement(&mut self) -> Outcome<()> {
        let agree = || {
            let mut views = self.nodes.iter_mut().map(|(client, _)| {
                let is_up = client.text(&["CLUSTER", "INFO"]).ok()?.contains("cluster_state:ok");
                client.run(&["CLUSTER", "SLOTS"]).ok().filter(|_| is_up)
            });
            let first = views.next().flatten();
            first.is_some() && views.all(|view| view == first)
        };
        Ok(wait_for("the nodes agree about the slots", LIMIT, agree)?)
    }
}

/// Whether a cluster cannot give the reply of one Redis 7.2.
pub fn must_differ(words: &[Vec<u8>]) -> bool {
    let has = |wanted: &str| words.iter().any(|word| word.eq_ignore_ascii_case(wanted.as_bytes()));
    match words.first().map(|name| name.to_ascii_lowercase()).as_deref() {
        // A key can change its encoding when it moves, and Redis 7.2 has other directives.
        Some(b"object" | b"config") => true,
        Some(b"sort" | b"sort_ro") => has("by") || has("get"),
        // Redis 7.2 takes some indexes of more than 32 bits for valid ones.
        Some(b"lset") => words.get(2).is_some_and(|index| index.len() >= 10),
        // Redis 7.2 has another error for a database of more than 32 bits.
        Some(b"copy") => has("db") && has("9999999999"),
        _ => false,
    }
}

fn slots_of(range: usize) -> [String; 2] {
    let length = usize::from(SLOT_COUNT / RANGES);
    [range * length, (range + 1) * length - 1].map(|slot| slot.to_string())
}
