//! The error for a value of a file or payload that cannot be built.

use shoal_formats::rdb::RdbProblem;
use std::fmt;

/// The error for a part that belongs to another type.
pub(crate) const WRONG_PART: BadValue = BadValue::Malformed("a part of another type");

/// The reason why a value is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadValue {
    /// A collection without elements, which no key may hold.
    Empty,
    /// The value is invalid, for this reason.
    Malformed(&'static str),
    /// The bytes cannot be read.
    Format(RdbProblem),
}

impl fmt::Display for BadValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => formatter.write_str("an empty collection"),
            Self::Malformed(what) => formatter.write_str(what),
            Self::Format(problem) => problem.fmt(formatter),
        }
    }
}

impl std::error::Error for BadValue {}

impl From<RdbProblem> for BadValue {
    fn from(problem: RdbProblem) -> Self {
        Self::Format(problem)
    }
}
