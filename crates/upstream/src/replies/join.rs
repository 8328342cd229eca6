//! Joins the replies to the parts of a request that was split between servers.

use super::error;
use shoal_protocol::number::parse_i64;
use shoal_protocol::scanner::{elements, page};

/// The error for a request of which a part has failed, as in twemproxy.
pub const PART_FAILED: &str = "Invalid argument";

/// What the client learns of a part that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errors {
    /// The error of the server.
    Shown,
    /// One text for all errors of servers, as from twemproxy.
    OneText,
    /// Nothing, as from predixy: its keys have no values and are not counted. Only MSET has an error.
    Hidden,
}

/// The rule that makes one reply of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// The sum of numbers, as for DEL.
    Sum,
    /// `OK` if all parts succeed, as for MSET.
    Status,
    /// The lowest number, as for MSETNX.
    Lowest,
    /// One value per key, in the order of the request, as for MGET.
    Values,
    /// All elements of all lists, as for KEYS. A null counts as an empty list.
    Lists,
    /// All replies are equal, as for SCRIPT LOAD.
    Equal,
    /// For each place the lowest number, as for SCRIPT EXISTS.
    Every,
    /// Names, each with the sum of its numbers, as for PUBSUB SHARDNUMSUB.
    Counts,
    /// Any reply that is not null, as for RANDOMKEY.
    First,
    /// The page of one server. Its cursor becomes the cursor of this server among all.
    Page { server: u32, servers: u32 },
}

const NULL: &[u8] = b"$-1\r\n";

/// The parts that have arrived.
#[derive(Debug)]
pub struct Join {
    kind: JoinKind,
    errors: Errors,
    missing: usize,
    sum: i64,
    /// The values by their place in the request, or in the order of their arrival.
    values: Vec<Vec<u8>>,
    /// The places of the keys of each part.
    places: Vec<Vec<u32>>,
    /// The first error.
    error: Option<Vec<u8>>,
}

impl Join {
    /// A request with these parts. Each part lists the places of its keys in the request.
    pub fn new(kind: JoinKind, places: Vec<Vec<u32>>, errors: Errors) -> Self {
        let count = if kind == JoinKind::Values { places.iter().map(Vec::len).sum() } else { 0 };
        let values = vec![if errors == Errors::Hidden { NULL.to_vec() } else { Vec::new() }; count];
        let sum = if kind == JoinKind::Lowest { 1 } else { 0 };
        Self { kind, errors, missing: places.len(), sum, values, places, error: None }
    }

    /// A request that this number of servers gets as a whole.
    pub fn of_whole(kind: JoinKind, servers: usize) -> Self {
        Self::new(kind, vec![Vec::new(); servers], Errors::Shown)
    }

    /// Adds the reply to a part. Returns the joined reply after the last one.
    pub fn add(&mut self, part: u32, reply: &[u8]) -> Option<Vec<u8>> {
        if self.take(part, reply).is_none() && !self.hides_failure() {
            let is_shown = reply.starts_with(b"-") && self.errors != Errors::OneText;
            self.error.get_or_insert_with(|| if is_shown { reply.to_vec() } else { error(PART_FAILED) });
        }
        self.count_part()
    }

    /// Records that a part has no reply, because its server cannot be reached.
    pub fn fail(&mut self, error: &[u8]) -> Option<Vec<u8>> {
        if !self.hides_failure() {
            self.error.get_or_insert_with(|| error.to_vec());
        }
        self.count_part()
    }

    fn hides_failure(&self) -> bool {
        self.errors == Errors::Hidden && matches!(self.kind, JoinKind::Values | JoinKind::Sum)
    }

    fn count_part(&mut self) -> Option<Vec<u8>> {
        self.missing = self.missing.saturating_sub(1);
        (self.missing == 0).then(|| self.reply())
    }

    /// Returns `None` if the reply is an error or does not fit the request.
    fn take(&mut self, part: u32, reply: &[u8]) -> Option<()> {
        match self.kind {
            JoinKind::Sum => self.sum = self.sum.saturating_add(integer(reply)?),
            JoinKind::Lowest => self.sum = self.sum.min(integer(reply)?),
            JoinKind::Status => {
                reply.strip_prefix(b"+")?;
            }
            JoinKind::Values => {
                let places = self.places.get(part as usize)?;
                let values = elements(reply).filter(|values| values.len() == places.len())?;
                for (&place, value) in places.iter().zip(values) {
                    *self.values.get_mut(place as usize)? = value.to_vec();
                }
            }
            JoinKind::Lists if is_null(reply) => {}
            JoinKind::Lists => self.values.extend(elements(reply)?.into_iter().map(<[u8]>::to_vec)),
            JoinKind::Every => {
                let values = elements(reply)?.into_iter().map(<[u8]>::to_vec);
                if self.values.is_empty() {
                    self.values = values.collect();
                } else {
                    // The numbers have one digit each, so their bytes have the same order.
                    self.values
                        .iter_mut()
                        .zip(values)
                        .for_each(|(lowest, value)| *lowest = value.min(lowest.clone()));
                }
            }
            JoinKind::Counts => {
                let earlier = std::mem::take(&mut self.values);
                for (place, value) in elements(reply)?.into_iter().enumerate() {
                    let sum = earlier.get(place).and_then(|sum| integer(sum)?.checked_add(integer(value)?));
                    self.values
                        .push(sum.map_or_else(|| value.to_vec(), |sum| format!(":{sum}\r\n").into_bytes()));
                }
            }
            JoinKind::Equal | JoinKind::First => {
                if reply.starts_with(b"-") {
                    return None;
                }
                if self.values.is_empty() || !is_null(reply) {
                    self.values = vec![reply.to_vec()];
                }
            }
            JoinKind::Page { server, servers } => self.values = vec![page(reply, server, servers)?],
        }
        Some(())
    }

    fn reply(&mut self) -> Vec<u8> {
        if let Some(error) = self.error.take() {
            return error;
        }
        match self.kind {
            JoinKind::Sum | JoinKind::Lowest => format!(":{}\r\n", self.sum).into_bytes(),
            JoinKind::Status => b"+OK\r\n".to_vec(),
            JoinKind::Values | JoinKind::Lists | JoinKind::Every | JoinKind::Counts => {
                let mut reply = format!("*{}\r\n", self.values.len()).into_bytes();
                self.values.iter().for_each(|value| reply.extend_from_slice(value));
                reply
            }
            JoinKind::Equal | JoinKind::First | JoinKind::Page { .. } => {
                self.values.pop().unwrap_or_default()
            }
        }
    }
}

fn is_null(reply: &[u8]) -> bool {
    reply == NULL || reply == b"_\r\n"
}

fn integer(reply: &[u8]) -> Option<i64> {
    parse_i64(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Joins these replies of parts, which arrive from the last to the first.
    fn joined(kind: JoinKind, places: &[&[u32]], errors: Errors, replies: &[&str]) -> String {
        let mut join = Join::new(kind, places.iter().map(|places| places.to_vec()).collect(), errors);
        let mut last = None;
        for (part, reply) in replies.iter().enumerate().rev() {
            assert_eq!(last, None, "too early");
            last = join.add(part as u32, reply.as_bytes());
        }
        String::from_utf8(last.unwrap()).unwrap()
    }

    #[test]
    fn replies_are_joined() {
        let places: &[&[u32]] = &[&[0, 3], &[1, 2]];
        for (kind, replies, expected) in [
            (JoinKind::Sum, [":2\r\n", ":1\r\n"], ":3\r\n"),
            (JoinKind::Status, ["+OK\r\n", "+OK\r\n"], "+OK\r\n"),
            (
                JoinKind::Values,
                ["*2\r\n$1\r\na\r\n$-1\r\n", "*2\r\n$1\r\nb\r\n$0\r\n\r\n"],
                "*4\r\n$1\r\na\r\n$1\r\nb\r\n$0\r\n\r\n$-1\r\n",
            ),
            (JoinKind::Sum, [":2\r\n", "-OOM no\r\n"], "-ERR Invalid argument\r\n"),
            (JoinKind::Status, ["-READONLY no\r\n", "+OK\r\n"], "-ERR Invalid argument\r\n"),
            (
                JoinKind::Values,
                ["*1\r\n$1\r\na\r\n", "*2\r\n$1\r\nb\r\n$0\r\n\r\n"],
                "-ERR Invalid argument\r\n",
            ),
            (
                JoinKind::Values,
                ["*2\r\n$1\r\na\r\n", "*2\r\n$1\r\nb\r\n$0\r\n\r\n"],
                "-ERR Invalid argument\r\n",
            ),
        ] {
            assert_eq!(joined(kind, places, Errors::OneText, &replies), expected, "{replies:?}");
        }
    }

    /// The replies are those of predixy while one of two servers is down.
    #[test]
    fn failures_can_be_hidden() {
        let places: &[&[u32]] = &[&[0], &[1]];
        let error = "-ERR server connection close\r\n";
        for (kind, reply, expected) in [
            (JoinKind::Values, "*1\r\n$1\r\nv\r\n", "*2\r\n$1\r\nv\r\n$-1\r\n"),
            (JoinKind::Sum, ":1\r\n", ":1\r\n"),
            (JoinKind::Status, "+OK\r\n", error),
            (JoinKind::Lowest, ":1\r\n", error),
        ] {
            assert_eq!(joined(kind, places, Errors::Hidden, &[reply, error]), expected);
        }
        assert_eq!(joined(JoinKind::Lowest, places, Errors::Hidden, &[":1\r\n", ":0\r\n"]), ":0\r\n");
    }

    #[test]
    fn a_missing_server_is_named() {
        let mut join = Join::new(JoinKind::Sum, vec![vec![0], vec![1], vec![2]], Errors::OneText);
        assert_eq!(join.add(0, b":1\r\n"), None);
        assert_eq!(join.fail(b"-ERR Connection refused\r\n"), None);
        assert_eq!(join.add(2, b"-OOM no\r\n").as_deref(), Some(&b"-ERR Connection refused\r\n"[..]));
    }

    #[test]
    fn replies_of_all_servers_are_joined() {
        let page = |server| JoinKind::Page { server, servers: 3 };
        for (kind, replies, expected) in [
            (
                JoinKind::Lists,
                &["*1\r\n$1\r\na\r\n", "*0\r\n", "*1\r\n$1\r\nb\r\n"][..],
                "*2\r\n$1\r\na\r\n$1\r\nb\r\n",
            ),
            (JoinKind::Equal, &["$1\r\na\r\n", "$1\r\na\r\n"], "$1\r\na\r\n"),
            (JoinKind::Every, &["*2\r\n:1\r\n:1\r\n", "*2\r\n:0\r\n:1\r\n"], "*2\r\n:0\r\n:1\r\n"),
            (JoinKind::First, &["$-1\r\n", "$1\r\na\r\n", "$-1\r\n"], "$1\r\na\r\n"),
            (
                JoinKind::Counts,
                &["*2\r\n$1\r\na\r\n:9\r\n", "*2\r\n$1\r\na\r\n:1\r\n"],
                "*2\r\n$1\r\na\r\n:10\r\n",
            ),
            (JoinKind::First, &["$-1\r\n"], "$-1\r\n"),
            (JoinKind::Sum, &[":1\r\n", "-OOM no\r\n"], "-OOM no\r\n"),
            (page(0), &["*2\r\n$2\r\n17\r\n*0\r\n"], "*2\r\n$5\r\n17408\r\n*0\r\n"),
            (page(1), &["*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n"], "*2\r\n$1\r\n2\r\n*1\r\n$1\r\na\r\n"),
            (page(2), &["*2\r\n$1\r\n0\r\n*0\r\n"], "*2\r\n$1\r\n0\r\n*0\r\n"),
        ] {
            let mut join = Join::of_whole(kind, replies.len());
            let joined =
                replies.iter().enumerate().find_map(|(part, reply)| join.add(part as u32, reply.as_bytes()));
            assert_eq!(String::from_utf8(joined.unwrap()).unwrap(), expected, "{kind:?}");
        }
    }
}
