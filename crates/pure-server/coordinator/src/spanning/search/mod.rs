//! Runs a search command for all shards. See `docs/development/search.md`.
//!
//! ```text
//!  query:   (exchange) ─▶ sweep ─▶ join ─▶ sweep ─▶ join        list:  exchange
//!  change:  exchange ─▶ (sweep that deletes) ─▶ the owner of the first slot decides ─▶ spread
//! ```
//!
//! Each primary has a *catalogue* with the definitions of the indexes. An *exchange* makes the catalogues of
//! the primaries equal. A *sweep* asks the owners of all slots, and a *join* merges their answers. The plan
//! of a query can then have another question, which needs another sweep.
//!
//! A *change*, such as FT.CREATE, is decided by one node: the owner of the first slot, which this file calls
//! the *leader*. Its new records are then *spread* to the other primaries. If a change deletes the documents
//! of an index, a sweep *purges* them first.

mod comparisons;
mod exchange;
mod messages;
pub(super) mod nested;
mod orphans;
mod shard_answers;
mod touches;

pub use super::sweep::Share;
pub(super) use comparisons::Comparisons;
pub use messages::{Coverage, PURGED, UNFINISHED, read_question, take_subject};
pub use orphans::ENDED_SEARCHERS_MAX;
pub(super) use orphans::Orphans;

use super::calls::{CallContext, Calls, is_passing};
use super::carrier::failover_ms;
use super::links::Owner;
use super::{Tools, error_reply};
use crate::forwarding::Operation;
use crate::surroundings::{Base, Below};
use exchange::{Exchange, primaries, records_in};
use messages::Ask;
use orphans::Permit;
use shard_answers::ShardAnswers;
use shoal_protocol::scanner::elements;
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::{
    Arguments, Command, ErrorCode, ErrorReply, Outcome, OutputBuffer, Reply, Request, block_bytes,
};
use shoal_query::{Answer, Kind, Plan, TIMEOUT_ERROR};
use shoal_search::{
    Asker, Catalogue, DatabaseIndexes, OTHER_INDEX, Reach, Role, cursor_prefixes, read_cursor, shard, upkeep,
};
use shoal_server_core::Session;
use shoal_spanning::ALIVE_MS;
use shoal_spanning::gather::{Gaps, Gather, GatherError, Retries};
use shoal_spanning::plans::uses_indexes;
use shoal_state_machine::{Monotonic, Now};
use shoal_store::account::Booking;
use shoal_store::long_read::{Job, Pending};
use std::sync::Arc;

/// Another thread joins answers of more bytes, or with more work.
const JOINED_HERE_BYTES: usize = 64 * 1024;
const JOINED_HERE_NS: usize = 1_000_000;
/// The time by which an answer may be later than TIMEOUT.
const TRAVEL_MS: u64 = 1000;
/// After this time, a query keeps its TEMPORARY index alive, and checks whether its client has left.
const SHORT_QUERY_MS: u64 = 200;

/// The text is that of Redis.
const FORBIDDEN: ErrorReply =
    ErrorReply::new("NOPERM User does not have the required permissions to query the index");
const SHARD_MISSING: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN A shard has not answered the search command. Its primary has failed, is paused or refuses the login of this node, or a slot is half open",
);
const SHARD_REFUSES: &str = "CLUSTERDOWN A shard refuses the search command: {}";
const STRANGE_REPLY: ErrorReply = ErrorReply::new("ERR Search needs this release of Shoal on all primaries");
const UNKNOWN: ErrorReply = ErrorReply::new(
    "ERR The outcome is unknown, because a node failed during the change. Check it with FT._LIST or FT.INFO",
);

pub(super) struct Search {
    owner: Owner,
    role: Role,
    database: usize,
    is_resp3: bool,
    began_at: Monotonic,
    retries: Retries,
    /// The digest of the index that the plan knows, or whose documents are deleted.
    digest: u64,
    phase: Phase,
    /// Accounts for the memory of the answers and the reply. They are not data, so they must cause no
    /// eviction.
    memory: Arc<Booking>,
    /// Lets a long query continue after its client has closed its side. [`Orphans`] limits such queries.
    permit: Option<Permit>,
}

enum Phase {
    New,
    /// An exchange begins after the pause.
    Pausing,
    Exchanging(Exchange),
    Asking(ShardAnswers, Box<Plan>),
    Joining(Pending<Joined>),
    Purging(ShardAnswers, Exchange),
    Changing(Calls<()>, Exchange),
    Spreading(Exchange, Vec<u8>),
    Ended(Vec<u8>),
}

enum Joined {
    Unfinished(Box<Plan>),
    Reply(Vec<u8>),
}

enum Failure {
    /// A shard has another definition of the index, or a change has failed for now. An exchange must follow.
    OtherDefinition,
    Reply(Vec<u8>),
}

/// Checks the permissions for a search command.
///
/// # Errors
/// The user of the client lacks permissions on the keys of the index.
pub fn check_reach(
    base: &dyn Base,
    session: &Session,
    catalogue: &Catalogue,
    command: &Command,
    request: Request<'_>,
) -> Outcome {
    if base.core().is_unrestricted(session) {
        return Ok(());
    }
    let arguments = Arguments::of(command, request);
    let mut reach = Reach::of(catalogue, command.id, arguments)?;
    if matches!(Role::of(command), Some(Role::Cursor)) {
        reach.prefixes.extend(
            cursor_prefixes(base.keys().database(session.database), catalogue, arguments).unwrap_or_default(),
        );
    }
    base.core()
        .allows_prefixes(
            session,
            (Reach::usual_form(command.id).row(), &request),
            &reach.prefixes,
            reach.deletes,
        )
        .then_some(())
        .ok_or(FORBIDDEN)
}

/// Whether this node cannot run a search command alone.
pub fn needs_all_shards(base: &dyn Base, command: &Command) -> bool {
    if base.view().is_none() || !uses_indexes(command) {
        return false;
    }
    // New primaries must get a change too.
    matches!(Role::of(command), Some(Role::Change)) || !base.has_all_keys()
}

impl Search {
    pub fn new(below: &Below<'_>, owner: Owner, operation: &Operation) -> Option<Self> {
        let role = Role::of(operation.requests[0].0)?;
        let &Session { database, is_resp3, .. } = operation.session(below.base)?;
        let began_at = below.now.monotonic;
        let retries = Retries::default();
        let memory = below.keys().view_memory().book(0).into();
        Some(Self {
            owner,
            role,
            database,
            is_resp3,
            began_at,
            retries,
            digest: 0,
            phase: Phase::New,
            memory,
            permit: None,
        })
    }

    pub fn wake_at(&self, now: Monotonic) -> Monotonic {
        let pause_end = match &self.phase {
            Phase::Pausing => self.retries.next_at(),
            Phase::Asking(shards, _) | Phase::Purging(shards, _) => shards.sweep.gather.retry_at(),
            Phase::Joining(_) => Some(now.plus_ms(1)),
            _ => None,
        };
        pause_end.unwrap_or(now.plus_ms(ALIVE_MS))
    }

    /// Returns the reply for the client at the end.
    pub fn advance(
        &mut self,
        below: &mut Below<'_>,
        tools: &mut Tools,
        operation: &Operation,
    ) -> Option<Vec<u8>> {
        let context =
            &mut CallContext { below, links: &mut tools.links, owner: self.owner, database: self.database };
        loop {
            let admitted = self.follow_long_query(context.below, &tools.orphans, operation);
            let failure =
                match admitted.map_err(Failure::from).and_then(|()| self.has_waited(context, operation)) {
                    Ok(false) => return None,
                    Ok(true) => match self.next_phase(context, operation) {
                        Ok(Phase::Ended(reply)) => return Some(reply),
                        Ok(phase) => {
                            self.phase = phase;
                            continue;
                        }
                        Err(error) => error.into(),
                    },
                    Err(failure) => failure,
                };
            match &mut std::mem::replace(&mut self.phase, Phase::Pausing) {
                Phase::Asking(shards, _) | Phase::Purging(shards, _) => shards.sweep.cancel(context),
                Phase::Exchanging(exchange) => exchange.cancel(context),
                _ => {}
            }
            if let Failure::Reply(reply) = failure {
                return Some(reply);
            }
        }
    }

    /// Keeps a TEMPORARY index alive, and asks for a permit if the client has closed its side.
    fn follow_long_query(
        &mut self,
        below: &mut Below<'_>,
        orphans: &Orphans,
        operation: &Operation,
    ) -> Outcome {
        if !matches!(self.phase, Phase::Asking(..))
            || below.now.monotonic.ms_since(self.began_at) <= SHORT_QUERY_MS
        {
            return Ok(());
        }
        let keys = &mut below.base.keys_and_options().0;
        upkeep::keep_alive(keys, self.database, index_of(operation), below.now);
        if self.permit.is_none()
            && operation.session(below.base).is_some_and(|session| session.has_ended_input)
        {
            self.permit = Some(orphans.admit()?);
        }
        Ok(())
    }

    /// Takes the replies that have arrived. Returns true if the present phase is complete.
    fn has_waited(
        &mut self,
        context: &mut CallContext<'_, '_>,
        operation: &Operation,
    ) -> Result<bool, Failure> {
        match &mut self.phase {
            // A change that has begun continues without its client.
            Phase::Purging(shards, _) => shards.advance(context),
            Phase::Spreading(exchange, _) => Ok(exchange.advance(context)),
            Phase::Changing(calls, _) => match calls.next(context) {
                Some(((), reply)) => self.spread(context, &reply.ok_or(UNKNOWN)?),
                None => Ok(false),
            },
            _ if operation.session(context.below.base).is_none() => Err(Failure::Reply(Vec::new())),
            Phase::New | Phase::Ended(_) => Ok(true),
            Phase::Pausing => {
                Ok(self.retries.is_due(context.below.now.monotonic, failover_ms(context.below))?)
            }
            Phase::Exchanging(exchange) => Ok(exchange.advance(context)),
            Phase::Asking(shards, _) => shards.advance(context).inspect(|_| {
                self.memory.raise_to(shards.answers.iter().map(|answer| block_bytes(answer.len())).sum());
            }),
            Phase::Joining(pending) => Ok(pending.is_ready()),
        }
    }

    fn next_phase(
        &mut self,
        context: &mut CallContext<'_, '_>,
        operation: &Operation,
    ) -> Result<Phase, ErrorReply> {
        Ok(match std::mem::replace(&mut self.phase, Phase::Pausing) {
            // The catalogue of this node can be outdated, so an error is final only after an exchange.
            Phase::New if !needs_exchange(self.role) => {
                let catalogue = DatabaseIndexes::catalogue_of(context.below.keys().database(self.database));
                self.read(context.below, operation, &catalogue).unwrap_or(Phase::Pausing)
            }
            Phase::New | Phase::Changing(..) => Phase::Pausing,
            Phase::Pausing if matches!(self.role, Role::Change) => {
                Phase::Exchanging(Exchange::before_change(context, &primaries(context.below.base)))
            }
            Phase::Pausing => Phase::Exchanging(Exchange::begin(context, &primaries(context.below.base))),
            Phase::Exchanging(mut exchange) => {
                self.retries.refusal = exchange.refusal.take();
                match (self.role, &self.retries.refusal) {
                    (Role::Change, Some(refusal)) if !is_passing(refusal) => return Err(refusal_of(refusal)),
                    _ if !exchange.has_source => Phase::Pausing,
                    (Role::Change, _) if exchange.lacks_shard => Phase::Pausing,
                    (Role::Change, _) => self.begin_change(context, operation, exchange)?,
                    _ => self.read(context.below, operation, &exchange.take_catalogue())?,
                }
            }
            Phase::Asking(shards, mut plan) => {
                if shards.sweep.gather.has_gap() {
                    plan.warn("A shard has not answered, so the result is partial");
                }
                self.join(context.below, plan, Some(shards.answers))
            }
            Phase::Joining(pending) => match pending.take().ok_or(STRANGE_REPLY)? {
                Joined::Unfinished(plan) => self.ask(context.below, operation, plan),
                Joined::Reply(reply) => Phase::Ended(reply),
            },
            Phase::Purging(_, exchange) => ask_leader(context, operation, exchange, Some(self.digest)),
            Phase::Spreading(_, reply) | Phase::Ended(reply) => Phase::Ended(reply),
        })
    }

    /// Begins a query, or answers a command that only lists the catalogue.
    fn read(
        &mut self,
        below: &mut Below<'_>,
        operation: &Operation,
        catalogue: &Catalogue,
    ) -> Result<Phase, ErrorReply> {
        let (command, request) = checked_request(below.base, operation, catalogue)?;
        let arguments = Arguments::of(command, request);
        let mut plan = None;
        let asker = asker(below, below.now, self.database, self.is_resp3);
        let reply = written(self.is_resp3, |reply| {
            plan = match self.role {
                Role::Query(kind) => Some(asker.plan(catalogue, kind, arguments)?),
                Role::Cursor => {
                    read_cursor(&asker.cursors, catalogue, arguments, asker.now.monotonic, reply)?
                }
                _ => return catalogue.list(command.id, index_of(operation), reply),
            };
            Ok(())
        })?;
        let Some(plan) = plan else { return Ok(Phase::Ended(reply)) };
        self.digest = catalogue.subject(&plan.subject().name)?.1;
        Ok(self.ask(below, operation, Box::new(plan)))
    }

    fn ask(&self, below: &mut Below<'_>, operation: &Operation, plan: Box<Plan>) -> Phase {
        let Some(question) = plan.question() else { return self.join(below, plan, None) };
        let ask = Ask {
            timeout_ms: plan.timeout_ms(),
            awaits_scan: self.role.needs_all_documents() || matches!(self.role, Role::Cursor),
            question: &question.encode(),
        };
        // The shards check an alias too, but a cursor stays with its index.
        let name = if matches!(self.role, Role::Cursor) { &plan.subject().name } else { index_of(operation) };
        let head = messages::head(name, self.digest, Some(ask));
        let timeout_ms = plan.timeout_ms();
        let gaps = if below.options().search.allows_partial { Gaps::Allowed } else { Gaps::Refused };
        // Only the default limit lets a query wait for a failover or for the initial indexing.
        let deadline =
            plan.has_own_timeout().then(|| below.now.monotonic.plus_ms(timeout_ms).plus_ms(TRAVEL_MS));
        Phase::Asking(ShardAnswers::new(head, Some(timeout_ms), Gather::new(gaps, deadline)), plan)
    }

    fn join(&self, below: &mut Below<'_>, mut plan: Box<Plan>, answers: Option<Vec<Vec<u8>>>) -> Phase {
        let is_resp3 = self.is_resp3;
        let elapsed_us = below.now.monotonic.since(self.began_at).as_micros() as u64;
        let is_small = answers.iter().flatten().map(Vec::len).sum::<usize>() <= JOINED_HERE_BYTES
            && plan.own_work_ns() <= JOINED_HERE_NS;
        let memory = self.memory.clone();
        let join = move || {
            if let Some(answers) = answers {
                plan.take(
                    answers
                        .into_iter()
                        .map(|bytes| Answer::decode(&bytes))
                        .collect::<Option<_>>()
                        .ok_or(STRANGE_REPLY)?,
                )?;
            }
            if plan.question().is_some() {
                return Ok(Joined::Unfinished(plan));
            }
            let reply = written(is_resp3, |reply| plan.finish(elapsed_us, reply))?;
            memory.raise_to(block_bytes(reply.capacity()));
            Ok(Joined::Reply(reply))
        };
        let (job, pending) = Job::new(|_| join().unwrap_or_else(|error| Joined::Reply(error_reply(&error))));
        if is_small {
            job.run(|| 0);
        } else {
            below.host.run_aside(job);
        }
        Phase::Joining(pending)
    }

    fn begin_change(
        &mut self,
        context: &mut CallContext<'_, '_>,
        operation: &Operation,
        mut exchange: Exchange,
    ) -> Result<Phase, ErrorReply> {
        let catalogue = exchange.take_catalogue();
        let (command, request) = checked_request(context.below.base, operation, &catalogue)?;
        let digest = catalogue.subject(request.argument(1)).map_or(0, |(_, digest)| digest);
        if ![0, digest].contains(&self.digest) {
            return Err(OTHER_INDEX);
        }
        if !catalogue.purges(command.id, Arguments::of(command, request)) {
            return Ok(ask_leader(context, operation, exchange, None));
        }
        self.digest = digest;
        let head = messages::head(request.argument(1), digest, None);
        Ok(Phase::Purging(ShardAnswers::new(head, None, Gather::new(Gaps::Refused, None)), exchange))
    }

    /// Takes the reply to CHANGE. Returns true if no node needs its records.
    fn spread(&mut self, context: &mut CallContext<'_, '_>, reply: &[u8]) -> Result<bool, Failure> {
        let phase = std::mem::replace(&mut self.phase, Phase::Pausing);
        let failure = || if is_passing(reply) { Failure::OtherDefinition } else { Failure::of_shard(reply) };
        let Phase::Changing(_, mut exchange) = phase else { return Err(failure()) };
        let [own, records] = elements(reply).unwrap_or_default()[..] else { return Err(failure()) };
        exchange.spread(context, &records_in(records).ok_or(STRANGE_REPLY)?);
        let has_ended = exchange.advance(context);
        self.phase = Phase::Spreading(exchange, own.to_vec());
        Ok(has_ended)
    }
}

fn asker(below: &mut Below<'_>, now: Now, database: usize, is_resp3: bool) -> Asker {
    let seed = below.rng().next_u64();
    let (mut keys, options) = below.keys_and_options();
    let cursors =
        keys.with_indexes(database, |indexes: &mut DatabaseIndexes, _, _| indexes.cursors().clone());
    Asker {
        settings: options.search,
        is_resp3,
        is_alone: false,
        seed,
        now,
        cursors: cursors.charged_to(keys.view_memory()),
    }
}

/// Whether the catalogues must be exchanged first.
/// During a query, the shards compare the definition of the index, but not the dictionaries.
fn needs_exchange(role: Role) -> bool {
    matches!(
        role,
        Role::List | Role::Change | Role::Query(Kind::SpellCheck | Kind::Explain | Kind::ExplainCli)
    )
}

fn index_of(operation: &Operation) -> &[u8] {
    let (command, words) = &operation.requests[0];
    Arguments::of(command, words.request()).peek().unwrap_or_default()
}

/// `purged` is the digest of the index whose documents were deleted.
fn ask_leader(
    context: &mut CallContext<'_, '_>,
    operation: &Operation,
    exchange: Exchange,
    purged: Option<u64>,
) -> Phase {
    let view = context.below.view().map(|view| &**view);
    let Some(leader) = (0..SLOT_COUNT).find_map(|slot| super::owner_of(view, slot)) else {
        return Phase::Pausing;
    };
    let (command, request) = &operation.requests[0];
    let words =
        [shard::COMMAND, b"CHANGE", command.name.as_bytes()].into_iter().chain(request.iter().skip(1));
    let mut calls = Calls::new();
    calls.send(
        context,
        leader,
        &Vec::from_iter(words.map(Vec::from).chain(purged.map(messages::number))),
        failover_ms(context.below),
        (),
    );
    Phase::Changing(calls, exchange)
}

fn checked_request<'a>(
    base: &dyn Base,
    operation: &'a Operation,
    catalogue: &Catalogue,
) -> Result<(&'static Command, Request<'a>), ErrorReply> {
    let command = operation.requests[0].0;
    let request = operation.requests[0].1.request();
    check_reach(base, operation.session(base).ok_or(FORBIDDEN)?, catalogue, command, request)
        .map(|()| (command, request))
}

fn written(is_resp3: bool, write: impl FnOnce(&mut Reply<'_>) -> Outcome) -> Result<Vec<u8>, ErrorReply> {
    let mut output = OutputBuffer::new();
    write(&mut Reply::new(&mut output, is_resp3)).map(|()| output.to_vec())
}

/// The error for a reply that is not the expected one.
fn refusal_of(reply: &[u8]) -> ErrorReply {
    let text = reply.strip_prefix(b"-").filter(|text| ErrorCode::of(text) != ErrorCode::UnknownCommand);
    text.map_or(STRANGE_REPLY, |text| String::from_utf8_lossy(text.trim_ascii_end()).into_owned().into())
}

impl Failure {
    fn of_shard(reply: &[u8]) -> Self {
        refusal_of(reply).into()
    }
}

impl From<ErrorReply> for Failure {
    fn from(error: ErrorReply) -> Self {
        Self::Reply(error_reply(&error))
    }
}

impl From<GatherError> for Failure {
    fn from(error: GatherError) -> Self {
        match error {
            GatherError::TimedOut => TIMEOUT_ERROR.into(),
            GatherError::Unanswered => SHARD_MISSING.into(),
            GatherError::Refused(refusal) => {
                ErrorReply::with_words(SHARD_REFUSES, &[refusal_of(&refusal).as_bytes()]).into()
            }
        }
    }
}
