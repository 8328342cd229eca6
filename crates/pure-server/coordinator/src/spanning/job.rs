//! Runs requests across shards until they have their replies.
//! It retries after conflicts, and waits for data if a command blocks.
//!
//! ```text
//!  an errand ─▶ due ─▶ running ─┬─▶ publishing ─▶ the reply ─▶ the scripts that have waited
//!                ▲              ├─ conflict, or temporary failure ─┐
//!                │              └─ no data ─▶ awaiting a change ───┤
//!                └─────────────────────────────────────────────────┘
//! ```
//!
//! An *order* is a command, script or transaction of one client that needs several shards. A *job* has one
//! order, or several scripts with common slots, which run one after another under the same locks.
//!
//! Each attempt is a [`Run`]. A failed attempt leaves [`Lessons`] for the next one, such as further slots to
//! lock. An [`Errand`] is a wait outside of an attempt, for example for the function libraries. *Publishing*
//! means that the reply waits until the other nodes have the Pub/Sub messages of the attempt.

use super::blocking::Observers;
use super::carrier::{Carrier, delivery_of, failover_ms};
use super::errands::{Ending, Errand};
use super::guesses::{Guesses, Site};
use super::libraries::{self, Codes};
use super::links::Owner;
use super::program::{Client, Program};
use super::run::Run;
use super::{
    REPLIES_LOST, Surroundings, Tools, UNKNOWN, answer, error_reply, record_blocked, shard_slots, slow_log,
};
use crate::forwarding::{CrossShardOrder, OrderReply, Origin, SCRIPTS_MAX, all_keep_order};
use crate::surroundings::Below;
use shoal_protocol::encoded::is_null;
use shoal_protocol::{ErrorCode, SlotRanges};
use shoal_server_core::{Handle, Session};
use shoal_spanning::{CodedError, Failure, Message, Peer, Verb};
use shoal_state_machine::{Backoff, Monotonic};
use shoal_upstream::FAILOVER_MS;
use shoal_upstream::resending::{Effect, may_send_again};
use std::collections::VecDeque;

/// The time between two attempts after a temporary failure. It grows with the duration of the failures.
const RETRIES: Backoff = Backoff::new(2, 100);
/// The number of conflicts after which a job locks all slots.
/// The first attempt waits for no lock, so it often has one.
const CONFLICTS_MAX: u32 = 5;
/// How often a job lets blocked clients go first.
const YIELDS_MAX: u32 = 2;
/// The maximum size of orders whose messages share their connections. Larger ones would delay the others.
const SHARING_MAX_BYTES: usize = 1024 * 1024;
/// The time after which KEYS and DBSIZE no longer try to see all shards at the same moment, because slots
/// keep moving.
const WHOLE_READ_MS: u64 = 1000;
pub(super) const NEVER: Monotonic = Monotonic(u64::MAX);

const NO_LIBRARIES: &[u8] = b"CLUSTERDOWN No primary has sent its functions. Nothing was changed";
/// Aborts the attempt of a client that has disconnected, so no client gets it.
const CLIENT_LEFT: &str = "ERR The client has disconnected";

enum State {
    /// The node that should coordinate the script, unless it is this one.
    New(Option<Peer>),
    /// The job waits for an errand, and has no attempt.
    Away(Errand),
    /// The next attempt begins at `wake_at`.
    Due,
    Running(Box<Run>),
    /// The committed attempt keeps its locks until the other nodes have its messages.
    /// Then the orders get these replies. `None` is one that was lost with a node.
    Publishing(Box<Run>, Vec<Option<Vec<u8>>>),
    /// A blocking command has found no data, and waits for a change of its keys.
    Awaiting,
    Ended,
}

/// The facts from failed attempts that the next attempt uses.
#[derive(Default)]
struct Lessons {
    /// The slots that scripts have used without declaring them.
    slots: SlotRanges,
    conflicts: u32,
    yields: u32,
    failing_since: Option<Monotonic>,
    /// The time for which this node may send nothing before the participants give it up. See
    /// [`Run::stall_ms`].
    silence_ms: u64,
    /// The clients whose scripts have met a node without memory.
    full: Vec<Handle>,
    expects_partners: bool,
    /// The calls in scripts whose replies were guessed wrongly. The next attempt waits for their replies.
    wrong_guesses: Vec<Site>,
    libraries: Option<Codes>,
}

pub(super) struct Job {
    number: u64,
    orders: Vec<CrossShardOrder>,
    /// The scripts that run after the present ones. Each client has at most [`SCRIPTS_MAX`].
    followers: VecDeque<CrossShardOrder>,
    state: State,
    wake_at: Monotonic,
    began_at: Monotonic,
    lessons: Lessons,
    /// The connections on which a blocking command waits for changes at other nodes.
    observers: Observers,
    /// The end of the timeout of a blocking command.
    ends_at: Option<Monotonic>,
    may_block: bool,
}

impl Job {
    /// `site` is the node that should coordinate a script instead of this one. It is unrelated to [`Site`].
    pub fn new(now: Monotonic, number: u64, orders: Vec<CrossShardOrder>, site: Option<Peer>) -> Self {
        Self {
            number,
            orders,
            followers: VecDeque::new(),
            state: State::New(site),
            wake_at: now,
            began_at: now,
            lessons: Lessons::default(),
            observers: Observers::default(),
            ends_at: None,
            may_block: false,
        }
    }

    pub fn wake_at(&self) -> Monotonic {
        self.wake_at
    }

    /// Lets a script run after the present ones, or with them if they have not begun.
    pub fn add_follower(&mut self, order: CrossShardOrder) {
        if matches!(self.state, State::New(_)) && self.orders.len() < SCRIPTS_MAX {
            self.orders.push(order);
        } else {
            self.followers.push_back(order);
        }
    }

    pub fn is_for(&self, client: Handle) -> bool {
        self.orders.iter().any(|order| order.client == client)
    }

    /// Returns whether the reply on the relay's connection of WATCH is for this job.
    pub fn take_watch_reply(&mut self, client: Handle, reply: &[u8]) -> bool {
        self.is_for(client) && self.running().is_some_and(|run| run.take_watch_reply(None, reply))
    }

    pub fn running(&mut self) -> Option<&mut Run> {
        if let State::Running(run) = &mut self.state { Some(run) } else { None }
    }

    pub fn has_waited(&self) -> bool {
        self.orders.iter().any(|order| order.has_waited)
    }

    /// The nodes at which the job waits for data.
    pub fn awaited(&self) -> Option<&Observers> {
        matches!(self.state, State::Awaiting).then_some(&self.observers)
    }

    /// Continues the job as far as possible now. Returns false at its end. With `is_prompted`, the job stops
    /// waiting for data or for the delivery of its Pub/Sub messages.
    pub fn advance(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut is_prompted: bool) -> bool {
        loop {
            let now = node.below().now.monotonic;
            let is_late = std::mem::take(&mut is_prompted) || self.wake_at <= now;
            // Each step returns the next state, and whether to handle it at once.
            let (state, continues) = match std::mem::replace(&mut self.state, State::Ended) {
                State::New(site) => {
                    let errand = Errand::first(node, tools, self.owner(), &self.orders, site);
                    (errand.map_or(State::Due, State::Away), true)
                }
                State::Away(errand) => self.await_errand(node, tools, errand),
                State::Due if is_late => self.begin_next(node, tools),
                State::Running(run) => self.run(node, tools, run),
                State::Publishing(run, replies) if is_late => (self.reply(node, tools, *run, &replies), true),
                State::Awaiting => self.await_change(node, tools, is_late),
                State::Ended => {
                    self.observers.end(&mut node.below(), tools, self.owner());
                    if self.followers.is_empty() {
                        return false;
                    }
                    (self.take_followers(now), true)
                }
                state => (state, false),
            };
            self.state = state;
            if !continues && !matches!(self.state, State::Ended) {
                return true;
            }
        }
    }

    fn owner(&self) -> Owner {
        Owner::Job(self.number)
    }

    fn due_at(&mut self, at: Monotonic) -> State {
        self.wake_at = at;
        State::Due
    }

    fn take_followers(&mut self, now: Monotonic) -> State {
        self.orders = self.followers.drain(..self.followers.len().min(SCRIPTS_MAX)).collect();
        // The followers have waited for the same failed node.
        self.lessons = Lessons { failing_since: self.lessons.failing_since, ..Lessons::default() };
        self.began_at = now;
        self.due_at(now)
    }

    fn await_errand(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        mut errand: Errand,
    ) -> (State, bool) {
        let now = node.below().now.monotonic;
        match errand.advance(node, tools, &self.orders) {
            None => {
                self.wake_at = errand.wake_at();
                (State::Away(errand), false)
            }
            Some(Ending::Answered(reply)) => (self.end(node, OrderReply::of(&reply)), false),
            Some(Ending::Shipped { replies, outages }) => {
                for (place, (order, reply)) in (0..).zip(self.orders.iter().zip(&replies)) {
                    let is_outage = outages.unbounded_shr(place) & 1 == 1;
                    let reply = if is_outage { OrderReply::Outage(reply) } else { OrderReply::Usual(reply) };
                    answer(node, order, reply, &[]);
                }
                (State::Ended, false)
            }
            Some(Ending::Libraries(None)) => (self.retry(node, now, NO_LIBRARIES), false),
            Some(Ending::Libraries(libraries)) => {
                self.lessons.libraries = libraries;
                (self.due_at(now), true)
            }
            Some(Ending::Ready) => (self.due_at(now), true),
        }
    }

    /// Begins the attempt, or fetches the libraries that it needs.
    fn begin_next(&mut self, node: &mut dyn Surroundings, tools: &mut Tools) -> (State, bool) {
        let mut below = node.below();
        if self.lessons.libraries.is_some() || !libraries::are_needed(&below, &self.orders) {
            return (self.begin_attempt(node, tools), true);
        }
        let now = below.now.monotonic;
        match Errand::fetch_libraries(&mut below, tools, self.owner()) {
            Some(errand) => (State::Away(errand), true),
            None => (self.retry(node, now, NO_LIBRARIES), false),
        }
    }

    /// Waits for the next attempt after a temporary failure, unless the failures have lasted too long.
    fn retry(&mut self, node: &mut dyn Surroundings, failed_at: Monotonic, text: &[u8]) -> State {
        if self.may_block {
            record_blocked(node, &self.orders[0]);
        }
        let below = node.below();
        let now = below.now.monotonic;
        let failing_ms = now.ms_since(*self.lessons.failing_since.get_or_insert(failed_at));
        let may_wait = self.may_block && self.ends_at.is_none_or(|at| at > now);
        if failing_ms > failover_ms(&below).max(if may_wait { FAILOVER_MS } else { 0 }) {
            node.below().stats_mut().forwarding_errors += self.orders.len() as u64;
            return self.end(node, OrderReply::Outage(&[b"-", text, b"\r\n"].concat()));
        }
        self.due_at(now.plus_ms(RETRIES.after_failing_ms(failing_ms)))
    }

    fn begin_attempt(&mut self, node: &mut dyn Surroundings, tools: &mut Tools) -> State {
        let mut programs = Vec::new();
        let mut slots = self.lessons.slots.clone();
        for order in std::mem::take(&mut self.orders) {
            let mut below = node.below();
            let Some(client) = self.client_of(&below, &order, !programs.is_empty()) else { continue };
            match Program::new(&mut below, &order, client) {
                Ok((program, named)) => {
                    programs.push(program);
                    slots.add(&named);
                    self.orders.push(order);
                }
                Err(error) => refuse(node, &order, &error.into()),
            }
        }
        let Some(order) = self.orders.first() else { return State::Ended };
        let Some(first) = programs.first() else { return State::Ended };
        let below = node.below();
        let now = below.now.monotonic;
        slots.extend(order.watched_slot);
        if let Some(watch) = tools.watches.of(order.client)
            && order.is_transaction()
        {
            slots.add(&watch.slots);
        }
        let Lessons { conflicts, yields, failing_since, .. } = self.lessons;
        let waits = conflicts > 0 || yields >= YIELDS_MAX || failing_since.is_some();
        let size_bytes: usize =
            self.orders.iter().flat_map(|order| &order.requests).map(|(_, words)| words.size_bytes()).sum();
        let shares_links = !waits && first.wait().is_none() && size_bytes <= SHARING_MAX_BYTES;
        if !waits && !order.is_transaction() && first.is_one_script() && programs.len() == 1 {
            // This attempt does not wait for locks, so it can request them together with its commands.
            slots = SlotRanges::default();
        }
        let is_whole_read = !order.is_transaction()
            && first.only_reads()
            && !first.has_scripts()
            && slots == SlotRanges::all();
        if is_whole_read && failing_since.is_some_and(|since| now.ms_since(since) > WHOLE_READ_MS) {
            slots = shard_slots(below.view().map(AsRef::as_ref)).into_iter().collect();
        }
        let mut carrier = Carrier::new(&below, tools, self.owner(), &slots, shares_links);
        carrier.allow_silence(self.lessons.silence_ms);
        carrier.links = self.observers.lend_links(&mut tools.links);
        let mut run = Box::new(Run::new(now, self.owner(), carrier, programs, slots));
        run.begin(node, tools, &self.orders, waits);
        State::Running(run)
    }

    /// Returns `None` if the client has disconnected.
    fn client_of(&self, below: &Below<'_>, order: &CrossShardOrder, follows_script: bool) -> Option<Client> {
        let own = order.session(below.base)?;
        let mut session = Box::new(Session::new(own.id, own.identity.clone(), below.now));
        session.user = own.user;
        session.is_authenticated = true;
        (session.database, session.is_resp3) = match order.origin {
            Origin::Client(_) | Origin::Blocked => (own.database, own.is_resp3),
            Origin::Node { database, is_resp3, .. } => (database, is_resp3),
        };
        let guesses = Guesses::except(self.lessons.wrong_guesses.clone());
        Some(Client {
            session,
            first_view: below.view().cloned(),
            now: below.now,
            follows_script,
            libraries: self.lessons.libraries.clone(),
            is_full: self.lessons.full.contains(&order.client),
            expects_partners: self.lessons.expects_partners || matches!(order.origin, Origin::Blocked),
            guesses,
            catalogue: None,
        })
    }

    fn run(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut run: Box<Run>) -> (State, bool) {
        if self.orders[run.running_script().unwrap_or(0)].session(node.below().base).is_none()
            && (self.orders.len() == 1 || run.running_script().is_some())
        {
            run.carrier.attempt.abort(Failure::Refused(CodedError::new(CLIENT_LEFT)));
        }
        let Some(result) = run.advance(node, tools, &self.orders) else {
            self.wake_at = run.wake_at;
            return (State::Running(run), false);
        };
        run.programs.iter_mut().for_each(|program| program.cancel(&mut tools.interpreters));
        self.may_block = run.wait.is_some();
        let timeout_ms = run.wait.as_ref().map(|wait| wait.timeout_ms).filter(|timeout_ms| *timeout_ms > 0);
        self.ends_at =
            timeout_ms.map(|timeout_ms| self.began_at.plus_ms(timeout_ms.min(u64::from(u32::MAX))));
        let state = match result {
            Ok(()) | Err(Failure::RepliesLost) => self.after_commit(node, tools, run),
            Err(failure) => {
                self.end_attempt(&mut node.below(), tools, &mut run);
                self.fail(node, tools, &run, failure)
            }
        };
        let continues = matches!(state, State::Due | State::Away(_));
        (state, continues)
    }

    /// A blocking command keeps its connections, because they hold its position among the waiting clients.
    fn end_attempt(&mut self, below: &mut Below<'_>, tools: &mut Tools, run: &mut Run) {
        if run.wait.is_some() {
            self.observers.take_links(run.carrier.end_but_keep_links(below, &mut tools.links));
        } else {
            run.carrier.end(below, &mut tools.links);
        }
    }

    /// Handles an attempt that has committed. A blocking command without data waits or times out.
    /// Other orders get their replies, after the delivery of their Pub/Sub messages.
    fn after_commit(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut run: Box<Run>) -> State {
        let mut below = node.below();
        let now = below.now.monotonic;
        run.feed(&mut below);
        self.lessons.failing_since = None;
        if run.wait.is_some() && run.programs[0].only_reply().is_some_and(is_null) {
            let retry = std::mem::take(&mut run.programs[0].results.retry);
            let look_at =
                retry.after_ms.map_or(NEVER, |after_ms| now.plus_ms(after_ms.min(u64::from(u32::MAX))));
            self.end_attempt(&mut below, tools, &mut run);
            if self.ends_at.is_some_and(|at| at <= now) {
                return self.end_with_null(node);
            }
            if let (Some(words), [request]) = (retry.words, self.orders[0].requests.as_mut_slice()) {
                request.1 = words;
            }
            self.orders[0].has_waited = true;
            record_blocked(node, &self.orders[0]);
            let mut below = node.below();
            self.lessons = Lessons::default();
            if run.carrier.attempt.leaves_branches() || run.observers.is_empty() {
                return self.due_at(now.plus_ms(RETRIES.first_ms()));
            }
            self.observers.await_change(&mut below, tools, self.owner(), std::mem::take(&mut run.observers));
            self.wake_at = look_at.min(self.ends_at.unwrap_or(NEVER));
            return State::Awaiting;
        }
        let has_messages = run.has_messages();
        let finish = |(program, order): (&mut Program, &CrossShardOrder)| program.finish(node, order);
        let replies: Vec<_> = run.programs.iter_mut().zip(&self.orders).map(finish).collect();
        if has_messages
            && node
                .forwarding()
                .is_some_and(|(forwarding, below)| forwarding.await_messages(below.now, self.number))
        {
            self.wake_at = NEVER;
            return State::Publishing(run, replies);
        }
        self.reply(node, tools, *run, &replies)
    }

    /// Ends a committed attempt.
    fn reply(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        mut run: Run,
        replies: &[Option<Vec<u8>>],
    ) -> State {
        let mut below = node.below();
        self.end_attempt(&mut below, tools, &mut run);
        below.stats_mut().span_commits += self.orders.len() as u64;
        if run.stops_time {
            tools.prefixes.count(below.now.monotonic, &run.prefix, self.orders.len() as u64);
        }
        let since = if run.wait.is_some() { run.began_at } else { self.began_at };
        let shards = run.carrier.attempt.participants().count();
        for ((order, program), reply) in self.orders.iter().zip(&run.programs).zip(replies) {
            slow_log::record_if_slow(&mut node.below(), order, since, shards);
            let written = run.carrier.attempt.written_slots();
            if let Origin::Node { results, .. } = &order.origin {
                results.borrow_mut().written.extend(written);
            } else if let Some((forwarding, below)) = node.forwarding() {
                forwarding.record_writes(&below, order, Some(&written));
            }
            match reply {
                Some(reply) => answer(node, order, OrderReply::Usual(reply), &program.results.keys),
                None => answer(node, order, OrderReply::Outage(&error_reply(&REPLIES_LOST)), &[]),
            }
        }
        State::Ended
    }

    fn fail(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, run: &Run, failure: Failure) -> State {
        let effect =
            if run.programs.iter().all(Program::only_reads) { Effect::None } else { Effect::Possible };
        if !may_send_again(delivery_of(&failure), effect) {
            return self.end(node, OrderReply::Outage(&error_reply(&UNKNOWN)));
        }

        let owner = self.owner();
        let below = &mut node.below();
        let now = below.now.monotonic;
        let lessons = &mut self.lessons;
        run.carrier.attempt.participants().for_each(|(_, slots)| lessons.slots.add(slots));
        let state = match failure {
            Failure::Conflict => {
                lessons.conflicts += 1;
                lessons.slots.add(&if lessons.conflicts < CONFLICTS_MAX {
                    run.slots.clone()
                } else {
                    SlotRanges::all()
                });
                for &site in run.programs.iter().flat_map(Program::wrong_guesses) {
                    if !lessons.wrong_guesses.contains(&site) {
                        lessons.wrong_guesses.push(site);
                        tools.interpreters.habits.doubt(site);
                    }
                }
                self.due_at(now)
            }
            // A client that was woken already has its position among the waiting clients.
            Failure::Reserved(_) if self.orders[0].has_waited || lessons.yields >= YIELDS_MAX => {
                return self.fail(node, tools, run, Failure::Conflict);
            }
            Failure::Reserved(peer) => {
                lessons.yields += 1;
                let slots = run.carrier.attempt.participants().find(|(other, _)| *other == peer);
                let verb = Verb::Yield(slots.map(|(_, slots)| slots.clone()).unwrap_or_default());
                let message = Message { id: run.carrier.attempt.id(), verb };
                State::Away(Errand::give_way(below, tools, owner, peer, &message))
            }
            // A slow Lua function may have kept this node silent for so long that the participants gave up.
            // The next attempt asks them for more time, which older releases cannot grant.
            Failure::Temporary(_) if run.stall_ms > lessons.silence_ms && all_keep_order(below.base) => {
                lessons.silence_ms = 2 * run.stall_ms;
                lessons.failing_since = Some(now);
                self.due_at(now)
            }
            Failure::Temporary(error) => {
                // The position of this client in the queue would keep elements from the other clients.
                self.observers.end(below, tools, owner);
                self.retry(node, run.began_at, &error)
            }
            Failure::WatchBroken => return self.end_with_null(node),
            Failure::Refused(error)
                if error.code() == ErrorCode::NeedsPartners && !lessons.expects_partners =>
            {
                lessons.expects_partners = true;
                self.due_at(now)
            }
            Failure::Refused(error) => return self.take_refusal(node, run, &error),
            Failure::Unknown | Failure::RepliesLost => self.retry(node, run.began_at, UNKNOWN.as_bytes()),
        };
        node.below().stats_mut().span_retries += 1;
        state
    }

    /// If one script is refused, the other scripts of its attempt run again.
    /// A script that lacks memory runs again too, and finds a full server.
    fn take_refusal(&mut self, node: &mut dyn Surroundings, run: &Run, error: &CodedError) -> State {
        let Some(index) = run.running_script() else {
            self.orders.iter().for_each(|order| refuse(node, order, error));
            return State::Ended;
        };
        let client = self.orders[index].client;
        let code = error.code();
        if code == ErrorCode::OutOfMemory && !self.lessons.full.contains(&client) {
            self.lessons.full.push(client);
        } else if index > 0 && needs_own_commit(code) {
            self.orders.drain(index..).rev().for_each(|order| self.followers.push_front(order));
        } else {
            refuse(node, &self.orders.remove(index), error);
        }
        self.due_at(node.below().now.monotonic)
    }

    fn await_change(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        is_late: bool,
    ) -> (State, bool) {
        let now = node.below().now.monotonic;
        match self.observers.receive(&mut tools.links, self.owner()) {
            None if !is_late => (State::Awaiting, false),
            None if self.ends_at.is_some_and(|at| at <= now) => (self.end_with_null(node), false),
            // A connection has failed, so a change could go unnoticed.
            Some(false) => {
                self.observers.end(&mut node.below(), tools, self.owner());
                (self.due_at(now.plus_ms(RETRIES.longest_ms())), false)
            }
            _ => (self.due_at(now), true),
        }
    }

    fn end_with_null(&mut self, node: &mut dyn Surroundings) -> State {
        let is_resp3 = self.orders[0].session(node.below().base).is_some_and(|session| session.is_resp3);
        self.end(node, OrderReply::Usual(if is_resp3 { b"_\r\n" } else { b"*-1\r\n" }))
    }

    fn end(&mut self, node: &mut dyn Surroundings, reply: OrderReply<'_>) -> State {
        self.orders.iter().for_each(|order| answer(node, order, reply, &[]));
        State::Ended
    }
}

/// Whether a refused script can succeed if it does not share its attempt with earlier scripts. The limits of
/// time and size are meant for one script, and blocked clients must be served between two scripts.
fn needs_own_commit(refusal: ErrorCode) -> bool {
    matches!(refusal, ErrorCode::SpanTooSlow | ErrorCode::SpanTooLarge | ErrorCode::ServeFirst)
}

/// Answers an order of which nothing was applied.
fn refuse(node: &mut dyn Surroundings, order: &CrossShardOrder, error: &CodedError) {
    let is_discarded =
        order.is_transaction() && matches!(error.code(), ErrorCode::NoPerm | ErrorCode::OutOfMemory);
    let start: &[u8] = if is_discarded { b"-EXECABORT Transaction discarded because of: " } else { b"-" };
    node.below().stats_mut().forwarding_errors += 1;
    let reply = [start, error, b"\r\n"].concat();
    let reply = if error.is_outage() { OrderReply::Outage(&reply) } else { OrderReply::Usual(&reply) };
    answer(node, order, reply, &[]);
}
