//! Begins, ends and judges the rounds. A broken rule does not end the run, so that one seed shows all broken rules.

use super::Visitors;
use super::calm::Calm;
use super::effects::{Lists, Request};
use super::messages::DELIVERY_US;
use super::meter::Meter;
use super::pipeliner::Fate;
use super::publishers::Publishers;
use super::queues::Queue;
use super::scene::Scene;
use super::workers::{ELEMENT, Workers};
use super::writers::{Writers, value_in};
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::keys::numbers_in;
use crate::whole_nodes::operator::{Layout, Operator};
use crate::whole_nodes::spans::spread_tags;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The length of a round without an episode.
const CALM_ROUND_US: u64 = 300_000;
/// The latest time of the first requests of a round. Most faults and orders come at about that time.
const FIRST_BURST_US: u64 = 100_000;
/// The time in which a worker must get an element.
const WAKE_MAX_US: u64 = 2_000_000;
/// The time for which a node may refuse writes after a full disk. It repeats a failed snapshot after 5 seconds.
const REFUSED_MAX_US: u64 = 8_000_000;
/// The time in which the requests of a closed connection must run.
const ABANDONED_MAX_US: u64 = 1_000_000;
/// The time in which workers usually empty their queues, and the limit. A request can wait 10 seconds for a silent node.
const DRAIN_US: u64 = 300_000;
const DRAIN_MAX_US: u64 = 15_000_000;

#[derive(Default)]
pub(in crate::whole_nodes) struct Rounds {
    calm: Calm,
    /// The begin of the open round.
    begin_us: Option<u64>,
    /// The slots whose shards have had a takeover in the open round.
    taken_slots: BTreeSet<u16>,
    /// The number of migrations by key before the open round.
    key_moves: u64,
    /// The keys of all rounds. A request with an unknown outcome can create a key after its round.
    keys: Vec<String>,
    /// The first failure of each rule.
    failures: BTreeMap<&'static str, String>,
}

/// The means to read and write keys in a settled cluster.
struct Desk<'a> {
    operator: &'a mut Operator,
    cluster: &'a mut Cluster,
    layout: &'a Layout,
}

impl Rounds {
    /// The slots and the names of the keys that may exist.
    pub fn keys(&self) -> impl Iterator<Item = (u16, String)> {
        self.keys.iter().map(|key| (key_slot(key.as_bytes()), key.clone()))
    }

    /// Records the time from the first fault of an episode until the cluster has settled.
    pub fn disturb(&mut self, begin_us: u64, settled_us: u64) {
        self.calm.disturb(begin_us, settled_us);
    }

    /// Records a takeover of the shard of a slot in the open round.
    pub fn record_takeover(&mut self, slot: u16) {
        self.taken_slots.insert(slot);
    }

    /// Waits until the earlier faults excuse nothing.
    pub fn await_calm(&self, cluster: &mut Cluster) -> Result<(), String> {
        if cluster.settings.visitors.is_none() {
            return Ok(());
        }
        cluster.run_for(self.calm.returns_us().saturating_sub(cluster.network.now_us()))
    }

    /// Runs a round without faults.
    pub fn run_calm(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
    ) -> Result<(), String> {
        if cluster.settings.visitors.is_none() {
            return Ok(());
        }
        self.await_calm(cluster)?;
        self.begin(cluster, layout, None, u64::MAX);
        cluster.run_for(CALM_ROUND_US)?;
        self.end(operator, cluster, layout, false)
    }

    /// Begins a round with keys in this slot and in each shard. The clients send many requests until this time.
    pub fn begin(&mut self, cluster: &mut Cluster, layout: &Layout, slot: Option<u16>, hurry_until_us: u64) {
        let Some(pace) = cluster.settings.visitors else { return };
        let tags = spread_tags(cluster, layout, slot);
        let focus = tags.iter().position(|tag| Some(key_slot(tag.to_string().as_bytes())) == slot);
        self.taken_slots.clear();
        self.key_moves = cluster.journal.number("migrations by key");
        let (visitors, network) = (&mut cluster.clients.visitors, &mut cluster.network);
        let now_us = network.now_us();
        self.begin_us = Some(now_us);
        visitors.scene = Scene { round: visitors.scene.round + 1, pace, nodes: layout.shards.concat(), tags };
        visitors.hurry_until_us = hurry_until_us;
        visitors.publishers.subscribe(&visitors.scene, network);
        if network.rng.chance(1, 2) {
            visitors.workers.begin(&visitors.scene, network);
        }
        visitors.queues = Queue::draw_all(&visitors.scene, focus.unwrap_or(0), network);
        visitors.send_at(network, now_us, FIRST_BURST_US);
    }

    /// Lets the clients begin no further requests.
    pub fn rest(cluster: &mut Cluster) {
        cluster.clients.visitors.due_us = None;
        cluster.clients.visitors.queues.iter_mut().for_each(Queue::rest);
    }

    /// Judges the open round in a settled cluster, and deletes its keys.
    pub fn end(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
        may_lose_writes: bool,
    ) -> Result<(), String> {
        let Some(begin_us) = self.begin_us.take() else { return Ok(()) };
        Self::rest(cluster);
        cluster.run_until(u64::MAX, |cluster| cluster.clients.visitors.are_done().then_some(()));
        let desk = &mut Desk { operator, cluster, layout };
        self.judge_worker(desk)?;
        let of_queues = self.judge_queues(desk, begin_us, may_lose_writes)?;
        self.judge_effects(desk, begin_us, may_lose_writes)?;
        let aggregates = desk.cluster.clients.visitors.meter.close(&mut desk.cluster.network);
        if !may_lose_writes {
            self.note("wrong aggregate", aggregates);
        }

        let (now_us, scene) = (desk.cluster.network.now_us(), &desk.cluster.clients.visitors.scene);
        let (round, of_publishers) = (scene.round, Publishers::keys(scene));
        let of_meter = desk.cluster.clients.visitors.uses_modules.then(|| Meter::keys(scene));
        let keys = [
            Writers::lists(scene),
            Writers::strings(scene),
            Workers::keys(scene),
            of_queues,
            of_meter.unwrap_or_default(),
            of_publishers.to_vec(),
        ]
        .concat();
        let ledger = desk.read_lists(&of_publishers[..1])?.into_values().next().unwrap_or_default();
        desk.ask_each(&keys, |key| format!("DEL {key}"))?;
        self.keys.extend(keys);
        let Visitors { writers, publishers, workers, .. } = &mut desk.cluster.clients.visitors;
        publishers.messages.record_ledger(round, &ledger, now_us, may_lose_writes);
        publishers.close(&mut desk.cluster.network);
        writers.close(&mut desk.cluster.network);
        workers.close(&mut desk.cluster.network);
        Ok(())
    }

    /// Judges the messages. Returns the first failure of each rule.
    pub fn conclude(&mut self, cluster: &mut Cluster) -> Result<(), String> {
        if cluster.settings.visitors.is_none() {
            return Ok(());
        }
        cluster.run_for(DELIVERY_US)?;
        let messages = &cluster.clients.visitors.publishers.messages;
        self.note("surplus message", messages.check_once());
        let delivered = messages.check_delivery(&self.calm);
        self.note("lost message", delivered.map(|count| cluster.journal.count("judged messages", count)));
        if !cluster.settings.splits() {
            self.note("order of messages", messages.check_order(&self.calm));
        }

        let texts: Vec<String> =
            self.failures.iter().map(|(rule, text)| format!("[{rule}] {text}")).collect();
        if texts.is_empty() { Ok(()) } else { Err(texts.join("; ")) }
    }

    fn judge_worker(&mut self, desk: &mut Desk<'_>) -> Result<(), String> {
        let Some(worker) = &desk.cluster.clients.visitors.workers.waiting else { return Ok(()) };
        let (lists, command) = ([worker.list.clone()], worker.command.clone());
        desk.ask_each(&lists, |list| format!("RPUSH {list} {ELEMENT}"))?;
        let pushed_us = desk.cluster.network.now_us();
        let has_ended = |cluster: &mut Cluster| {
            let Some(worker) = &cluster.clients.visitors.workers.waiting else { return Some(true) };
            (cluster.network.now_us() > pushed_us.max(worker.refused_us) + WAKE_MAX_US).then_some(false)
        };
        if desk.cluster.run_until(pushed_us + REFUSED_MAX_US, has_ended) == Some(true) {
            desk.cluster.journal.count("woken workers", 1);
            return Ok(());
        }

        let worker = desk.cluster.clients.visitors.workers.waiting.as_ref();
        let may_be_taken = worker.is_some_and(|worker| worker.was_interrupted);
        let is_left = desk.ask_each(&lists, |list| format!("LLEN {list}"))? != [Value::Integer(0)];
        if is_left || !may_be_taken {
            let (fate, pushed_s) =
                (if is_left { "stays in" } else { "is lost from" }, pushed_us as f64 / 1e6);
            self.note(
                "idle worker",
                Err(format!("{command}: the element of {pushed_s:.6} {fate} {}", lists[0])),
            );
        }
        Ok(())
    }

    /// Also closes the queues, and returns their keys.
    fn judge_queues(
        &mut self,
        desk: &mut Desk<'_>,
        begin_us: u64,
        may_lose_writes: bool,
    ) -> Result<Vec<String>, String> {
        let has_moved_keys = desk.cluster.journal.number("migrations by key") > self.key_moves;
        let mut keys = Vec::new();
        while let Some(Queue { shape, .. }) = desk.cluster.clients.visitors.queues.first() {
            let is_taken = |key: &String| self.taken_slots.contains(&key_slot(key.as_bytes()));
            // A takeover can undo the removal of a job. It can also lose a key that MIGRATE has moved without its ledger, or
            // give new entries of a stream lower IDs than those that its reader has got.
            let may_repeat = may_lose_writes && shape.keys.iter().any(is_taken);
            let may_miss = may_repeat && (has_moved_keys || !shape.takes_jobs());
            let ledgers = shape.ledgers.clone();
            let added: Vec<u64> = desk.read_lists(&ledgers)?.into_values().flatten().collect();
            desk.await_jobs(DRAIN_US, |queue| queue.deliveries.missing(&added).is_empty());
            desk.await_jobs(DRAIN_MAX_US, |queue| {
                may_miss || queue.deliveries.check_complete(&added).is_ok()
            });

            let mut queue = desk.cluster.clients.visitors.queues.remove(0);
            queue.close(&mut desk.cluster.network);
            let Queue { shape, deliveries, .. } = queue;
            let explain = |text: String| format!("{shape}: {text}");
            let journal = &mut desk.cluster.journal;
            journal.count("delivered jobs", deliveries.jobs.len() as u64);
            if !may_miss {
                self.note("lost job", deliveries.check_complete(&added).map_err(explain));
                journal.count("jobs lost with an error", deliveries.missing(&added).len() as u64);
            }
            if !may_repeat {
                self.note("surplus job", deliveries.check_once().map_err(explain));
            }
            if self.calm.covers(begin_us, desk.cluster.network.now_us()) {
                self.note("disturbed worker", deliveries.first_failure.map_or(Ok(()), Err));
            }
            keys.extend(shape.keys.into_iter().chain(ledgers));
        }
        Ok(keys)
    }

    fn judge_effects(
        &mut self,
        desk: &mut Desk<'_>,
        begin_us: u64,
        may_lose_writes: bool,
    ) -> Result<(), String> {
        let Visitors { scene, writers, .. } = &mut desk.cluster.clients.visitors;
        let (names, strings) = (Writers::lists(scene), Writers::strings(scene));
        let mut effects = std::mem::take(&mut writers.effects);
        let splits = desk.cluster.settings.splits();
        let keeps_order = !may_lose_writes && !splits;
        // The error of a split command is that of one part.
        let is_partial =
            |request: &Request| request.fate == Fate::Refused && request.text.starts_with("MSET ");
        for request in effects.requests.iter_mut().filter(|request| splits && is_partial(request)) {
            request.fate = Fate::Unknown;
        }
        let mut lists = desk.read_lists(&names)?;
        if keeps_order && self.calm.covers(begin_us, desk.cluster.network.now_us()) {
            if effects.check_abandoned(&lists).is_err() {
                desk.cluster.run_for(ABANDONED_MAX_US)?;
                lists = desk.read_lists(&names)?;
            }
            self.note("early close", effects.check_abandoned(&lists));
            let count = effects.requests.iter().filter(|request| request.is_abandoned).count();
            desk.cluster.journal.count("judged abandoned requests", count as u64);
        }

        let begin_us = desk.cluster.network.now_us();
        let replies = desk.ask_each(&strings, |key| format!("GET {key}"))?;
        for (key, reply) in strings.into_iter().zip(replies) {
            let value = value_in(&reply).ok_or_else(|| format!("{key} holds {reply:?}"))?;
            effects.requests.push(Request {
                text: format!("GET {key}"),
                connection: usize::MAX,
                begin_us,
                fate: Fate::Applied { end_us: desk.cluster.network.now_us() },
                reads: vec![(key, value)],
                writes: Vec::new(),
                is_abandoned: false,
            });
        }
        self.note("surplus write", effects.check_once(&lists));
        if keeps_order {
            self.note("order of requests", effects.check_order(&lists));
            desk.cluster.journal.count("judged ordered requests", effects.requests.len() as u64);
        }
        Ok(())
    }

    fn note(&mut self, rule: &'static str, result: Result<(), String>) {
        if let Err(text) = result {
            self.failures.entry(rule).or_insert(text);
        }
    }
}

impl Desk<'_> {
    /// Waits until the first queue meets a condition, or for this time.
    fn await_jobs(&mut self, time_us: u64, is_met: impl Fn(&Queue) -> bool) {
        let deadline_us = self.cluster.network.now_us() + time_us;
        self.cluster.run_until(deadline_us, |cluster| {
            cluster.clients.visitors.queues.first().is_none_or(&is_met).then_some(())
        });
    }

    fn read_lists(&mut self, keys: &[String]) -> Result<Lists, String> {
        let replies = self.ask_each(keys, |key| format!("LRANGE {key} 0 -1"))?;
        let list = |(key, reply): (&String, Value)| {
            Ok((key.clone(), numbers_in(&reply).ok_or_else(|| format!("{key} holds {reply:?}"))?))
        };
        keys.iter().zip(replies).map(list).collect()
    }

    /// Sends one command for each key to its primary. The commands of one slot share a transaction, which saves time.
    fn ask_each(&mut self, keys: &[String], command: impl Fn(&str) -> String) -> Result<Vec<Value>, String> {
        let mut slots: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
        for (index, key) in keys.iter().enumerate() {
            slots.entry(key_slot(key.as_bytes())).or_default().push(index);
        }

        let mut replies = BTreeMap::new();
        self.operator.database = 0;
        for (slot, indexes) in slots {
            let lines: String = indexes.iter().map(|&index| command(&keys[index]) + "\n").collect();
            let node = self.layout.owner(slot);
            let lines = format!("MULTI\n{lines}EXEC");
            let reply = self
                .operator
                .insist(self.cluster, |operator, cluster| operator.ask(cluster, node, &lines))?;
            replies.extend(indexes.into_iter().zip(reply.as_elements().unwrap_or_default().iter().cloned()));
        }
        Ok(replies.into_values().collect())
    }
}
