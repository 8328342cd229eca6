//! The questions of a plan, and the answers of the shards.

use crate::pipeline::{Mark, Origin, Row, Table};
use crate::portion::Portion;
use crate::request::{Command, Header, Request, Round};
use crate::wire::{Input, Wire, put_variant, wire_struct};
use crate::{Condition, Kind, Settings, Subject};
use shoal_index::{Facts, Failure, Statistics};
use shoal_protocol::ErrorReply;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Both sides derive the slots and the steps from the command. So a change of these needs a new version too.
const VERSION: u8 = 3;
const HEADER_MAX_BYTES: usize = 128;

pub(crate) const BAD_MESSAGE: ErrorReply =
    ErrorReply::new("ERR A shard sent an invalid search message. Check that all nodes run the same version");

/// One round of a plan.
#[derive(Clone, Debug)]
pub struct Question {
    pub(crate) request: Arc<Request>,
    pub(crate) round: Round,
    /// The sum of all shards. Without it, a shard uses its own numbers.
    pub(crate) statistics: Option<Arc<Statistics>>,
    /// The best score with BM25STD.NORM, and otherwise 1.
    pub(crate) score_divisor: f64,
    pub(crate) portion: Option<Portion>,
}

/// The result of a task.
#[derive(Debug, Default)]
pub struct Answer {
    pub(crate) content: Content,
    pub(crate) warnings: Vec<String>,
    pub(crate) work_ns: usize,
}

#[derive(Debug, Default)]
pub(crate) enum Content {
    /// The time ended before the task had a result.
    #[default]
    Nothing,
    Statistics(Statistics),
    /// One table for each selection.
    Tables(Vec<Table>),
    Terms(Terms),
    Facts(Box<(Facts, Condition)>),
}

/// The values of a tag field as one list, or one list of similar terms for each word of a query.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    pub documents: u64,
    /// Each term has the number of its documents.
    pub lists: Vec<BTreeMap<Vec<u8>, u64>>,
}

impl Question {
    /// The bytes for another node.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_MAX_BYTES + self.request.words.len());
        out.extend([VERSION, self.round as u8]);
        self.request.header.put(&mut out);
        self.statistics.as_deref().cloned().put(&mut out);
        self.score_divisor.put(&mut out);
        self.portion.put(&mut out);
        out.extend_from_slice(&self.request.words);
        out
    }

    /// # Errors
    /// The bytes are invalid, or the command does not fit the index.
    pub fn decode(bytes: &[u8], subject: Subject) -> Result<Self, ErrorReply> {
        let [VERSION, round, rest @ ..] = bytes else { return Err(BAD_MESSAGE) };
        let rounds = [Round::Statistics, Round::BestScore, Round::Results];
        let round = *rounds.get(usize::from(*round)).ok_or(BAD_MESSAGE)?;
        let mut input = Input::new(rest);
        let header = input.take().ok_or(BAD_MESSAGE)?;
        let (statistics, score_divisor): (Option<Statistics>, f64) = input.take().ok_or(BAD_MESSAGE)?;
        let portion = input.take().ok_or(BAD_MESSAGE)?;
        let mut words = Vec::new();
        while !input.is_empty() {
            words.push(input.bytes().ok_or(BAD_MESSAGE)?);
        }
        let request = Arc::new(Request::parse(header, &words, subject)?);
        Ok(Self { request, round, statistics: statistics.map(Arc::new), score_divisor, portion })
    }

    /// Whether the answer has more than the counters of the index.
    pub fn reads_documents(&self) -> bool {
        !matches!(self.request.command, Command::Info | Command::Explain(_))
    }

    /// Whether the answer depends on the index of the field at this position, or of a later one.
    pub fn reads_fields_from(&self, first: usize) -> bool {
        let definition = &self.request.subject.definition;
        let is_late_column = |origin: &Origin| matches!(origin, Origin::Column(field) if *field >= first);
        match &self.request.command {
            Command::Rows(listing) => listing.selections.iter().any(|selection| {
                selection.query.reads_fields_from(first, definition)
                    || selection.origins.iter().any(is_late_column)
            }),
            Command::TagValues(field) => *field >= first,
            Command::Info | Command::SpellCheck(_) => true,
            Command::Explain(_) => false,
        }
    }

    /// The portion that this round wants.
    pub(crate) fn portion(&self) -> Option<&Portion> {
        if self.round == Round::Results { self.portion.as_ref() } else { None }
    }

    /// The time limit of the command. 0 means none.
    pub fn timeout_ms(&self) -> u64 {
        self.request.timeout_ms
    }
}

impl Answer {
    /// The memory of its rows.
    pub fn size_bytes(&self) -> usize {
        if let Content::Tables(tables) = &self.content {
            tables.iter().map(Table::size_bytes).sum()
        } else {
            0
        }
    }

    /// The bytes for another node.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        self.put(&mut out);
        out
    }

    /// Returns `None` for invalid bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut input = Input::new(bytes.strip_prefix(&[VERSION])?);
        let decoded = input.take()?;
        input.is_empty().then_some(decoded)
    }

    /// The estimated work of encoding the answer, or of joining it and replying.
    /// A sum of many cannot overflow.
    pub fn work_ns(&self) -> usize {
        self.work_ns.min(u32::MAX as usize)
    }
}

wire_struct!(Answer { content, warnings, work_ns });
wire_struct!(Terms { documents, lists });
wire_struct!(Table { total, rows, end });
wire_struct!(Mark { stamp, key });
wire_struct!(Portion { after, matches_max });
wire_struct!(Statistics { documents, total_length, frequencies });
wire_struct!(Condition { scanned, lacks_memory, uses });
wire_struct!(Failure { key, field, reason });
wire_struct!(Header { kind, settings, scorer, is_resp3, is_alone, seed });
wire_struct!(Facts {
    documents,
    terms,
    records,
    unlinked_vectors,
    postings_bytes,
    vector_bytes,
    table_bytes,
    column_bytes,
    total_bytes,
    failures,
    field_failures,
    failed_documents,
    failed
});

impl Wire for Content {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Nothing => out.push(0),
            Self::Statistics(statistics) => put_variant(1, statistics, out),
            Self::Tables(tables) => put_variant(2, tables, out),
            Self::Terms(terms) => put_variant(3, terms, out),
            Self::Facts(facts) => put_variant(4, &**facts, out),
        }
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        match input.byte()? {
            0 => Some(Self::Nothing),
            1 => input.take().map(Self::Statistics),
            2 => input.take().map(Self::Tables),
            3 => input.take().map(Self::Terms),
            4 => input.take().map(Box::new).map(Self::Facts),
            _ => None,
        }
    }
}

impl Wire for Row {
    fn put(&self, out: &mut Vec<u8>) {
        self.stamp.put(out);
        self.key.put(out);
        self.values.put(out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(Self { id: 0, stamp: input.take()?, key: input.take()?, values: input.take()? })
    }
}

impl Wire for Kind {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Self::ALL.get(usize::from(input.byte()?)).copied()
    }
}

impl Wire for Settings {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.dialect);
        self.min_prefix.put(out);
        self.max_expansions.put(out);
        self.max_search_results.put(out);
        self.max_aggregate_results.put(out);
        self.timeout_ms.put(out);
        self.allows_partial.put(out);
        self.cursor_idle_ms.put(out);
        self.tanh_factor.put(out);
        self.memory_max_bytes.put(out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some(Self {
            // The header has the name of the scorer.
            default_scorer: "",
            dialect: input.byte()?,
            min_prefix: input.take()?,
            max_expansions: input.take()?,
            max_search_results: input.take()?,
            max_aggregate_results: input.take()?,
            timeout_ms: input.take()?,
            allows_partial: input.take()?,
            cursor_idle_ms: input.take()?,
            tanh_factor: input.take()?,
            memory_max_bytes: input.take()?,
        })
    }
}
