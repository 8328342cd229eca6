//! A model of spans for `stateright`, with the shipped [`Attempt`], [`Participant`] and [`Recovery`]. Only keys and connections
//! are stand-ins.
//!
//! Node n has slot n at the start. The value of a slot is the list of the spans that have written it. A failover keeps the records
//! whose reply can have left. Silence is a fault, so no timeout can hide a deadlock.

use shoal_protocol::SlotRanges;
use shoal_spanning::{
    Answer, Attempt, Call, Changes, Connection, Failure, Ledger, LockRequest, Message, Participant, Peer,
    Progress, Recovery, Refusal, Rule, SlotCommand, SpanId, Target, Verb,
};
use shoal_state_machine::Monotonic;
use stateright::{Checker, Model, Property};
use std::collections::{BTreeMap, VecDeque};

const NOW: Monotonic = Monotonic(0);
/// All branches are silent at this time.
const MUCH_LATER: Monotonic = Monotonic::from_ms(60_000);
const WRITE: &[u8] = b"WRITE";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read(u16),
    Write(u16),
}

/// The work of one span. It uses each slot once.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// All commands are known at the start.
    Transaction(&'static [Access]),
    /// A transaction that waits for no lock.
    Hasty(&'static [Access]),
    /// Only the first slot is declared. Each command waits for the reply to the one before.
    Script(&'static [Access]),
}

/// The size of a model.
#[derive(Clone, Copy, Debug)]
pub struct Spans {
    pub nodes: usize,
    pub spans: &'static [Work],
    /// The number of lost connections, silences, crashes of coordinators, failovers and moves of a slot.
    pub faults: u8,
    pub waived: Option<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    spans: Vec<Span>,
    nodes: Vec<Node>,
    /// The node of each slot.
    owners: Vec<usize>,
    values: Vec<Vec<usize>>,
    /// The value that each span has found in each slot.
    found: BTreeMap<(usize, u16), Vec<usize>>,
    faults: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Span {
    coordinator: Coordinator,
    /// The connection to each node. Its number there is the index of the span.
    links: Vec<Link>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Coordinator {
    New,
    /// `called` is the number of commands that the attempt has got.
    Running {
        attempt: Box<Attempt>,
        called: usize,
    },
    /// The client knows whether the span is applied, unless this is `None`.
    Ended(Option<bool>),
}

/// `None` in a queue is the end of the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Link {
    requests: VecDeque<Option<Message>>,
    answers: VecDeque<Option<Answer>>,
    is_broken: bool,
    /// The first request waits for its slots.
    is_waiting: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    participant: Participant<()>,
    recovery: Option<Recovery>,
    /// The work of a replaced primary for a decision that its majority has not got. Its own replies never leave.
    stale_recovery: Option<Recovery>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Begin(usize),
    Request { span: usize, node: usize },
    Answer { span: usize, node: usize },
    BeginRecovery { node: usize, orphan: usize },
    ContinueRecovery(usize),
    ContinueStaleRecovery(usize),
    Fault(Fault),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The node notices first, and all bytes on their way are lost.
    Break {
        span: usize,
        node: usize,
    },
    /// The coordinator notices first. Its requests still arrive.
    GiveUp {
        span: usize,
        node: usize,
    },
    Crash(usize),
    Silence(usize),
    Failover(usize),
    /// The primary decides, but is replaced before its majority has the record.
    LoseDecision {
        span: usize,
        node: usize,
    },
    /// The slot moves to the next node.
    Move(u16),
}

impl Spans {
    /// Explores all states. Returns their number.
    ///
    /// # Errors
    /// The name of a broken property, and the events that lead there.
    pub fn check(self) -> Result<usize, (&'static str, Vec<Event>)> {
        let checker = self.checker().finish_when(stateright::HasDiscoveries::Any).spawn_bfs().join();
        match checker.discoveries().into_iter().next() {
            Some((name, path)) => Err((name, path.into_actions())),
            None => Ok(checker.unique_state_count()),
        }
    }

    /// Runs code that can ask for the rules.
    fn with_rules<R>(&self, work: impl FnOnce() -> R) -> R {
        match self.waived {
            Some(rule) => rule.without(work),
            None => work(),
        }
    }

    /// The slots that a span writes.
    fn written(&self, span: usize) -> impl Iterator<Item = u16> {
        self.spans[span].accesses().iter().filter(|access| access.is_write()).map(|access| access.slot())
    }

    /// A span that is applied anywhere, or confirmed, is applied once in each slot that an ordinary command can read. A span
    /// that was refused is applied nowhere.
    fn is_atomic(&self, state: &State) -> bool {
        (0..self.spans.len()).all(|span| {
            let count =
                |slot: u16| state.values[usize::from(slot)].iter().filter(|&&other| other == span).count();
            let is_locked = |slot| self.with_rules(|| state.owner(slot).participant.is_locked(slot));
            match (self.is_committed(state, span), &state.spans[span].coordinator) {
                (false, _) => true,
                (true, Coordinator::Ended(Some(false))) => false,
                (true, _) => {
                    self.written(span).all(|slot| count(slot) == 1 || count(slot) == 0 && is_locked(slot))
                }
            }
        })
    }

    fn is_committed(&self, state: &State, span: usize) -> bool {
        state.spans[span].coordinator == Coordinator::Ended(Some(true))
            || state.values.iter().any(|value| value.contains(&span))
    }

    /// Two committed spans have the same order in all slots.
    fn is_isolated(&self, state: &State) -> bool {
        let committed: Vec<usize> =
            (0..self.spans.len()).filter(|&span| self.is_committed(state, span)).collect();
        // The reader must come first if it has missed a write, and last if it has seen one.
        let sees = |reader: usize, writer: usize, has_seen: bool| {
            let values = self.written(writer).filter_map(|slot| state.found.get(&(reader, slot)));
            values.into_iter().any(|value| value.contains(&writer) == has_seen)
        };
        let precedes = |one, other| sees(one, other, false) || sees(other, one, true);
        committed.iter().all(|&one| {
            committed.iter().all(|&other| one == other || !(precedes(one, other) && precedes(other, one)))
        })
    }
}

impl Model for Spans {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let span = Span { coordinator: Coordinator::New, links: vec![Link::default(); self.nodes] };
        vec![State {
            spans: vec![span; self.spans.len()],
            nodes: vec![Node::default(); self.nodes],
            owners: (0..self.nodes).collect(),
            values: vec![Vec::new(); self.nodes],
            found: BTreeMap::new(),
            faults: self.faults,
        }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        events.extend(state.steps());
        if state.faults > 0 {
            events.extend(state.possible_faults().into_iter().map(Event::Fault));
        }
    }

    fn next_state(&self, state: &State, event: Event) -> Option<State> {
        let mut state = state.clone();
        self.with_rules(|| {
            state.handle(self.spans, event);
            state.settle(self.spans);
        });
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("atomicity", Self::is_atomic),
            Property::always("isolation", Self::is_isolated),
            Property::always("progress", |_, state: &State| !state.steps().is_empty() || state.is_at_rest()),
        ]
    }
}

/// The possible events.
impl State {
    /// The events that need no fault.
    fn steps(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for (span, Span { coordinator, links }) in self.spans.iter().enumerate() {
            events.extend((*coordinator == Coordinator::New).then_some(Event::Begin(span)));
            for (node, link) in links.iter().enumerate() {
                let can_run = !link.requests.is_empty() && !link.is_waiting;
                events.extend(can_run.then_some(Event::Request { span, node }));
                events.extend((!link.answers.is_empty()).then_some(Event::Answer { span, node }));
            }
        }
        for (node, Node { participant, recovery, stale_recovery }) in self.nodes.iter().enumerate() {
            events.extend(stale_recovery.is_some().then_some(Event::ContinueStaleRecovery(node)));
            let orphans = 0..participant.orphans().count();
            match recovery {
                Some(_) => events.push(Event::ContinueRecovery(node)),
                None => events.extend(orphans.map(|orphan| Event::BeginRecovery { node, orphan })),
            }
        }
        events
    }

    fn possible_faults(&self) -> Vec<Fault> {
        let mut faults = Vec::new();
        for (span, Span { coordinator, links }) in self.spans.iter().enumerate() {
            let is_running = matches!(coordinator, Coordinator::Running { .. });
            faults.extend(is_running.then_some(Fault::Crash(span)));
            for (node, link) in links.iter().enumerate().filter(|(_, link)| !link.is_broken) {
                faults
                    .extend((is_running || !link.requests.is_empty()).then_some(Fault::Break { span, node }));
                faults.extend(is_running.then_some(Fault::GiveUp { span, node }));
                let decides =
                    matches!(link.requests.front(), Some(Some(Message { verb: Verb::Decide { .. }, .. })));
                faults.extend(decides.then_some(Fault::LoseDecision { span, node }));
            }
        }
        for node in 0..self.nodes.len() {
            faults.extend([Fault::Silence(node), Fault::Failover(node), Fault::Move(node as u16)]);
        }
        faults
    }

    fn is_at_rest(&self) -> bool {
        self.spans.iter().all(|span| matches!(span.coordinator, Coordinator::Ended(_)))
            && self.nodes.iter().all(|node| node.participant.is_idle())
    }

    fn owner(&self, slot: u16) -> &Node {
        &self.nodes[self.owners[usize::from(slot)]]
    }
}

/// The effects of events.
impl State {
    fn handle(&mut self, works: &[Work], event: Event) {
        match event {
            Event::Begin(span) => self.spans[span].coordinator = works[span].begin(span, &self.owners),
            Event::Request { span, node } => self.deliver_request(span, node),
            Event::Answer { span, node } => {
                let Span { coordinator, links } = &mut self.spans[span];
                match (coordinator, links[node].answers.pop_front().flatten()) {
                    (Coordinator::Running { attempt, .. }, Some(answer)) => {
                        attempt.receive(peer(node), answer);
                    }
                    (Coordinator::Running { attempt, .. }, None) => attempt.lose(peer(node)),
                    _ => {}
                }
            }
            Event::BeginRecovery { node, orphan } => {
                let Node { participant, recovery, .. } = &mut self.nodes[node];
                *recovery = participant.orphans().nth(orphan);
            }
            Event::ContinueRecovery(node) => {
                let recovery = self.nodes[node].recovery.take();
                self.nodes[node].recovery =
                    recovery.and_then(|recovery| self.continue_recovery(node, recovery));
            }
            Event::ContinueStaleRecovery(node) => {
                let recovery = self.nodes[node].stale_recovery.take().filter(|recovery| {
                    recovery.next().is_some_and(|(target, _)| self.receiver(node, target) != node)
                });
                self.nodes[node].stale_recovery =
                    recovery.and_then(|recovery| self.continue_recovery(node, recovery));
            }
            Event::Fault(fault) => {
                self.faults -= 1;
                self.cause(fault);
            }
        }
    }

    fn cause(&mut self, fault: Fault) {
        match fault {
            Fault::Break { span, node } => self.break_link(span, node),
            Fault::GiveUp { span, node } => self.spans[span].links[node].close(),
            Fault::Crash(span) => {
                self.spans[span].coordinator = Coordinator::Ended(None);
                self.spans[span].links.iter_mut().for_each(Link::close);
            }
            Fault::Silence(node) => drop(self.nodes[node].participant.tick(MUCH_LATER)),
            Fault::Failover(node) => {
                (0..self.spans.len()).for_each(|span| self.break_link(span, node));
                let snapshot = std::mem::take(&mut self.nodes[node]).participant.ledger().encode();
                let records = Ledger::records_in(&snapshot).unwrap_or_default();
                records.into_iter().for_each(|record| self.nodes[node].participant.apply(record));
            }
            Fault::LoseDecision { span, node } => {
                let mut lost = self.clone();
                lost.deliver_request(span, node);
                lost.break_link(span, node);
                self.cause(Fault::Failover(node));
                self.nodes[node].stale_recovery = lost.nodes[node]
                    .participant
                    .orphans()
                    .find(|recovery| recovery.id().number == span as u64);
            }
            Fault::Move(slot) if self.owner(slot).participant.pinned().contains(slot) => {}
            Fault::Move(slot) => {
                let owner = &mut self.owners[usize::from(slot)];
                *owner = (*owner + 1) % self.nodes.len();
            }
        }
    }

    fn break_link(&mut self, span: usize, node: usize) {
        self.nodes[node].participant.end_connection(span as Connection);
        if self.spans[span].coordinator != Coordinator::New {
            self.spans[span].links[node] =
                Link { answers: [None].into(), is_broken: true, ..Link::default() };
        }
    }

    /// Lets the coordinators send, and wakes waiting requests.
    fn settle(&mut self, works: &[Work]) {
        for (span, work) in self.spans.iter_mut().zip(works) {
            span.proceed(*work, &self.owners);
        }
        for (node, Node { participant, .. }) in self.nodes.iter_mut().enumerate() {
            for connection in if participant.can_wake() { participant.wake() } else { Vec::new() } {
                self.spans[connection as usize].links[node].is_waiting = false;
            }
        }
    }

    fn deliver_request(&mut self, span: usize, node: usize) {
        let participant = &mut self.nodes[node].participant;
        let link = &mut self.spans[span].links[node];
        let Some(message) = link.requests.pop_front().flatten() else {
            return participant.end_connection(span as Connection);
        };
        if let Verb::Lock(LockRequest { need, slots, waits: true }) = &message.verb
            && participant.must_wait(span as Connection, *need, slots.clone())
        {
            link.is_waiting = true;
            return link.requests.push_front(Some(message));
        }
        let answer = self.answer(node, &message).unwrap_or_else(|refusal| {
            Answer::Refused(shoal_protocol::ErrorReply::from(refusal).as_bytes().to_vec())
        });
        let link = &mut self.spans[span].links[node];
        if message.needs_answer() && !link.is_broken {
            link.answers.push_back(Some(answer));
        }
    }

    /// Carries one message of a node's recovery. Returns `None` at its end.
    fn continue_recovery(&mut self, node: usize, mut recovery: Recovery) -> Option<Recovery> {
        let (target, message) = recovery.next()?;
        recovery.receive(&self.answer(self.receiver(node, target), &message).ok()?);
        recovery.next().map(|_| recovery)
    }

    fn receiver(&self, sender: usize, target: Target) -> usize {
        match target {
            Target::OwnerOf(slot) => self.owners[usize::from(slot)],
            Target::Myself => sender,
        }
    }

    /// Does what the command SPAN does.
    fn answer(&mut self, node: usize, Message { id, verb }: &Message) -> Result<Answer, Refusal> {
        let owns = |slot: u16| self.owners[usize::from(slot)] == node;
        let participant = &mut self.nodes[node].participant;
        let (id, connection) = (*id, id.number as Connection);
        match verb {
            Verb::Lock(lock) if lock.slots.iter().all(owns) => {
                participant.lock(NOW, connection, id, lock, || ())?;
            }
            Verb::Run(steps) => {
                for step in steps {
                    let effects = (step.words.get(0) == WRITE).then(|| step.clone());
                    participant.branch(connection, id)?.add_run(effects.into_iter().collect())?;
                }
                steps.iter().for_each(|step| self.read(id, step));
                return Ok(Answer::Replies(vec![Vec::new(); steps.len()]));
            }
            Verb::Queue(steps) => participant.branch(connection, id)?.add_queued(steps.clone())?,
            Verb::Prepare { steps, home } => {
                let record = participant.prepare(connection, id, *steps, *home)?;
                return Ok(record.map_or(Answer::Released, |_| Answer::Prepared));
            }
            Verb::Decide { steps, others } => {
                let commit = participant.decide(connection, id, *steps, others.clone())?;
                return Ok(self.apply(node, id, &commit.changes));
            }
            Verb::Commit(slot) if owns(*slot) => {
                let commit = participant.commit(id);
                return Ok(commit.map_or(Answer::Done, |commit| self.apply(node, id, &commit.changes)));
            }
            Verb::Ask(slot) if owns(*slot) => {
                return Ok(if participant.ask(id) { Answer::Committed } else { Answer::Aborted });
            }
            Verb::Abort => drop(participant.abort(id)),
            Verb::Forget => drop(participant.forget(id)),
            _ => return Err(Refusal::Lost),
        }
        Ok(Answer::Done)
    }

    fn read(&mut self, id: SpanId, step: &SlotCommand) {
        self.found.insert((id.number as usize, step.database as u16), self.values[step.database].clone());
    }

    /// A write to a slot that has left the node is lost.
    fn apply(&mut self, node: usize, id: SpanId, changes: &Changes) -> Answer {
        for step in &changes.steps {
            if changes.is_queued {
                self.read(id, step);
            }
            if step.words.get(0) == WRITE && self.owners[step.database] == node {
                self.values[step.database].push(id.number as usize);
            }
        }
        Answer::Replies(vec![Vec::new(); if changes.is_queued { changes.steps.len() } else { 0 }])
    }
}

impl Span {
    fn proceed(&mut self, work: Work, owners: &[usize]) {
        if let Coordinator::Running { attempt, called } = &mut self.coordinator {
            let mut progress = attempt.proceed();
            if progress == Progress::Ready {
                match work.accesses().get(*called) {
                    Some(access) => attempt.call(&peers(owners), vec![access.call()], false),
                    None => attempt.commit(),
                }
                *called += 1;
                progress = attempt.proceed();
            }
            for (Peer([node, ..]), message) in attempt.take_messages() {
                self.links[usize::from(node)].send(message);
            }
            let is_applied = match progress {
                Progress::Busy | Progress::Ready => return,
                Progress::Committed | Progress::Failed(Failure::RepliesLost) => Some(true),
                Progress::Failed(Failure::Unknown) => None,
                Progress::Failed(_) => Some(false),
            };
            if attempt.leaves_branches() {
                self.links.iter_mut().for_each(Link::close);
            }
            self.coordinator = Coordinator::Ended(is_applied);
        }
        self.links.iter_mut().for_each(|link| link.answers.clear());
    }
}

impl Link {
    fn send(&mut self, message: Message) {
        if self.is_broken {
            self.answers = [None].into();
        } else {
            self.requests.push_back(Some(message));
        }
    }

    /// Closes the end of the coordinator.
    fn close(&mut self) {
        if !std::mem::replace(&mut self.is_broken, true) {
            self.requests.push_back(None);
            self.answers = [None].into();
        }
    }
}

impl Work {
    fn accesses(self) -> &'static [Access] {
        let (Self::Transaction(accesses) | Self::Hasty(accesses) | Self::Script(accesses)) = self;
        accesses
    }

    fn begin(self, span: usize, owners: &[usize]) -> Coordinator {
        let declared = match self {
            Self::Transaction(accesses) | Self::Hasty(accesses) => accesses,
            Self::Script(accesses) => &accesses[..1],
        };
        let slots: SlotRanges = declared.iter().map(|access| access.slot()).collect();
        // The coordinator of span n is node n + 1, so a home is not always the first node.
        let mut attempt = Attempt::new(SpanId { process: 0, number: span as u64 }, &peers(owners), &slots)
            .at(Some(peer(span + 1)));
        let (Self::Transaction(accesses) | Self::Hasty(accesses)) = self else {
            return Coordinator::Running { attempt: Box::new(attempt), called: 0 };
        };
        attempt.call(&peers(owners), accesses.iter().map(|access| access.call()).collect(), true);
        attempt.choose_locks(matches!(self, Self::Transaction(_)));
        attempt.commit();
        Coordinator::Running { attempt: Box::new(attempt), called: accesses.len() }
    }
}

impl Access {
    fn slot(self) -> u16 {
        let (Self::Read(slot) | Self::Write(slot)) = self;
        slot
    }

    fn is_write(self) -> bool {
        matches!(self, Self::Write(_))
    }

    /// The database of the step carries the slot.
    fn call(self) -> Call {
        let name = if self.is_write() { WRITE } else { b"READ" };
        Call {
            slot: self.slot(),
            may_write: self.is_write(),
            step: SlotCommand::new(self.slot().into(), [name]),
        }
    }
}

fn peer(node: usize) -> Peer {
    Peer([node as u8; 40])
}

fn peers(owners: &[usize]) -> impl Fn(u16) -> Option<Peer> {
    |slot| owners.get(usize::from(slot)).copied().map(peer)
}

#[cfg(test)]
mod tests {
    use super::Access::{Read, Write};
    use super::Work::{Hasty, Script, Transaction};
    use super::*;

    const TRANSFER: Work = Transaction(&[Write(0), Write(1)]);

    const fn model(nodes: usize, spans: &'static [Work], faults: u8) -> Spans {
        Spans { nodes, spans, faults, waived: None }
    }

    #[test]
    fn spans_are_atomic_and_isolated_and_end() {
        for spans in [
            model(2, &[TRANSFER, Transaction(&[Write(1), Write(0)])], 1),
            model(2, &[TRANSFER, Transaction(&[Read(0), Read(1)])], 1),
            model(2, &[Hasty(&[Read(0), Read(1)]), TRANSFER], 1),
            model(2, &[Hasty(&[Write(0), Write(1)]), TRANSFER], 1),
            model(3, &[Hasty(&[Read(0), Write(1), Write(2)])], 2),
            model(3, &[Hasty(&[Write(0), Read(1), Read(2)]), Hasty(&[Read(0), Write(2)])], 0),
            model(2, &[Transaction(&[Read(0), Write(1)]), Transaction(&[Write(0), Read(1)])], 1),
            model(2, &[TRANSFER, Script(&[Write(1), Write(0)])], 1),
            model(2, &[Script(&[Read(0), Write(1)]), Script(&[Read(1), Write(0)])], 1),
            model(3, &[Transaction(&[Write(0), Write(1), Write(2)])], 2),
            model(3, &[Script(&[Write(2), Read(0), Write(1)])], 2),
            model(3, &[Transaction(&[Read(0), Write(1), Write(2)]), Script(&[Write(2), Write(0)])], 1),
        ] {
            let states = spans.check().unwrap_or_else(|failure| panic!("{spans:?} breaks {failure:?}"));
            println!("{spans:?}: {states} states");
        }
    }

    #[test]
    fn each_rule_is_necessary() {
        for rule in Rule::ALL {
            let outcome =
                Spans { waived: Some(rule), ..model(2, &[Script(&[Write(0), Write(1)])], 1) }.check();
            println!("without {rule:?}: {outcome:?}");
            assert!(matches!(outcome, Err(("atomicity", _))), "{rule:?} is not needed");
        }
    }
}
