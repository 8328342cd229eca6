//! A load of requests with keys of several slots, and the check of their replies. The caller has the clock and the connections.
//!
//! A [`Bank`] has these keys for each of its hash tags:
//!
//! | keys | requests | must hold |
//! |---|---|---|
//! | two accounts | transfers | The sum of all accounts is 0. |
//! | receipts of each account | A transfer appends its number for both accounts. | Both or none have it, as the reply says. |
//! | a register | writes of the request's number | |
//! | a list of tokens | pushes and moves | Each token is in exactly one list at all times. |
//! | a list of jobs | pushes and blocking pops | Each job is delivered once. |
//!
//! The history of accounts and registers must be strictly serializable.

mod audit;
mod keys;
mod requests;
#[cfg(test)]
mod tests;

use keys::Keys;
pub use requests::Kind;
use shoal_linearizability::transactions::Step;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

/// The most requests of one bank. The work of the check grows with the square of this number.
const REQUESTS_MAX: usize = 800;
/// The beginnings of the errors after which a request has not run.
pub const REFUSALS: [&str; 11] = [
    "TRYAGAIN",
    "CLUSTERDOWN",
    "NOREPLICAS",
    "OOM",
    "CROSSSLOT",
    "EXECABORT",
    "MISCONF",
    "LOADING",
    "READONLY",
    "MASTERDOWN",
    "ERR max number of clients",
];
/// Only the ordinary port may refuse with these.
const REDIRECTIONS: [&str; 2] = ["MOVED", "ASK"];
/// The beginnings of the errors after which a request may have run. The addresses of all nodes begin with 10.
pub const DOUBTS: [&str; 3] = ["ERR The outcome is unknown", "ERR 10.", "ERR no node"];
/// The beginning of the error that replaces the replies of an applied transaction.
pub const APPLIED: &str = "ERR The transaction was applied";

/// The words of a command.
pub type Command = Vec<String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Ordinary,
    Forwarding,
}

/// Commands that a client must send together on one connection, in database 0. Without all replies, their outcome is unknown.
#[derive(Debug)]
pub struct Request {
    pub commands: Vec<Command>,
    /// The slot of all keys, for a request to the ordinary port.
    pub slot: u16,
    number: usize,
    port: Port,
}

/// The duty of a client after the replies to a request.
#[derive(Debug)]
pub enum Next {
    Nothing,
    /// The connection may have a state, such as watched keys.
    Close,
    /// The request continues on the same connection.
    Send(Request),
}

/// The numbers of requests by their outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub applied: u64,
    pub refused: u64,
    pub unknown: u64,
}

#[derive(Debug)]
pub struct Bank {
    keys: Keys,
    /// The number of a request is its index plus 1.
    entries: Vec<Entry>,
}

/// The record of one request.
#[derive(Debug)]
struct Entry {
    kind: Kind,
    begin: u64,
    /// The steps that are known without the reply.
    steps: Vec<Step>,
    /// The accounts and registers whose values begin the reply. They are read after `steps`.
    reads: Vec<usize>,
    /// The two accounts of a transfer.
    accounts: Option<[usize; 2]>,
    outcome: Outcome,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Unknown,
    Refused,
    /// `reply` is `None` if an error has replaced it.
    Applied {
        end: u64,
        reply: Option<Value>,
    },
}

impl Bank {
    /// Creates a bank whose keys contain its number. It needs at least three tags of different slots.
    pub fn new(number: usize, tags: Vec<String>, databases: usize) -> Self {
        Self { keys: Keys::new(number, tags, databases), entries: Vec::new() }
    }

    /// Whether further requests should go to a new bank.
    pub fn is_full(&self) -> bool {
        self.entries.len() >= REQUESTS_MAX
    }

    /// The names of all keys, with their slots. A name can exist in several databases.
    pub fn names(&self) -> impl Iterator<Item = (u16, String)> {
        self.keys.all()
    }

    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for entry in &self.entries {
            match entry.outcome {
                Outcome::Applied { .. } => counts.applied += 1,
                Outcome::Refused => counts.refused += 1,
                Outcome::Unknown => counts.unknown += 1,
            }
        }
        counts
    }

    /// Records the begin of a request with random keys.
    pub fn begin(&mut self, kind: Kind, port: Port, rng: &mut Rng, now: u64) -> Request {
        let number = self.entries.len() + 1;
        let draft = requests::draft(&self.keys, kind, number, rng);
        self.add(kind, draft, port, now)
    }

    /// Records the replies to all commands of a request.
    ///
    /// # Errors
    /// A reply is impossible.
    pub fn end(
        &mut self,
        request: &Request,
        replies: &[Value],
        rng: &mut Rng,
        now: u64,
    ) -> Result<Next, String> {
        let entry = &mut self.entries[request.number - 1];
        let unexpected = || format!("unexpected replies to {:?}: {}", request.commands, describe(replies));
        entry.outcome = outcome(entry.kind, request.port, replies, now).ok_or_else(unexpected)?;
        let Outcome::Applied { reply: Some(reply), .. } = &entry.outcome else { return Ok(Next::Close) };
        let values = entry.values(reply).ok_or_else(unexpected)?;
        if entry.kind != Kind::Watch {
            return Ok(Next::Nothing);
        }
        let seen: Vec<(usize, i64)> = entry.reads.iter().copied().zip(values).collect();
        let draft = requests::watched_transfer(&self.keys, &seen, self.entries.len() + 1, rng);
        Ok(Next::Send(self.add(Kind::WatchedTransfer, draft, request.port, now)))
    }

    fn add(&mut self, kind: Kind, draft: requests::Draft, port: Port, begin: u64) -> Request {
        let requests::Draft { commands, slot, steps, reads, accounts } = draft;
        self.entries.push(Entry { kind, begin, steps, reads, accounts, outcome: Outcome::Unknown });
        Request { commands, slot, number: self.entries.len(), port }
    }
}

impl Entry {
    /// Returns the values of `reads` in a reply, or `None` if it has another form.
    fn values(&self, reply: &Value) -> Option<Vec<i64>> {
        let elements = reply.as_elements().unwrap_or(std::slice::from_ref(reply));
        elements.get(..self.reads.len())?.iter().map(number_in).collect()
    }
}

/// Returns `None` if no correct server gives these replies.
fn outcome(kind: Kind, port: Port, replies: &[Value], end: u64) -> Option<Outcome> {
    let (last, earlier) = replies.split_last()?;
    let begins = |reply: &Value, beginnings: &[&str]| {
        reply.as_error().is_some_and(|text| beginnings.iter().any(|beginning| text.starts_with(beginning)))
    };
    let is_refusal =
        |reply: &Value| begins(reply, &REFUSALS) || port == Port::Ordinary && begins(reply, &REDIRECTIONS);
    let mut earlier_errors = earlier.iter().filter(|reply| reply.is_error()).peekable();
    let has_failed_early = earlier_errors.peek().is_some();
    if !earlier_errors.all(|reply| is_refusal(reply) || begins(reply, &DOUBTS)) {
        return None;
    }
    if is_refusal(last) || kind == Kind::WatchedTransfer && matches!(last, Value::Null(_)) {
        return Some(Outcome::Refused);
    }
    if begins(last, &DOUBTS) {
        return Some(Outcome::Unknown);
    }
    if has_failed_early {
        return (kind == Kind::Watch).then_some(Outcome::Refused);
    }
    if begins(last, &[APPLIED]) {
        return Some(Outcome::Applied { end, reply: None });
    }
    let has_error = last.is_error() || last.as_elements().unwrap_or_default().iter().any(Value::is_error);
    (!has_error).then(|| Outcome::Applied { end, reply: Some(last.clone()) })
}

/// A missing key counts as 0.
fn number_in(value: &Value) -> Option<i64> {
    match value {
        Value::Null(_) => Some(0),
        Value::Integer(number) => Some(*number),
        other => other.as_text()?.parse().ok(),
    }
}

/// Shows replies in one line.
pub fn describe(replies: &[Value]) -> String {
    let one = |reply: &Value| match (reply.as_elements(), reply.as_error().or_else(|| reply.as_text())) {
        (Some(elements), _) => format!("[{}]", describe(elements)),
        (None, Some(text)) => text.into_owned(),
        (None, None) => format!("{reply:?}"),
    };
    replies.iter().map(one).collect::<Vec<_>>().join(", ")
}
