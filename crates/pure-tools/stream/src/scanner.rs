//! Finds the commands in a replication stream. It keeps only their names and the marks, so a large value
//! needs no memory.

use crate::events::{StreamEvent, has_text};

/// The maximum length of a line with a count or a length.
const LINE_MAX_BYTES: usize = 24;
/// The length of the longest name that is kept. `rename-command` often gives long ones.
const NAME_MAX_BYTES: u64 = 256;
/// The maximum length of a mark. One with every second slot has about 100 KB.
const MARK_MAX_BYTES: u64 = 512 * 1024;

/// Takes a stream in pieces of any size.
#[derive(Debug, Default)]
pub struct Scanner {
    line: Vec<u8>,
    /// The words of the present command that have begun, and those that have not.
    words: (u64, u64),
    /// The missing bytes of the present word, with its line end.
    missing: u64,
    is_kept: bool,
    name: Vec<u8>,
    mark: Vec<u8>,
}

/// A whole command.
#[derive(Debug)]
pub struct Found<'a> {
    /// In capitals. Empty if it is long.
    pub name: &'a [u8],
    /// The meaning of the command. The scanner drops arguments, so the event has no number of a database, and
    /// the record of a span appears as [`StreamEvent::OtherText`].
    pub event: StreamEvent<'a>,
}

/// The bytes of a stream are not commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidStream;

impl Scanner {
    /// Takes bytes from the front of `rest`, up to the end of the next command.
    ///
    /// # Errors
    /// The bytes are not commands.
    pub fn next(&mut self, rest: &mut &[u8]) -> Result<Option<Found<'_>>, InvalidStream> {
        while !rest.is_empty() {
            if self.missing == 0 {
                self.take_line(rest)?;
                continue;
            }
            let (taken, later) =
                rest.split_at(rest.len().min(usize::try_from(self.missing).unwrap_or(usize::MAX)));
            *rest = later;
            self.missing -= taken.len() as u64;
            if self.is_kept {
                if self.words.0 == 1 { &mut self.name } else { &mut self.mark }.extend_from_slice(taken);
            }
            if self.missing == 0 && self.words.1 == 0 {
                self.name.make_ascii_uppercase();
                let name = self.name.trim_ascii_end();
                let text = self.mark.strip_suffix(b"\r\n").unwrap_or_default();
                return Ok(Some(Found { name, event: StreamEvent::of_name(name, text) }));
            }
        }
        Ok(None)
    }

    fn take_line(&mut self, rest: &mut &[u8]) -> Result<(), InvalidStream> {
        let end = rest.iter().take(LINE_MAX_BYTES).position(|&byte| byte == b'\n');
        let (taken, later) = rest.split_at(end.map_or(rest.len().min(LINE_MAX_BYTES), |end| end + 1));
        self.line.extend_from_slice(taken);
        *rest = later;
        if end.is_none() {
            return if self.line.len() < LINE_MAX_BYTES { Ok(()) } else { Err(InvalidStream) };
        }
        let (&kind, digits) = self.line.split_first().ok_or(InvalidStream)?;
        let number =
            str::from_utf8(digits.trim_ascii_end()).ok().and_then(|digits| digits.parse::<u64>().ok());
        self.line.clear();
        match (kind, number, self.words) {
            (b'*', Some(count @ 1..), (_, 0)) => {
                self.words = (0, count);
                self.name.clear();
                self.mark.clear();
            }
            (b'$', Some(length), (begun, left @ 1..)) => {
                self.is_kept = match begun {
                    0 => length <= NAME_MAX_BYTES,
                    1 => length <= MARK_MAX_BYTES && self.name.strip_suffix(b"\r\n").is_some_and(has_text),
                    _ => false,
                };
                self.words = (begun + 1, left - 1);
                self.missing = length.saturating_add(2);
            }
            _ => return Err(InvalidStream),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::value::encode_request;

    #[test]
    fn pieces_of_any_size_give_the_same_commands() {
        let mut stream = Vec::new();
        encode_request(&["set", "shoal-mark-1 1", "*1\r\n$4\r\nEXEC\r\n"], &mut stream);
        encode_request(&["ECHO", "shoal-mark-1 2 all 9 next"], &mut stream);
        encode_request(&["ECHO", ""], &mut stream);
        for size in 1..stream.len() {
            let mut scanner = Scanner::default();
            let mut found = String::new();
            for mut piece in stream.chunks(size) {
                while let Some(Found { name, event }) = scanner.next(&mut piece).unwrap() {
                    let mark =
                        if let StreamEvent::Mark(mark) = event { mark.to_string() } else { String::new() };
                    found += &format!("{}({mark})", name.escape_ascii());
                }
            }
            assert_eq!(found, "SET()ECHO(shoal-mark-1 2 all 9 next)ECHO()");
        }
        for mut wrong in [b"+OK\r\n".as_slice(), b"*0\r\n", b"*1\r\n*1\r\n", b"*1\r\n$-1\r\n", &[b'*'; 30]] {
            assert!(Scanner::default().next(&mut wrong).is_err());
        }
    }
}
