//! Answers a question on one shard, in pieces that a budget limits.

mod candidates;
mod run;

use crate::limits::Meter;
use crate::message::{Answer, Content, Question, Terms};
use crate::pipeline::Table;
use crate::request::{Command, Round};
use run::{Context, Run};
use shoal_index::{Budget, Exhausted, Index, Reader, Scope};
use shoal_protocol::{ErrorReply, Outcome};
use shoal_store::Entry;

/// The reply to a query that has used up its time.
pub const TIMEOUT_ERROR: ErrorReply = ErrorReply::new(
    "SEARCH_TIMEOUT Timeout limit was reached. Raise TIMEOUT or search-timeout, or allow partial results with search-on-timeout return",
);
const NO_MEMORY_ERROR: ErrorReply = ErrorReply::new(
    "OOM The index is incomplete, because it does not fit into the memory. Raise maxmemory, delete keys, or drop the index",
);
const EXPANSION_ERROR: ErrorReply = ErrorReply::new(
    "SEARCH_LIMIT_OVER Max prefix expansions limit was reached. Use a longer pattern, raise search-max-prefix-expansions, or allow partial results with search-on-timeout return",
);
const TIMEOUT_WARNING: &str = "Timeout limit was reached";
const EXPANSION_WARNING: &str = "Max prefix expansions limit was reached";
const SCAN_WARNING: &str = "The index is still being built, so results can be missing";
/// The memory of a term in a list, besides its text.
const TERM_BYTES: usize = 64;

/// The state of an index on this shard.
#[derive(Clone, Copy, Debug, Default)]
pub struct Condition {
    /// The progress of an unfinished first scan, from 0 to 1.
    pub scanned: Option<f64>,
    /// The initial indexing waits for free memory.
    pub lacks_memory: bool,
    pub uses: u64,
}

/// The next call that a task needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// [`Task::load`].
    Documents,
    /// [`Task::into_answer`].
    Nothing,
}

/// The reason why a call has not finished.
#[derive(Debug)]
pub enum Stop {
    /// The same call can continue with a new budget.
    Exhausted,
    Error(ErrorReply),
}

/// The values of the keys, at the moment of the index.
pub trait Documents {
    /// Visits the entry of the key, if it exists.
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&Entry));
}

/// The work of one shard for one question. All calls need the same state of the index.
#[derive(Debug)]
pub struct Task {
    question: Question,
    scope: Scope,
    condition: Condition,
    meter: Meter,
    /// The results of the finished selections.
    tables: Vec<Table>,
    run: Run,
    answer: Answer,
    is_late: bool,
}

impl Task {
    /// # Errors
    /// The first scan is unfinished, and the question needs all documents.
    pub fn new(question: Question, scope: Scope, condition: Condition) -> Result<Self, ErrorReply> {
        let settings = &question.request.header.settings;
        let mut answer = Answer::default();
        if let Some(share) = condition.scanned
            && !matches!(question.request.command, Command::Info)
        {
            if !settings.allows_partial && condition.lacks_memory {
                return Err(NO_MEMORY_ERROR);
            }
            if !settings.allows_partial {
                return Err(ErrorReply::from(format!(
                    "SEARCH_INDEX_NOT_READY The index is still being built ({} %). Retry when FT.INFO shows indexing 0, or allow partial results with search-on-timeout return",
                    (share * 100.0).floor()
                )));
            }
            answer.warnings.push(SCAN_WARNING.to_owned());
        }
        let meter = Meter::new(settings.memory_max_bytes);
        Ok(Self {
            question,
            scope,
            condition,
            meter,
            tables: Vec::new(),
            run: Run::default(),
            answer,
            is_late: false,
        })
    }

    /// Does the work that needs only the index.
    ///
    /// # Errors
    /// After [`Stop::Exhausted`], the next call repeats an unfinished search of the index.
    /// All other work is kept.
    pub fn compute(&mut self, index: &Index, budget: &mut Budget) -> Result<Need, Stop> {
        if self.question.request.selections(self.question.round).is_empty() {
            if !self.is_late {
                let reader = index.reader(&self.scope, budget)?;
                self.answer.content = self.inspect(&reader, budget)?;
            }
            return Ok(Need::Nothing);
        }
        if self.is_late { self.select(index, &mut Budget::unlimited()) } else { self.select(index, budget) }
    }

    /// Reads the documents that [`Self::compute`] needs. Each call reads at least one.
    ///
    /// # Errors
    /// The budget has ended, or the rows need too much memory.
    pub fn load(
        &mut self,
        index: &Index,
        documents: &dyn Documents,
        budget: &mut Budget,
    ) -> Result<(), Stop> {
        self.present_run(index).map_or(Ok(()), |(run, mut context)| run.load(&mut context, documents, budget))
    }

    /// Makes the task end soon, with the rows that it has.
    ///
    /// # Errors
    /// Neither the settings nor the command allow partial results.
    pub fn time_out(&mut self) -> Outcome {
        if !self.question.request.warns_of_timeout {
            return Err(TIMEOUT_ERROR);
        }
        if !std::mem::replace(&mut self.is_late, true) {
            self.warn(TIMEOUT_WARNING);
        }
        Ok(())
    }

    /// The memory of the rows so far.
    pub fn size_bytes(&self) -> usize {
        self.meter.used_bytes()
    }

    /// The result, after [`Need::Nothing`].
    pub fn into_answer(mut self) -> Answer {
        let rows: usize = self.tables.iter().map(|table| table.rows.len()).sum();
        let bytes = self.meter.used_bytes();
        self.answer.work_ns = match &self.question.request.command {
            Command::Rows(listing) => listing.join_work_ns(rows, bytes),
            _ => bytes,
        };
        if !self.tables.is_empty() {
            self.answer.content = Content::Tables(self.tables);
        }
        self.answer
    }

    fn present_run<'a>(&'a mut self, index: &'a Index) -> Option<(&'a mut Run, Context<'a>)> {
        let Self { question, scope, meter, is_late, .. } = self;
        let selection = question.request.selections(question.round).get(self.tables.len())?;
        Some((&mut self.run, Context { question, selection, index, scope, meter, is_late: *is_late }))
    }

    fn select(&mut self, index: &Index, budget: &mut Budget) -> Result<Need, Stop> {
        while let Some((run, mut context)) = self.present_run(index) {
            if run.compute(&mut context, budget)? == Need::Documents {
                return Ok(Need::Documents);
            }
            let run = std::mem::take(run);
            if run.has_cut_expansion {
                self.warn(EXPANSION_WARNING);
            }
            self.tables.push(run.table);
        }
        Ok(Need::Nothing)
    }

    /// Answers a question without rows.
    fn inspect(&mut self, reader: &Reader<'_>, budget: &mut Budget) -> Result<Content, Stop> {
        self.meter.release_to(0);
        let mut terms = Terms::default();
        let mut add_list = |list: &mut dyn Iterator<Item = (Vec<u8>, u64)>, budget: &mut Budget| {
            let counted = list.map(|(term, documents)| {
                self.meter.reserve(TERM_BYTES + term.len())?;
                budget.spend(self.meter.take_work_ns())?;
                Ok((term, documents))
            });
            counted.collect::<Result<_, Stop>>().map(|list| terms.lists.push(list))
        };
        match &self.question.request.command {
            Command::Rows(listing) if self.question.round == Round::Statistics => {
                return Ok(Content::Statistics(reader.statistics(&listing.scored().query, budget)?));
            }
            Command::Rows(_) | Command::Explain(_) => return Ok(Content::Nothing),
            Command::Info => return Ok(Content::Facts(Box::new((reader.facts(), self.condition)))),
            Command::TagValues(field) => {
                add_list(&mut reader.tag_values(*field, budget)?.into_iter().map(|tag| (tag, 0)), budget)?;
            }
            Command::SpellCheck(spelling) => {
                for word in &spelling.words {
                    let similar = reader.similar_terms(word, spelling.distance, budget)?;
                    add_list(
                        &mut similar.into_iter().map(|(term, count)| (term.into_bytes(), count)),
                        budget,
                    )?;
                }
                terms.documents = reader.facts().documents;
            }
        }
        Ok(Content::Terms(terms))
    }

    fn warn(&mut self, text: &str) {
        let part = match &self.question.request.command {
            Command::Rows(listing) if listing.fusion.is_some() && self.tables.is_empty() => " (SEARCH)",
            Command::Rows(listing) if listing.fusion.is_some() => " (VSIM)",
            _ => "",
        };
        self.answer.warnings.push(format!("{text}{part}"));
    }
}

impl From<Exhausted> for Stop {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

impl From<ErrorReply> for Stop {
    fn from(error: ErrorReply) -> Self {
        Self::Error(error)
    }
}
