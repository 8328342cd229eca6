//! Short names for the kinds of values that many rows have.

use crate::address::check_address;
use crate::kind::{Kind, any_text};

pub(super) const fn integer(lower: i128, upper: i128) -> Kind {
    Kind::Integer { lower, upper }
}

pub(super) const fn memory(lower: i128, upper: i128) -> Kind {
    Kind::Memory { lower, upper }
}

/// A path, password or name that is not set when it is empty.
pub(super) const OPTIONAL: Kind = Kind::OptionalText(any_text);
/// An address that is not set when it is empty.
pub(super) const ADDRESS: Kind = Kind::OptionalText(check_address);
/// A text that may be empty.
pub(super) const TEXT: Kind = Kind::Text(any_text);
