//! The count argument of SRANDMEMBER, HRANDFIELD and ZRANDMEMBER.

use shoal_protocol::{Arguments, ErrorReply, errors};

pub(super) const OUT_OF_RANGE: ErrorReply = ErrorReply::new(
    "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
);

/// The requested number of random elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RandomCount {
    /// Up to this many different elements.
    Distinct(u64),
    /// Exactly this many elements. Some may occur more than once.
    Repeated(u64),
}

impl RandomCount {
    /// Reads the next word. A negative number allows repeated elements.
    pub fn take(arguments: &mut Arguments<'_>) -> Result<Self, ErrorReply> {
        match arguments.take_i64()? {
            i64::MIN => Err(OUT_OF_RANGE),
            count if count < 0 => Ok(Self::Repeated(count.unsigned_abs())),
            count => Ok(Self::Distinct(count.unsigned_abs())),
        }
    }

    /// Reads the count, and whether `keyword` follows.
    /// It asks for two values per element, so the count has a lower limit.
    pub fn take_with(mut arguments: Arguments<'_>, keyword: &str) -> Result<(Self, bool), ErrorReply> {
        const PAIRS_MAX: u64 = i64::MAX as u64 / 2;
        let count = Self::take(&mut arguments)?;
        let has_pairs = arguments.take_keyword(keyword);
        arguments.finish()?;
        let (Self::Distinct(number) | Self::Repeated(number)) = count;
        if has_pairs && number > PAIRS_MAX { Err(errors::OUT_OF_RANGE) } else { Ok((count, has_pairs)) }
    }

    /// The number of elements in the reply, for a collection of `available` elements.
    pub fn length(self, available: usize) -> usize {
        match self {
            Self::Distinct(count) => available.min(count as usize),
            Self::Repeated(count) => count as usize,
        }
    }
}
