//! The coordinator of transactions across shards. `docs/development/spanning.md` has the protocol.
//!
//! ```text
//!  forwarding port ─▶ Order ─▶ Job: attempts, waits ─▶ Run: Program + Attempt ─▶ Links ─▶ SPAN at the participants
//!                                                               └─ Script
//!  records without a coordinator ─▶ Recovery ──────────────────────────────────▶ Links
//! ```
//!
//! Each node of a cluster has this part, because a participant needs the links for its recoveries.

mod job;
mod links;
mod program;
mod recoveries;
mod run;
mod script;
mod watches;

use crate::base::{Base, Below};
use crate::cluster::{Forwarding, Order, SpanInput};
use crate::scripts::killed_error;
use job::Job;
use links::{Links, Owner};
use recoveries::Recoveries;
use script::Interpreters;
use shoal_cluster::ClusterView;
use shoal_protocol::{Command, ErrorReply, Request};
use shoal_server_core::info::Lines;
use shoal_server_core::{ClientCore, Handle, Identity};
use shoal_spanning::{Failure, Peer, SlotCommand, SpanId};
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet};
use watches::Watches;

/// The node, as the coordinator needs it.
pub(crate) trait Surroundings {
    fn below(&mut self) -> Below<'_>;
    fn forwarding(&mut self) -> Option<(&mut Forwarding, Below<'_>)>;
    /// Runs a command without keys for the client of an order. Returns its reply.
    fn run_here(&mut self, order: &Order, command: &'static Command, step: &SlotCommand) -> Vec<u8>;
}

/// The parts that all jobs use.
struct Tools {
    links: Links,
    interpreters: Interpreters,
    watches: Watches,
    last_id: SpanId,
}

/// A client has at most one job. It ends with its client, or as soon as its commit allows.
pub(crate) struct Spanning {
    jobs: BTreeMap<u64, Job>,
    last_job: u64,
    timers: BTreeSet<(Monotonic, u64)>,
    recoveries: Recoveries,
    tools: Tools,
}

impl Spanning {
    /// `process` must be a random number.
    pub fn new(process: u64) -> Self {
        let tools = Tools {
            links: Links::default(),
            interpreters: Interpreters::default(),
            watches: Watches::default(),
            last_id: SpanId { process, number: 0 },
        };
        Self {
            jobs: BTreeMap::new(),
            last_job: 0,
            timers: BTreeSet::new(),
            recoveries: Recoveries::default(),
            tools,
        }
    }

    #[inline]
    pub fn has_work(&self) -> bool {
        self.tools.links.has_news()
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.timers.first().map(|&(at, _)| at)
    }

    /// Begins new jobs, and continues those with replies or a timeout.
    pub fn work(&mut self, node: &mut dyn Surroundings) {
        let mut due = self.tools.links.take_news();
        let inputs = node.forwarding().map(|(forwarding, below)| forwarding.take_span_inputs(below.core()));
        for input in inputs.into_iter().flatten() {
            due.extend(self.take_input(&mut node.below(), input).map(Owner::Job));
        }
        let now = node.below().now.monotonic;
        due.extend(self.timers.iter().take_while(|&&(at, _)| at <= now).map(|&(_, job)| Owner::Job(job)));
        for owner in due {
            match owner {
                Owner::Job(number) => self.advance(node, number),
                Owner::Recovery(id) => self.recoveries.advance(&mut node.below(), &mut self.tools.links, id),
            }
        }
    }

    /// Ends silent branches, and looks after the records that they leave.
    pub fn tick(&mut self, below: &mut Below<'_>) {
        if !below.dataset().spans.is_idle() {
            let now = below.now.monotonic;
            below.dataset_mut().spans.tick(now);
        }
        self.recoveries.tick(below, &mut self.tools.links);
        self.tools.links.tick(below);
        self.tools.interpreters.tick();
    }

    /// Undoes the scripts, or the functions, that have run for this time. Returns their number.
    pub fn kill_scripts(&mut self, now: Monotonic, threshold_ms: u64, is_function: bool) -> usize {
        let runs = self.jobs.values_mut().filter_map(Job::running);
        let slow = runs.filter(|run| now.ms_since(run.began_at) >= threshold_ms);
        slow.filter(|run| run.program.script_name().is_some_and(|name| name.is_function() == is_function))
            .map(|run| run.attempt.abort(Failure::Refused(killed_error(is_function).into())))
            .count()
    }

    /// The number of clients that wait for data of several slots.
    pub fn blocked_clients(&self) -> usize {
        self.jobs.values().filter(|job| job.has_waited()).count()
    }

    pub fn link_opened(&mut self, below: &mut Below<'_>, ticket: u64, identity: Identity) -> Option<Handle> {
        self.tools.links.opened(below, ticket, identity)
    }

    pub fn link_failed(&mut self, ticket: u64) {
        self.tools.links.lose(ticket);
    }

    pub fn link_input(&mut self, below: &mut Below<'_>, ticket: u64, bytes: &[u8]) {
        self.tools.links.input(below, ticket, bytes);
    }

    /// Handles the end of any connection.
    pub fn link_ended(&mut self, handle: Handle) {
        self.tools.links.ended(handle);
    }

    /// Returns the job that must continue.
    fn take_input(&mut self, below: &mut Below<'_>, input: SpanInput) -> Option<u64> {
        match input {
            SpanInput::Order(order) => {
                self.last_job += 1;
                self.jobs.insert(self.last_job, Job::new(below.now.monotonic, self.last_job, *order));
                Some(self.last_job)
            }
            SpanInput::Unwatch(client) => {
                self.tools.watches.end(below, &mut self.tools.links, client);
                None
            }
            SpanInput::WatchChecked(client, reply) => self
                .jobs
                .iter_mut()
                .find_map(|(number, job)| job.take_watch_reply(client, &reply).then_some(*number)),
        }
    }

    fn advance(&mut self, node: &mut dyn Surroundings, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        self.timers.remove(&(job.wake_at(), number));
        if job.advance(node, &mut self.tools) {
            self.timers.insert((job.wake_at(), number));
        } else {
            self.jobs.remove(&number);
        }
    }
}

pub(crate) fn info(base: &Base, lines: &mut Lines) {
    let spans = &base.dataset().spans;
    lines.field("span_commits", base.stats().span_commits);
    lines.field("span_retries", base.stats().span_retries);
    lines.field("span_locked_slots", spans.locked().len());
    lines.field("span_prepared", spans.ledger().prepared().count());
    lines.field("span_decisions", spans.ledger().decided().count());
}

/// Finds the command of a step. Plans and effects use the usual names, also if `rename-command` hides them from clients.
pub(crate) fn find_command(core: &ClientCore, request: &Request<'_>) -> Option<&'static Command> {
    core.names.find(request).ok().or_else(|| {
        let command = Command::lookup(request.argument(0))?;
        let command = command.subcommand(request.argument(1)).unwrap_or(command);
        let count = usize::from(command.arity.unsigned_abs());
        (request.len() == count || command.arity < 0 && request.len() > count).then_some(command)
    })
}

fn owner_of(view: Option<&ClusterView>, slot: u16) -> Option<Peer> {
    let view = view?;
    Some(Peer(*view.node(view.owners.get(slot)?)?.id.as_bytes()))
}

/// The first slot of each primary, in their order.
fn first_slots(view: Option<&ClusterView>) -> Vec<u16> {
    let mut slots: Vec<u16> =
        view.iter().flat_map(|view| &view.nodes).filter_map(|node| node.slots.iter().next()).collect();
    slots.sort_unstable();
    slots
}

pub(crate) fn error_reply(error: &ErrorReply) -> Vec<u8> {
    [b"-", error.as_bytes(), b"\r\n"].concat()
}
