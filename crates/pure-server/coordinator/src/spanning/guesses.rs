//! Lets a script continue without waiting for each reply.
//!
//! A script needs no reply that it drops, and gets a guess for one that has been the same many times. The
//! call then leaves later, with others. If the real reply is an error or differs, the attempt is repeated
//! without guesses for this site. Nothing was committed until then.
//!
//! This halves the round trips of a typical script. `docs/development/spanning.md` has the measurement.

use shoal_protocol::{CommandId, Request};
use shoal_script_store::ScriptName;
use shoal_spanning::Call;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The number of equal replies before the first guess. Each wrong guess multiplies it.
const EQUAL_REPLIES: u32 = 16;
const DOUBT_FACTOR: u32 = 8;
/// With more sites, all are forgotten.
const SITES_MAX: usize = 4096;
/// The maximum number of unchecked guesses, and the size of their calls.
const UNSENT_MAX: usize = 1024;
const UNSENT_MAX_BYTES: usize = 1024 * 1024;
const REPLY_MAX_BYTES: usize = 32;

/// A call of a command in a script. Calls with the same command and number of words share a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallSite {
    script: u64,
    command: usize,
    words: usize,
}

/// The replies that scripts have got at this node.
#[derive(Default)]
pub(super) struct Habits(BTreeMap<CallSite, Habit>);

struct Habit {
    reply: Vec<u8>,
    /// How often this reply has come in a row, and how often it must come before it is guessed.
    count: u32,
    needed: u32,
}

/// The guesses of one attempt.
#[derive(Default)]
pub(super) struct Guesses {
    /// The sites whose guesses were wrong, also in earlier attempts.
    wrong: Vec<CallSite>,
    unsent: Vec<(Guess, Call)>,
    unsent_bytes: usize,
    /// The guesses whose calls were sent.
    sent: Vec<Guess>,
}

struct Guess {
    site: CallSite,
    /// `None` means any reply but an error.
    reply: Option<Vec<u8>>,
}

impl CallSite {
    pub fn new(script: &ScriptName, command: CommandId, request: &Request<'_>) -> Self {
        let mut hasher = DefaultHasher::new();
        script.hash(&mut hasher);
        Self { script: hasher.finish(), command: command as usize, words: request.len() }
    }
}

impl Habits {
    pub fn probable_reply(&self, site: CallSite) -> Option<&[u8]> {
        self.0.get(&site).filter(|habit| habit.count >= habit.needed).map(|habit| habit.reply.as_slice())
    }

    /// Takes the real reply to a call without a guess.
    pub fn learn(&mut self, site: CallSite, reply: &[u8]) {
        if self.0.len() > SITES_MAX {
            self.0.clear();
        }
        let habit =
            self.0.entry(site).or_insert(Habit { reply: Vec::new(), count: 0, needed: EQUAL_REPLIES });
        if reply.len() > REPLY_MAX_BYTES || reply.starts_with(b"-") {
            habit.count = 0;
        } else if habit.reply == reply {
            habit.count = habit.count.saturating_add(1);
        } else {
            reply.clone_into(&mut habit.reply);
            habit.count = 1;
        }
    }

    /// Records a wrong guess.
    pub fn doubt(&mut self, site: CallSite) {
        if let Some(habit) = self.0.get_mut(&site).filter(|habit| habit.count >= habit.needed) {
            habit.count = 0;
            habit.needed = habit.needed.saturating_mul(DOUBT_FACTOR);
        }
    }
}

impl Guesses {
    pub fn except(wrong: Vec<CallSite>) -> Self {
        Self { wrong, ..Self::default() }
    }

    pub fn wrong(&self) -> &[CallSite] {
        &self.wrong
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub fn may_guess(&self, site: CallSite) -> bool {
        self.has_room() && !self.wrong.contains(&site)
    }

    /// Keeps a call for later. Without a `reply`, only an error makes the guess wrong.
    pub fn put_off(&mut self, site: CallSite, call: Call, reply: Option<Vec<u8>>) {
        self.unsent_bytes += call.step.size_bytes();
        self.unsent.push((Guess { site, reply }, call));
    }

    /// Returns the postponed calls for the slots that are due, followed by the given calls.
    /// All postponed calls are due if they have reached their limit.
    pub fn before(&mut self, calls: Vec<Call>, is_due: impl Fn(u16) -> bool) -> Vec<Call> {
        let has_room = self.has_room();
        let (sent, mut due): (_, Vec<Call>) =
            self.unsent.extract_if(.., |(_, call)| !has_room || is_due(call.slot)).unzip();
        self.sent = sent;
        self.unsent_bytes -= due.iter().map(|call| call.step.size_bytes()).sum::<usize>();
        due.extend(calls);
        due
    }

    /// Removes the replies to the kept calls that have left. Returns false if one differs from its guess.
    pub fn check(&mut self, replies: &mut Vec<Vec<u8>>) -> bool {
        let count = self.sent.len().min(replies.len());
        let is_wrong = |(guess, reply): &(Guess, Vec<u8>)| {
            guess.reply.as_ref().map_or(reply.starts_with(b"-"), |guess| guess != reply)
        };
        let wrong =
            self.sent.drain(..count).zip(replies.drain(..count)).find(is_wrong).map(|(guess, _)| guess.site);
        self.wrong.extend(wrong);
        wrong.is_none()
    }

    fn has_room(&self) -> bool {
        self.unsent.len() < UNSENT_MAX && self.unsent_bytes < UNSENT_MAX_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_needs_more_equal_replies_after_each_wrong_guess() {
        let mut habits = Habits::default();
        let site = CallSite { script: 1, command: 2, words: 2 };
        for needed in [16, 128, 1024] {
            let learned = (1..2000).find(|_| {
                habits.learn(site, b":1\r\n");
                habits.probable_reply(site).is_some()
            });
            assert_eq!(learned, Some(needed));
            habits.doubt(site);
        }
    }
}
