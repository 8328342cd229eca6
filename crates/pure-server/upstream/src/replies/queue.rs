//! Keeps the replies of a client in the order of its requests.
//!
//! ```text
//! requests:   GET a    MGET b c    GET d     PING
//! entries:  [ Waiting │ Split(1/2) │ Waiting │ Ready("+PONG") ]
//!             ▲ first: its reply goes directly to the output of the client
//! ```

use super::error;
use shoal_protocol::OutputBuffer;
use shoal_protocol::join::{Followup, Join, Joined, PART_FAILED};
use std::collections::VecDeque;

/// The capacity that an empty queue keeps.
const KEPT_ENTRIES: usize = 32;

/// The answer after which a client gets no further reply. It is a blob error, which no script can return.
pub const HANG_UP: &[u8] = b"!6\r\nHANGUP\r\n";

#[derive(Debug)]
enum Entry {
    Waiting,
    /// A request with several keys that all belong to one server. twemproxy hides the errors of such
    /// requests.
    WaitingForAll,
    Split(Box<Join>),
    /// The reply, which waits for earlier ones.
    Ready(Vec<u8>),
    /// The request has got [`HANG_UP`]. The entry stays until the connection has ended.
    End,
}

/// The result of a request or of one of its parts.
#[derive(Clone, Copy, Debug)]
pub enum Answer<'a> {
    /// The reply of a server.
    Reply(&'a [u8]),
    /// The error reply of the proxy, if the server does not reply.
    Error(&'a [u8]),
}

/// The requests of a client that have no reply yet, and the replies that wait for earlier ones.
#[derive(Debug, Default)]
pub struct ReplyQueue {
    /// The number of the first entry. Requests are counted from 0.
    first: u64,
    entries: VecDeque<Entry>,
    ready_bytes: usize,
    /// The number of the first request with [`Entry::End`].
    end: Option<u64>,
}

impl ReplyQueue {
    #[inline]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number of the oldest open request.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The size of the replies that wait for earlier ones.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.ready_bytes
    }

    /// Whether a request has got [`HANG_UP`].
    pub fn is_cut(&self) -> bool {
        self.end.is_some()
    }

    /// Whether a request before this one has got [`HANG_UP`].
    pub fn is_cut_before(&self, number: u64) -> bool {
        self.end.is_some_and(|end| end < number)
    }

    /// Whether all replies before a [`HANG_UP`] have left the queue.
    #[inline]
    pub fn has_reached_end(&self) -> bool {
        self.end == Some(self.first)
    }

    /// Adds a request to one server. Returns its number.
    #[inline]
    pub fn expect(&mut self) -> u64 {
        self.push(Entry::Waiting)
    }

    /// Adds a request with several keys to one server. Returns its number.
    pub fn expect_all(&mut self) -> u64 {
        self.push(Entry::WaitingForAll)
    }

    /// Adds a request that was split. Returns its number.
    pub fn expect_parts(&mut self, join: Join) -> u64 {
        self.push(Entry::Split(Box::new(join)))
    }

    /// Adds a request that the proxy answers itself.
    pub fn reply(&mut self, reply: &[u8], output: &mut OutputBuffer) {
        if self.entries.is_empty() {
            output.extend(reply);
        } else {
            self.ready_bytes += reply.len();
            self.push(Entry::Ready(reply.to_vec()));
        }
    }

    #[inline]
    fn push(&mut self, entry: Entry) -> u64 {
        self.entries.push_back(entry);
        self.first + self.entries.len() as u64 - 1
    }

    /// Takes the answer to a request or to one of its parts. Writes it to the output as soon as all earlier
    /// ones are there. Returns the requests of a further round, if the reply needs one.
    #[inline]
    pub fn answer(
        &mut self,
        number: u64,
        part: u32,
        answer: Answer<'_>,
        output: &mut OutputBuffer,
    ) -> Option<Vec<Followup>> {
        let index = number.wrapping_sub(self.first) as usize;
        let entry = self.entries.get_mut(index)?;
        let joined;
        let reply = match (entry, answer) {
            (Entry::WaitingForAll, Answer::Reply([b'-', ..])) => {
                joined = error(PART_FAILED);
                &joined
            }
            (Entry::Waiting | Entry::WaitingForAll, Answer::Reply(reply) | Answer::Error(reply)) => reply,
            (Entry::Split(join), answer) => {
                let whole = match answer {
                    Answer::Reply(reply) => join.add(part, reply),
                    Answer::Error(error) => join.fail(error),
                };
                joined = match whole? {
                    Joined::Reply(reply) => reply,
                    Joined::Round(followups) => return Some(followups),
                };
                &joined
            }
            (Entry::Ready(_) | Entry::End, _) => return None,
        };
        if reply == HANG_UP {
            self.entries[index] = Entry::End;
            self.end = Some(self.end.map_or(number, |end| end.min(number)));
            return None;
        }
        if index > 0 {
            self.ready_bytes += reply.len();
            self.entries[index] = Entry::Ready(reply.to_vec());
            return None;
        }
        output.extend(reply);
        self.pop_front();
        while let Some(Entry::Ready(reply)) = self.entries.front() {
            self.ready_bytes -= reply.len();
            output.extend(reply);
            self.pop_front();
        }
        if self.entries.is_empty() {
            assert!(self.ready_bytes == 0, "a reply has left the queue without being sent");
            self.entries.shrink_to(KEPT_ENTRIES);
        }
        None
    }

    fn pop_front(&mut self) {
        self.entries.pop_front();
        self.first += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::join::{JoinKind, PartErrors};

    #[test]
    fn a_hang_up_follows_the_earlier_replies_and_hides_the_later_ones() {
        let mut queue = ReplyQueue::default();
        let mut output = OutputBuffer::new();
        let first = queue.expect();
        let second =
            queue.expect_parts(Join::of_keys(JoinKind::Sum, vec![vec![0], vec![1]], PartErrors::Shown));
        let third = queue.expect();
        queue.answer(second, 1, Answer::Error(HANG_UP), &mut output);
        queue.answer(second, 0, Answer::Reply(b":1\r\n"), &mut output);
        queue.answer(third, 0, Answer::Reply(b"+c\r\n"), &mut output);
        assert!(queue.is_cut_before(third) && !queue.is_cut_before(first) && !queue.has_reached_end());
        queue.answer(first, 0, Answer::Reply(b"+a\r\n"), &mut output);
        queue.reply(b"+PONG\r\n", &mut output);
        assert!(queue.has_reached_end());
        assert_eq!(output.to_vec(), b"+a\r\n");
    }

    #[test]
    fn replies_leave_in_the_order_of_the_requests() {
        let mut queue = ReplyQueue::default();
        let mut output = OutputBuffer::new();
        let first = queue.expect();
        let second =
            queue.expect_parts(Join::of_keys(JoinKind::Sum, vec![vec![0], vec![1]], PartErrors::OneText));
        let third = queue.expect();
        queue.reply(b"+PONG\r\n", &mut output);
        for (number, part, answer, expected) in [
            (third, 0, Answer::Error(b"-ERR x\r\n"), ""),
            (second, 1, Answer::Reply(b":1\r\n"), ""),
            (first, 0, Answer::Reply(b"+a\r\n"), "+a\r\n"),
            (second, 0, Answer::Reply(b":2\r\n"), "+a\r\n:3\r\n-ERR x\r\n+PONG\r\n"),
        ] {
            queue.answer(number, part, answer, &mut output);
            assert_eq!(output.to_vec(), expected.as_bytes());
        }
        assert!(queue.is_empty());
        queue.reply(b"+PONG\r\n", &mut output);
        let next = queue.expect();
        queue.answer(next, 0, Answer::Reply(b":7\r\n"), &mut output);
        assert!(output.to_vec().ends_with(b"+PONG\r\n+PONG\r\n:7\r\n"));
    }
}
