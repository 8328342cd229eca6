//! Runs the router of the tools against real nodes, through a moving slot, a failover and the loss of a shard.

use super::caller::Caller;
use super::cluster::Cluster;
use super::journal::Journal;
use super::network::Actor;
use super::operator::Operator;
use super::plan::{Durability, Fault, Step};
use super::tests::plan_with;
use crate::addresses::address;
use shoal_protocol::cluster_nodes::parse_nodes;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_routing::{Destination, PAUSE_MS, Policy, Round, Route, Router, SlotMap, Verdict};
use shoal_state_machine::Rng;

const KEY: &str = "counter";
const POLICY: Policy = Policy { time_limit_ms: 20_000, reported: &[], may_run_twice: false };
const REPLY_TIMEOUT_US: u64 = 2_000_000;
const FOR_EVER_US: u64 = 1_000_000_000;

/// A tool that increments [`KEY`].
struct Counter {
    cluster: Cluster,
    caller: Caller,
    router: Router,
    /// The first words of the errors that the present request has got.
    errors: Vec<String>,
    /// The node that dies as soon as the next request has left for it.
    victim: Option<usize>,
}

#[derive(Debug, PartialEq, Eq)]
enum Ending {
    Counted(i64),
    /// The request may have run.
    Lost,
    GivenUp,
}

impl Counter {
    fn increment(&mut self) -> Ending {
        self.errors.clear();
        let mut route = Route::new(Some(key_slot(KEY.as_bytes())));
        let ending = loop {
            if let Some(ending) = self.attempt(&mut route) {
                break ending;
            }
            let Some(round) = self.router.next_round(self.cluster.network.now_us() / 1000) else {
                break Ending::GivenUp;
            };
            if round == Round::AfterPause {
                self.cluster.run_for(PAUSE_MS * 1000).unwrap();
            }
            if round != Round::AtOnce {
                self.load_map();
            }
        };
        self.router.end_rounds();
        ending
    }

    /// Returns `None` if the router wants another round.
    fn attempt(&mut self, route: &mut Route) -> Option<Ending> {
        let destination = self.router.destination(route);
        let reached = destination.filter(|to| self.call(self.node_at(to.node), "PING").is_some());
        let Some(Destination { node: index, needs_asking }) = reached else {
            self.router.see_unsent(route);
            return None;
        };
        let node = self.node_at(index);
        if self.victim.take_if(|victim| *victim == node).is_some() {
            self.kill(vec![node]);
        }
        let asking = if needs_asking { "ASKING\n" } else { "" };
        match self.call(node, &format!("{asking}INCR {KEY}")) {
            Some(Value::Integer(count)) => Some(Ending::Counted(count)),
            Some(reply) => {
                let error = reply.as_error().unwrap();
                self.errors.extend(error.split(' ').next().map(str::to_owned));
                assert_eq!(self.router.see_error(route, index, error.as_bytes()), Verdict::Again, "{error}");
                None
            }
            None => (self.router.see_lost(route) == Verdict::Final).then_some(Ending::Lost),
        }
    }

    /// Returns the reply to the last line, or `None` if the connection has ended.
    fn call(&mut self, node: usize, lines: &str) -> Option<Value> {
        let Self { cluster, caller, .. } = self;
        caller.open(&mut cluster.network, node);
        caller.send(&mut cluster.network, node, lines);
        let deadline_us = cluster.network.now_us() + REPLY_TIMEOUT_US;
        let reply =
            lines.lines().map(|_| cluster.await_reply(caller, node, deadline_us)?.ok()).last().flatten();
        if reply.is_none() {
            caller.close(&mut cluster.network, node);
        }
        reply
    }

    fn load_map(&mut self) {
        let nodes = Vec::from_iter(self.cluster.nodes());
        let reply = nodes.into_iter().find_map(|node| self.call(node, "CLUSTER NODES")).unwrap();
        self.router.set_map(SlotMap::of_nodes(&parse_nodes(&reply.as_text().unwrap()).unwrap()));
    }

    fn node_at(&self, index: usize) -> usize {
        let host = &self.router.map().node(index).host;
        self.cluster.nodes().find(|node| *address(*node) == **host).unwrap()
    }

    fn owner(&self) -> usize {
        self.node_at(self.router.map().owner_of(KEY.as_bytes()).unwrap())
    }

    fn kill(&mut self, nodes: Vec<usize>) {
        self.cluster.schedule_fault(self.cluster.network.now_us(), Fault::Kill, nodes, FOR_EVER_US);
    }
}

#[test]
fn the_router_follows_a_moving_slot_and_a_failover_and_counts_nothing_twice() {
    for seed in 0..3 {
        println!("seed {seed}");
        let mut settings = plan_with(Step::Join).settings;
        settings.durability = Durability::Replicated;
        settings.replicas = 2;
        let mut operator = Operator::new(settings.shards);
        let mut cluster = Cluster::new(settings, Journal::new(false), Rng::new(seed));
        let (layout, _) = operator.settle(&mut cluster).unwrap();
        let router = Router::new(POLICY, SlotMap::default());
        let caller = Caller::new(Actor::Operator);
        let mut counter = Counter { cluster, caller, router, errors: Vec::new(), victim: None };
        assert_eq!(counter.increment(), Ending::Counted(1));

        let slot = key_slot(KEY.as_bytes());
        let source = counter.owner();
        let from = layout.shards.iter().position(|nodes| nodes[0] == source).unwrap();
        let to = (from + 1) % layout.shards.len();
        let mut layout = layout;
        layout.owners.insert(slot, from);
        operator.move_keys(&mut counter.cluster, &layout, slot, to, true).unwrap();
        assert_eq!(counter.increment(), Ending::Counted(2));
        assert!(counter.errors.iter().any(|error| error == "ASK"), "{:?}", counter.errors);
        assert_eq!(counter.owner(), source);

        operator.settle(&mut counter.cluster).unwrap();
        assert_eq!(counter.increment(), Ending::Counted(3));
        assert_eq!(counter.errors, ["MOVED"]);
        assert_eq!(counter.owner(), layout.primary(to));

        counter.victim = Some(layout.primary(to));
        assert_eq!(counter.increment(), Ending::Lost);
        assert_eq!(counter.increment(), Ending::Counted(4));
        assert!(layout.shards[to][1..].contains(&counter.owner()));

        counter.kill(layout.shards[to][1..].to_vec());
        counter.cluster.run_for(REPLY_TIMEOUT_US).unwrap();
        assert_eq!(counter.increment(), Ending::GivenUp);
    }
}
