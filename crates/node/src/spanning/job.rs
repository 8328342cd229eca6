//! Runs one request across shards until it has a reply. It retries after conflicts, and waits for data if the command blocks.
//!
//! ```text
//!  finding scripts ─▶ due ─▶ running ─┬─▶ the reply
//!                      ▲              ├─ conflict, or temporary failure ─┐
//!                      │              └─ no data ─▶ awaiting a change ───┤
//!                      └─────────────────────────────────────────────────┘
//! ```

use super::links::{LinkId, Links, Owner};
use super::program::Program;
use super::run::{Run, WATCH_BROKEN};
use super::{Surroundings, Tools, error_reply, first_slots, owner_of};
use crate::base::Below;
use crate::cluster::{Order, OrderKind};
use crate::dataset::{Digest, digest_of, digest_text, parse_digest};
use shoal_protocol::encoded::is_null;
use shoal_protocol::scanner::bulk;
use shoal_protocol::{CommandId, ErrorReply, OwnedRequest, SlotRanges, keys};
use shoal_server_core::{Handle, Session};
use shoal_spanning::{Failure, Message, SpanId, Verb};
use shoal_state_machine::Monotonic;
use shoal_upstream::{FAILOVER_MS, HOLD_LIMIT_MS};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The time between two attempts after a temporary failure. It grows with the duration of the failures.
const RETRY_MS: RangeInclusive<u64> = 2..=100;
/// The number of conflicts after which a job locks all slots. The first attempt waits for no lock, so it often has one.
const CONFLICTS_MAX: u32 = 5;
/// The maximum size of an order whose messages share their connections. Larger ones would delay the others.
const SHARING_MAX_BYTES: usize = 1024 * 1024;
/// The time for the replies to WATCH and SCRIPT SHOW.
const QUESTION_MS: u64 = 2000;
/// The time after which a blocking command looks again, although no node has reported a change. Its slots may have moved.
const AWAIT_MS: u64 = 1000;
/// The number of keys in an entry of the slow log.
const LOGGED_KEYS_MAX: usize = 16;

const UNKNOWN: ErrorReply = ErrorReply::new(
    "ERR The outcome is unknown, because a node failed during the commit. All changes or none were applied",
);
const REPLIES_LOST: ErrorReply =
    ErrorReply::new("ERR The transaction was applied, but a node failed before it sent its replies");

enum State {
    New,
    /// The job waits for one reply on each of these connections.
    Watching(Vec<LinkId>),
    /// The primaries were asked for the scripts. Each question has the text that has arrived.
    Finding(Vec<(LinkId, Digest, Option<Vec<u8>>)>),
    Due,
    Running(Box<Run>),
    Awaiting(SpanId, Vec<LinkId>),
    Ended,
}

pub(super) struct Job {
    owner: Owner,
    order: Order,
    state: State,
    wake_at: Monotonic,
    began_at: Monotonic,
    /// The slots that scripts have used without declaring them.
    learned: SlotRanges,
    conflicts: u32,
    failing_since: Option<Monotonic>,
    /// The end of the timeout of a blocking command.
    ends_at: Option<Monotonic>,
}

impl Job {
    pub fn new(now: Monotonic, number: u64, order: Order) -> Self {
        Self {
            owner: Owner::Job(number),
            order,
            state: State::New,
            wake_at: now,
            began_at: now,
            learned: SlotRanges::default(),
            conflicts: 0,
            failing_since: None,
            ends_at: None,
        }
    }

    pub fn wake_at(&self) -> Monotonic {
        self.wake_at
    }

    /// Returns whether the reply on the relay's connection of WATCH is for this job.
    pub fn take_watch_reply(&mut self, client: Handle, reply: &[u8]) -> bool {
        self.order.client == client && self.running().is_some_and(|run| run.take_watch_reply(None, reply))
    }

    pub fn running(&mut self) -> Option<&mut Run> {
        if let State::Running(run) = &mut self.state { Some(run) } else { None }
    }

    pub fn has_waited(&self) -> bool {
        self.order.has_waited
    }

    /// Returns false at the end of the job.
    pub fn advance(&mut self, node: &mut dyn Surroundings, tools: &mut Tools) -> bool {
        loop {
            let now = node.below().now.monotonic;
            let is_late = self.wake_at <= now;
            let is_gone = self.session(&node.below()).is_none();
            let (state, continues) = match std::mem::replace(&mut self.state, State::Ended) {
                State::New | State::Due | State::Watching(_) if is_gone => (State::Ended, false),
                State::New => (self.begin(&mut node.below(), tools), true),
                State::Watching(open) => (self.watch(node, tools, open, is_late), false),
                State::Finding(questions) => {
                    let state = self.find_scripts(&mut node.below(), &mut tools.links, questions, is_late);
                    let continues = matches!(state, State::Due);
                    (state, continues)
                }
                State::Due if is_late => (self.begin_attempt(node, tools), true),
                State::Running(run) => self.run(node, tools, run, is_gone),
                State::Awaiting(id, links) => self.await_change(node, tools, id, links, is_late || is_gone),
                state @ (State::Due | State::Ended) => (state, false),
            };
            self.state = state;
            if !continues {
                return !matches!(self.state, State::Ended);
            }
        }
    }

    fn session<'a>(&self, below: &'a Below<'_>) -> Option<&'a Session> {
        below.session(self.order.client).filter(|session| session.id == self.order.client_id)
    }

    fn begin(&mut self, below: &mut Below<'_>, tools: &mut Tools) -> State {
        let question_at = below.now.monotonic.plus_ms(QUESTION_MS);
        if let (OrderKind::Watch, [(_, words)]) = (self.order.kind, self.order.requests.as_slice()) {
            self.wake_at = question_at;
            return State::Watching(tools.watches.add(
                below,
                &mut tools.links,
                self.owner,
                self.order.client,
                words.iter().skip(1),
            ));
        }
        let calls = self
            .order
            .requests
            .iter()
            .filter(|(command, _)| matches!(command.id, CommandId::Evalsha | CommandId::EvalshaRo));
        let mut digests: BTreeSet<Digest> =
            calls.filter_map(|(_, words)| parse_digest(words.get(1))).collect();
        digests.retain(|digest| self.order.lacks_script || below.dataset().scripts.text(digest).is_none());
        if digests.is_empty() {
            return State::Due;
        }
        let view = below.view().cloned();
        let mut questions = Vec::new();
        for peer in
            first_slots(view.as_deref()).into_iter().filter_map(|slot| owner_of(view.as_deref(), slot))
        {
            let link = tools.links.take(below, peer);
            for digest in &digests {
                tools.links.send_words(
                    below,
                    link,
                    Some(self.owner),
                    &["SCRIPT", "SHOW", &digest_text(digest)],
                );
                questions.push((link, *digest, None));
            }
        }
        self.wake_at = question_at;
        State::Finding(questions)
    }

    fn watch(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        mut open: Vec<LinkId>,
        is_late: bool,
    ) -> State {
        let mut is_broken = false;
        open.retain(|&link| {
            let received = tools.links.receive(link, self.owner).transpose();
            is_broken |=
                received.as_ref().is_some_and(|reply| !reply.as_ref().is_ok_and(|reply| reply == b"+OK\r\n"));
            received.is_none()
        });
        if let Some(watch) = tools.watches.of(self.order.client) {
            watch.is_broken |= is_broken || is_late && !open.is_empty();
        }
        if open.is_empty() || is_late { self.end(node, b"+OK\r\n", &[]) } else { State::Watching(open) }
    }

    /// A script is known to a client if one node has it. It is then given to this node, and to the primaries that lack it.
    fn find_scripts(
        &mut self,
        below: &mut Below<'_>,
        links: &mut Links,
        mut questions: Vec<(LinkId, Digest, Option<Vec<u8>>)>,
        is_late: bool,
    ) -> State {
        for (link, _, reply) in questions.iter_mut().filter(|(_, _, reply)| reply.is_none()) {
            *reply = links.receive(*link, self.owner).unwrap_or_else(|_| Some(Vec::new()));
        }
        if !is_late && questions.iter().any(|(_, _, reply)| reply.is_none()) {
            return State::Finding(questions);
        }
        for text in questions.iter().filter_map(|(_, _, reply)| bulk(reply.as_ref()?)) {
            // A text with errors stays unknown.
            _ = below.dataset_mut().scripts.add(digest_of(text), text, false);
        }
        for (link, digest, reply) in &questions {
            let is_missing = reply.as_ref().is_some_and(|reply| reply.starts_with(b"-NOSCRIPT"));
            if let Some(text) =
                below.dataset().scripts.text(digest).filter(|_| is_missing).map(<[u8]>::to_vec)
            {
                links.send_words(below, *link, None, &[b"SCRIPT".as_slice(), b"LOAD", &text]);
            }
        }
        let used: BTreeSet<LinkId> = questions.iter().map(|(link, ..)| *link).collect();
        used.into_iter().for_each(|link| links.release(below.now.monotonic, link));
        self.wake_at = below.now.monotonic;
        State::Due
    }

    fn begin_attempt(&mut self, node: &mut dyn Surroundings, tools: &mut Tools) -> State {
        let mut below = node.below();
        let Some(session) = self.session(&below) else { return State::Ended };
        let mut copy = Box::new(Session::new(session.id, session.identity.clone(), below.now));
        copy.user = session.user;
        copy.is_authenticated = true;
        copy.database = session.database;
        copy.is_resp3 = session.is_resp3;
        let (program, mut slots) = match Program::new(&mut below, &self.order, copy) {
            Ok(begun) => begun,
            Err(error) => return self.refuse(node, error.as_bytes()),
        };
        slots.add(&self.learned);
        slots.extend(self.order.watched_slot);
        if let Some(watch) = tools.watches.of(self.order.client).filter(|_| self.order.is_transaction()) {
            slots.add(&watch.slots);
        }
        let is_first = self.conflicts == 0 && self.failing_since.is_none();
        let size_bytes: usize = self.order.requests.iter().map(|(_, words)| words.size_bytes()).sum();
        let shares_links = is_first && program.wait(&self.order).is_none() && size_bytes <= SHARING_MAX_BYTES;
        if shares_links && !self.order.is_transaction() && program.is_one_script() {
            // Its locks do not wait anyway, so they can travel with its commands.
            slots = SlotRanges::default();
        }
        let mut run = Run::begin(node, tools, self.owner, &self.order, program, slots);
        run.choose_links(shares_links);
        State::Running(Box::new(run))
    }

    fn run(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        mut run: Box<Run>,
        is_gone: bool,
    ) -> (State, bool) {
        if is_gone {
            run.attempt.abort(Failure::Refused(Vec::new()));
        }
        let limit_ms = node.below().config().cluster_node_timeout_ms.saturating_mul(2).max(HOLD_LIMIT_MS);
        let Some(result) = run.advance(node, tools, &self.order, limit_ms) else {
            self.wake_at = run.wake_at;
            return (State::Running(run), false);
        };
        run.program.cancel(&mut tools.interpreters);
        let timeout_ms = run.wait.as_ref().map(|wait| wait.timeout_ms).filter(|timeout_ms| *timeout_ms > 0);
        self.ends_at =
            timeout_ms.map(|timeout_ms| self.began_at.plus_ms(timeout_ms.min(u64::from(u32::MAX))));
        let state = match result {
            Ok(()) | Err(Failure::RepliesLost) => self.commit(node, tools, &mut run),
            Err(failure) => self.fail(node, &mut run, failure, limit_ms),
        };
        run.end_links(&mut node.below(), &mut tools.links);
        (state, false)
    }

    fn commit(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, run: &mut Run) -> State {
        let mut below = node.below();
        let now = below.now.monotonic;
        run.program.feed(&mut below, run.attempt.take_replies());
        self.failing_since = None;
        let has_found_nothing = run.wait.is_some() && run.program.only_reply().is_some_and(is_null);
        if has_found_nothing && self.ends_at.is_none_or(|at| at > now) {
            if let (Some(words), [request]) =
                (run.program.results.retry.take(), self.order.requests.as_mut_slice())
            {
                request.1 = words;
            }
            self.order.has_waited = true;
            self.wake_at = now.plus_ms(AWAIT_MS).min(self.ends_at.unwrap_or(Monotonic(u64::MAX)));
            if run.attempt.leaves_branches() || run.observers.is_empty() {
                self.wake_at = now;
                return State::Due;
            }
            let links: Vec<LinkId> = run.observers.iter().filter_map(|peer| run.links.remove(peer)).collect();
            let message = Message { id: run.id(), verb: Verb::Await };
            links.iter().for_each(|&link| tools.links.send(&mut below, link, self.owner, &message));
            return State::Awaiting(run.id(), links);
        }
        if !run.observers.is_empty() {
            let message = end_of_observing(run.id());
            run.links.values().for_each(|&link| tools.links.send(&mut below, link, self.owner, &message));
        }
        self.record(&mut below, run);
        let reply = run.program.finish(node, &self.order).unwrap_or_else(|| error_reply(&REPLIES_LOST));
        if has_found_nothing {
            self.end_with_null(node)
        } else {
            self.end(node, &reply, &run.program.results.keys)
        }
    }

    fn fail(&mut self, node: &mut dyn Surroundings, run: &mut Run, failure: Failure, limit_ms: u64) -> State {
        let now = node.below().now.monotonic;
        let delay_ms = match failure {
            Failure::Conflict => {
                self.conflicts += 1;
                self.learned.add(&if self.conflicts < CONFLICTS_MAX {
                    run.slots.clone()
                } else {
                    SlotRanges::all()
                });
                run.attempt.participants().for_each(|(_, slots)| self.learned.add(slots));
                0
            }
            Failure::Temporary(text) => {
                let failing_ms = now.ms_since(*self.failing_since.get_or_insert(run.began_at));
                let may_wait = run.wait.is_some() && self.ends_at.is_none_or(|at| at > now);
                if failing_ms > if may_wait { limit_ms.max(FAILOVER_MS) } else { limit_ms } {
                    return self.refuse(node, &text);
                }
                (failing_ms / 2).clamp(*RETRY_MS.start(), *RETRY_MS.end())
            }
            Failure::Refused(text) if text == WATCH_BROKEN => return self.end_with_null(node),
            Failure::Refused(text) => return self.refuse(node, &text),
            Failure::Unknown | Failure::RepliesLost => return self.end(node, &error_reply(&UNKNOWN), &[]),
        };
        node.below().stats_mut().span_retries += 1;
        self.wake_at = now.plus_ms(delay_ms);
        State::Due
    }

    fn await_change(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        id: SpanId,
        links: Vec<LinkId>,
        is_late: bool,
    ) -> (State, bool) {
        let received: Vec<_> =
            links.iter().filter_map(|&link| tools.links.receive(link, self.owner).transpose()).collect();
        if received.is_empty() && !is_late {
            return (State::Awaiting(id, links), false);
        }
        let mut below = node.below();
        let now = below.now.monotonic;
        for link in links {
            tools.links.send(&mut below, link, self.owner, &end_of_observing(id));
            tools.links.release(now, link);
        }
        if received.is_empty() && self.ends_at.is_some_and(|at| at <= now) {
            return (self.end_with_null(node), false);
        }
        let has_failed = received.iter().any(|reply| !reply.as_ref().is_ok_and(|reply| reply == b"+OK\r\n"));
        self.wake_at = if has_failed { now.plus_ms(*RETRY_MS.end()) } else { now };
        (State::Due, true)
    }

    /// Counts the span, and adds it to the slow log with its keys and its number of shards.
    fn record(&self, below: &mut Below<'_>, run: &Run) {
        below.stats_mut().span_commits += 1;
        let since = if run.wait.is_some() { run.began_at } else { self.began_at };
        let duration_us = below.now.monotonic.0.saturating_sub(since.0);
        let is_slow =
            u64::try_from(below.config().slowlog_log_slower_than_us).is_ok_and(|limit| duration_us >= limit);
        let (command, mut words) = match self.order.requests.as_slice() {
            _ if !is_slow => return,
            [(command, words)] if !self.order.is_transaction() => {
                (*command, words.iter().take(LOGGED_KEYS_MAX).map(<[u8]>::to_vec).collect())
            }
            requests => {
                let mut words = vec![b"EXEC".to_vec()];
                for (command, own) in requests {
                    keys::for_each(command, &own.request(), |key| {
                        words.push(key.to_vec());
                    });
                }
                words.dedup();
                // The row of EXEC keeps it out of the slow log.
                (CommandId::Multi.row(), words)
            }
        };
        words.truncate(LOGGED_KEYS_MAX);
        words.push(format!("... (across {} shards)", run.attempt.participants().count()).into_bytes());
        let Some(session) = below.core_mut().clients.take(self.order.client) else { return };
        below.base.core_mut().record_if_slow(
            below.now,
            &session,
            (command, &OwnedRequest::new(words).as_request()),
            duration_us,
        );
        below.core_mut().clients.put_back(self.order.client, session);
    }

    /// Ends with an error for a span that was not applied.
    fn refuse(&mut self, node: &mut dyn Surroundings, text: &[u8]) -> State {
        let is_discarded =
            self.order.is_transaction() && (text.starts_with(b"NOPERM") || text.starts_with(b"OOM"));
        let start: &[u8] = if is_discarded { b"-EXECABORT Transaction discarded because of: " } else { b"-" };
        node.below().stats_mut().forwarding_errors += 1;
        self.end(node, &[start, text, b"\r\n"].concat(), &[])
    }

    fn end_with_null(&mut self, node: &mut dyn Surroundings) -> State {
        let is_resp3 = self.session(&node.below()).is_some_and(|session| session.is_resp3);
        self.end(node, if is_resp3 { b"_\r\n" } else { b"*-1\r\n" }, &[])
    }

    fn end(&mut self, node: &mut dyn Surroundings, reply: &[u8], read_keys: &[Vec<u8>]) -> State {
        if let Some((forwarding, mut below)) = node.forwarding() {
            forwarding.end_order(&mut below, &self.order, reply, read_keys);
        }
        State::Ended
    }
}

fn end_of_observing(id: SpanId) -> Message {
    Message { id, verb: Verb::Observe { database: 0, takes: false, keys: Vec::new() } }
}
