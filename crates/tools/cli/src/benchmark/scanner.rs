//! Counts the replies in a stream without storing them.
//! The load generator needs only their number and the errors.

use shoal_protocol::scanner::{NotAReply, ReplyScanner};

/// The parse state between two reads.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    ends: ReplyScanner,
    /// The first byte of the current reply.
    kind: Option<u8>,
    /// The beginning of a line that has not arrived completely.
    line: Vec<u8>,
}

impl Scanner {
    /// Parses received bytes. Calls `on_reply` for each reply that ends in them, with its text if it is an
    /// error.
    pub(super) fn feed(
        &mut self,
        bytes: &[u8],
        mut on_reply: impl FnMut(Option<&[u8]>),
    ) -> Result<(), NotAReply> {
        let mut joined = std::mem::take(&mut self.line);
        let mut rest = bytes;
        if !joined.is_empty() {
            joined.extend_from_slice(bytes);
            rest = &joined;
        }
        while let Some(&first) = rest.first() {
            let kind = *self.kind.get_or_insert(first);
            let Some(length) = self.ends.end(rest)? else {
                self.line = rest[self.ends.skip(rest.len())..].to_vec();
                return if self.line.contains(&b'\n') { Err(NotAReply) } else { Ok(()) };
            };
            match kind {
                // A push message does not answer a request.
                b'>' => {}
                b'-' => on_reply(Some(&rest[1..length - 2])),
                _ => on_reply(None),
            }
            self.kind = None;
            rest = &rest[length..];
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &[u8] =
        b"+OK\r\n$3\r\na\nb\r\n*2\r\n$-1\r\n*1\r\n:1\r\n-ERR no\r\n>1\r\n+push\r\n%1\r\n+a\r\n*0\r\n\
                            |1\r\n+a\r\n+b\r\n:5\r\n*-1\r\n$0\r\n\r\n";

    fn replies(chunks: &[&[u8]]) -> Vec<Option<String>> {
        let mut scanner = Scanner::default();
        let mut replies = Vec::new();
        for chunk in chunks {
            let text = |error: &[u8]| String::from_utf8_lossy(error).into_owned();
            scanner.feed(chunk, |error| replies.push(error.map(text))).unwrap();
        }
        replies
    }

    #[test]
    fn replies_are_counted_however_they_are_split() {
        let expected = [None, None, None, Some("ERR no".to_owned()), None, None, None, None];
        assert_eq!(replies(&[STREAM]), expected);
        for size in 1..STREAM.len() {
            let chunks: Vec<_> = STREAM.chunks(size).collect();
            assert_eq!(replies(&chunks), expected, "{size}");
        }
    }

    #[test]
    fn garbage_is_noticed() {
        for garbage in [b"hello\r\n".as_slice(), b"$x\r\n", b"+OK\n", b"\r\n"] {
            assert_eq!(
                Scanner::default().feed(garbage, |_| ()),
                Err(NotAReply),
                "{}",
                garbage.escape_ascii()
            );
        }
    }
}
