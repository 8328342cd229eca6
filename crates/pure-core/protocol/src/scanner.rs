//! Finds the ends and the parts of replies without decoding them.
//!
//! The scanner keeps its position between calls, so it reads each byte of a reply once, however the reply is
//! split.

use memchr::memchr;
use std::fmt;

/// The maximum length of a status, an error or a number.
const LINE_MAX_BYTES: usize = 1024 * 1024;
/// The maximum length of a string, as in the servers' own protocol.
const STRING_MAX_BYTES: i64 = 4 * 1024 * 1024 * 1024;
/// The maximum number of values in a reply, nested ones included.
const VALUES_MAX: u64 = 1 << 40;

/// The bytes break the protocol of Redis. The connection cannot be read any further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotAReply;

impl fmt::Display for NotAReply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the server does not speak the protocol of Redis")
    }
}

impl std::error::Error for NotAReply {}

#[derive(Debug, Default)]
pub struct ReplyScanner {
    /// The position after the last complete line or string, from the begin of the reply.
    /// It can be after the end of the received bytes.
    position: usize,
    /// The number of values that are still missing. Both are 0 between two replies.
    missing: u64,
}

impl ReplyScanner {
    /// Returns the length of the reply at the start of `bytes`, or `None` if it is incomplete.
    /// The next call must then begin with the same bytes.
    ///
    /// # Errors
    /// The bytes are not a reply.
    #[inline]
    pub fn end(&mut self, bytes: &[u8]) -> Result<Option<usize>, NotAReply> {
        if self.position == 0 && self.missing == 0 {
            self.missing = 1;
        }
        while self.missing > 0 {
            let Some(rest @ [kind, ..]) = bytes.get(self.position..) else { return Ok(None) };
            let Some(length) = line_length(rest)? else { return Ok(None) };
            self.missing -= 1;
            self.position += length;
            let line = &rest[1..length - 2];
            match kind {
                b'+' | b'-' | b':' | b',' | b'#' | b'_' | b'(' => {}
                b'$' | b'=' | b'!' => {
                    let length = number(line)?;
                    if length > STRING_MAX_BYTES {
                        return Err(NotAReply);
                    }
                    // A negative length is null.
                    self.position += usize::try_from(length).map_or(0, |length| length + 2);
                }
                b'*' | b'~' | b'>' => self.expect(number(line)?, 1)?,
                b'%' => self.expect(number(line)?, 2)?,
                // Attributes are followed by the value that they describe.
                b'|' => {
                    self.expect(number(line)?, 2)?;
                    self.missing += 1;
                }
                _ => return Err(NotAReply),
            }
        }
        if self.position > bytes.len() {
            return Ok(None);
        }
        let length = self.position;
        self.position = 0;
        Ok(Some(length))
    }

    /// Skips the beginning of an incomplete reply of which `length` bytes have arrived, for a caller that
    /// does not keep replies. Returns the number of skipped bytes. The next call of [`Self::end`] must begin
    /// after them, and counts from there.
    pub fn skip(&mut self, length: usize) -> usize {
        let skipped = self.position.min(length);
        self.position -= skipped;
        skipped
    }

    fn expect(&mut self, count: i64, values_each: u64) -> Result<(), NotAReply> {
        let count = u64::try_from(count).unwrap_or(0);
        self.missing = self.missing.saturating_add(count.saturating_mul(values_each));
        if self.missing > VALUES_MAX { Err(NotAReply) } else { Ok(()) }
    }
}

/// The content of an encoded bulk string.
pub fn bulk(reply: &[u8]) -> Option<&[u8]> {
    let rest = reply.strip_prefix(b"$")?;
    rest[memchr(b'\n', rest)? + 1..].strip_suffix(b"\r\n")
}

/// The encoded elements of an array or a push message.
pub fn elements(reply: &[u8]) -> Option<Vec<&[u8]>> {
    let end = memchr(b'\n', reply)? + 1;
    let (line, mut rest) = reply.split_at(end);
    let count = crate::number::parse_i64(
        line.strip_prefix(b"*").or_else(|| line.strip_prefix(b">"))?.strip_suffix(b"\r\n")?,
    )?;
    // The shortest element has three bytes.
    let mut elements = Vec::with_capacity(usize::try_from(count).unwrap_or(0).min(rest.len() / 3));
    for _ in 0..count {
        let length = ReplyScanner::default().end(rest).ok()??;
        let (element, others) = rest.split_at(length);
        elements.push(element);
        rest = others;
    }
    Some(elements)
}

/// The cursors of all servers in one: the cursor of a server times this number, plus the number of the
/// server.
pub const CURSORS_PER_SERVER: u64 = 1024;

/// Replaces the cursor in the reply of SCAN. After the last page of a server, the next server follows.
pub fn page(reply: &[u8], server: u32, servers: u32) -> Option<Vec<u8>> {
    let [cursor, keys] = elements(reply)?.try_into().ok()?;
    let digits = cursor.strip_suffix(b"\r\n")?.rsplit(|&byte| byte == b'\n').next()?;
    let cursor: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    let next = match cursor {
        0 if server + 1 == servers => 0,
        0 => u64::from(server) + 1,
        cursor => cursor.checked_mul(CURSORS_PER_SERVER)? + u64::from(server),
    };
    let digits = next.to_string();
    let mut page = format!("*2\r\n${}\r\n{digits}\r\n", digits.len()).into_bytes();
    page.extend_from_slice(keys);
    Some(page)
}

/// The length of the first line with its end, or `None` if it is incomplete.
#[inline]
fn line_length(bytes: &[u8]) -> Result<Option<usize>, NotAReply> {
    match memchr(b'\r', bytes) {
        Some(end) if end > 0 => match bytes.get(end + 1) {
            Some(b'\n') => Ok(Some(end + 2)),
            Some(_) => Err(NotAReply),
            None => Ok(None),
        },
        Some(_) => Err(NotAReply),
        None if bytes.len() > LINE_MAX_BYTES => Err(NotAReply),
        None => Ok(None),
    }
}

#[inline]
fn number(line: &[u8]) -> Result<i64, NotAReply> {
    crate::number::parse_i64(line).ok_or(NotAReply)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLIES: [&str; 14] = [
        "+OK\r\n",
        "-ERR no\r\n",
        ":1\r\n",
        "$0\r\n\r\n",
        "$-1\r\n",
        "$7\r\na\r\nb\r\n\n\r\n",
        "*0\r\n",
        "*-1\r\n",
        "*2\r\n*2\r\n:1\r\n$1\r\na\r\n+b\r\n",
        "%1\r\n+a\r\n*1\r\n#t\r\n",
        "~2\r\n,1.5\r\n_\r\n",
        ">2\r\n+a\r\n(123\r\n",
        "|1\r\n+ttl\r\n:5\r\n$1\r\na\r\n",
        "=5\r\ntxt:a\r\n",
    ];

    /// All replies in one input, in pieces of each size.
    #[test]
    fn replies_end_where_the_next_begins() {
        let input = REPLIES.concat().into_bytes();
        for size in 1..=input.len() {
            let mut scanner = ReplyScanner::default();
            let mut waiting = Vec::new();
            let mut found = Vec::new();
            for piece in input.chunks(size) {
                waiting.extend_from_slice(piece);
                while !waiting.is_empty()
                    && let Some(length) = scanner.end(&waiting).unwrap()
                {
                    found.push(String::from_utf8(waiting.drain(..length).collect()).unwrap());
                }
            }
            assert_eq!(found, REPLIES, "pieces of {size} bytes");
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        for bytes in [
            "HTTP/1.1 200\r\n",
            "$x\r\n",
            "*1x\r\n",
            "+a\rb\r\n",
            "\r\n",
            "$99999999999\r\n",
            "*9999999999999999\r\n",
        ] {
            assert_eq!(ReplyScanner::default().end(bytes.as_bytes()), Err(NotAReply), "{bytes:?}");
        }
        assert_eq!(ReplyScanner::default().end(&vec![b'+'; LINE_MAX_BYTES + 1]), Err(NotAReply));
        assert_eq!(ReplyScanner::default().end(b"%99999999999999999999\r\n"), Err(NotAReply));
    }
}
