//! The order of saving and speaking.
//!
//! A vote and the epoch of a new configuration are on the disk before other Sentinels learn about them.
//! So a Sentinel that restarts never contradicts itself.

use crate::interface::{Answer, Output};
use shoal_protocol::ErrorReply;
use shoal_state_machine::Monotonic;
use std::collections::VecDeque;

/// The time after which a failed save is tried again.
const RETRY_MS: u64 = 1000;

/// An answer that waits for a save.
#[derive(Debug)]
struct Held {
    version: u64,
    ticket: u64,
    answer: Answer,
    /// The answer if the save fails.
    otherwise: Result<Answer, ErrorReply>,
}

#[derive(Debug, Default)]
pub(crate) struct Saves {
    /// The state has changed since the last save began.
    is_due: bool,
    /// The version of the last save that has begun.
    begun: u64,
    is_running: bool,
    saved: u64,
    retry_at: Option<Monotonic>,
    held: VecDeque<Held>,
    failure: Option<String>,
}

impl Saves {
    /// Records a change of the stored state. Returns the version that will contain it.
    pub fn record_change(&mut self) -> u64 {
        self.is_due = true;
        // The disk may have room again.
        self.retry_at = None;
        self.begun + 1
    }

    /// The reason why the last save has failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Whether this version is on the disk.
    pub fn has_saved(&self, version: u64) -> bool {
        self.saved >= version
    }

    /// Answers a request as soon as the current state is saved.
    pub fn answer(
        &mut self,
        ticket: u64,
        answer: Answer,
        otherwise: Result<Answer, ErrorReply>,
        outputs: &mut Vec<Output>,
    ) {
        if !self.is_due && !self.is_running {
            outputs.push(Output::Answer { ticket, answer: Ok(answer) });
            return;
        }
        let version = self.begun + u64::from(self.is_due);
        self.held.push_back(Held { version, ticket, answer, otherwise });
    }

    /// The version to save now, if any.
    pub fn begin(&mut self, now: Monotonic) -> Option<u64> {
        if !self.is_due || self.is_running || self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        self.is_due = false;
        self.is_running = true;
        self.begun += 1;
        Some(self.begun)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.is_due && !self.is_running { self.retry_at } else { None }
    }

    pub fn succeeded(&mut self, version: u64, outputs: &mut Vec<Output>) {
        self.is_running = false;
        self.retry_at = None;
        self.saved = version;
        self.failure = None;
        while let Some(held) = self.held.pop_front_if(|held| held.version <= version) {
            outputs.push(Output::Answer { ticket: held.ticket, answer: Ok(held.answer) });
        }
    }

    pub fn failed(&mut self, now: Monotonic, reason: String, outputs: &mut Vec<Output>) {
        self.failure = Some(reason);
        self.is_running = false;
        self.is_due = true;
        self.retry_at = Some(now.plus_ms(RETRY_MS));
        for held in self.held.drain(..) {
            outputs.push(Output::Answer { ticket: held.ticket, answer: held.otherwise });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_wait_for_the_disk() {
        let mut saves = Saves::default();
        let mut outputs = Vec::new();
        let failed = || Err(ErrorReply::new("ERR failed"));
        saves.answer(1, Answer::Ok, failed(), &mut outputs);
        assert_eq!(outputs.len(), 1, "nothing has changed");
        assert_eq!(saves.record_change(), 1);
        saves.answer(2, Answer::Ok, failed(), &mut outputs);
        assert_eq!(saves.begin(Monotonic(0)), Some(1));
        assert_eq!(saves.record_change(), 2);
        saves.answer(3, Answer::Ok, failed(), &mut outputs);
        assert_eq!((saves.begin(Monotonic(0)), outputs.len()), (None, 1));
        saves.succeeded(1, &mut outputs);
        assert_eq!(outputs.last(), Some(&Output::Answer { ticket: 2, answer: Ok(Answer::Ok) }));
        assert_eq!(saves.begin(Monotonic(0)), Some(2));
        saves.failed(Monotonic(0), String::new(), &mut outputs);
        assert_eq!(outputs.last(), Some(&Output::Answer { ticket: 3, answer: failed() }));
        assert!(!saves.has_saved(2));
        assert_eq!(saves.begin(Monotonic(0)), None, "a pause follows");
        assert_eq!(saves.begin(saves.next_deadline().expect("there is a next attempt")), Some(3));
    }
}
