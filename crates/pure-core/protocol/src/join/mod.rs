//! Commands that need several servers: where they go, and how the replies become one.
//!
//! ```text
//!  row: targets, join ─▶ a part for each server ─▶ Join::add ─┬─▶ Joined::Reply
//!                                   ▲                         │
//!                                   └───── Joined::Round ◀────┘
//! ```
//!
//! The relay of `upstream`, the plans of `spanning` and the surveys of `node` only carry the parts.

mod ranked;
pub mod series;
#[cfg(test)]
mod tests;
mod texts;

pub use texts::{LINK_NAME, reads_short_databases, with_short_databases, without_databases};

use crate::encoded::{array_reply, error, integer, integer_reply, is_null};
use crate::request::Request;
use crate::scanner::{elements, page};
use std::collections::BTreeSet;
use std::ops::Range;

/// The error for a request of which a part has failed, as in twemproxy.
pub const PART_FAILED: &str = "Invalid argument";

/// The servers that get a command. This is the field `targets` of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Targets {
    /// The server of its keys, or the server of the client.
    One,
    /// Each key goes to its own server, as for MGET.
    Keys(JoinKind),
    /// All shards, because the command concerns all keys of a database, as DBSIZE does.
    Database(JoinKind),
    /// One shard after the other, as the cursor of SCAN says.
    Cursor,
    /// All shards, for something else than keys, as for SCRIPT LOAD.
    Shards(JoinKind),
    /// All nodes behind a forwarding port, also replicas, as for CLIENT LIST.
    /// Nodes that do not answer are left out.
    Nodes(JoinKind),
    /// All servers behind a proxy, as for HOTKEYS GET. A forwarding port answers for its own node.
    Pool(JoinKind),
}

/// The rule that makes one reply of several. This is the field `join` of a row.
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
    /// The different elements of all lists, as for PUBSUB CHANNELS.
    Union,
    /// The number of different elements, as for PUBSUB NUMPAT. A reply that is a number gives its minimum.
    UnionSize,
    /// Any reply, and a null only if all are null, as for RANDOMKEY and SCRIPT LOAD.
    Any,
    /// For each place the lowest number, as for SCRIPT EXISTS.
    Every,
    /// For each place the highest number, as for SCRIPT EXISTS on a forwarding port.
    Highest,
    /// Names, each with the sum of its numbers, as for PUBSUB NUMSUB.
    Counts,
    /// A success, or else the error of a server that runs a script, as for SCRIPT KILL.
    Kill,
    /// The INFO of the first reply, with the sums of all sections Keyspace.
    Keyspace,
    /// The lines of CLIENT LIST. The number of a part becomes the upper bits of its ids.
    Clients,
    /// A sorted merge, and a second round that fetches only the best entries.
    /// `ranked.rs` describes the replies.
    Ranked,
    /// The series of all shards, in order or in groups, as for TS.MRANGE. It needs [`Join::for_request`].
    Series,
    /// The page of one server. Its cursor becomes the cursor of this server among all.
    Page { server: u32, servers: u32 },
}

/// What the client learns of a part that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartErrors {
    /// The error of the server.
    Shown,
    /// One text for all errors of servers, as from twemproxy.
    OneText,
    /// Nothing, as from predixy: its keys have no values and are not counted.
    /// Only a write such as MSET has an error.
    Hidden,
}

/// The result of a round.
#[derive(Debug, PartialEq, Eq)]
pub enum Joined {
    Reply(Vec<u8>),
    /// The same join needs the replies to these requests. Their indexes are the numbers of the new parts.
    Round(Vec<Followup>),
}

impl Joined {
    /// The reply, for a caller that cannot carry a further round.
    pub fn into_reply(self) -> Vec<u8> {
        match self {
            Self::Reply(reply) => reply,
            Self::Round(_) => error(PART_FAILED),
        }
    }
}

/// A request of a further round.
#[derive(Debug, PartialEq, Eq)]
pub struct Followup {
    /// It goes to the server that has answered the part with this number.
    pub after_part: u32,
    pub words: Vec<Vec<u8>>,
}

/// The parts of one request.
#[derive(Debug)]
pub struct Join {
    kind: JoinKind,
    errors: PartErrors,
    parts: usize,
    failures: usize,
    /// The replies in the order of their arrival, each with the number of its part and its range of `bytes`.
    replies: Vec<(u32, Range<usize>)>,
    bytes: Vec<u8>,
    /// The places of the keys of each part.
    places: Vec<Vec<u32>>,
    /// The first error that the client must get.
    error: Option<Vec<u8>>,
    /// The request of the client, if the rule needs it.
    words: Vec<Vec<u8>>,
}

impl Join {
    /// A request that this number of servers gets as a whole. The caller chooses the numbers of the parts.
    pub fn of_whole(kind: JoinKind, parts: usize, errors: PartErrors) -> Self {
        let replies = Vec::with_capacity(parts);
        Self {
            kind,
            errors,
            parts,
            failures: 0,
            replies,
            bytes: Vec::new(),
            places: Vec::new(),
            error: None,
            words: Vec::new(),
        }
    }

    /// Sets the number of the parts, which can change until they are sent.
    #[must_use]
    pub fn with_parts(self, parts: usize) -> Self {
        Self { parts, ..self }
    }

    /// Takes the request of the client. Returns the words for each server, if they differ from it.
    pub fn for_request(&mut self, request: &Request<'_>) -> Option<Vec<Vec<u8>>> {
        (self.kind == JoinKind::Series).then(|| {
            self.words = request.iter().map(Vec::from).collect();
            series::part_words(&Vec::from_iter(request.iter()))
        })
    }

    /// A request that was split. Each part lists the places of its keys among all keys, and its index is its
    /// number.
    pub fn of_keys(kind: JoinKind, places: Vec<Vec<u32>>, errors: PartErrors) -> Self {
        let whole = Self::of_whole(kind, places.len(), errors);
        Self { places, ..whole }
    }

    /// Adds the reply to a part. Returns the result after the last one.
    pub fn add(&mut self, part: u32, reply: &[u8]) -> Option<Joined> {
        if reply.starts_with(b"-") && self.kind != JoinKind::Kill {
            let is_replaced = self.errors == PartErrors::OneText;
            return if is_replaced { self.fail(&error(PART_FAILED)) } else { self.fail(reply) };
        }
        self.replies.push((part, self.bytes.len()..self.bytes.len() + reply.len()));
        self.bytes.extend_from_slice(reply);
        self.result()
    }

    /// Adds all replies of a round, in the order of their parts.
    pub fn add_all(&mut self, replies: &[Vec<u8>]) -> Joined {
        let joined = (0..).zip(replies).find_map(|(part, reply)| self.add(part, reply));
        joined.unwrap_or_else(|| self.end_round())
    }

    /// Records that a part has no reply, for example because its server cannot be reached.
    pub fn fail(&mut self, error: &[u8]) -> Option<Joined> {
        self.failures += 1;
        if !self.hides_failures() {
            self.error.get_or_insert_with(|| error.to_vec());
        }
        self.result()
    }

    fn hides_failures(&self) -> bool {
        self.errors == PartErrors::Hidden && !matches!(self.kind, JoinKind::Status | JoinKind::Lowest)
    }

    fn result(&mut self) -> Option<Joined> {
        (self.replies.len() + self.failures >= self.parts).then(|| self.end_round())
    }

    fn end_round(&mut self) -> Joined {
        if let Some(error) = self.error.take() {
            return Joined::Reply(error);
        }
        if self.kind == JoinKind::Ranked
            && let Some(shards) = self.read(ranked::Candidates::read)
            && let (followups, places) = ranked::merge(&shards)
            && !followups.is_empty()
        {
            *self = Self::of_keys(JoinKind::Values, places, self.errors);
            return Joined::Round(followups);
        }
        Joined::Reply(self.reply().unwrap_or_else(|| error(PART_FAILED)))
    }

    /// Returns `None` if a reply does not fit the request.
    fn reply(&self) -> Option<Vec<u8>> {
        let integers = || self.read(|_, reply| integer(reply));
        let lists = || self.read(|_, reply| if is_null(reply) { Some(Vec::new()) } else { elements(reply) });
        let union = || Some(BTreeSet::from_iter(lists()?.concat()));
        Some(match self.kind {
            JoinKind::Sum => integer_reply(integers()?.into_iter().fold(0, i64::saturating_add)),
            JoinKind::Lowest => integer_reply(integers()?.into_iter().min()?),
            JoinKind::Status => {
                self.read(|_, reply| reply.strip_prefix(b"+")).map(|_| b"+OK\r\n".to_vec())?
            }
            JoinKind::Values => self.values()?,
            JoinKind::Lists => array_reply(&lists()?.concat()),
            JoinKind::Union => array_reply(&Vec::from_iter(union()?)),
            JoinKind::UnionSize => {
                integer_reply(integers()?.into_iter().fold(i64::try_from(union()?.len()).ok()?, i64::max))
            }
            JoinKind::Any => self.all().max_by_key(|(_, reply)| !is_null(reply))?.1.to_vec(),
            JoinKind::Every => by_place(&lists()?, i64::min),
            JoinKind::Highest => by_place(&lists()?, i64::max),
            JoinKind::Counts => by_place(&lists()?, i64::saturating_add),
            JoinKind::Kill => {
                self.all().min_by_key(|(_, reply)| (is_not_busy(reply), reply.starts_with(b"-")))?.1.to_vec()
            }
            JoinKind::Keyspace => texts::keyspace(&Vec::from_iter(self.all()), self.failures)?,
            JoinKind::Clients => texts::clients(&Vec::from_iter(self.all()))?,
            JoinKind::Ranked => self.read(ranked::Candidates::read).map(|_| b"*0\r\n".to_vec())?,
            JoinKind::Series => {
                let words = Vec::from_iter(self.words.iter().map(Vec::as_slice));
                series::join(&words, &Vec::from_iter(self.all().map(|(_, reply)| reply)))?
            }
            JoinKind::Page { server, servers } => page(self.all().next()?.1, server, servers)?,
        })
    }

    fn all(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.replies.iter().map(|(part, range)| (*part, &self.bytes[range.clone()]))
    }

    /// Reads each reply. One that does not fit is a failure.
    fn read<'a, T>(&'a self, read: impl Fn(u32, &'a [u8]) -> Option<T>) -> Option<Vec<T>> {
        let results = self.all().map(|(part, reply)| read(part, reply));
        if self.hides_failures() { Some(results.flatten().collect()) } else { results.collect() }
    }

    fn values(&self) -> Option<Vec<u8>> {
        let mut values: Vec<&[u8]> = vec![b"$-1\r\n"; self.places.iter().map(Vec::len).sum()];
        let parts = self.read(|part, reply| {
            let places = self.places.get(part as usize)?;
            Some(places.iter().zip(elements(reply).filter(|values| values.len() == places.len())?))
        })?;
        for (&place, value) in parts.into_iter().flatten() {
            *values.get_mut(place as usize)? = value;
        }
        Some(array_reply(&values))
    }
}

/// Whether a reply says that a server runs no script.
pub fn is_not_busy(reply: &[u8]) -> bool {
    crate::ErrorCode::of_reply(reply) == Some(crate::ErrorCode::NotBusy)
}

/// Combines the numbers that have the same place in all lists. Other elements come from the first list.
fn by_place(lists: &[Vec<&[u8]>], combine: fn(i64, i64) -> i64) -> Vec<u8> {
    let joined = |(place, first): (usize, &&[u8])| {
        let numbers = lists.iter().filter_map(|list| integer(list.get(place)?));
        numbers.reduce(combine).map_or_else(|| first.to_vec(), integer_reply)
    };
    array_reply(&Vec::from_iter(lists.first().into_iter().flatten().enumerate().map(joined)))
}
