//! The part of a participant's state that belongs to its shard: prepared branches and decisions.

use crate::message::{SlotCommand, SpanId};
use crate::words::{Reader, Writer, parse};
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::{OutputBuffer, OwnedRequest, SlotRanges};
use std::collections::BTreeMap;

/// The beginning of each record. It tells records from other arguments of ECHO.
const MARK: &[u8] = b"shoal-span-1 ";

/// The name of a last step that carries [`Changes::time_us`]. An earlier release runs it without an effect.
const TIME_STEP: &[u8] = b"PING";

/// The commands that a commit runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Changes {
    pub steps: Vec<SlotCommand>,
    /// The steps are the commands of the client. Otherwise they are effects, which must not see that keys
    /// have expired since.
    pub is_queued: bool,
    /// The Unix time at which queued steps run, also at another node and much later.
    pub time_us: Option<u64>,
}

/// A change of the [`Ledger`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// `home` is the slot whose owner has the decision.
    Prepared {
        id: SpanId,
        home: u16,
        slots: SlotRanges,
        changes: Changes,
    },
    /// The span is committed. `others` has one slot of each participant that may not know it yet.
    Decided {
        id: SpanId,
        home: u16,
        others: SlotRanges,
    },
    Ended(SpanId),
}

/// The records that have not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger(BTreeMap<SpanId, Record>);

impl Changes {
    fn of(is_queued: bool, mut steps: Vec<SlotCommand>) -> Self {
        let time = steps.pop_if(|step| step.words.get(0) == TIME_STEP);
        Self { steps, is_queued, time_us: time.and_then(|step| parse(step.words.get(1))) }
    }
}

impl Record {
    pub fn id(&self) -> SpanId {
        match self {
            Self::Prepared { id, .. } | Self::Decided { id, .. } | Self::Ended(id) => *id,
        }
    }

    /// `MARK`, and an array of strings.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = OutputBuffer::new();
        output.extend(MARK);
        match self {
            Self::Prepared { id, home, slots, changes } => {
                let time = changes
                    .time_us
                    .map(|time_us| SlotCommand::new(0, [TIME_STEP, time_us.to_string().as_bytes()]));
                let mut words = Writer::begin(&mut output, 5 + time.iter().count() * 5, &changes.steps);
                words.push(b"prepared").id(*id).number(*home).slots(slots);
                words.flag(changes.is_queued).steps(&changes.steps).steps(time.as_slice());
            }
            Self::Decided { id, home, others } => {
                Writer::begin(&mut output, 4, &[]).push(b"decided").id(*id).number(*home).slots(others);
            }
            Self::Ended(id) => _ = Writer::begin(&mut output, 2, &[]).push(b"ended").id(*id),
        }
        output.to_vec()
    }

    /// Returns `None` if the bytes are not a record.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let words: Option<Vec<&[u8]>> = elements(bytes.strip_prefix(MARK)?)?.into_iter().map(bulk).collect();
        let owned = OwnedRequest::new(words?);
        let mut words = Reader::new(owned.as_request(), 0);
        let kind = words.next()?;
        let id = words.id()?;
        Some(match kind {
            b"prepared" => Self::Prepared {
                id,
                home: words.slot()?,
                slots: words.slots().filter(|slots| !slots.is_empty())?,
                changes: Changes::of(words.value()?, words.steps()?),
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
    pub fn prepared(&self) -> impl Iterator<Item = &SlotRanges> {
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

    /// The value for a snapshot: the encoded records as an array of strings.
    /// It has no bytes if there are none.
    pub fn encode(&self) -> Vec<u8> {
        let mut output = OutputBuffer::new();
        if !self.is_empty() {
            let mut words = Writer::begin(&mut output, self.len(), &[]);
            self.iter().for_each(|record| _ = words.push(&record.encode()));
        }
        output.to_vec()
    }

    /// Reads the result of [`Ledger::encode`].
    pub fn records_in(bytes: &[u8]) -> Option<Vec<Record>> {
        elements(bytes)?.into_iter().map(|record| Record::parse(bulk(record)?)).collect()
    }
}
