//! BITOP, which combines whole strings with a logical operation.

use crate::context::{Change, EventClass, KeyContext};
use crate::keyspace::StringRef;
use crate::types::Type;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

const TOO_MANY_SOURCES: ErrorReply =
    ErrorReply::new("ERR BITOP NOT must be called with a single source key.");

/// The operations of Redis 7.2, and DIFF, DIFF1, ANDOR and ONE of Redis 8.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// The bits of the first source that no other source has.
    Diff,
    /// The bits of the other sources that the first source does not have.
    Diff1,
    /// The bits of the first source that another source has, too.
    AndOr,
    /// The bits that exactly one source has.
    One,
}

impl Operation {
    const NAMES: [(&str, Self); 8] = [
        ("AND", Self::And),
        ("OR", Self::Or),
        ("XOR", Self::Xor),
        ("NOT", Self::Not),
        ("DIFF", Self::Diff),
        ("DIFF1", Self::Diff1),
        ("ANDOR", Self::AndOr),
        ("ONE", Self::One),
    ];

    /// Whether the first source has another role than the others.
    fn has_special_source(self) -> bool {
        matches!(self, Self::Diff | Self::Diff1 | Self::AndOr)
    }

    fn check_sources(self, count: usize) -> Result<(), ErrorReply> {
        if self == Self::Not && count != 1 {
            return Err(TOO_MANY_SOURCES);
        }
        if self.has_special_source() && count < 2 {
            let name = format!("{self:?}").to_uppercase();
            let text = format!("ERR BITOP {name} must be called with at least two source keys.");
            return Err(ErrorReply::from(text));
        }
        Ok(())
    }

    /// Combines the sources. `None` is a missing source. The result is as long as the longest source.
    fn combine_all(self, sources: &[Option<StringRef<'_>>]) -> Vec<u8> {
        let length = sources.iter().flatten().map(|source| source.text().len()).max().unwrap_or(0);
        let mut result = vec![0; length];
        // The bits that more than one source has.
        let mut repeated = vec![0; if self == Self::One { length } else { 0 }];
        let special = usize::from(self.has_special_source());
        // The special source comes last.
        let ordered = sources[special..].iter().chain(&sources[..special]);
        for (index, source) in ordered.enumerate() {
            let is_last = index + 1 == sources.len();
            let step = match self {
                Self::Not | Self::One => self,
                _ if index == 0 || (self.has_special_source() && !is_last) => Self::Or,
                _ => self,
            };
            match source {
                None => step.combine(&mut result, &mut repeated, b""),
                Some(source) => {
                    source.text().with_bytes(|bytes| step.combine(&mut result, &mut repeated, bytes));
                }
            }
        }
        result
    }

    /// Combines one more source with the result, which must be at least as long. Missing bytes of the source are zero.
    fn combine(self, result: &mut [u8], repeated: &mut [u8], source: &[u8]) {
        let (common, beyond) = result.split_at_mut(source.len());
        let pairs = common.iter_mut().zip(source);
        match self {
            Self::And | Self::AndOr => {
                pairs.for_each(|(result, byte)| *result &= byte);
                beyond.fill(0);
            }
            Self::Or => pairs.for_each(|(result, byte)| *result |= byte),
            Self::Xor => pairs.for_each(|(result, byte)| *result ^= byte),
            Self::Not => pairs.for_each(|(result, byte)| *result = !byte),
            Self::Diff => {
                pairs.for_each(|(result, byte)| *result = byte & !*result);
                beyond.fill(0);
            }
            Self::Diff1 => pairs.for_each(|(result, byte)| *result &= !byte),
            Self::One => {
                for ((result, byte), repeated) in pairs.zip(repeated) {
                    *repeated |= *result & byte;
                    *result = (*result | byte) & !*repeated;
                }
            }
        }
    }
}

pub(crate) fn bitop(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let operation = arguments.take_choice(Operation::NAMES).ok_or(errors::SYNTAX)?;
    let target = arguments.take()?;
    operation.check_sources(arguments.remaining())?;
    let mut present = Vec::with_capacity(arguments.remaining());
    for source in arguments.rest() {
        let place = context.find_for_read(source);
        present.push(context.check_type(place, Type::String)?.map(|_| source));
    }
    // The deletion of an expired source can move those found before it.
    let string = |key| Some(context.keyspace.string(context.database_index, context.database().find(key)?));
    let sources: Vec<_> = present.into_iter().map(|key| key.and_then(string)).collect();
    let result = operation.combine_all(&sources);
    drop(sources);
    context.reply.integer(result.len() as i64);
    store_string(context, target, result);
    Ok(())
}

/// Replaces the target with the result. An empty result deletes the target.
fn store_string(context: &mut KeyContext<'_, '_>, target: &[u8], result: Vec<u8>) {
    match context.find_for_write(target) {
        None if result.is_empty() => {}
        Some(found) if result.is_empty() => context.remove(found, target, Change::DELETION),
        found => context.store_raw(found, target, result, Some(None), Change::new(EventClass::String, "set")),
    }
}
