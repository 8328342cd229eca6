//! The way of handlers to linked keys in other slots. See [`shoal_protocol::partners`].
//!
//! Replicas ignore such links. The stream of the partner's shard has the changes of the partner.

use super::KeyContext;
use shoal_protocol::partners::{NEEDS_PARTNERS, Partners, Question};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Outcome, OwnedRequest};

impl KeyContext<'_, '_> {
    /// Whether a handler can use only the keys in the slot of its own key.
    #[inline]
    pub fn is_bound_to_slots(&self) -> bool {
        self.options.is_cluster && !matches!(self.effects.partners, Partners::Gathered)
    }

    /// Makes sure that [`Partners::answer`] knows these questions. It must precede all changes.
    ///
    /// # Errors
    /// The command must run again with the answers.
    pub fn ask_partners(&mut self, mut questions: Vec<Question>) -> Outcome {
        let Partners::Asked(exchange) = &mut self.effects.0.partners else {
            return if questions.is_empty() || self.access.from_primary {
                Ok(())
            } else {
                Err(NEEDS_PARTNERS)
            };
        };
        questions.retain(|question| !exchange.answers.contains_key(question));
        questions.sort_unstable();
        questions.dedup();
        exchange.questions = questions;
        if exchange.questions.is_empty() { Ok(()) } else { Err(NEEDS_PARTNERS) }
    }

    /// Lets a command run on a partner that has answered, in the same transaction.
    /// It gives one question a new answer.
    pub fn change_partner(&mut self, request: OwnedRequest, question: Question, answer: Vec<u8>) {
        if let Partners::Asked(exchange) = &mut self.effects.0.partners {
            exchange.changes.push(request);
            exchange.answers.insert(question, answer);
        }
    }

    /// Makes sure that the handler of `key` can change `other` directly. It must precede all changes.
    ///
    /// # Errors
    /// The command must run again on copies of all its keys.
    pub fn require_beside(&self, key: &[u8], other: &[u8]) -> Outcome {
        let is_replayed = self.access.from_primary && matches!(self.effects.partners, Partners::Unknown);
        let is_apart = self.is_bound_to_slots() && key_slot(key) != key_slot(other);
        if is_apart && !is_replayed { Err(NEEDS_PARTNERS) } else { Ok(()) }
    }

    /// Calls [`KeyContext::require_beside`] for each key that the value of `key` names.
    ///
    /// # Errors
    /// The error of that function.
    pub fn require_links_beside(&self, key: &[u8]) -> Outcome {
        self.database().named_links(key).iter().try_for_each(|other| self.require_beside(key, other))
    }
}
