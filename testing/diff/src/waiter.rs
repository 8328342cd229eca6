//! Runs blocking commands on one connection until a command on another connection unblocks them.
//!
//! The two servers may answer at different times. When one has answered, the other one must follow within a time limit.

use super::compare::{Verdict, compare, is_named};
use super::generate::{Operation, Reference, WAITER};
use super::pair::Problem;
use super::peer::{Answer, LIMIT, Peer};
use super::shown::{short, shown};
use shoal_protocol::value::Value;
use std::time::{Duration, Instant};

/// The time limit for the slower server after the other one has answered.
const SLOWER_SERVER_LIMIT: Duration = Duration::from_millis(1500);
/// The number of other commands after which a blocked client is unblocked.
const COMMANDS_MAX: u32 = 30;
/// The shortest possible timeout, to check for an answer without waiting.
const GLANCE: Duration = Duration::from_micros(1);

/// The blocking command that is running, if there is one.
pub struct Waiter {
    peer: Reference,
    waiting: Option<Operation>,
    commands: u32,
}

impl Waiter {
    pub fn new(peer: Reference) -> Self {
        Self { peer, waiting: None, commands: 0 }
    }

    /// Sends a blocking command to both servers, unless another one is still running.
    pub fn begin(&mut self, peers: &mut [Peer; 2], operation: &Operation) -> Result<(), Problem> {
        if self.waiting.is_some() {
            return Ok(());
        }
        for peer in peers.iter_mut() {
            if !peer.send(WAITER, &operation.words) {
                return Err(Problem::Broken("the connection that waits is closed".to_owned()));
            }
        }
        self.waiting = Some(operation.clone());
        self.commands = 0;
        // Both servers must have blocked the client before the next command.
        let began = Instant::now();
        while self.waiting.is_some() && !peers.iter_mut().all(Peer::has_waiting_client) {
            self.look(peers)?;
            if began.elapsed() > LIMIT {
                return Err(Problem::Broken(format!("not all clients wait: {}", shown(operation))));
            }
        }
        Ok(())
    }

    /// Checks for answers after a command on another connection.
    pub fn after_command(&mut self, peers: &mut [Peer; 2]) -> Result<(), Problem> {
        if self.waiting.is_none() {
            return Ok(());
        }
        self.look(peers)?;
        self.commands += 1;
        if self.commands > COMMANDS_MAX { self.call_back(peers) } else { Ok(()) }
    }

    /// Ends the wait with CLIENT UNBLOCK.
    pub fn call_back(&mut self, peers: &mut [Peer; 2]) -> Result<(), Problem> {
        if self.waiting.is_none() {
            return Ok(());
        }
        for peer in peers.iter_mut() {
            peer.unblock(WAITER);
        }
        let [ours, theirs] = peers;
        let answers = (ours.answer(WAITER, LIMIT), theirs.answer(WAITER, LIMIT));
        self.finish(&answers.0, &answers.1)
    }

    /// Drops the blocking command after all connections were replaced.
    pub fn forget(&mut self) {
        self.waiting = None;
    }

    fn look(&mut self, peers: &mut [Peer; 2]) -> Result<(), Problem> {
        let [ours, theirs] = peers;
        let mut answers = (ours.answer(WAITER, GLANCE), theirs.answer(WAITER, GLANCE));
        match answers {
            (Answer::Silent, Answer::Silent) => return Ok(()),
            (Answer::Silent, _) => answers.0 = ours.answer(WAITER, SLOWER_SERVER_LIMIT),
            (_, Answer::Silent) => answers.1 = theirs.answer(WAITER, SLOWER_SERVER_LIMIT),
            _ => {}
        }
        let waits_on = answers.0 == Answer::Silent && tells_of_no_entries(&answers.1);
        if waits_on && self.waiting.as_ref().is_some_and(|operation| is_named(&operation.words, "xread")) {
            ours.unblock(WAITER);
            ours.answer(WAITER, LIMIT);
            self.waiting = None;
            return Ok(());
        }
        self.finish(&answers.0, &answers.1)
    }

    /// Compares the final answers of both servers.
    fn finish(&mut self, ours: &Answer, theirs: &Answer) -> Result<(), Problem> {
        let Some(operation) = self.waiting.take() else { return Ok(()) };
        match compare(self.peer, &operation.words, &[], ours, theirs) {
            Verdict::Different => Err(Problem::Different(format!(
                "{} (it waited)\n  shoal: {}\n  redis: {}",
                shown(&operation),
                short(ours),
                short(theirs)
            ))),
            _ => Ok(()),
        }
    }
}

/// Rule `trimmed-entry`. In 7.0, a new entry unblocks the clients that wait for a stream, even if the entry was trimmed at
/// once. 7.2 looks for entries, finds none, and keeps the client blocked.
fn tells_of_no_entries(answer: &Answer) -> bool {
    let Answer::Value(Value::Array(streams)) = answer else { return false };
    let is_empty = |stream: &Value| {
        matches!(stream, Value::Array(parts)
            if matches!(parts.as_slice(), [_, Value::Array(entries)] if entries.is_empty()))
    };
    !streams.is_empty() && streams.iter().all(is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_streams_without_entries_are_accepted() {
        let text = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let stream = |entries: Vec<Value>| Value::Array(vec![text("stream:2"), Value::Array(entries)]);
        let answer = |streams: Vec<Value>| Answer::Value(Value::Array(streams));
        assert!(tells_of_no_entries(&answer(vec![stream(vec![])])));
        assert!(!tells_of_no_entries(&answer(vec![stream(vec![text("1-1")])])));
        assert!(!tells_of_no_entries(&answer(vec![])));
        assert!(!tells_of_no_entries(&Answer::Silent));
    }
}
