//! The timeout argument of blocking commands.

use crate::long_double::LongDouble;
use shoal_protocol::{ErrorReply, number};
use shoal_state_machine::Now;

const NOT_A_FLOAT: ErrorReply = ErrorReply::new("ERR timeout is not a float or out of range");
const NOT_AN_INTEGER: ErrorReply = ErrorReply::new("ERR timeout is not an integer or out of range");
const OUT_OF_RANGE: ErrorReply = ErrorReply::new("ERR timeout is out of range");
const NEGATIVE: ErrorReply = ErrorReply::new("ERR timeout is negative");

/// Reads a timeout in seconds and converts it to milliseconds, rounded up. 0 means no timeout.
///
/// # Errors
/// The timeout is not a number, is negative, or is too large.
pub(super) fn timeout_ms(now: Now, word: &[u8]) -> Result<u64, ErrorReply> {
    let seconds = LongDouble::parse(word).ok_or(NOT_A_FLOAT)?;
    checked(now, seconds.thousandfold().ok_or(OUT_OF_RANGE)?)
}

/// Reads a timeout in milliseconds. 0 means no timeout.
///
/// # Errors
/// The timeout is not an integer, is negative, or is too large.
pub fn timeout_given_in_ms(now: Now, word: &[u8]) -> Result<u64, ErrorReply> {
    checked(now, number::parse_i64(word).ok_or(NOT_AN_INTEGER)?)
}

fn checked(now: Now, timeout_ms: i64) -> Result<u64, ErrorReply> {
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| NEGATIVE)?;
    if timeout_ms > (i64::MAX as u64).saturating_sub(now.unix_ms()) {
        Err(OUT_OF_RANGE)
    } else {
        Ok(timeout_ms)
    }
}
