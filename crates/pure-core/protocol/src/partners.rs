//! The exchange between a command and its *partners*: keys in other slots that its own keys are linked with.
//! `docs/development/spanning.md` describes it. Only the family of a value understands its questions and
//! answers.

use crate::encoded::{array_reply, bulk_reply};
use crate::scanner::{bulk, elements};
use crate::{ErrorCode, ErrorReply, OwnedRequest};
use std::collections::BTreeMap;

/// A handler fails with this error before it changes anything.
/// The node then runs the request as a span, if it can.
pub const NEEDS_PARTNERS: ErrorReply = ErrorReply::new(
    "CROSSSLOT A compaction rule links this key with another slot. Use a forwarding port, or give both keys the same hash tag",
);

/// The knowledge of a handler about keys in other slots.
#[derive(Debug, Default)]
pub enum Partners {
    #[default]
    Unknown,
    /// The handler has copies of these keys beside its own.
    Gathered,
    Asked(Box<Exchange>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    pub partner: Vec<u8>,
    pub text: Vec<u8>,
}

#[derive(Debug, Default)]
pub struct Exchange {
    /// An answer is empty if the partner is missing, or has no link with the asking key.
    pub answers: BTreeMap<Question, Vec<u8>>,
    /// The handler needs the answers to these questions.
    pub questions: Vec<Question>,
    /// The commands that change the partners. The second word of each is its key.
    pub changes: Vec<OwnedRequest>,
}

/// Whether an encoded reply is [`NEEDS_PARTNERS`].
pub fn needs_partners(reply: &[u8]) -> bool {
    ErrorCode::of_reply(reply) == Some(ErrorCode::NeedsPartners)
}

impl Partners {
    /// Returns `None` unless the partner was asked.
    pub fn answer(&self, question: &Question) -> Option<&[u8]> {
        let Self::Asked(exchange) = self else { return None };
        exchange.answers.get(question).map(Vec::as_slice)
    }
}

impl Exchange {
    /// Three lists in RESP, one for each field. Each item is a list of words.
    pub fn encode(&self) -> Vec<u8> {
        let item = |words: &[&[u8]]| array_reply(&Vec::from_iter(words.iter().copied().map(bulk_reply)));
        let lists: [Vec<_>; 3] = [
            self.answers.iter().map(|(asked, answer)| item(&[&asked.partner, &asked.text, answer])).collect(),
            self.questions.iter().map(|asked| item(&[&asked.partner, &asked.text])).collect(),
            self.changes.iter().map(|change| item(&Vec::from_iter(change.as_request().iter()))).collect(),
        ];
        array_reply(&lists.map(|list| array_reply(&list)))
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut exchange = Self::default();
        let question = |partner: &[u8], text: &[u8]| Question { partner: partner.into(), text: text.into() };
        for (field, list) in elements(bytes)?.into_iter().enumerate() {
            for item in elements(list)? {
                let words: Vec<_> = elements(item)?.into_iter().map(bulk).collect::<Option<_>>()?;
                match (field, &words[..]) {
                    (0, &[partner, text, answer]) => {
                        exchange.answers.insert(question(partner, text), answer.into());
                    }
                    (1, &[partner, text]) => exchange.questions.push(question(partner, text)),
                    (2, [_, _, ..]) => exchange.changes.push(OwnedRequest::new(words)),
                    _ => return None,
                }
            }
        }
        Some(exchange)
    }
}
