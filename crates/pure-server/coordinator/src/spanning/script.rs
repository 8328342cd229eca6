//! A script that the coordinator runs. It waits on its own stack for each command, so each has an interpreter
//! of its own.

use super::guesses::{CallSite, Habits};
use super::libraries::Codes;
use super::program::{Client, Results, Want, next_of};
use super::{Surroundings, error_reply, owner_of};
use crate::forwarding::Operation;
use crate::requests::{has_one_key, selected_by};
use crate::surroundings::Below;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::encoded::integer_reply;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, Command, CommandId, ErrorReply, OutputBuffer, Request, SlotRanges, errors};
use shoal_script::{Interpreter, Invocation, MemoryLimit, Progress, Server, Turn};
use shoal_script_store::{
    Joining, Libraries, NEEDS_MEMORY, NOT_IN_SCRIPTS, ScriptCache, ScriptFlags, ScriptName, check_permission,
    configured_limit, digest_of, log_of_script, parse_digest, take_key_count, unknown_call,
};
use shoal_spanning::plans::{Next, Plan, may_write, uses_all_keys};
use shoal_spanning::{Call, Memory, SlotCommand, StepKind};
use std::collections::BTreeSet;

/// The maximum number of scripts that run at a time. Further ones wait.
const RUNNING_MAX: usize = 64;
/// The number of interpreters that are kept while no script runs.
const SPARE_MAX: usize = 16;
/// The time for which a script runs before other clients have their turn.
const SLICE_US: u64 = 2000;

/// Replaces a reply that the script drops.
const DROPPED: &[u8] = b":0\r\n";
const NO_FUNCTION: ErrorReply = ErrorReply::new("ERR Function not found");
const WRITES_IN_READ_ONLY: ErrorReply =
    ErrorReply::new("ERR Can not execute a script with write flag using *_ro command.");

/// The interpreters of one running script, with what they have compiled.
struct Compiler {
    scripts: ScriptCache,
    libraries: Libraries,
}

#[derive(Default)]
pub(super) struct Interpreters {
    spare: Vec<Compiler>,
    running: usize,
    pub habits: Habits,
}

pub(super) struct Script {
    compiler: Compiler,
    interpreter: Box<Interpreter>,
    name: ScriptName,
    state: State,
}

struct State {
    /// The index of the script in its transaction.
    index: usize,
    database: usize,
    is_read_only: bool,
    /// How the commands of the script are treated if a node is out of memory.
    /// Without flags, its first write decides.
    memory: Option<Memory>,
    /// The command for which the script waits.
    open: Option<Open>,
}

enum Open {
    /// A command on one key, and its reply.
    Single(CallSite, Option<Vec<u8>>),
    /// It has a site if the script drops its reply.
    Planned(Box<Plan>, Option<CallSite>),
}

pub(super) enum Turned {
    Waits(Box<Script>, Want),
    Ended(Vec<u8>),
}

impl Interpreters {
    pub fn are_taken(&self) -> bool {
        self.running >= RUNNING_MAX
    }

    /// Drops one unused interpreter, if there are many. A steady load soon needs them again.
    pub fn tick(&mut self) {
        if self.running == 0 && self.spare.len() > SPARE_MAX {
            self.spare.pop();
        }
    }

    fn put_back(&mut self, compiler: Compiler) {
        self.running -= 1;
        self.spare.push(compiler);
    }
}

impl Script {
    /// # Errors
    /// The reply for a script that cannot begin.
    pub fn begin(
        below: &mut Below<'_>,
        interpreters: &mut Interpreters,
        command: &Command,
        step: &SlotCommand,
        index: usize,
        client: &Client,
    ) -> Result<Box<Self>, ErrorReply> {
        let version = || below.config().reported_redis_version.clone();
        let new = || Compiler { scripts: ScriptCache::new(version()), libraries: Libraries::new(version()) };
        let mut compiler = interpreters.spare.pop().unwrap_or_else(new);
        interpreters.running += 1;
        match compiler.begin(below, command, step, client) {
            Ok((interpreter, name, flags)) => {
                interpreter.scatter_random(|| below.rng().next_u64());
                let is_declared = !flags.contains(ScriptFlags::UNDECLARED);
                let state = State {
                    index,
                    database: step.database,
                    is_read_only: command.flags.contains(Flags::READONLY)
                        || is_declared && flags.contains(ScriptFlags::NO_WRITES),
                    memory: memory_of(flags),
                    open: None,
                };
                Ok(Box::new(Self { compiler, interpreter, name, state }))
            }
            Err(error) => {
                interpreters.put_back(compiler);
                Err(error)
            }
        }
    }

    pub fn name(&self) -> &ScriptName {
        &self.name
    }

    /// See [`Plan::moved_bytes`].
    pub fn moved_bytes(&self) -> u64 {
        if let Some(Open::Planned(plan, _)) = &self.state.open { plan.moved_bytes() } else { 0 }
    }

    pub fn take_replies(&mut self, mut replies: Vec<Vec<u8>>) {
        match &mut self.state.open {
            Some(Open::Single(_, reply)) => *reply = replies.pop(),
            // A script that has paused waits for no replies.
            Some(Open::Planned(plan, _)) if !replies.is_empty() => plan.feed(replies),
            _ => {}
        }
    }

    /// Runs the script until it needs something.
    pub fn run(
        mut self: Box<Self>,
        node: &mut dyn Surroundings,
        interpreters: &mut Interpreters,
        operation: &Operation,
        client: &mut Client,
        locked: &SlotRanges,
        results: &mut Results,
    ) -> Turned {
        let deadline_us = node.below().host.stopwatch_us() + SLICE_US;
        let name = &self.name;
        let state = &mut self.state;
        let habits = &mut interpreters.habits;
        let mut server = Serving {
            node,
            operation,
            client,
            locked,
            results,
            name,
            state,
            habits,
            deadline_us,
            want: Want::Pause,
        };
        if self.interpreter.run(&mut server) == Progress::Waits {
            // A wrong guess may be the reason why the script runs for so long.
            let want = server.want;
            let client = server.client;
            let want = match want {
                Want::Pause if client.guesses.has_unsent() => {
                    Want::Calls { calls: client.guesses.before(Vec::new(), |_| true), is_last: false }
                }
                want => want,
            };
            return Turned::Waits(self, want);
        }
        let mut reply = OutputBuffer::new();
        self.interpreter.finish(|| self.name.text(), &mut reply);
        self.end(interpreters);
        Turned::Ended(reply.to_vec())
    }

    pub fn cancel(mut self: Box<Self>, interpreters: &mut Interpreters) {
        if self.interpreter.cancel() {
            self.end(interpreters);
        } else {
            interpreters.running -= 1;
        }
    }

    fn end(mut self, interpreters: &mut Interpreters) {
        match self.name {
            ScriptName::Script(_) => self.compiler.scripts.put_back(self.interpreter),
            ScriptName::Function(_) => self.compiler.libraries.put_back(self.interpreter),
        }
        interpreters.put_back(self.compiler);
    }
}

impl Compiler {
    fn begin(
        &mut self,
        below: &mut Below<'_>,
        command: &Command,
        step: &SlotCommand,
        client: &Client,
    ) -> Result<(Box<Interpreter>, ScriptName, ScriptFlags), ErrorReply> {
        let mut arguments = Arguments::new(step.words.request(), 1);
        let (name, flags) = self.compile(below, command, arguments.take()?, client.libraries.as_ref())?;
        let key_count = take_key_count(&name, &mut arguments)?;
        let writes = !flags.contains(ScriptFlags::UNDECLARED) && !flags.contains(ScriptFlags::NO_WRITES);
        if client.is_full && memory_of(flags) == Some(Memory::Needed) {
            return Err(NEEDS_MEMORY);
        }
        if writes && command.flags.contains(Flags::READONLY) {
            return Err(WRITES_IN_READ_ONLY);
        }
        let words = arguments.rest();
        let invocation = Invocation {
            keys: words.clone().take(key_count),
            arguments: words.skip(key_count),
            is_resp3: step.is_resp3,
        };
        let limit =
            MemoryLimit { reply_bytes: below.copied_reply_room().bytes, ..configured_limit(below.config()) };
        let begun = match &name {
            ScriptName::Script(digest) => self.scripts.begin(digest, invocation, limit),
            ScriptName::Function(name) => self.libraries.begin(name, invocation, limit),
        };
        Ok((begun.ok_or(errors::NO_SCRIPT)?, name, flags))
    }

    /// Takes a script or the library of a function from the node.
    fn compile(
        &mut self,
        below: &mut Below<'_>,
        command: &Command,
        source: &[u8],
        fetched: Option<&Codes>,
    ) -> Result<(ScriptName, ScriptFlags), ErrorReply> {
        let digest = match command.id {
            CommandId::Eval | CommandId::EvalRo => {
                let digest = digest_of(source);
                below.scripts_mut().add(digest, source, false)?;
                digest
            }
            CommandId::Evalsha | CommandId::EvalshaRo => parse_digest(source).ok_or(errors::NO_SCRIPT)?,
            _ if let Some(codes) = fetched => {
                let is_known = |code: &Vec<u8>| {
                    Libraries::name_in(code).and_then(|name| self.libraries.code(&name)) == Some(code)
                };
                if self.libraries.iter().len() != codes.len() || !codes.iter().all(is_known) {
                    self.libraries.restore(
                        below.host,
                        codes,
                        Joining::Flush,
                        Some(configured_limit(below.base.config())),
                    )?;
                }
                let function = self.libraries.function(source).ok_or(NO_FUNCTION)?;
                return Ok((ScriptName::Function(function.name.clone()), function.flags));
            }
            _ => {
                let shared = below.base.libraries();
                let function = shared.function(source).ok_or(NO_FUNCTION)?;
                let code = shared.code_of(function).ok_or(NO_FUNCTION)?;
                if self.libraries.function(source).and_then(|own| self.libraries.code_of(own)) != Some(code) {
                    let limit = Some(configured_limit(below.base.config()));
                    let codes = [code.to_vec()];
                    // An older library can have a function of the same name.
                    if self.libraries.restore(below.host, &codes, Joining::Replace, limit).is_err() {
                        self.libraries.restore(below.host, &codes, Joining::Flush, limit)?;
                    }
                }
                return Ok((ScriptName::Function(function.name.clone()), function.flags));
            }
        };
        self.scripts.add(digest, below.scripts_mut().use_text(&digest).ok_or(errors::NO_SCRIPT)?, false)?;
        Ok((ScriptName::Script(digest), self.scripts.flags(&digest).ok_or(errors::NO_SCRIPT)?))
    }
}

/// How a script that declares flags is treated if a node is out of memory.
fn memory_of(flags: ScriptFlags) -> Option<Memory> {
    let needs_none = flags.contains(ScriptFlags::ALLOW_OOM) || flags.contains(ScriptFlags::NO_WRITES);
    (!flags.contains(ScriptFlags::UNDECLARED)).then_some(if needs_none {
        Memory::Ignored
    } else {
        Memory::Needed
    })
}

/// Serves a running script.
struct Serving<'a> {
    node: &'a mut dyn Surroundings,
    operation: &'a Operation,
    client: &'a mut Client,
    locked: &'a SlotRanges,
    results: &'a mut Results,
    name: &'a ScriptName,
    state: &'a mut State,
    habits: &'a mut Habits,
    deadline_us: u64,
    want: Want,
}

impl Serving<'_> {
    /// Returns the reply, or `None` if the command needs other nodes.
    fn begin_command(&mut self, asked: &shoal_script::Command) -> Result<Option<Vec<u8>>, ErrorReply> {
        let request = asked.request.as_request();
        let is_resp3 = asked.is_resp3;
        let Below { base, now, .. } = self.node.below();
        let command =
            base.core().names.find(&request).map_err(|(command, _)| unknown_call(command.is_some()))?;
        // Other writes without keys would change only this node.
        let is_for_node =
            command.flags.contains(Flags::WRITE) && command.key_specs.is_empty() && !uses_all_keys(command);
        if command.flags.contains(Flags::NOSCRIPT) || is_for_node {
            return Err(NOT_IN_SCRIPTS);
        }
        self.client.session.database = self.state.database;
        let line = if base.core().is_unrestricted(&self.client.session) {
            Vec::new()
        } else {
            base.core().line_for_log(now, &self.client.session)
        };
        check_permission(
            base.core_mut(),
            now,
            &self.client.session,
            command,
            &request,
            self.state.is_read_only,
            &line,
        )?;
        super::program::check_labelled(base, &self.client.session, command, &request)?;
        if self.state.memory.is_none() && command.flags.contains(Flags::WRITE) {
            let needs_memory = command.flags.contains(Flags::DENYOOM);
            if needs_memory && self.client.is_full {
                return Err(errors::OUT_OF_MEMORY);
            }
            self.state.memory = Some(if needs_memory { Memory::Usual } else { Memory::Ignored });
        }
        let memory = self.state.memory.unwrap_or_default();
        let kind = if self.client.follows_script { StepKind::Pipelined } else { StepKind::Usual };
        let step = SlotCommand { is_resp3, memory, kind, ..SlotCommand::of(self.state.database, request) };
        if let Some(database) = selected_by(base.keys(), command, &request) {
            self.state.database = database;
            return Ok(Some(b"+OK\r\n".to_vec()));
        }
        if command.id == CommandId::Publish {
            self.results.messages.push((self.state.index, step));
            return Ok(Some(integer_reply(base.core().count_receivers(request.argument(1), false) as i64)));
        }
        if matches!(command.id, CommandId::Wait | CommandId::Waitaof) {
            return Ok(Some(super::replica_wait::in_transaction(command, &request)));
        }
        let site = CallSite::new(self.name, command.id, &request);
        let needs_plan = self.client.expects_partners && command.has(Properties::FOLLOWS_LINKS);
        if !needs_plan && has_one_key(command, &request) && shoal_commands::handler(command.id).is_some() {
            self.results.keys.extend(self.operation.is_tracking.then(|| request.argument(1).to_vec()));
            let call = Call { slot: key_slot(request.argument(1)), may_write: may_write(command), step };
            return Ok(self.guess_or_ask(site, call, asked.drops_reply));
        }
        let Some(plan) = Plan::new(command, step.clone()) else {
            return Ok(Some(self.node.run_here(self.operation, self.client.now, command, &step)));
        };
        if self.operation.is_tracking {
            self.results.keys.extend(plan.keys().map(<[u8]>::to_vec));
        }
        self.state.open = Some(Open::Planned(Box::new(plan), asked.drops_reply.then_some(site)));
        Ok(self.continue_command())
    }

    /// Returns the reply with which the script can continue at once.
    fn guess_or_ask(&mut self, site: CallSite, call: Call, drops_reply: bool) -> Option<Vec<u8>> {
        let guess = if drops_reply { None } else { self.habits.probable_reply(site).map(<[u8]>::to_vec) };
        if (drops_reply || guess.is_some()) && self.client.guesses.may_guess(site) {
            self.client.guesses.put_off(site, call, guess.clone());
            return guess.or_else(|| Some(DROPPED.to_vec()));
        }
        self.state.open = Some(Open::Single(site, None));
        self.ask(vec![call]);
        None
    }

    /// Sends calls, after the earlier ones for the same nodes.
    fn ask(&mut self, calls: Vec<Call>) {
        let below = self.node.below();
        let owner = |slot| owner_of(below.view().map(AsRef::as_ref), slot);
        let peers = BTreeSet::from_iter(calls.iter().map(|call| owner(call.slot)));
        let calls = self.client.guesses.before(calls, |slot| peers.contains(&owner(slot)));
        self.want = Want::Calls { calls, is_last: false };
    }

    /// Returns the reply to the open command, or notes what it needs.
    fn continue_command(&mut self) -> Option<Vec<u8>> {
        let reply = match self.state.open.as_mut()? {
            Open::Single(site, reply) => reply.take().inspect(|reply| self.habits.learn(*site, reply))?,
            Open::Planned(plan, _) if plan.keys().next().is_none() && *self.locked != SlotRanges::all() => {
                self.want = Want::AllSlots;
                return None;
            }
            Open::Planned(plan, site) => match (next_of(&mut self.node.below(), self.client, plan), *site) {
                (Next::Calls { calls, is_last: true }, Some(site))
                    if plan.moved_bytes() == 0
                        && calls.iter().all(|call| call.step.kind != StepKind::Scratch)
                        && self.client.guesses.may_guess(site) =>
                {
                    calls.into_iter().for_each(|call| self.client.guesses.put_off(site, call, None));
                    DROPPED.to_vec()
                }
                (Next::Calls { calls, .. }, _) => {
                    self.ask(calls);
                    return None;
                }
                (Next::Reply(reply), _) => reply,
            },
        };
        self.state.open = None;
        Some(reply)
    }
}

impl Server for Serving<'_> {
    fn call(&mut self, asked: &mut shoal_script::Command) -> Turn {
        let reply = match self.state.open {
            Some(_) => self.continue_command(),
            None => self.begin_command(asked).unwrap_or_else(|error| Some(error_reply(&error))),
        };
        let Some(reply) = reply else { return Turn::Again };
        asked.reply.extend(&reply);
        self.pause()
    }

    fn may_run(&mut self, request: &Request<'_>) -> Option<bool> {
        let below = self.node.below();
        let command = below.core().names.find(request).map_or_else(|(command, _)| command, Some)?;
        Some(below.core().find_denial(&self.client.session, command, request).is_none())
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        log_of_script(self.node.below().host, level, text);
    }

    fn clock_seconds(&mut self) -> f64 {
        self.node.below().host.stopwatch_us() as f64 / 1e6
    }

    fn pause(&mut self) -> Turn {
        if self.node.below().host.stopwatch_us() >= self.deadline_us { Turn::Wait } else { Turn::Continue }
    }
}
