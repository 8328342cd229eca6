//! Reads passwords and plain lines from standard input.

use crate::exit::{Exit, Outcome};
use crate::output;
use rustyline::completion::Completer;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{Config, Editor, Helper};
use shoal_protocol::secret_text::SecretText;
use std::borrow::Cow;
use std::io::BufRead;

/// Some editors write these bytes at the beginning of a file.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Shows stars instead of the typed characters.
struct Stars;

/// Asks for a password on the terminal and shows stars. If the input is not a terminal, reads a plain line.
///
/// # Errors
/// The user has ended the input.
pub fn ask_password(prompt: &str) -> Outcome<Vec<u8>> {
    if !output::is_input_terminal() {
        return Ok(password_in(&read_plain_line().unwrap_or_default()));
    }
    let line = Editor::with_history(Config::default(), MemHistory::new()).and_then(|mut editor| {
        editor.set_helper(Some(Stars));
        editor.readline(prompt)
    });
    line.map(String::into_bytes).map_err(|_| Exit(1))
}

/// Returns `None` at the end of the input.
pub fn read_plain_line() -> Option<Vec<u8>> {
    let mut line = Vec::new();
    std::io::stdin().lock().read_until(b'\n', &mut line).ok().filter(|count| *count > 0)?;
    line.pop_if(|last| *last == b'\n');
    Some(line)
}

/// Decodes the line of a file that was saved on Windows. Other lines keep their spaces.
fn password_in(line: &[u8]) -> Vec<u8> {
    // In UTF-16, the line end is a part of the last character.
    let text = SecretText::read(&[line, b"\n"].concat());
    let plain = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
    if text.undecoded.is_some() { text.secret } else { plain.strip_suffix(b"\r").unwrap_or(plain).to_vec() }
}

impl Highlighter for Stars {
    fn highlight<'l>(&self, line: &'l str, _position: usize) -> Cow<'l, str> {
        Cow::Owned("*".repeat(line.chars().count()))
    }

    fn highlight_char(&self, _line: &str, _position: usize, _kind: CmdKind) -> bool {
        true
    }
}

impl Completer for Stars {
    type Candidate = String;
}

impl Hinter for Stars {
    type Hint = String;
}

impl Validator for Stars {}
impl Helper for Stars {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_from_a_windows_file_is_read() {
        for line in [&b"a b\r"[..], b"\xef\xbb\xbfa b", b"\xff\xfea\0 \0b\0\r\0", b"\xfe\xff\0a\0 \0b\0"] {
            assert_eq!(password_in(line), b"a b", "{line:?}");
        }
        assert_eq!(password_in(b" a "), b" a ");
    }
}
