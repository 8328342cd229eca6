//! Parses numbers like C. Text that is not a number gives 0, and text after a number is ignored.

use shoal_terminal::exit::{OrFail, Outcome, fail};
use shoal_terminal::output::err;
use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;

pub(crate) use shoal_protocol::number::leading_integer;

/// The decimal number at the beginning of `text`, as C's `atof` reads it (without exponents and
/// hexadecimals).
pub(crate) fn leading_number(text: &[u8]) -> f64 {
    let text = text.trim_ascii_start();
    let end = text
        .iter()
        .enumerate()
        .take_while(|(index, byte)| {
            byte.is_ascii_digit() || **byte == b'.' || (*index == 0 && b"+-".contains(*byte))
        })
        .count();
    std::str::from_utf8(&text[..end]).ok().and_then(|number| number.parse().ok()).unwrap_or(0.0)
}

/// Reads the whole number of an option. See [`option_number`].
pub(crate) fn option_integer(name: &str, value: &[u8]) -> Outcome<i64> {
    checked(name, value, leading_integer(value))
}

/// Reads the number of an option. An empty value and text after the number work as in `redis-cli`, with a
/// warning.
///
/// # Errors
/// The value does not begin with a number. The error has been printed.
pub(crate) fn option_number(name: &str, value: &[u8]) -> Outcome<f64> {
    checked(name, value, leading_number(value))
}

fn checked<T: std::str::FromStr + std::fmt::Display>(name: &str, value: &[u8], leading: T) -> Outcome<T> {
    let text = lossy(value.trim_ascii());
    if !text.is_empty()
        && !text.trim_start_matches(['+', '-', '.']).starts_with(|first: char| first.is_ascii_digit())
    {
        fail!("{name} needs a number, not '{text}'.");
    }
    Ok(text.parse().unwrap_or_else(|_| {
        err!("WARNING: {name} '{text}' is read as {leading}.");
        leading
    }))
}

pub(crate) fn argument_bytes(arguments: Vec<OsString>) -> Vec<Vec<u8>> {
    arguments.into_iter().map(OsStringExt::into_vec).collect()
}

/// Converts bytes to text for people. Replaces invalid UTF-8.
pub(crate) fn lossy(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

/// Reads all of standard input, for `-x` and `-X`.
pub(crate) fn read_standard_input() -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    std::io::stdin().lock().read_to_end(&mut bytes).or_fail("Reading from standard input")?;
    Ok(bytes)
}

#[cfg(test)]
pub(crate) fn words(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').map(Vec::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_c_reads_them() {
        for (text, integer, number) in [
            ("42", 42, 42.0),
            ("-7x", -7, -7.0),
            (" 12 13", 12, 12.0),
            ("0.25", 0, 0.25),
            ("x", 0, 0.0),
            ("", 0, 0.0),
            ("99999999999999999999", i64::MAX, 1e20),
        ] {
            assert_eq!(leading_integer(text.as_bytes()), integer, "{text}");
            assert_eq!(leading_number(text.as_bytes()), number, "{text}");
        }
    }
}
