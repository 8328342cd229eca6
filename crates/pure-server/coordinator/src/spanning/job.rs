//! Runs requests across shards until they have their replies. It repeats failed attempts.
//!
//! An *operation* is a command, script or transaction of one client that needs several shards. A *job* has
//! one operation, or several scripts with common slots, which run one after another under the same locks.
//! A [group](super::groups) of commands such as MGET shares a job too, but only for one attempt.
//!
//! ```text
//!  New ─▶ Errand ─▶ Due ─▶ Running ─┬─ commit ─▶ Publishing ─▶ Ended ─▶ the queued scripts, if any
//!                    ▲              ├─ conflict, or temporary failure ─┐
//!                    │              └─ no data ─▶ Blocked ─────────────┤
//!                    └─────────────────────────────────────────────────┘
//! ```
//!
//! Most jobs skip `Errand` and `Publishing`. Each attempt is a [`Run`]: it locks slots, runs the commands,
//! and commits or aborts. An aborted attempt has changed nothing. The job keeps these parts for its next one:
//!
//! | part | decides |
//! |---|---|
//! | [`LockHistory`] | which slots the attempt locks first, and whether it waits for them. See [`LockPlan`] |
//! | [`Retries`] | when it begins after a temporary failure, and when the job gives up |
//! | [`Precautions`] | which shortcuts it avoids, such as a guessed reply that was wrong |
//! | [`Blocking`] | when a command such as BLPOP tries again, or times out |

use super::blocking::{Blocking, Wakeup};
use super::carrier::{Carrier, delivery_of, failover_ms};
use super::errands::{Ending, Errand};
use super::groups;
use super::libraries::{self, Codes};
use super::links::Owner;
use super::lock_plan::{FirstLocks, LockHistory, LockMode, LockPlan, Workload, WorkloadKind};
use super::precautions::Precautions;
use super::program::{Client, Program};
use super::retries::{PAUSES, Retries};
use super::run::Run;
use super::{
    REPLIES_LOST, Surroundings, Tools, UNKNOWN, answer, error_reply, record_blocked, shard_slots, slow_log,
};
use crate::forwarding::{Operation, OperationReply, Origin, SCRIPTS_MAX, all_keep_order};
use crate::surroundings::Below;
use shoal_protocol::encoded::is_null;
use shoal_protocol::{ErrorCode, SlotRanges};
use shoal_server_core::{Handle, Session};
use shoal_spanning::{CodedError, Failure, Message, Peer, Verb};
use shoal_state_machine::{Monotonic, record_situation};
use shoal_upstream::FAILOVER_MS;
use shoal_upstream::resending::{Effect, may_send_again};
use std::collections::VecDeque;
use std::mem::discriminant;

/// The value of [`Job::wake_at`] for a job that needs no timer.
pub(super) const NEVER: Monotonic = Monotonic(u64::MAX);

const NO_LIBRARIES: &[u8] = b"CLUSTERDOWN No primary has sent its functions. Nothing was changed";
/// Aborts the attempt of a client that has disconnected, so no client gets it.
const CLIENT_LEFT: &str = "ERR The client has disconnected";

enum State {
    /// `coordinator` is another node that should run the scripts, because it has most of their keys.
    New {
        coordinator: Option<Peer>,
    },
    /// The job waits for other nodes outside of an attempt, for example for the text of a script. Some
    /// operations, such as WATCH or a search, need only their errand.
    Errand(Errand),
    /// The next attempt begins at `wake_at`.
    Due,
    Running(Box<Run>),
    /// The committed attempt keeps its locks until the other nodes have its Pub/Sub messages.
    /// Then the operations get these replies. `None` is one that was lost with a node.
    Publishing(Box<Run>, Vec<Option<Vec<u8>>>),
    /// A blocking command has found no data, and waits for a change of its keys.
    Blocked,
    /// The attempt of a group has failed. Each operation needs a [`Job::successor`].
    Dissolved,
    Ended,
}

pub(super) struct Job {
    number: u64,
    /// Only scripts and the commands of a group share a job, so any other operation is `operations[0]`.
    /// A refused operation leaves the list.
    operations: Vec<Operation>,
    /// The scripts that run after the present ones. Each client has at most [`SCRIPTS_MAX`].
    queued_scripts: VecDeque<Operation>,
    state: State,
    wake_at: Monotonic,
    began_at: Monotonic,
    locks: LockHistory,
    retries: Retries,
    precautions: Precautions,
    /// The libraries for FCALL, if this node had to fetch them from a primary.
    libraries: Option<Codes>,
    /// Only a blocking command has this part, from the end of its first attempt on.
    blocking: Option<Blocking>,
}

impl Job {
    /// `coordinator` is the node that should run the scripts instead of this one.
    pub fn new(now: Monotonic, number: u64, operations: Vec<Operation>, coordinator: Option<Peer>) -> Self {
        Self {
            number,
            operations,
            queued_scripts: VecDeque::new(),
            state: State::New { coordinator },
            wake_at: now,
            began_at: now,
            locks: LockHistory::default(),
            retries: Retries::default(),
            precautions: Precautions::default(),
            libraries: None,
            blocking: None,
        }
    }

    /// The time at which [`Job::advance`] must run again, unless a reply arrives earlier.
    pub fn wake_at(&self) -> Monotonic {
        self.wake_at
    }

    /// Lets a script run after the present ones, or with them if they have not begun.
    pub fn add_script(&mut self, operation: Operation) {
        if matches!(self.state, State::New { .. }) && self.operations.len() < SCRIPTS_MAX {
            self.operations.push(operation);
        } else {
            self.queued_scripts.push_back(operation);
        }
    }

    pub fn is_for(&self, client: Handle) -> bool {
        self.operations.iter().any(|operation| operation.client == client)
    }

    /// Takes the answer to whether the watched keys of a client are unchanged.
    /// Returns false if this job has not asked for it.
    pub fn take_watch_reply(&mut self, client: Handle, reply: &[u8]) -> bool {
        self.is_for(client) && self.running().is_some_and(|run| run.take_watch_reply(None, reply))
    }

    pub fn running(&mut self) -> Option<&mut Run> {
        if let State::Running(run) = &mut self.state { Some(run) } else { None }
    }

    /// Whether it is a blocking command that has found no data at least once.
    pub fn has_waited(&self) -> bool {
        self.operations.iter().any(|operation| operation.has_waited)
    }

    /// The blocking command, while it waits for a change of its keys.
    pub fn blocked(&self) -> Option<&Blocking> {
        if matches!(self.state, State::Blocked) { self.blocking.as_ref() } else { None }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended)
    }

    pub fn is_dissolved(&self) -> bool {
        matches!(self.state, State::Dissolved)
    }

    /// Takes the operations of a dissolved group.
    pub fn take_operations(&mut self) -> Vec<Operation> {
        std::mem::take(&mut self.operations)
    }

    /// The job for one operation of a dissolved group. The failure of the group counts for its time limit.
    pub fn successor(&self, number: u64, operation: Operation) -> Self {
        let new = Self::new(self.began_at, number, vec![operation], None);
        Self { wake_at: self.wake_at, retries: self.retries.clone(), ..new }
    }

    /// Continues the job as far as possible now. With `is_prompted`, the job stops waiting for data or for
    /// the delivery of its Pub/Sub messages.
    pub fn advance(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut is_prompted: bool) {
        loop {
            let is_due = std::mem::take(&mut is_prompted) || self.wake_at <= node.below().now.monotonic;
            let state = std::mem::replace(&mut self.state, State::Ended);
            let before = discriminant(&state);
            self.state = self.step(node, tools, state, is_due);
            // A step that keeps the state waits for an input. So does a command that has just blocked.
            if discriminant(&self.state) == before || matches!(self.state, State::Blocked) {
                return;
            }
        }
    }

    /// Returns the next state.
    fn step(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, state: State, is_due: bool) -> State {
        match state {
            State::New { coordinator } => {
                let errand = Errand::first(node, tools, self.owner(), &self.operations, coordinator);
                errand.map_or(State::Due, State::Errand)
            }
            State::Errand(errand) => self.await_errand(node, tools, errand),
            State::Due if is_due => self.begin_attempt(node, tools),
            State::Running(run) => self.continue_attempt(node, tools, run),
            State::Publishing(run, replies) if is_due => self.reply(node, tools, *run, &replies),
            State::Due | State::Publishing(..) | State::Dissolved => state,
            State::Blocked => self.await_change(node, tools, is_due),
            State::Ended => self.take_queued_scripts(&mut node.below(), tools),
        }
    }

    fn await_errand(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut errand: Errand) -> State {
        let now = node.below().now.monotonic;
        let Some(ending) = errand.advance(node, tools, &self.operations) else {
            self.wake_at = errand.wake_at();
            return State::Errand(errand);
        };
        match ending {
            Ending::Ready => self.due_at(now),
            Ending::Answered(reply) => self.end(node, OperationReply::of(&reply)),
            Ending::Shipped { replies, outages } => {
                for (index, (operation, reply)) in (0..).zip(self.operations.iter().zip(&replies)) {
                    let is_outage = outages.unbounded_shr(index) & 1 == 1;
                    let reply =
                        if is_outage { OperationReply::Outage(reply) } else { OperationReply::Usual(reply) };
                    answer(node, operation, reply, &[]);
                }
                State::Ended
            }
            Ending::Libraries(None) => self.retry_later(node, now, NO_LIBRARIES),
            Ending::Libraries(libraries) => {
                self.libraries = libraries;
                self.due_at(now)
            }
        }
    }

    /// Begins an attempt, or first fetches the libraries that it needs.
    fn begin_attempt(&mut self, node: &mut dyn Surroundings, tools: &mut Tools) -> State {
        let mut below = node.below();
        let now = below.now.monotonic;
        if self.libraries.is_none() && libraries::are_needed(&below, &self.operations) {
            return match Errand::fetch_libraries(&mut below, tools, self.owner()) {
                Some(errand) => State::Errand(errand),
                None => self.retry_later(node, now, NO_LIBRARIES),
            };
        }

        let (programs, named_slots) = self.make_programs(node);
        if programs.is_empty() {
            return State::Ended;
        }
        let workload = workload_of(tools, &self.operations, &programs, named_slots);
        let plan = LockPlan::choose(&workload, &self.locks, self.retries.failing_ms(now));
        let below = node.below();
        let slots = match plan.slots {
            FirstLocks::WithFirstCommands => SlotRanges::default(),
            FirstLocks::Upfront(slots) => slots,
            FirstLocks::OneSlotPerShard => shard_slots(below.view().map(AsRef::as_ref)).into_iter().collect(),
        };

        let shares_links = plan.mode == LockMode::TryOnSharedLinks;
        let mut carrier = Carrier::new(&below, tools, self.owner(), &slots, shares_links);
        carrier.allow_silence(self.precautions.silence_ms());
        if let Some(blocking) = &mut self.blocking {
            carrier.links = blocking.take_links(&mut tools.links);
        }
        let mut run = Box::new(Run::new(now, self.owner(), carrier, programs, slots));
        run.begin(node, tools, &self.operations, plan.mode == LockMode::Wait);
        State::Running(run)
    }

    /// Returns one program for each operation, and the slots of all keys that they name. An operation is
    /// removed if its client has disconnected, or has lost the permission for it.
    fn make_programs(&mut self, node: &mut dyn Surroundings) -> (Vec<Program>, SlotRanges) {
        let mut programs = Vec::new();
        let mut slots = SlotRanges::default();
        for operation in std::mem::take(&mut self.operations) {
            let mut below = node.below();
            let Some(client) = self.client_of(&below, &operation, !programs.is_empty()) else { continue };
            match Program::new(&mut below, &operation, client) {
                Ok((program, named)) => {
                    programs.push(program);
                    slots.add(&named);
                    self.operations.push(operation);
                }
                Err(error) => refuse(node, &operation, &error.into()),
            }
        }
        (programs, slots)
    }

    /// Returns `None` if the client has disconnected.
    fn client_of(&self, below: &Below<'_>, operation: &Operation, follows_script: bool) -> Option<Client> {
        let own = operation.session(below.base)?;
        let mut session = Box::new(Session::new(own.id, own.identity.clone(), below.now));
        session.user = own.user;
        session.is_authenticated = true;
        (session.database, session.is_resp3) = match operation.origin {
            Origin::Client(_) | Origin::OrdinaryPort => (own.database, own.is_resp3),
            Origin::Node { database, is_resp3, .. } => (database, is_resp3),
        };
        // On the ordinary port, partners are the usual reason why a request becomes a span.
        let is_of_ordinary_port = matches!(operation.origin, Origin::OrdinaryPort);
        Some(Client {
            session,
            first_view: below.view().cloned(),
            now: below.now,
            follows_script,
            libraries: self.libraries.clone(),
            is_full: self.precautions.is_out_of_memory(operation.client),
            expects_partners: self.precautions.expects_partners() || is_of_ordinary_port,
            guesses: self.precautions.guesses(),
            catalogue: None,
        })
    }

    fn continue_attempt(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        mut run: Box<Run>,
    ) -> State {
        if self.has_lost_client(&node.below(), &run) {
            run.carrier.attempt.abort(Failure::Refused(CodedError::new(CLIENT_LEFT)));
        }
        let Some(result) = run.advance(node, tools, &self.operations) else {
            self.wake_at = run.wake_at;
            return State::Running(run);
        };
        run.programs.iter_mut().for_each(|program| program.cancel(&mut tools.interpreters));
        match result {
            Ok(()) | Err(Failure::RepliesLost) => self.after_commit(node, tools, run),
            Err(failure) => {
                self.end_attempt(&mut node.below(), tools, &mut run);
                if self.is_group() {
                    self.after_failure_of_group(node, tools, &run, failure)
                } else {
                    self.after_failure(node, tools, &run, failure)
                }
            }
        }
    }

    fn is_group(&self) -> bool {
        self.operations.len() > 1 && groups::is_suitable(&self.operations[0])
    }

    /// Whether the attempt should be aborted, because a client has disconnected.
    fn has_lost_client(&self, below: &Below<'_>, run: &Run) -> bool {
        let has_left = |operation: &Operation| operation.session(below.base).is_none();
        if self.operations.len() == 1 || self.is_group() {
            return self.operations.iter().any(has_left);
        }
        // Among several scripts, only the running one can be refused without the others.
        run.running_script().is_some_and(|index| has_left(&self.operations[index]))
    }

    /// Frees the connections of an attempt. A blocking command keeps them.
    fn end_attempt(&mut self, below: &mut Below<'_>, tools: &mut Tools, run: &mut Run) {
        if let Some(wait) = &run.wait {
            let links = run.carrier.end_but_keep_links(below, &mut tools.links);
            self.blocking = Some(Blocking::new(self.owner(), self.began_at, wait, links));
        } else {
            run.carrier.end(below, &mut tools.links);
        }
    }

    fn after_commit(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut run: Box<Run>) -> State {
        run.pass_replies(&mut node.below());
        self.retries.record_commit();
        if run.wait.is_some() && run.programs[0].only_reply().is_some_and(is_null) {
            return self.block(node, tools, *run);
        }
        let has_messages = run.has_messages();
        let finish = |(program, operation): (&mut Program, &Operation)| program.finish(node, operation);
        let replies: Vec<_> = run.programs.iter_mut().zip(&self.operations).map(finish).collect();
        if has_messages
            && let Some((forwarding, below)) = node.forwarding()
            && forwarding.await_messages(below.now, self.number)
        {
            self.wake_at = NEVER;
            return State::Publishing(run, replies);
        }
        self.reply(node, tools, *run, &replies)
    }

    /// Ends a committed attempt, and answers its operations.
    fn reply(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        mut run: Run,
        replies: &[Option<Vec<u8>>],
    ) -> State {
        let mut below = node.below();
        self.end_attempt(&mut below, tools, &mut run);
        below.stats_mut().span_commits += self.operations.len() as u64;
        // `stops_time` excludes most single commands. The advice on hash tags is for scripts and
        // transactions.
        if run.stops_time {
            tools.prefixes.count(below.now.monotonic, &run.prefix, self.operations.len() as u64);
        }
        // The time for which a command was blocked does not count for the slow log.
        let since = if run.wait.is_some() { run.began_at } else { self.began_at };
        let shards = run.carrier.attempt.participants().count();
        // A later WAIT of a client asks the shards of these slots.
        let written = run.carrier.attempt.written_slots();
        for ((operation, program), reply) in self.operations.iter().zip(&run.programs).zip(replies) {
            slow_log::record_if_slow(&mut node.below(), operation, since, shards);
            if let Origin::Node { results, .. } = &operation.origin {
                results.borrow_mut().written.extend(written.iter().copied());
            } else if let Some((forwarding, below)) = node.forwarding() {
                forwarding.record_writes(&below, operation, Some(&written));
            }
            match reply {
                Some(reply) => answer(node, operation, OperationReply::Usual(reply), &program.results.keys),
                None => answer(node, operation, OperationReply::Outage(&error_reply(&REPLIES_LOST)), &[]),
            }
        }
        State::Ended
    }

    /// Lets a blocking command wait, after an attempt that has found no data.
    fn block(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, mut run: Run) -> State {
        let now = node.below().now.monotonic;
        self.end_attempt(&mut node.below(), tools, &mut run);
        self.forget_attempts();
        let Some(blocking) = self.blocking.as_mut().filter(|blocking| !blocking.has_timed_out(now)) else {
            return self.end_with_null(node);
        };
        let operation = &mut self.operations[0];
        let retry = std::mem::take(&mut run.programs[0].results.retry);
        // For example, XREAD replaces `$` with the present end of the stream.
        if let (Some(new_words), [(_, words)]) = (retry.words, operation.requests.as_mut_slice()) {
            *words = new_words;
        }
        operation.has_waited = true;
        record_blocked(node, operation);
        // In these cases, it is not certain that all primaries would report a change.
        if run.carrier.attempt.leaves_branches() || run.observers.is_empty() {
            return self.due_at(now.plus_ms(PAUSES.first_ms()));
        }
        self.wake_at = blocking.await_change(&mut node.below(), tools, run.observers, retry.after_ms);
        State::Blocked
    }

    fn await_change(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, is_due: bool) -> State {
        match self.blocking.as_mut().and_then(|blocking| blocking.wakeup(&mut node.below(), tools, is_due)) {
            None => State::Blocked,
            Some(Wakeup::AttemptAt(at)) => self.due_at(at),
            Some(Wakeup::TimedOut) => self.end_with_null(node),
        }
    }

    /// Dissolves a group, unless its failure is final for all commands.
    fn after_failure_of_group(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        run: &Run,
        failure: Failure,
    ) -> State {
        record_situation("a group of commands fails", || true);
        // These failures may concern only one command. The others must neither wait nor get its error.
        if matches!(failure, Failure::Conflict | Failure::Reserved(_) | Failure::Refused(_)) {
            node.below().stats_mut().span_retries += 1;
            self.wake_at = node.below().now.monotonic;
            return State::Dissolved;
        }
        match self.after_failure(node, tools, run, failure) {
            State::Ended => State::Ended,
            _ => State::Dissolved,
        }
    }

    /// Prepares the next attempt, unless the failure is final.
    fn after_failure(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        run: &Run,
        failure: Failure,
    ) -> State {
        let only_reads = run.programs.iter().all(Program::only_reads);
        let effect = if only_reads { Effect::None } else { Effect::Possible };
        if !may_send_again(delivery_of(&failure), effect) {
            return self.end(node, OperationReply::Outage(&error_reply(&UNKNOWN)));
        }

        run.carrier.attempt.participants().for_each(|(_, slots)| self.locks.record_slots(slots));
        match failure {
            Failure::Reserved(peer) if self.may_yield() => self.give_way(&mut node.below(), tools, run, peer),
            Failure::Conflict | Failure::Reserved(_) => self.after_conflict(&mut node.below(), tools, run),
            Failure::Temporary(error) => self.after_temporary_failure(node, tools, run, &error),
            Failure::Refused(error) => self.after_refusal(node, run, &error),
            Failure::WatchBroken => self.end_with_null(node),
            // The attempt only reads, so it can run again even if it was committed.
            Failure::Unknown | Failure::RepliesLost => {
                node.below().stats_mut().span_retries += 1;
                self.retry_later(node, run.began_at, UNKNOWN.as_bytes())
            }
        }
    }

    /// A client that has waited does not yield, because it has its own position among the blocked ones.
    fn may_yield(&self) -> bool {
        !self.operations[0].has_waited && self.locks.may_yield()
    }

    /// Lets the blocked client go first for which `peer` has reserved a slot. The next attempt follows then.
    fn give_way(&mut self, below: &mut Below<'_>, tools: &mut Tools, run: &Run, peer: Peer) -> State {
        below.stats_mut().span_retries += 1;
        self.locks.record_yield();
        let slots = run.carrier.attempt.participants().find(|(other, _)| *other == peer);
        let verb = Verb::Yield(slots.map(|(_, slots)| slots.clone()).unwrap_or_default());
        let message = Message { id: run.carrier.attempt.id(), verb };
        State::Errand(Errand::give_way(below, tools, self.owner(), peer, &message))
    }

    /// The next attempt begins at once, and waits for its locks. A run also reports a wrong guess, or a
    /// script that needs all slots, as a conflict.
    fn after_conflict(&mut self, below: &mut Below<'_>, tools: &mut Tools, run: &Run) -> State {
        below.stats_mut().span_retries += 1;
        self.locks.record_conflict(&run.slots);
        for &site in run.programs.iter().flat_map(Program::wrong_guesses) {
            self.precautions.stop_guessing(site, &mut tools.interpreters.habits);
        }
        self.due_at(below.now.monotonic)
    }

    /// The next attempt begins after a pause, unless this node has caused the failure itself.
    fn after_temporary_failure(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        run: &Run,
        error: &CodedError,
    ) -> State {
        let below = &mut node.below();
        let now = below.now.monotonic;
        below.stats_mut().span_retries += 1;
        // A long computation may have kept this node silent for so long that the participants gave up.
        // The next attempt asks them for more time, which older releases do not allow.
        let asks_for_more_time = all_keep_order(below.base) && self.precautions.expect_stall(run.stall_ms);
        if asks_for_more_time {
            self.retries.record_own_failure(now);
            return self.due_at(now);
        }
        // The position of this client in the queue would keep elements from the other clients.
        self.leave_queues(below, tools);
        self.retry_later(node, run.began_at, error)
    }

    /// A refusal is usually final. A command that needs partners gets an attempt that plans for them.
    /// If one script is refused, the other scripts of its attempt run again.
    /// A script that lacks memory runs again too, and finds a full server.
    fn after_refusal(&mut self, node: &mut dyn Surroundings, run: &Run, error: &CodedError) -> State {
        if error.code() == ErrorCode::NeedsPartners && self.precautions.expect_partners() {
            node.below().stats_mut().span_retries += 1;
            return self.due_at(node.below().now.monotonic);
        }
        let Some(index) = run.running_script() else {
            self.operations.iter().for_each(|operation| refuse(node, operation, error));
            return State::Ended;
        };
        let client = self.operations[index].client;
        match error.code() {
            ErrorCode::OutOfMemory if self.precautions.expect_out_of_memory(client) => {}
            code if index > 0 && needs_own_commit(code) => {
                self.operations
                    .drain(index..)
                    .rev()
                    .for_each(|operation| self.queued_scripts.push_front(operation));
            }
            _ => refuse(node, &self.operations.remove(index), error),
        }
        self.due_at(node.below().now.monotonic)
    }

    /// Pauses after a temporary failure of an attempt that began at `began_at`. If the failures have lasted
    /// too long, the operations get the error with this text instead.
    fn retry_later(&mut self, node: &mut dyn Surroundings, began_at: Monotonic, text: &[u8]) -> State {
        let now = node.below().now.monotonic;
        let mut limit_ms = failover_ms(&node.below());
        if let Some(blocking) = &self.blocking {
            record_blocked(node, &self.operations[0]);
            // Its client expects to wait, so the command outlasts even a slow failover.
            if !blocking.has_timed_out(now) {
                limit_ms = limit_ms.max(FAILOVER_MS);
            }
        }
        if let Some(at) = self.retries.record_failure(now, began_at, limit_ms) {
            return self.due_at(at);
        }
        node.below().stats_mut().forwarding_errors += self.operations.len() as u64;
        self.end(node, OperationReply::Outage(&[b"-", text, b"\r\n"].concat()))
    }

    /// Cleans up after the last reply, and continues with the queued scripts if there are any.
    fn take_queued_scripts(&mut self, below: &mut Below<'_>, tools: &mut Tools) -> State {
        self.leave_queues(below, tools);
        if self.queued_scripts.is_empty() {
            return State::Ended;
        }
        self.operations = self.queued_scripts.drain(..self.queued_scripts.len().min(SCRIPTS_MAX)).collect();
        // `retries` stays, because these scripts have waited for the same failed node.
        self.forget_attempts();
        self.began_at = below.now.monotonic;
        self.due_at(self.began_at)
    }

    /// Makes the next attempt as optimistic as a first one.
    fn forget_attempts(&mut self) {
        self.locks = LockHistory::default();
        self.precautions = Precautions::default();
        self.libraries = None;
    }

    fn leave_queues(&mut self, below: &mut Below<'_>, tools: &mut Tools) {
        if let Some(blocking) = &mut self.blocking {
            blocking.leave_queues(below, tools);
        }
    }

    /// The reply for a timeout, or for EXEC after a change of a watched key.
    fn end_with_null(&self, node: &mut dyn Surroundings) -> State {
        let is_resp3 = self.operations[0].session(node.below().base).is_some_and(|session| session.is_resp3);
        self.end(node, OperationReply::Usual(if is_resp3 { b"_\r\n" } else { b"*-1\r\n" }))
    }

    fn end(&self, node: &mut dyn Surroundings, reply: OperationReply<'_>) -> State {
        self.operations.iter().for_each(|operation| answer(node, operation, reply, &[]));
        State::Ended
    }

    fn due_at(&mut self, at: Monotonic) -> State {
        self.wake_at = at;
        State::Due
    }

    /// The name under which the connections keep the replies for this job.
    fn owner(&self) -> Owner {
        Owner::Job(self.number)
    }
}

/// Describes an attempt for [`LockPlan::choose`]. `programs` has one element for each operation, and is not
/// empty.
fn workload_of(
    tools: &mut Tools,
    operations: &[Operation],
    programs: &[Program],
    mut slots: SlotRanges,
) -> Workload {
    let operation = &operations[0];
    // The keys that a transaction watches must not change between their check and the commit.
    slots.extend(operation.watched_slot);
    if operation.is_transaction()
        && let Some(watch) = tools.watches.of(operation.client)
    {
        slots.add(&watch.slots);
    }
    let kind = match programs {
        _ if operation.is_transaction() => WorkloadKind::Other,
        [only] if only.is_one_script() => WorkloadKind::OneScript,
        [only] if only.only_reads() && !only.has_scripts() => WorkloadKind::OneRead,
        _ => WorkloadKind::Other,
    };
    let requests = operations.iter().flat_map(|operation| &operation.requests);
    let size_bytes = requests.map(|(_, words)| words.size_bytes()).sum();
    Workload { kind, slots, may_block: programs[0].wait().is_some(), size_bytes }
}

/// Whether a refused script can succeed if it does not share its attempt with earlier scripts. The limits of
/// time and size are meant for one script, and blocked clients must be served between two scripts.
fn needs_own_commit(refusal: ErrorCode) -> bool {
    matches!(refusal, ErrorCode::SpanTooSlow | ErrorCode::SpanTooLarge | ErrorCode::ServeFirst)
}

/// Answers an operation of which nothing was applied.
fn refuse(node: &mut dyn Surroundings, operation: &Operation, error: &CodedError) {
    let is_discarded =
        operation.is_transaction() && matches!(error.code(), ErrorCode::NoPerm | ErrorCode::OutOfMemory);
    let start: &[u8] = if is_discarded { b"-EXECABORT Transaction discarded because of: " } else { b"-" };
    node.below().stats_mut().forwarding_errors += 1;
    let reply = [start, error, b"\r\n"].concat();
    let reply =
        if error.is_outage() { OperationReply::Outage(&reply) } else { OperationReply::Usual(&reply) };
    answer(node, operation, reply, &[]);
}
