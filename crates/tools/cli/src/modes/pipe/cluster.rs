//! `-c --pipe`. Each command goes to the node of its keys.
//!
//! ```text
//!   input ──► commands and transactions ──► some at a time, grouped by node ──► replies
//!                                                ▲                                │
//!                                                └── redirected or not ready yet ─┘
//! ```

use super::super::primaries;
use crate::encoding::piped_commands;
use crate::session::{Complaints, Session};
use crate::text::lossy;
use shoal_client::Client;
use shoal_protocol::request::{Limits, Request, RequestReader};
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_protocol::{Command, CommandId, ErrorCode, keys};
use shoal_routing::{Destination, PAUSE_MS, Policy, Round, Route, Router, SlotMap, Verdict};
use shoal_terminal::exit::{Exit, OrFail, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use std::io::Read;
use std::time::{Duration, Instant};

/// The commands that are sent together have about this size.
const BATCH_BYTES: usize = 256 * 1024;
/// The pipe waits only for the nodes to agree on the slots and to load their data. The reported errors can
/// last much longer, or come from a script. A lost connection ends the pipe, because a command may have run.
const POLICY: Policy = Policy {
    time_limit_ms: 30_000,
    reported: &[
        ErrorCode::Busy,
        ErrorCode::MasterDown,
        ErrorCode::NoReplicas,
        ErrorCode::ReadOnly,
        ErrorCode::Demoted,
    ],
    may_run_twice: false,
};

/// The tips of commands that go to all primaries.
const FOR_ALL: [&str; 2] = ["request_policy:all_shards", "request_policy:all_nodes"];

type Words = Vec<Vec<u8>>;

/// What must go to one node: a command, or a transaction from MULTI to EXEC.
#[derive(Debug, Default)]
struct Unit {
    commands: Vec<Words>,
    slot: Option<u16>,
    /// The command concerns all primaries.
    is_for_all: bool,
}

#[derive(Debug, Default)]
struct Totals {
    errors: u64,
    replies: u64,
}

/// The nodes of the cluster with their connections.
struct Nodes {
    router: Router,
    /// In the order of the router's map. The primaries come first, and then the nodes that ASK has named.
    connections: Vec<Client>,
    primaries: usize,
}

/// Sends all commands of the input. If any reply is an error, the exit code is 1.
pub(super) fn run(session: &mut Session) -> Outcome {
    let mut nodes =
        Nodes { router: Router::new(POLICY, SlotMap::default()), connections: Vec::new(), primaries: 0 };
    nodes.find(session)?;
    let mut totals = Totals::default();
    let mut reader = RequestReader::new();
    let mut batch = Vec::new();
    let mut open = None;
    let mut bytes = 0;
    let mut input = piped_commands(std::io::stdin().lock())?;
    loop {
        let count = input.read(reader.space()).or_fail("Error reading from stdin")?;
        if count == 0 {
            // The line end completes an unfinished line of the input.
            reader.feed(b"\r\n");
        } else {
            reader.advance(count);
            bytes += count;
        }
        let complaint = loop {
            match reader.next(&Limits::default()) {
                Ok(Some(request)) => {
                    if let Err(complaint) = add(&request, session.database, &mut open, &mut batch) {
                        break Some(complaint);
                    }
                }
                Ok(None) => break None,
                Err(error) => break Some(error.to_string()),
            }
        };
        let is_over = count == 0 || complaint.is_some();
        if is_over || bytes >= BATCH_BYTES {
            nodes.carry_out(&std::mem::take(&mut batch), session, &mut totals)?;
            bytes = 0;
        }
        let is_unfinished = count == 0 && (open.is_some() || !reader.is_idle());
        if let Some(complaint) = complaint.or(is_unfinished.then(|| "the input ends in a command".to_owned()))
        {
            err!("ERR {complaint}. The commands before it were sent.");
            totals.errors += 1;
        }
        if is_over {
            break;
        }
    }
    out!("All data transferred. Waiting for the last reply...\nLast reply received from server.\n");
    out!("errors: {}, replies: {}\n", totals.errors, totals.replies);
    output::flush();
    if totals.errors > 0 { Err(Exit(1)) } else { Ok(()) }
}

/// Adds a command to the open transaction, or to what is sent next.
///
/// # Errors
/// The command cannot be used with several connections, which all use `database`.
fn add(
    request: &Request<'_>,
    database: i64,
    open: &mut Option<Unit>,
    batch: &mut Vec<Unit>,
) -> Result<(), String> {
    let words: Words = request.iter().map(<[u8]>::to_vec).collect();
    let Some(name) = words.first() else { return Ok(()) };
    let command = Command::of_words(&words);
    match command.map(|command| command.id) {
        // Every reply is counted.
        Some(CommandId::ClientReply) => return Ok(()),
        Some(
            CommandId::Subscribe
            | CommandId::Psubscribe
            | CommandId::Ssubscribe
            | CommandId::Monitor
            | CommandId::Sync
            | CommandId::Psync,
        ) => return Err(format!("{} does not end, so it cannot be used with --pipe", lossy(name))),
        Some(CommandId::Select) if request.argument(1) == database.to_string().as_bytes() => {}
        Some(CommandId::Select | CommandId::Auth | CommandId::Hello | CommandId::Reset) => {
            return Err(format!(
                "{} would reach one node only: with -c, use the options -n, -a and --user",
                lossy(name)
            ));
        }
        Some(CommandId::Multi) if open.is_none() => *open = Some(Unit::default()),
        _ => {}
    }
    let mut slot = None;
    if let Some(command) = command {
        keys::for_each(command, request, |key| slot = slot.or(Some(key_slot(key))));
    }
    let ends = open.is_none()
        || command.is_some_and(|command| matches!(command.id, CommandId::Exec | CommandId::Discard));
    let mut unit = open.take().unwrap_or_default();
    unit.slot = unit.slot.or(slot);
    unit.is_for_all = unit.commands.is_empty()
        && command.is_some_and(|command| FOR_ALL.iter().any(|tip| command.tips.contains(tip)));
    unit.commands.push(words);
    if ends {
        batch.push(unit);
    } else {
        *open = Some(unit);
    }
    Ok(())
}

impl Nodes {
    fn find(&mut self, session: &mut Session) -> Outcome {
        let nodes = primaries::find(session)?;
        self.connections =
            nodes.iter().map(|node| connect(session, &node.host, node.port)).collect::<Outcome<_>>()?;
        self.primaries = nodes.len();
        self.router.set_map(SlotMap::of_nodes(&nodes));
        Ok(())
    }

    /// Sends the units, and counts their replies. Repeats those that a node does not take.
    fn carry_out(&mut self, units: &[Unit], session: &mut Session, totals: &mut Totals) -> Outcome {
        let began = Instant::now();
        let mut open = Vec::from_iter(units.iter().map(|unit| (unit, Route::new(unit.slot))));
        let mut is_last = false;
        loop {
            open = self.exchange(open, is_last, session, totals)?;
            if open.is_empty() {
                self.router.end_rounds();
                return Ok(());
            }
            match self.router.next_round(began.elapsed().as_millis() as u64) {
                None => is_last = true,
                Some(Round::AtOnce) => {}
                Some(Round::WithNewMap) => self.find(session)?,
                Some(Round::AfterPause) => {
                    std::thread::sleep(Duration::from_millis(PAUSE_MS));
                    self.find(session)?;
                }
            }
        }
    }

    /// Runs one round, and returns the units to repeat. In the last round, all errors count as replies.
    fn exchange<'a>(
        &mut self,
        units: Vec<(&'a Unit, Route)>,
        is_last: bool,
        session: &Session,
        totals: &mut Totals,
    ) -> Outcome<Vec<(&'a Unit, Route)>> {
        let destinations = units.iter().map(|(unit, route)| self.send(unit, route, session));
        let destinations = destinations.collect::<Outcome<Vec<_>>>()?;
        for connection in &mut self.connections {
            connection.flush().or_else(|error| fail!("Error writing to the server: {error}"))?;
        }
        let mut again = Vec::new();
        for ((unit, mut route), destination) in units.into_iter().zip(destinations) {
            let replies = self.receive(unit, destination)?;
            let is_repeated = replies.iter().filter_map(Value::as_error).any(|error| {
                self.router.see_error(&mut route, destination.node, error.as_bytes()) == Verdict::Again
            });
            if is_repeated && !is_last {
                again.push((unit, route));
            } else {
                totals.count(&replies);
            }
        }
        Ok(again)
    }

    /// Queues a unit for its node. The first node explains why a slot has no owner.
    fn send(&mut self, unit: &Unit, route: &Route, session: &Session) -> Outcome<Destination> {
        let first = Destination { node: 0, needs_asking: false };
        if unit.is_for_all {
            self.connections[..self.primaries].iter_mut().for_each(|node| node.queue(&unit.commands[0]));
            return Ok(first);
        }
        let destination = self.router.destination(route).unwrap_or(first);
        if destination.node == self.connections.len() {
            let node = self.router.map().node(destination.node);
            self.connections.push(connect(session, &node.host, node.port)?);
        }
        let connection = &mut self.connections[destination.node];
        for words in &unit.commands {
            if destination.needs_asking {
                connection.queue(&["ASKING"]);
            }
            connection.queue(words);
        }
        Ok(destination)
    }

    /// The replies to a unit.
    fn receive(&mut self, unit: &Unit, destination: Destination) -> Outcome<Vec<Value>> {
        let mut next = |node: usize| {
            self.connections[node]
                .receive()
                .or_else(|error| fail!("Error reading replies from server: {error}"))
        };
        if unit.is_for_all {
            let replies = (0..self.primaries).map(next).collect::<Outcome<Vec<_>>>()?;
            let first_error = replies.iter().position(Value::is_error).unwrap_or(0);
            return Ok(replies.into_iter().skip(first_error).take(1).collect());
        }
        let mut replies = Vec::with_capacity(unit.commands.len());
        for _ in &unit.commands {
            if destination.needs_asking {
                next(destination.node)?;
            }
            replies.push(next(destination.node)?);
        }
        Ok(replies)
    }
}

impl Totals {
    fn count(&mut self, replies: &[Value]) {
        for reply in replies {
            self.replies += 1;
            if let Some(error) = reply.as_error() {
                err!("{error}");
                self.errors += 1;
            }
        }
    }
}

fn connect(session: &Session, host: &str, port: i64) -> Outcome<Client> {
    let mut options = session.options.clone();
    options.server.socket = None;
    options.server.host = host.to_owned();
    options.server.port = port;
    let mut own = Session::new(options);
    own.connect(Complaints::Print).or(Err(Exit(1)))?;
    own.connection.take().ok_or(Exit(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn units(input: &str) -> Vec<Unit> {
        let mut open = None;
        let mut batch = Vec::new();
        let mut reader = RequestReader::new();
        reader.feed(input.replace('\n', "\r\n").as_bytes());
        while let Some(request) = reader.next(&Limits::default()).unwrap() {
            add(&request, 0, &mut open, &mut batch).unwrap();
        }
        assert!(open.is_none());
        batch
    }

    #[test]
    fn transactions_stay_together() {
        let units = units("SET a 1\nMULTI\nINCR b\nINCR {b}2\nEXEC\nCLIENT REPLY OFF\nPING\nFLUSHALL\n");
        let sizes: Vec<usize> = units.iter().map(|unit| unit.commands.len()).collect();
        assert_eq!(sizes, [1, 4, 1, 1]);
        let slots: Vec<Option<u16>> = units.iter().map(|unit| unit.slot).collect();
        assert_eq!(slots, [Some(key_slot(b"a")), Some(key_slot(b"b")), None, None]);
        assert_eq!(units.iter().map(|unit| unit.is_for_all).collect::<Vec<_>>(), [false, false, true, true]);
    }

    #[test]
    fn discard_ends_a_transaction_and_scripts_reach_all_nodes() {
        let units = units("MULTI\nINCR b\nDISCARD\nSCRIPT LOAD x\nSELECT 0\n");
        let shapes: Vec<_> = units.iter().map(|unit| (unit.commands.len(), unit.is_for_all)).collect();
        assert_eq!(shapes, [(3, false), (1, true), (1, false)]);
    }
}
