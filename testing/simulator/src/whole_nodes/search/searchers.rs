//! The clients that write documents and send queries to random nodes. Each has one request at a time.

use super::documents::Document;
use super::model::{Answer, Model, Version};
use super::queries::Query;
use crate::whole_nodes::caller::{Broken, Caller};
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::{Actor, Network, node_at};
use crate::whole_nodes::ordering::VISITORS;
use crate::whole_nodes::plan::pick;
use shoal_bank::{DOUBTS, REFUSALS};
use shoal_node::testing::show;
use shoal_protocol::value::{Value, encode_request};
use std::ops::Range;

/// The indexes of the clients.
pub(in crate::whole_nodes) const SEARCHERS: Range<usize> = VISITORS + 1..VISITORS + 5;
/// The only one that uses the forwarding ports.
pub(in crate::whole_nodes) const FORWARDED_SEARCHER: usize = SEARCHERS.end - 1;

/// A query can outlast a failover.
const TIMEOUT_US: u64 = 4_000_000;
/// The longest pause between two requests while the clients hurry, and otherwise.
const HURRIED_PAUSE_US: u64 = 30_000;
const PAUSE_US: u64 = 1_000_000;
const REDIRECTIONS_MAX: u32 = 3;

#[derive(Default)]
pub(in crate::whole_nodes) struct Searchers {
    pub(super) model: Model,
    clients: Vec<Searcher>,
}

struct Searcher {
    caller: Caller,
    database: usize,
    request: Option<Request>,
    /// The number of replies before that of the work.
    skipped: usize,
    /// The end of the pause, or the time limit of the request.
    due_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    work: Work,
    node: usize,
    begin_us: u64,
    frame: Frame,
    redirections: u32,
}

/// The commands around the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Frame {
    None,
    Asking,
    Transaction,
}

#[derive(Clone, Copy, Debug)]
enum Work {
    Write { key: usize, state: Option<Document> },
    Query(Query),
}

impl Searchers {
    pub(super) fn new(model: Model, database: usize, forwards: bool) -> Self {
        let client = |index| Searcher {
            caller: Caller::new(Actor::Client(index)),
            database,
            request: None,
            skipped: 0,
            due_us: 0,
        };
        let indexes = SEARCHERS.filter(|&index| forwards || index != FORWARDED_SEARCHER);
        Self { model, clients: indexes.map(client).collect() }
    }

    pub fn are_done(&self) -> bool {
        self.clients.iter().all(|client| client.request.is_none())
    }

    pub fn end_pauses(&mut self, network: &mut Network) {
        for (index, client) in SEARCHERS.zip(&mut self.clients).filter(|(_, client)| client.request.is_none())
        {
            client.due_us = 0;
            network.wake(Actor::Client(index), 0);
        }
    }

    /// `focus` is the slot that gets most writes. Without it, no request begins.
    pub fn run(
        &mut self,
        index: usize,
        (nodes, focus, hurries): (&[usize], Option<u16>, bool),
        network: &mut Network,
        journal: &mut Journal,
    ) {
        let (client, now_us) = (&mut self.clients[index - SEARCHERS.start], network.now_us());
        if let Some(request) = client.request {
            let reply = match client.receive(network) {
                Ok(None) if now_us < client.due_us => return,
                reply => reply.ok().flatten(),
            };
            journal.record(now_us, || format!("s{index} {request:?}: {:?}", reply.as_ref().map(show)));
            client.request = None;
            client.due_us = now_us + 1 + network.rng.below(if hurries { HURRIED_PAUSE_US } else { PAUSE_US });
            if reply.is_none() {
                client.caller.close(network, request.node);
            }
            match reply.as_ref().and_then(|reply| request.redirected(reply)) {
                Some(next) if next.redirections <= REDIRECTIONS_MAX => {
                    client.send(next, &self.model, network);
                }
                Some(_) => {}
                None => request.record(reply, now_us, &mut self.model, journal),
            }
        } else if let Some(slot) = focus.filter(|_| now_us >= client.due_us) {
            let (work, node) = (Work::draw(&self.model, slot, network), pick(&mut network.rng, nodes));
            let is_nested =
                index == FORWARDED_SEARCHER && matches!(work, Work::Query(_)) && network.rng.chance(1, 2);
            let frame = if is_nested { Frame::Transaction } else { Frame::None };
            let request = Request { work, node, begin_us: now_us, frame, redirections: 0 };
            client.send(request, &self.model, network);
        } else {
            return;
        }
        network.wake(Actor::Client(index), client.due_us);
    }
}

impl Searcher {
    fn send(&mut self, request: Request, model: &Model, network: &mut Network) {
        let mut bytes = Vec::new();
        let (before, after) = match request.frame {
            Frame::None => (None, None),
            Frame::Asking => (Some("ASKING"), None),
            Frame::Transaction => (Some("MULTI"), Some("EXEC")),
        };
        self.skipped = before.iter().chain(&after).count();
        before.iter().for_each(|name| encode_request(&[name], &mut bytes));
        let words = match request.work {
            Work::Write { key, state } => model.keys[key].write(state),
            Work::Query(query) => query.words(),
        };
        encode_request(&words, &mut bytes);
        after.iter().for_each(|name| encode_request(&[name], &mut bytes));
        self.caller.open(network, request.node);
        self.caller.select(network, request.node, self.database);
        self.caller.send_bytes(network, request.node, bytes);
        (self.request, self.due_us) = (Some(request), network.now_us() + TIMEOUT_US);
    }

    fn receive(&mut self, network: &mut Network) -> Result<Option<Value>, Broken> {
        let request = self.request.ok_or(Broken)?;
        loop {
            match self.caller.receive(network, request.node)? {
                Some(_) if self.skipped > 0 => self.skipped -= 1,
                Some(Value::Array(mut replies)) if request.frame == Frame::Transaction => {
                    return Ok(replies.pop());
                }
                reply => return Ok(reply),
            }
        }
    }
}

impl Request {
    /// The next attempt of a write after MOVED or ASK. Each node must answer a query itself.
    fn redirected(self, reply: &Value) -> Option<Self> {
        let text = reply.as_error().filter(|_| matches!(self.work, Work::Write { .. }))?;
        let is_asking = text.starts_with("ASK ");
        let address = text.split(' ').nth(2).filter(|_| is_asking || text.starts_with("MOVED "))?;
        let node = address.split(':').next().and_then(node_at).unwrap_or(self.node);
        let frame = if is_asking { Frame::Asking } else { Frame::None };
        Some(Self { node, frame, redirections: self.redirections + 1, ..self })
    }

    fn record(self, reply: Option<Value>, now_us: u64, model: &mut Model, journal: &mut Journal) {
        let error = reply.as_ref().and_then(Value::as_error).unwrap_or_default().into_owned();
        let begins = |starts: &[&str]| starts.iter().any(|start| error.starts_with(start));
        let (period, is_refused) = (self.begin_us..=now_us, begins(&REFUSALS));
        match (self.work, reply.filter(|_| !is_refused && !begins(&DOUBTS))) {
            (Work::Query(query), Some(reply)) => {
                journal.count("searches in transactions", (self.frame == Frame::Transaction).into());
                model.answers.push(Answer { query, node: self.node, period, reply });
            }
            (Work::Query(_), None) => journal.count("failed searches", 1),
            (Work::Write { .. }, None) if is_refused => {}
            (Work::Write { key, state }, None) => {
                model.versions[key].push(Version { state, period: self.begin_us..=u64::MAX });
            }
            (Work::Write { key, state }, Some(_)) if error.is_empty() => {
                journal.count("written documents", 1);
                model.versions[key].push(Version { state, period });
            }
            (Work::Write { .. }, Some(_)) => journal.fail(format!("an unexpected reply: {self:?}: {error}")),
        }
    }
}

impl Work {
    fn draw(model: &Model, focus: u16, network: &mut Network) -> Self {
        let rng = &mut network.rng;
        if rng.chance(1, 2) {
            return Self::Query(Query::draw(rng));
        }
        let takes_any = rng.chance(1, 2);
        let keys =
            Vec::from_iter((0..model.keys.len()).filter(|&key| takes_any || model.keys[key].slot == focus));
        let key = rng.choose(&keys).copied().unwrap_or(0);
        let state = match (rng.below(5), model.versions[key].last().and_then(|version| version.state)) {
            (0, _) => None,
            (1 | 2, Some(document)) => Some(document.changed(rng)),
            _ => Some(Document::draw(rng)),
        };
        Self::Write { key, state }
    }
}
