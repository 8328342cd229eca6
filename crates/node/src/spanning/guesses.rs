//! Lets a loop in a script continue without waiting for each reply.
//!
//! After a command has had the same reply many times, the script gets that reply at once, and the call leaves later with others.
//! If the real reply differs, the attempt is repeated without guesses for this command. Nothing was committed until then.

use shoal_protocol::CommandId;
use shoal_spanning::Call;
use std::collections::BTreeMap;

/// The number of equal replies before the first guess.
const EQUAL_REPLIES: usize = 16;
/// The maximum number of unchecked guesses, and the size of their calls.
const UNSENT_MAX: usize = 1024;
const UNSENT_MAX_BYTES: usize = 1024 * 1024;
const REPLY_MAX_BYTES: usize = 32;

#[derive(Default)]
pub(super) struct Guesses {
    /// The last reply of each command by its ID, and how often it has come in a row.
    replies: BTreeMap<usize, (Vec<u8>, usize)>,
    /// The commands whose guesses were wrong, also in earlier attempts.
    wrong: Vec<CommandId>,
    unsent: Vec<Call>,
    unsent_bytes: usize,
    /// The commands of the guesses without a real reply.
    unchecked: Vec<CommandId>,
}

impl Guesses {
    pub fn except(wrong: Vec<CommandId>) -> Self {
        Self { wrong, ..Self::default() }
    }

    pub fn wrong(&self) -> &[CommandId] {
        &self.wrong
    }

    pub fn has_unchecked(&self) -> bool {
        !self.unchecked.is_empty()
    }

    /// Returns the probable reply, and keeps the call for later. The error gives the call back.
    pub fn guess(&mut self, command: CommandId, call: Call) -> Result<Vec<u8>, Call> {
        let has_room = self.unsent.len() < UNSENT_MAX && self.unsent_bytes < UNSENT_MAX_BYTES;
        match self.replies.get(&(command as usize)) {
            Some((reply, count)) if *count >= EQUAL_REPLIES && has_room && !self.wrong.contains(&command) => {
                self.unsent_bytes += call.step.size_bytes();
                self.unsent.push(call);
                self.unchecked.push(command);
                Ok(reply.clone())
            }
            _ => Err(call),
        }
    }

    /// Takes the real reply to a call without a guess.
    pub fn learn(&mut self, command: CommandId, reply: &[u8]) {
        let (last, count) = self.replies.entry(command as usize).or_default();
        if reply.len() > REPLY_MAX_BYTES || reply.starts_with(b"-") {
            *count = 0;
        } else if last == reply {
            *count += 1;
        } else {
            reply.clone_into(last);
            *count = 1;
        }
    }

    /// The calls of the guesses, and then these.
    pub fn before(&mut self, calls: Vec<Call>) -> Vec<Call> {
        self.unsent_bytes = 0;
        if self.unsent.is_empty() { calls } else { self.unsent.drain(..).chain(calls).collect() }
    }

    /// Removes the replies to the guesses. Returns false if one differs.
    pub fn check(&mut self, replies: &mut Vec<Vec<u8>>) -> bool {
        let count = self.unchecked.len().min(replies.len());
        let mut pairs = self.unchecked.drain(..count).zip(replies.drain(..count));
        let is_right = |(command, reply): &(CommandId, Vec<u8>)| {
            self.replies.get(&(*command as usize)).is_some_and(|(guess, _)| guess == reply)
        };
        let wrong = pairs.find(|pair| !is_right(pair)).map(|(command, _)| command);
        self.wrong.extend(wrong);
        wrong.is_none()
    }
}
