//! The messages of scripts and transactions that wait for the majority of this node's shard.
//! A failover could still undo their writes.

use super::questions::Question;
use std::collections::VecDeque;

/// The state of this node's shard at the end of a turn.
pub struct Majority<'a> {
    /// See `Quorum::holding`.
    pub holding: Option<u64>,
    /// The end of the changes, unless a script is adding to them.
    pub offset: Option<u64>,
    /// `None` if this node is not a leader.
    pub has_confirmed: &'a dyn Fn(u64) -> Option<bool>,
}

struct HeldMessage {
    survey: u64,
    question: Question,
    holding: Option<u64>,
    /// It is known after the transaction.
    offset: Option<u64>,
}

/// Each belongs to a held reply, and has the same bounds.
#[derive(Default)]
pub(super) struct HeldMessages(VecDeque<HeldMessage>);

impl HeldMessages {
    pub fn add(&mut self, survey: u64, question: Question, holding: Option<u64>) {
        self.0.push_back(HeldMessage { survey, question, holding, offset: None });
    }

    #[inline]
    pub fn first_survey(&self) -> Option<u64> {
        self.0.front().map(|message| message.survey)
    }

    /// Returns the messages that can leave, with their surveys.
    /// A message is dropped if the reply of its script or transaction was dropped.
    pub fn release(&mut self, majority: &Majority<'_>) -> Vec<(u64, Question)> {
        for message in self.0.iter_mut().rev().take_while(|message| message.offset.is_none()) {
            message.offset = majority.offset;
        }
        self.0.retain(|message| message.holding.is_none() || message.holding == majority.holding);
        let is_free = |message: &mut HeldMessage| {
            message.offset.is_some_and(|offset| (majority.has_confirmed)(offset) != Some(false))
        };
        std::iter::from_fn(|| self.0.pop_front_if(is_free))
            .map(|message| (message.survey, message.question))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_leaves_with_its_writes_or_never() {
        let mut held = HeldMessages::default();
        let mut after = |survey, holding, offset, confirmed| {
            held.add(survey, Question::of_message(b"news", b""), Some(0));
            let majority = Majority {
                holding: Some(holding),
                offset,
                has_confirmed: &|offset| Some(offset <= confirmed),
            };
            Vec::from_iter(held.release(&majority).into_iter().map(|(survey, _)| survey))
        };
        assert_eq!(after(1, 0, None, 99), [0_u64; 0]);
        assert_eq!(after(2, 0, Some(100), 99), [0_u64; 0]);
        assert_eq!(after(3, 0, Some(200), 100), [1, 2]);
        assert_eq!(after(4, 1, Some(200), 200), [0_u64; 0]);
        assert_eq!(held.first_survey(), None);
    }
}
