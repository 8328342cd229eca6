//! Ends a record whose coordinator is silent. It sends one message after another.
//! After a failure, its owner begins again.

use crate::ledger::Record;
use crate::message::{Answer, Message, SpanId, Verb};
use crate::rule::Rule;

/// The receiver of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Target {
    OwnerOf(u16),
    /// The node that has the record.
    Myself,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Recovery {
    id: SpanId,
    /// A slot of the prepared branch. `None` for a decision.
    slot: Option<u16>,
    /// The remaining messages, the next one last.
    messages: Vec<(Target, Verb)>,
}

impl Recovery {
    pub(crate) fn of(record: &Record) -> Option<Self> {
        Some(match record {
            Record::Prepared { id, home, slots, .. } => Self {
                id: *id,
                slot: Some(slots.first()?),
                messages: vec![(Target::OwnerOf(*home), Verb::Ask(*home))],
            },
            Record::Decided { id, home, others } => {
                let mut messages = vec![(Target::Myself, Verb::Forget)];
                if Rule::CommitFirst.applies() {
                    messages.extend(others.iter().map(|slot| (Target::OwnerOf(slot), Verb::Commit(slot))));
                }
                if Rule::ConfirmFirst.applies() {
                    messages.push((Target::OwnerOf(*home), Verb::Ask(*home)));
                }
                Self { id: *id, slot: None, messages }
            }
            Record::Ended(_) => return None,
        })
    }

    pub fn id(&self) -> SpanId {
        self.id
    }

    /// The next message. `None` at the end.
    pub fn next(&self) -> Option<(Target, Message)> {
        self.messages.last().map(|(target, verb)| (*target, Message { id: self.id, verb: verb.clone() }))
    }

    /// Takes the answer to that message.
    pub fn receive(&mut self, answer: &Answer) {
        let Some((_, verb)) = self.messages.pop() else { return };
        match (verb, answer) {
            (Verb::Ask(_), Answer::Committed) => {
                self.messages.extend(self.slot.map(|slot| (Target::Myself, Verb::Commit(slot))));
            }
            (Verb::Ask(_), Answer::Aborted) => {
                let end = if self.slot.is_some() { Verb::Abort } else { Verb::Forget };
                self.messages = vec![(Target::Myself, end)];
            }
            (Verb::Commit(_), Answer::Done | Answer::Replies(_)) => {}
            _ => self.messages.clear(),
        }
    }
}
