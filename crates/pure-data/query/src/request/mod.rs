//! Reads a command. The plan and all shards derive the same request from the same words.

mod aggregate;
mod hybrid;
mod layout;
mod options;
mod reducers;
mod search;
mod steps;
mod words;

use crate::limits::SPELLING_DISTANCE_MAX;
use crate::pipeline::{Fusion, Origin, Page, PipelineStep, Property, Selection, Slot};
use crate::reply::Markup;
use crate::wire::put_bytes;
use crate::{Kind, Settings, Subject};
use options::Options;
use shoal_index::{Query, definition};
use shoal_protocol::ErrorReply;
use std::collections::BTreeSet;
use std::sync::Arc;
use words::Words;

/// The rows of a reply without LIMIT.
const DEFAULT_COUNT: usize = 10;
const JOINED_ROW_NS: usize = 300;
const MARKED_BYTE_NS: usize = 50;

/// The circumstances that a request depends on.
#[derive(Debug)]
pub struct Header {
    pub kind: Kind,
    pub settings: Settings,
    /// The default scorer. The settings cannot hold a name from another node.
    pub scorer: String,
    pub is_resp3: bool,
    pub is_alone: bool,
    pub seed: u64,
}

#[derive(Debug)]
pub struct Request {
    pub header: Header,
    /// The encoded words of the command.
    pub words: Vec<u8>,
    pub subject: Subject,
    pub timeout_ms: u64,
    /// The command has a TIMEOUT other than 0.
    pub has_own_timeout: bool,
    /// A timeout gives a partial result with a warning, and not an error.
    pub warns_of_timeout: bool,
    pub command: Command,
}

#[derive(Debug)]
pub enum Command {
    Rows(Box<Listing>),
    Explain(Arc<Query>),
    Info,
    TagValues(usize),
    SpellCheck(Spelling),
}

/// FT.SEARCH, FT.AGGREGATE or FT.HYBRID.
#[derive(Debug)]
pub struct Listing {
    /// One selection, or those for text and vector.
    pub selections: Vec<Selection>,
    /// Finds the best score, for BM25STD.NORM.
    pub probe: Option<Selection>,
    pub fusion: Option<Fusion>,
    pub shape: Shape,
    pub markup: Option<Markup>,
    pub cursor: Option<CursorOptions>,
}

/// The parts of a row that the reply shows.
#[derive(Clone, Debug, Default)]
pub struct Shape {
    pub has_key: bool,
    pub score: Option<Slot>,
    pub explanation: Option<Slot>,
    pub payload: Option<Slot>,
    pub sort_key: Option<Slot>,
    /// `None` means NOCONTENT.
    pub properties: Option<Vec<Property>>,
    pub is_expanded: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct CursorOptions {
    pub count: usize,
    pub idle_ms: u64,
}

#[derive(Debug, Default)]
pub struct Spelling {
    pub words: Vec<String>,
    pub distance: usize,
    /// FULLSCOREINFO: the reply has numbers of documents, and not their shares.
    pub shows_counts: bool,
    /// The names of dictionaries.
    pub included: BTreeSet<Vec<u8>>,
    pub excluded: BTreeSet<Vec<u8>>,
}

/// The part of a request that the shards answer in one round of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    Statistics,
    BestScore,
    Results,
}

impl Request {
    pub fn parse(header: Header, all_words: &[&[u8]], subject: Subject) -> Result<Self, ErrorReply> {
        let mut options = Options::new(&header, &subject);
        let mut words = Words::new(all_words);
        let kind = if header.kind == Kind::Profile { profiled_kind(&mut words)? } else { header.kind };
        let command = match kind {
            Kind::Search | Kind::Profile => Command::Rows(search::parse(words, &mut options)?),
            Kind::Aggregate => Command::Rows(aggregate::parse(words, &mut options)?),
            Kind::Hybrid => Command::Rows(hybrid::parse(words, &mut options)?),
            Kind::Explain | Kind::ExplainCli => {
                let listing = search::parse(words.clone(), &mut options).or_else(|error| {
                    aggregate::parse(words, &mut Options::new(&header, &subject)).map_err(|_| error)
                })?;
                Command::Explain(listing.scored().query.clone())
            }
            Kind::Info => Command::Info,
            Kind::TagValues => Command::TagValues(tag_field(words, &subject)?),
            Kind::SpellCheck => Command::SpellCheck(spelling(words, &mut options)?),
        };
        let timeout_ms =
            if kind == Kind::Info { 0 } else { options.timeout_ms.unwrap_or(header.settings.timeout_ms) };
        // Only the plain reply of FT.HYBRID has warnings in RESP2 too.
        let shows_warnings = matches!(&command, Command::Rows(listing) if listing.fusion.is_some() && listing.cursor.is_none());
        let warns_of_timeout =
            header.settings.allows_partial || shows_warnings && options.timeout_ms.is_some();
        let mut words = Vec::with_capacity(all_words.iter().map(|word| word.len() + size_of::<u32>()).sum());
        all_words.iter().for_each(|word| put_bytes(word, &mut words));
        let has_own_timeout = matches!(options.timeout_ms, Some(1..));
        Ok(Self { header, words, subject, timeout_ms, has_own_timeout, warns_of_timeout, command })
    }

    pub fn selections(&self, round: Round) -> &[Selection] {
        match (&self.command, round) {
            (Command::Rows(listing), Round::Results) => &listing.selections,
            (Command::Rows(listing), Round::BestScore) => listing.probe.as_slice(),
            _ => &[],
        }
    }
}

impl Listing {
    /// The slot of the score in the row of the probe.
    pub const PROBED_SLOT: Slot = 0;

    fn new(scored: Selection, shape: Shape) -> Box<Self> {
        let probe = (scored.query.is_normalised() && scored.needs_scores()).then(|| {
            let nearest = scored.query.nearest().map(|count| Page::lowest(1, count));
            let steps = nearest
                .into_iter()
                .chain([Page::highest(Self::PROBED_SLOT, 1)])
                .map(PipelineStep::Page)
                .collect();
            Selection {
                query: scored.query.clone(),
                origins: vec![Origin::Score, Origin::Distance(0)],
                steps,
            }
        });
        Box::new(Self { selections: vec![scored], probe, fusion: None, shape, markup: None, cursor: None })
    }

    /// The only selection that can have text scores.
    pub fn scored(&self) -> &Selection {
        &self.selections[0]
    }

    /// The steps that run in the plan.
    pub fn joining_steps(&self) -> &[PipelineStep] {
        self.fusion.as_ref().map_or(self.scored().split().1, |fusion| &fusion.steps)
    }

    /// Estimates the work of the plan for the rows of one answer.
    pub fn join_work_ns(&self, rows: usize, bytes: usize) -> usize {
        let steps = self.joining_steps();
        let row_ns = JOINED_ROW_NS + steps.iter().map(PipelineStep::work_ns).sum::<usize>();
        let byte_ns = if self.markup.is_some() { MARKED_BYTE_NS } else { steps.len().max(1) };
        rows.saturating_mul(row_ns).saturating_add(bytes.saturating_mul(byte_ns))
    }
}

fn profiled_kind(words: &mut Words<'_>) -> Result<Kind, ErrorReply> {
    let kinds = [("SEARCH", Kind::Search), ("AGGREGATE", Kind::Aggregate), ("HYBRID", Kind::Hybrid)];
    let found = kinds.into_iter().find(|(keyword, _)| words.keyword(keyword));
    let (_, kind) = found.ok_or("No `SEARCH`, `AGGREGATE`, or `HYBRID` provided")?;
    words.keyword("LIMITED");
    if words.keyword("QUERY") { Ok(kind) } else { Err("The QUERY keyword is expected".into()) }
}

fn tag_field(mut words: Words<'_>, subject: &Subject) -> Result<usize, ErrorReply> {
    let field = subject.definition.field_named(words.word()?).ok_or("SEARCH_ATTR_BAD No such field")?;
    words.finish()?;
    let is_tag = matches!(subject.definition.fields[field].kind, definition::Kind::Tag { .. });
    if is_tag { Ok(field) } else { Err("SEARCH_ATTR_BAD Not a tag field".into()) }
}

fn spelling(mut words: Words<'_>, options: &mut Options<'_>) -> Result<Spelling, ErrorReply> {
    let text = words.word()?;
    let mut spelling = Spelling { distance: 1, ..Spelling::default() };
    while !words.is_empty() {
        if words.keyword("DISTANCE") {
            let distance = words.positive().ok().filter(|distance| *distance <= SPELLING_DISTANCE_MAX);
            spelling.distance =
                distance.ok_or("bad distance given, distance must be a natural number between 1 to 4")?;
        } else if words.keyword("TERMS") {
            if let Some(name) = words.value_of("INCLUDE")? {
                spelling.included.insert(name.to_vec());
            } else {
                let name = words
                    .value_of("EXCLUDE")?
                    .ok_or("bad format, exclude/include operation was not given")?;
                spelling.excluded.insert(name.to_vec());
            }
        } else if !words.flag([("FULLSCOREINFO", &mut spelling.shows_counts)]) {
            options.take(&mut words)?;
        }
    }
    let mut seen = BTreeSet::new();
    spelling.words = options.parse_query(text)?.words();
    spelling.words.retain(|word| seen.insert(word.clone()));
    Ok(spelling)
}
