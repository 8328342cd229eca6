//! Tests of the whole state machine. They compare the outputs for given inputs.

mod addresses;
mod claims;
mod commands;
mod elections;
mod identity;
mod key_moves;
mod meeting;
mod moving;
mod restarts;

use super::fixture::*;
use super::*;
use crate::command::{NodeName, SetSlotAction};
use crate::messages::{Gossip, MESSAGE_TYPE_NAMES};
use crate::{ClusterCommand, CommandReply, FailoverKind, PrimaryLink, ResetKind, SlotSet, ViewAction};

/// One state machine, with the test in the role of the other nodes and the executor.
struct Bench {
    machine: ClusterMachine,
    now: Now,
    /// All outputs so far.
    outputs: Outputs,
    persists: bool,
    applies: bool,
}

#[derive(Clone, Debug, Default)]
struct Outputs {
    all: Vec<Output>,
    /// The sent messages with their receivers. An unknown receiver is `u32::MAX`.
    messages: Vec<(u32, Arc<Message>)>,
}

impl Bench {
    /// Creates the node `me` of the cluster in [`fixture`]. The links to all other nodes are open.
    fn new(me: u32) -> Self {
        Self::start(config(), Some(&saved(me)))
    }

    fn start(config: ClusterConfig, saved: Option<&NodesConf>) -> Self {
        let mut machine = ClusterMachine::new(START, Rng::new(1), Arc::new(config), saved);
        // This skips the comparison with the replicas. The tests in `restarts.rs` cover it.
        machine.health = Health::default();
        let mut bench =
            Self { machine, now: START, outputs: Outputs::default(), persists: true, applies: true };
        bench.after(0);
        bench.open_links();
        bench
    }

    /// Starts again from the last saved text of nodes.conf.
    fn restart(&mut self) {
        *self = Self::start(config(), NodesConf::parse(&self.outputs.saved().to_string()).unwrap().as_ref());
    }

    /// Sends an input to the state machine, or runs its timers.
    /// Answers Persist and View, unless `persists` or `applies` is off.
    fn give(&mut self, input: impl Into<Option<Input>>) -> Outputs {
        let mut outputs = Outputs::default();
        let mut inputs = vec![input.into()];
        while let Some(input) = inputs.pop() {
            let mut new = Vec::new();
            match input {
                Some(input) => self.machine.handle(self.now, input, &mut new),
                None => self.machine.handle_timers(self.now, &mut new),
            }
            for output in &new {
                match output {
                    &Output::Persist { ticket, .. } if self.persists => {
                        inputs.push(Some(Input::Persisted { ticket }));
                    }
                    Output::ToNode(MachineMessage::View { view, .. }) if self.applies => {
                        inputs.push(Some(Input::FromNode(NodeMessage::Applied { version: view.version })));
                    }
                    Output::Send { link, message } => {
                        let receiver = self.machine.links.node(*link).map_or(u32::MAX, |key| key.0);
                        outputs.messages.push((receiver, message.clone()));
                    }
                    _ => {}
                }
            }
            outputs.all.extend(new);
        }
        self.outputs.extend(outputs.clone());
        outputs
    }

    /// Lets time pass in steps of the deadlines of the state machine. The executor makes progress meanwhile.
    fn after(&mut self, milliseconds: u64) -> Outputs {
        let until = self.now.plus_us(milliseconds * 1000);
        let mut outputs = Outputs::default();
        while let Some(at) = self.machine.next_deadline().filter(|&at| at <= until.monotonic) {
            self.now = self.now.plus_us(at.0.saturating_sub(self.now.monotonic.0));
            outputs.extend(self.give(None));
            outputs.extend(self.tell(NodeMessage::Progress));
        }
        self.now = until;
        outputs
    }

    /// Opens every link that the state machine requested, and lets every peer answer its ping.
    fn open_links(&mut self) {
        for key in self.machine.state.nodes().keys() {
            if let Some(link) = self.node(key.0).link {
                self.give(Input::LinkOpened { link });
                failure::on_pong(&mut self.machine.state, key);
            }
        }
    }

    fn node(&self, node: u32) -> &Node {
        self.machine.state.node(NodeKey(node)).unwrap()
    }

    fn me(&self) -> &Node {
        self.machine.state.me()
    }

    fn link(&self, node: u32) -> LinkId {
        self.node(node).link.unwrap()
    }

    fn owner(&self, slot: u16) -> Option<u32> {
        self.machine.state.slots().owner(slot).map(|key| key.0)
    }

    fn tell(&mut self, message: NodeMessage) -> Outputs {
        self.give(Input::FromNode(message))
    }

    fn configure(&mut self, config: ClusterConfig) -> Outputs {
        self.tell(NodeMessage::ConfigChanged(Arc::new(config)))
    }

    fn break_link(&mut self, node: u32) {
        self.give(Input::LinkClosed { link: self.link(node), over_limit: false });
    }

    /// Accepts a link from the address `peer` to the address `local`.
    fn accept(&mut self, number: u64, peer: &str, local: &str) -> LinkId {
        let link = LinkId::accepted(number);
        self.give(Input::Accepted { link, peer: peer.into(), local: local.into() });
        link
    }

    fn receive_on(&mut self, link: LinkId, header: Header, body: Body) -> Outputs {
        self.give(Input::Message { link, message: Arc::new(Message { header, body }) })
    }

    /// Receives a message on the link to its sender.
    fn receive(&mut self, header: Header, body: Body) -> Outputs {
        let sender = self.machine.state.nodes().find(&header.sender).unwrap();
        self.receive_on(self.link(sender.0), header, body)
    }

    fn ping(&mut self, header: Header) -> Outputs {
        self.receive(header, Body::Ping(Gossip::default()))
    }

    fn pong(&mut self, header: Header) -> Outputs {
        self.receive(header, Body::Pong(Gossip::default()))
    }

    /// Reports that `reporter` cannot reach `about`.
    fn report(&mut self, reporter: u32, about: u32) -> Outputs {
        let entries = vec![entry(about, NodeFlags::PRIMARY | NodeFlags::SUSPECTED)];
        self.receive(header(reporter), Body::Pong(Gossip { entries, ..Gossip::default() }))
    }

    fn fail(&mut self, about: u32) -> Outputs {
        self.receive(header(1), Body::Fail { node: id(about) })
    }

    /// Whether a request gets a vote.
    fn grants_vote(&mut self, header: Header) -> bool {
        !self.receive(header, Body::AuthRequest).receivers("auth-ack").is_empty()
    }

    fn command(&mut self, command: ClusterCommand) -> Outputs {
        self.give(Input::Command { ticket: 7, command })
    }

    fn failover(&mut self, kind: FailoverKind) -> Outputs {
        self.command(ClusterCommand::Failover { kind })
    }

    /// The replica of node 0 requests a manual failover, and the executor confirms the pause at offset 4321.
    fn pause(&mut self) -> Outputs {
        let outputs = self.receive(header(3), Body::ManualFailoverStart);
        assert_eq!(outputs.sent(), [], "the offset is not known before the pause");
        let tickets =
            pick!(outputs.told(), MachineMessage::PauseWrites { ticket, for_ms: 10_000 } => *ticket);
        self.tell(NodeMessage::Paused { ticket: tickets[0], offset: 4321 })
    }
}

impl Outputs {
    fn extend(&mut self, other: Self) {
        self.all.extend(other.all);
        self.messages.extend(other.messages);
    }

    /// Message bodies by name with their receivers, in the order sent.
    fn sent(&self) -> Vec<(&'static str, u32)> {
        let name = |message: &Message| MESSAGE_TYPE_NAMES[usize::from(message.body.type_number())];
        self.messages.iter().map(|(receiver, message)| (name(message), *receiver)).collect()
    }

    fn receivers(&self, wanted: &str) -> Vec<u32> {
        pick!(self.sent(), &(name, receiver) if name == wanted => receiver)
    }

    fn first(&self) -> &Message {
        &self.messages[0].1
    }

    fn gossip(&self) -> impl Iterator<Item = (u32, &Gossip)> {
        self.messages.iter().filter_map(|(receiver, message)| Some((*receiver, message.body.gossip()?)))
    }

    /// The headers of the requests for votes.
    fn vote_requests(&self) -> Vec<&Header> {
        pick!(self.messages, (_, message) if message.body == Body::AuthRequest => &message.header)
    }

    /// The node and the epoch of each UPDATE, and whether it contains `slot`.
    fn updates(&self, slot: u16) -> Vec<(NodeId, u64, bool)> {
        let bodies: Vec<&Body> = self.messages.iter().map(|(_, message)| &message.body).collect();
        pick!(bodies, Body::Update { node, config_epoch, slots } => (*node, *config_epoch, slots.contains(slot)))
    }

    fn told(&self) -> Vec<&MachineMessage> {
        pick!(self.all, Output::ToNode(message) => message)
    }

    fn view_actions(&self) -> Vec<ViewAction> {
        pick!(self.told(), MachineMessage::View { view_actions, .. } => view_actions.clone()).concat()
    }

    fn view(&self) -> Arc<ClusterView> {
        pick!(self.told(), MachineMessage::View { view, .. } => view).pop().unwrap().clone()
    }

    fn saves(&self) -> Vec<u64> {
        pick!(self.all, Output::Persist { ticket, .. } => *ticket)
    }

    fn saved(&self) -> &NodesConf {
        pick!(self.all, Output::Persist { contents, .. } => contents).pop().unwrap()
    }

    /// The confirmation of the last save.
    fn persisted(&self) -> Input {
        Input::Persisted { ticket: self.saves().pop().unwrap() }
    }

    fn connects(&self, to: &str) -> Vec<(LinkId, u16)> {
        pick!(self.all, Output::Connect { link, host, port, .. } if **host == *to => (*link, *port))
    }

    fn reply(&self) -> Option<Result<&str, &str>> {
        Some(match pick!(self.all, Output::CommandReply { ticket: 7, result } => result).pop()? {
            Ok(CommandReply::Ok) => Ok("OK"),
            Ok(CommandReply::Text(text)) => Ok(text),
            Err(error) => Err(error.as_str()),
        })
    }
}

const OK: Option<Result<&str, &str>> = Some(Ok("OK"));
/// The number of a node that is not in the cluster.
const UNKNOWN_NODE: u32 = 9;

fn name(node: u32) -> NodeName {
    id(node).as_bytes()[..].into()
}

fn only<T: FromIterator<u16>>(slot: u16) -> T {
    [slot].into_iter().collect()
}

fn with(primary: u32, slot: u16) -> SlotSet {
    slots_of(primary).union(&only(slot))
}

fn without(primary: u32, slot: u16) -> SlotSet {
    slots_of(primary).minus(&only(slot))
}

fn extended(extensions: Extensions) -> Gossip {
    Gossip { entries: Vec::new(), extensions }
}

#[test]
fn suspicion_and_agreement_make_a_failure() {
    let mut bench = Bench::new(0);
    bench.break_link(2);
    for _ in 0..11 {
        bench.after(100);
        [1, 3, 4, 5].into_iter().for_each(|node| drop(bench.pong(header(node))));
    }
    assert!(bench.node(2).is_suspected(), "one node-timeout without an answer");
    assert!(!bench.node(2).is_failed(), "one of three is not a majority");
    assert_eq!(bench.report(1, 2).receivers("fail"), [1, 3, 4, 5]);
    assert!(bench.node(2).is_failed());
    assert!(!bench.outputs.view().is_ok, "not all slots are served");
}

/// Breaks the link to node 2, and refuses the next `count` connections.
/// Returns whether the node is suspected.
fn refuse(bench: &mut Bench, count: usize, over_limit: bool, by_peer: bool) -> bool {
    bench.give(Input::LinkClosed { link: bench.link(2), over_limit });
    for _ in 0..count {
        bench.after(100);
        bench.give(Input::LinkRefused { link: bench.link(2), by_peer });
    }
    bench.node(2).is_suspected()
}

#[test]
fn refusals_count_in_a_row() {
    let mut bench = Bench::new(0);
    for _ in 0..3 {
        refuse(&mut bench, 1, false, true);
        bench.after(100);
        bench.give(Input::LinkOpened { link: bench.link(2) });
    }
    assert!(!bench.node(2).is_suspected(), "it was restarted each time");
}

#[test]
fn only_a_crash_is_detected_fast() {
    let mut bench = Bench::new(0);
    assert!(refuse(&mut bench, 2, false, true));
    assert!(!bench.node(2).is_failed(), "that is for a majority to find");
    bench.report(1, 2);
    assert!(bench.node(2).is_failed());
    assert!(!refuse(&mut Bench::new(0), 2, false, false), "a node that cannot be reached may be alive");
    let mut bench = Bench::new(0);
    bench.fail(5);
    assert!(!refuse(&mut bench, 2, false, true), "no replica can take its place");
    let mut bench = Bench::new(0);
    bench.configure(ClusterConfig { fast_failure_detection: false, ..config() });
    assert!(!refuse(&mut bench, 2, false, true), "it is switched off");
    assert!(!refuse(&mut Bench::new(0), 2, true, true), "we closed the link ourselves");
}

#[test]
fn a_stuck_executor_stops_messages_on_the_bus() {
    let mut bench = Bench::new(0);
    bench.applies = false;
    bench.now = bench.now.plus_us((TIMEOUT_MS / 2 + 1) * 1000);
    assert_eq!(bench.ping(header(1)).sent(), []);
    assert_eq!(bench.tell(NodeMessage::Progress).sent(), [("pong", 1)], "the answer is late, but it comes");
    assert_eq!(bench.ping(header(1)).sent(), [("pong", 1)]);
    assert!(bench.tell(NodeMessage::Progress).all.is_empty());
}

#[test]
fn colliding_epochs_are_resolved() {
    // Node 0 has the smaller name, so it takes a new epoch.
    for (me, other, expected) in [(0, 1, (7, 7)), (1, 0, (2, 6))] {
        let mut bench = Bench::new(me);
        let config_epoch = bench.me().config_epoch;
        bench.machine.state.node_mut(NodeKey(other)).unwrap().config_epoch = config_epoch;
        bench.pong(Header { config_epoch, ..header(other) });
        assert_eq!((bench.me().config_epoch, bench.machine.current_epoch()), expected);
    }
}

#[test]
fn a_demoted_primary_informs_its_executor_first() {
    let mut bench = Bench::new(0);
    bench.applies = false;
    let outputs = bench.pong(Header { primary: None, config_epoch: 7, ..in_epoch(3, 7) });
    assert_eq!(
        outputs.view_actions(),
        [ViewAction::Follow { primary: id(3), host: "10.0.0.3".into(), port: 6379 }]
    );
    // Messages show the old role until the executor has confirmed the new one.
    assert_eq!(bench.ping(header(1)).first().header.primary, None);
    bench.tell(NodeMessage::Applied { version: outputs.view().version });
    assert_eq!(bench.ping(header(1)).first().header.primary, Some(id(3)));
}

#[test]
fn a_late_message_does_not_hide_the_successor() {
    let mut bench = Bench::new(0);
    // Node 3 has replaced this node, after slot 0 had moved to node 1.
    bench.receive(header(2), Body::Update { node: id(3), config_epoch: 9, slots: without(0, 0).into() });
    // Node 3 sent this while it was a replica.
    bench.ping(header(3));
    assert_eq!(bench.owner(3), Some(3));
    bench.pong(Header { config_epoch: 8, slots: with(1, 0).into(), ..in_epoch(1, 9) });
    assert_eq!(bench.me().primary, Some(NodeKey(3)));
}

#[test]
fn a_lost_slot_is_dropped_and_old_claims_are_answered() {
    let mut bench = Bench::new(0);
    let outputs = bench.pong(Header { config_epoch: 9, slots: with(1, 0).into(), ..in_epoch(1, 9) });
    assert_eq!(outputs.view_actions(), [ViewAction::HideSlots { slots: only(0) }]);
    // Node 2 still claims slot 0, with an older epoch.
    let outputs = bench.pong(Header { slots: with(2, 0).into(), ..header(2) });
    assert_eq!((outputs.sent(), outputs.updates(0)), (vec![("update", 2)], vec![(id(1), 9, true)]));
}

#[test]
fn a_manual_failover_waits_for_the_pause() {
    let mut primary = Bench::new(0);
    let outputs = primary.pause();
    assert_eq!(outputs.sent(), [("ping", 3)]);
    assert_eq!((outputs.first().header.paused, outputs.first().header.replication_offset), (true, 4321));
    assert!(primary.after(5200).told().iter().any(|message| matches!(message, MachineMessage::Unpause)));
}

#[test]
fn writes_resume_only_after_the_executor_knows_the_new_owner() {
    let mut primary = Bench::new(0);
    primary.pause();
    // The replica has won, and claims the slots of this node as a primary.
    let outputs = primary.pong(Header { sender: id(3), config_epoch: 9, ..in_epoch(0, 9) });
    let [MachineMessage::View { view_actions, .. }, MachineMessage::Unpause] = outputs.told()[..] else {
        panic!("{outputs:?}")
    };
    assert!(matches!(view_actions[..], [ViewAction::Follow { .. }]));
}

#[test]
fn a_manual_failover_waits_for_the_primary_s_stream() {
    let mut replica = Bench::new(3);
    assert_eq!(replica.failover(FailoverKind::Coordinated).sent(), [("mfstart", 0)]);
    let outputs = replica.pong(Header { paused: true, replication_offset: 4321, ..header(0) });
    assert_eq!(pick!(outputs.told(), MachineMessage::ReportOffset { reach } => *reach), [4321]);
    assert!(replica.tell(NodeMessage::Status(just_cut_off(4320))).vote_requests().is_empty());
    assert!(replica.tell(NodeMessage::Status(just_cut_off(4321))).vote_requests()[0].force_ack);
}

#[test]
fn views_render_as_redis_prints() {
    let mut bench = Bench::new(0);
    for _ in 0..25 {
        bench.after(100);
        (1..6).for_each(|node| drop(bench.pong(header(node))));
    }
    let action = SetSlotAction::Migrating(name(1));
    let view = bench.command(ClusterCommand::SetSlot { slot: 0, action, keys_in_slot: 1 }).view();
    let text = view.nodes_text(crate::ClientNetwork::default());
    let line = text.lines().next().unwrap();
    let other = id(1);
    let id = id(0);
    let start = format!("{id} 10.0.0.0:6379@16379 myself,master - 0 0 1 connected 0 3 6 ");
    assert!(line.starts_with(&start) && line.ends_with(&format!(" 16383 [0->-{other}]")), "{line}");
    let replica = text.lines().nth(3).unwrap();
    assert!(replica.contains(&format!(" slave {id} ")) && replica.contains(" 1 "), "{replica}");
    let late = view.published_at.plus_ms(view.config.stuck_after_ms() + 1);
    assert!(view.info_text(late).starts_with("cluster_state:fail"));
    let info = view.info_text(view.published_at);
    for part in [
        "cluster_state:ok\r\n",
        "cluster_slots_assigned:16384\r\n",
        "cluster_known_nodes:6\r\ncluster_size:3\r\ncluster_current_epoch:6\r\ncluster_my_epoch:1\r\n",
        "total_cluster_links_buffer_limit_exceeded:0\r\n",
    ] {
        assert!(info.contains(part), "{info}");
    }
    assert_eq!((view.shards().len(), view.shards()[0].nodes.len(), view.slots().len()), (3, 2, 16384));
    let route = view.route(0);
    assert!(route.is_mine && route.migrating_to.is_some_and(|node| node.id == other));
}
