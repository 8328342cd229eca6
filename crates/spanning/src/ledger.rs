//! The part of a participant's state that belongs to its shard: prepared branches and decisions.

use crate::message::{Reader, SpanId, Step, Words};
use crate::slots::Slots;
use shoal_protocol::scanner::{bulk, elements};
use std::collections::BTreeMap;

/// The beginning of each record. It tells records from other arguments of ECHO.
const MARK: &[u8] = b"shoal-span-1 ";

/// The commands that a commit runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Changes {
    pub steps: Vec<Step>,
    /// The steps are the commands of the client. Otherwise they are effects, which must not see that keys have expired since.
    pub is_queued: bool,
}

/// A change of the [`Ledger`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// `home` is the slot whose owner has the decision.
    Prepared {
        id: SpanId,
        home: u16,
        slots: Slots,
        changes: Changes,
    },
    /// The span is committed. `others` has one slot of each participant that may not know it yet.
    Decided {
        id: SpanId,
        home: u16,
        others: Slots,
    },
    Ended(SpanId),
}

/// The records that have not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger(BTreeMap<SpanId, Record>);

impl Record {
    pub fn id(&self) -> SpanId {
        match self {
            Self::Prepared { id, .. } | Self::Decided { id, .. } | Self::Ended(id) => *id,
        }
    }

    /// [`MARK`], and an array of strings.
    pub fn encode(&self) -> Vec<u8> {
        let mut words = Words::default();
        match self {
            Self::Prepared { id, home, slots, changes } => {
                words.push(b"prepared").text(id).text(home).text(slots);
                words.text(changes.is_queued).steps(&changes.steps)
            }
            Self::Decided { id, home, others } => words.push(b"decided").text(id).text(home).text(others),
            Self::Ended(id) => words.push(b"ended").text(id),
        };
        let mut bytes = MARK.to_vec();
        words.finish(&mut bytes);
        bytes
    }

    /// Returns `None` if the bytes are not a record.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let words: Option<Vec<&[u8]>> = elements(bytes.strip_prefix(MARK)?)?.into_iter().map(bulk).collect();
        let mut words = Reader(words?.into_iter());
        let kind = words.next()?;
        let id = words.id()?;
        Some(match kind {
            b"prepared" => Self::Prepared {
                id,
                home: words.slot()?,
                slots: words.slots().filter(|slots| !slots.is_empty())?,
                changes: Changes { is_queued: words.value()?, steps: words.steps()? },
            },
            b"decided" => Self::Decided { id, home: words.slot()?, others: words.slots()? },
            b"ended" => Self::Ended(id),
            _ => return None,
        })
    }
}

impl Ledger {
    /// Returns the record that this one ends or replaces.
    pub fn apply(&mut self, record: Record) -> Option<Record> {
        match record {
            Record::Ended(id) => self.0.remove(&id),
            record => self.0.insert(record.id(), record),
        }
    }

    pub fn find(&self, id: SpanId) -> Option<&Record> {
        self.0.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.0.values()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The slots of each prepared branch.
    pub fn prepared(&self) -> impl Iterator<Item = &Slots> {
        self.iter().filter_map(|record| match record {
            Record::Prepared { slots, .. } => Some(slots),
            _ => None,
        })
    }

    /// The slot of each decision.
    pub fn decided(&self) -> impl Iterator<Item = u16> {
        self.iter().filter_map(|record| match record {
            Record::Decided { home, .. } => Some(*home),
            _ => None,
        })
    }

    /// The value for a snapshot: the encoded records as an array of strings. It has no bytes if there are none.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if !self.is_empty() {
            let mut words = Words::default();
            self.iter().for_each(|record| _ = words.push(&record.encode()));
            words.finish(&mut bytes);
        }
        bytes
    }

    /// Reads the result of [`Ledger::encode`].
    pub fn records_in(bytes: &[u8]) -> Option<Vec<Record>> {
        elements(bytes)?.into_iter().map(|record| Record::parse(bulk(record)?)).collect()
    }
}
