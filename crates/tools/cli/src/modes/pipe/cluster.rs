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
use shoal_client::{Client, SlotMap, redirection_in};
use shoal_protocol::redirection::Redirection;
use shoal_protocol::request::{Limits, Request, RequestReader};
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_protocol::{Command, CommandId, ErrorCode, Prospect, keys};
use shoal_terminal::exit::{Exit, OrFail, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use std::io::Read;
use std::time::{Duration, Instant};

/// The commands that are sent together have about this size.
const BATCH_BYTES: usize = 256 * 1024;
/// How long commands are repeated while nodes redirect them, or a failover is running.
const AGREEMENT_LIMIT: Duration = Duration::from_secs(30);
const AGREEMENT_PAUSE: Duration = Duration::from_millis(100);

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
    /// The ASK that names the node that takes the unit, although it does not own the slot yet.
    asked: Option<Redirection>,
}

#[derive(Debug, Default)]
struct Totals {
    errors: u64,
    replies: u64,
}

/// The nodes of the cluster with their connections.
struct Nodes {
    map: SlotMap,
    /// In the order of the map.
    connections: Vec<Client>,
}

/// Sends all commands of the input. If any reply is an error, the exit code is 1.
pub(super) fn run(session: &mut Session) -> Outcome {
    let mut nodes = Nodes::find(session)?;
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
            nodes.carry_out(std::mem::take(&mut batch), session, &mut totals)?;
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
    fn find(session: &mut Session) -> Outcome<Self> {
        let nodes = primaries::find(session)?;
        let connections =
            nodes.iter().map(|node| connect(session, &node.host, node.port)).collect::<Outcome<_>>()?;
        Ok(Self { map: SlotMap::new(nodes), connections })
    }

    /// Sends the units, and counts their replies. Repeats those that a node does not take.
    fn carry_out(&mut self, mut units: Vec<Unit>, session: &mut Session, totals: &mut Totals) -> Outcome {
        let began = Instant::now();
        while !units.is_empty() {
            let is_last = began.elapsed() >= AGREEMENT_LIMIT;
            let mut places = Vec::with_capacity(units.len());
            for unit in &units {
                places.push(self.send(unit, session)?);
            }
            for connection in &mut self.connections {
                connection.flush().or_else(|error| fail!("Error writing to the server: {error}"))?;
            }
            let mut again = Vec::new();
            for (mut unit, place) in units.into_iter().zip(places) {
                let replies = self.receive(&unit, place)?;
                let mut errors = replies.iter().filter_map(Value::as_error);
                let obstacle =
                    errors.find(|error| is_repeated(ErrorCode::of(error.as_bytes()))).map(String::from);
                match obstacle {
                    Some(error) if !is_last => {
                        let redirection = redirection_in(error.as_bytes(), &self.map.node(place).host);
                        unit.asked = redirection.filter(|redirection| redirection.is_ask);
                        again.push(unit);
                    }
                    _ => totals.count(&replies),
                }
            }
            units = again;
            if units.iter().any(|unit| unit.asked.is_none()) {
                std::thread::sleep(AGREEMENT_PAUSE);
                *self = Self::find(session)?;
            }
        }
        Ok(())
    }

    /// Queues a unit for its node. Returns the index of the node.
    fn send(&mut self, unit: &Unit, session: &Session) -> Outcome<usize> {
        if unit.is_for_all {
            self.connections.iter_mut().for_each(|connection| connection.queue(&unit.commands[0]));
            return Ok(0);
        }
        let place = match &unit.asked {
            None => unit.slot.and_then(|slot| self.map.owner(slot)).unwrap_or(0),
            Some(asked) => match self.map.follow(asked) {
                Some(place) => place,
                None => {
                    self.connections.push(connect(session, &asked.host, asked.port.into())?);
                    self.map.add(&asked.host, asked.port)
                }
            },
        };
        for words in &unit.commands {
            if unit.asked.is_some() {
                self.connections[place].queue(&["ASKING"]);
            }
            self.connections[place].queue(words);
        }
        Ok(place)
    }

    /// The replies to a unit.
    fn receive(&mut self, unit: &Unit, place: usize) -> Outcome<Vec<Value>> {
        let count = self.connections.len();
        let mut next = |place: usize| {
            self.connections[place]
                .receive()
                .or_else(|error| fail!("Error reading replies from server: {error}"))
        };
        if unit.is_for_all {
            let replies = (0..count).map(next).collect::<Outcome<Vec<_>>>()?;
            let first_error = replies.iter().position(Value::is_error).unwrap_or(0);
            return Ok(replies.into_iter().skip(first_error).take(1).collect());
        }
        let mut replies = Vec::with_capacity(unit.commands.len());
        for _ in &unit.commands {
            if unit.asked.is_some() {
                next(place)?;
            }
            replies.push(next(place)?);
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

/// Whether a command is sent again after this error. The pipe waits only for the nodes to agree on the slots
/// and to load their data. The exceptions can last much longer, so they are reported.
fn is_repeated(code: ErrorCode) -> bool {
    let is_exception = matches!(code, ErrorCode::Busy | ErrorCode::MasterDown | ErrorCode::NoReplicas);
    code.is_redirection() || code.prospect() == Prospect::Later && !is_exception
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
