//! The phases of one selection on a shard. Each loop keeps its progress before it pays for it.

use super::candidates::Candidates;
use super::{Documents, EXPANSION_ERROR, Need, Stop};
use crate::limits::Meter;
use crate::message::Question;
use crate::pipeline::{Groups, Mark, Origin, Page, PipelineStep, Row, Selection, Slot, Table, Top};
use crate::portion::Portion;
use crate::stored::{Format, Part};
use crate::value::{Value, is_large_integer};
use shoal_index::{Budget, Exhausted, Explanation, Index, Scope, Scores, fold};
use shoal_protocol::{ErrorReply, Outcome};
use shoal_store::Entry;
use std::collections::{BTreeSet, VecDeque};

/// The loaded rows that wait for their steps.
const BATCH_MAX_BYTES: usize = 1 << 20;
/// A batch takes at most this part of the memory of a query.
const BATCHES_PER_LIMIT: usize = 8;
/// The rows that each phase still handles after the timeout.
const LATE_ROWS_MAX: usize = 1000;
const ROW_NS: usize = 100;
const DOCUMENT_NS: usize = 300;
const EXPLANATION_NS: usize = 20_000;
const MARKED_BYTE_NS: usize = 50;

pub struct Context<'a> {
    pub question: &'a Question,
    pub selection: &'a Selection,
    pub index: &'a Index,
    pub scope: &'a Scope,
    pub meter: &'a mut Meter,
    pub is_late: bool,
}

#[derive(Debug, Default)]
pub struct Run {
    phase: Phase,
    candidates: Candidates,
    /// For a portion: the number of rows that have reached the steps, and the size of those that have passed.
    taken: u64,
    kept_bytes: usize,
    /// A candidate that needs its document, because the index has rounded one of its integers.
    waiting: Option<Row>,
    /// The slots from documents that the steps on the shard read.
    early_slots: Vec<Slot>,
    /// The slots from documents that only the surviving rows need.
    late_slots: Vec<Slot>,
    batch: VecDeque<Row>,
    batch_bytes: usize,
    best: Top<Row>,
    groups: Groups,
    /// The rows of the table that the present phase has finished.
    finished_rows: usize,
    pub table: Table,
    pub has_cut_expansion: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Find,
    /// The candidates pass the steps.
    Sift,
    /// The survivors get their late slots.
    Complete,
    Explain,
}

impl Run {
    pub fn compute(&mut self, context: &mut Context<'_>, budget: &mut Budget) -> Result<Need, Stop> {
        loop {
            self.shorten_if_late(context);
            self.phase = match self.phase {
                Phase::Find => self.find(context, budget).map(|()| Phase::Sift)?,
                Phase::Sift => match self.sift(context, budget)? {
                    Need::Documents => return Ok(Need::Documents),
                    Need::Nothing => Phase::Complete,
                },
                Phase::Complete
                    if !self.late_slots.is_empty() && self.finished_rows < self.table.rows.len() =>
                {
                    return Ok(Need::Documents);
                }
                Phase::Complete => {
                    self.finished_rows = 0;
                    Phase::Explain
                }
                Phase::Explain => return self.explain(context, budget).map(|()| Need::Nothing),
            };
        }
    }

    pub fn load(
        &mut self,
        context: &mut Context<'_>,
        documents: &dyn Documents,
        budget: &mut Budget,
    ) -> Result<(), Stop> {
        self.shorten_if_late(context);
        let memory_max_bytes = context.question.request.header.settings.memory_max_bytes;
        while self.phase == Phase::Sift
            && self.batch_bytes <= BATCH_MAX_BYTES.min(memory_max_bytes / BATCHES_PER_LIMIT)
            && let Some(mut row) = self.next_row(context)
        {
            context.meter.reserve(row.size_bytes())?;
            context.fill(&mut row, &self.early_slots, documents)?;
            context.restore_integers(&mut row, documents)?;
            self.batch_bytes += row.size_bytes();
            self.batch.push_back(row);
            context.pay(DOCUMENT_NS, budget)?;
        }
        while self.phase == Phase::Complete
            && let Some(row) = self.table.rows.get_mut(self.finished_rows)
        {
            context.fill(row, &self.late_slots, documents)?;
            self.finished_rows += 1;
            context.pay(DOCUMENT_NS, budget)?;
        }
        Ok(())
    }

    fn next_row(&mut self, context: &Context<'_>) -> Option<Row> {
        let mut row = self.waiting.take().or_else(|| self.candidates.next_row(context))?;
        for (value, origin) in row.values.iter_mut().zip(&context.selection.origins) {
            if let (Value::Number(number), Origin::Column(_)) = (&*value, origin) {
                *value = Value::Exact(*number, 0);
            }
        }
        Some(row)
    }

    /// Makes this row the last one of a portion that is full or late.
    fn limit_portion(&mut self, row: &Row, context: &Context<'_>) {
        self.taken += 1;
        let left = self.candidates.list.len() + self.batch.len();
        let is_full = self.kept_bytes >= Portion::max_bytes(&context.question.request.header)
            || context.is_late && self.taken >= LATE_ROWS_MAX as u64;
        if (is_full || left == 0) && self.taken < self.candidates.total {
            self.candidates.list.clear();
            self.batch.clear();
            self.table.total += left as u64;
            self.table.end = Some(Mark { stamp: row.stamp, key: row.key.clone() });
        }
    }

    fn shorten_if_late(&mut self, context: &Context<'_>) {
        if context.is_late && !self.candidates.is_portion {
            self.candidates.list.truncate(LATE_ROWS_MAX);
            if self.phase == Phase::Complete && !self.late_slots.is_empty() {
                self.table.rows.truncate(self.finished_rows + LATE_ROWS_MAX);
            }
        }
    }

    fn find(&mut self, context: &Context<'_>, budget: &mut Budget) -> Result<(), Stop> {
        let (leading, rest) = context.selection.split();
        let origins = &context.selection.origins;
        // A portion must know the whole size of its rows.
        let mut is_read = vec![context.question.portion().is_some(); origins.len()];
        leading
            .iter()
            .chain(rest.first())
            .for_each(|step| step.for_each_input(&mut |slot| is_read[slot] = true));
        let is_stored = |slot: &Slot| matches!(origins[*slot], Origin::Stored(_) | Origin::MatchedTerms(_));
        (self.early_slots, self.late_slots) =
            (0..origins.len()).filter(is_stored).partition(|slot| is_read[*slot]);
        if matches!(rest, [PipelineStep::Group(_), ..]) {
            self.late_slots.clear();
        }
        // The index alone can choose the page if it knows the order, and no filter removes rows.
        let is_known = |slot: Slot| !is_stored(&slot) && !matches!(origins[slot], Origin::Computed);
        let is_filtered = leading.iter().any(|step| matches!(step, PipelineStep::Filter(_)));
        let page = match rest {
            [PipelineStep::Page(page), ..]
                if !is_filtered && page.keys.iter().all(|key| is_known(key.slot)) =>
            {
                page
            }
            _ => &Page::ALL,
        };
        if !context.is_late {
            self.has_cut_expansion = self.candidates.find(context, page, budget)?.has_cut_expansion;
        }
        if self.has_cut_expansion && !context.question.request.header.settings.allows_partial {
            return Err(EXPANSION_ERROR.into());
        }
        self.table.total = self.candidates.total - self.candidates.list.len() as u64;
        Ok(())
    }

    fn sift(&mut self, context: &mut Context<'_>, budget: &mut Budget) -> Result<Need, Stop> {
        while let Some(row) = self.batch.pop_front() {
            self.pass(row, context)?;
            context.pay(ROW_NS, budget)?;
        }
        self.batch_bytes = 0;
        if !self.early_slots.is_empty() && !self.candidates.list.is_empty() {
            return Ok(Need::Documents);
        }
        while let Some(row) = self.next_row(context) {
            if (0..row.values.len()).any(|slot| context.rounded_field(&row, slot).is_some()) {
                self.waiting = Some(row);
                return Ok(Need::Documents);
            }
            context.meter.reserve(row.size_bytes())?;
            self.pass(row, context)?;
            context.pay(ROW_NS, budget)?;
        }
        while let Some(row) = self.groups.export_next() {
            context.meter.work(row.size_bytes());
            self.table.rows.push(row);
            context.pay(ROW_NS, budget)?;
        }
        if self.table.rows.is_empty() {
            self.table.rows = std::mem::take(&mut self.best).into_items();
        }
        Ok(Need::Nothing)
    }

    fn pass(&mut self, mut row: Row, context: &mut Context<'_>) -> Outcome {
        if self.candidates.is_portion {
            self.limit_portion(&row, context);
        }
        let (leading, rest) = context.selection.split();
        for step in leading {
            if !step.keeps(&mut row, context.meter)? {
                return Ok(());
            }
        }
        self.table.total += 1;
        match rest {
            [PipelineStep::Group(grouping), ..] => grouping.add(&mut self.groups, &row, context.meter)?,
            [PipelineStep::Page(page), ..] => page.offer(&mut self.best, row, context.meter),
            _ => {
                self.kept_bytes += row.size_bytes();
                self.table.rows.push(row);
            }
        }
        Ok(())
    }

    fn explain(&mut self, context: &mut Context<'_>, budget: &mut Budget) -> Result<(), Stop> {
        if context.is_late {
            return Ok(());
        }
        let slot = context.selection.origins.iter().position(|origin| matches!(origin, Origin::Explanation));
        let Some(slot) = slot else { return Ok(()) };
        let reader = context.index.reader(context.scope, budget)?;
        while let Some(row) = self.table.rows.get_mut(self.finished_rows) {
            let explanation =
                reader.explain_score(&context.selection.query, context.scores(), row.id, budget)?;
            row.set(slot, explanation_value(explanation), context.meter)?;
            self.finished_rows += 1;
            context.pay(EXPLANATION_NS, budget)?;
        }
        Ok(())
    }
}

impl Context<'_> {
    pub fn scores(&self) -> Scores<'_> {
        match &self.question.statistics {
            _ if !self.selection.needs_scores() => Scores::Unneeded,
            Some(statistics) => Scores::From(statistics),
            None => Scores::Local,
        }
    }

    fn pay(&mut self, work_ns: usize, budget: &mut Budget) -> Result<(), Exhausted> {
        budget.spend(self.meter.take_work_ns().saturating_add(work_ns))
    }

    fn fill(&mut self, row: &mut Row, slots: &[Slot], documents: &dyn Documents) -> Outcome {
        let mut outcome = Ok(());
        documents.read(self.index.key(row.id), &mut |entry| {
            outcome = slots.iter().try_for_each(|&slot| {
                let value = match &self.selection.origins[slot] {
                    Origin::Stored(part) => part.read(entry, self.scope.now_ms, self.meter)?,
                    Origin::MatchedTerms(fields) => self.matched_terms(fields, row, entry)?,
                    _ => return Ok(()),
                };
                row.set(slot, value, self.meter)
            });
        });
        outcome
    }

    /// The field of a slot whose integer can differ from that of the document.
    fn rounded_field(&self, row: &Row, slot: Slot) -> Option<usize> {
        let Origin::Column(field) = &self.selection.origins[slot] else { return None };
        let Value::Exact(number, _) = row.value(slot) else { return None };
        is_large_integer(*number).then_some(*field)
    }

    fn restore_integers(&mut self, row: &mut Row, documents: &dyn Documents) -> Outcome {
        let definition = &self.question.request.subject.definition;
        for slot in 0..row.values.len() {
            let Some(field) = self.rounded_field(row, slot) else { continue };
            let part = Part::named(definition.fields[field].name.as_bytes(), definition, Format::AllMatches);
            let mut stored = Ok(Value::Missing);
            documents.read(&row.key, &mut |entry| stored = part.read(entry, self.scope.now_ms, self.meter));
            self.meter.work(DOCUMENT_NS);
            let stored = stored?;
            if stored.cmp_rounded(&row.values[slot]).is_eq() {
                row.values[slot] = stored.plain().clone();
            }
        }
        Ok(())
    }

    fn matched_terms(
        &mut self,
        fields: &[(usize, Part)],
        row: &Row,
        entry: &Entry,
    ) -> Result<Value, ErrorReply> {
        let mut terms = Vec::new();
        let mut seen = BTreeSet::new();
        for (field, part) in fields {
            let value = part.read(entry, self.scope.now_ms, self.meter)?;
            let text = String::from_utf8_lossy(value.as_text().unwrap_or_default());
            self.meter.work(text.len() * MARKED_BYTE_NS);
            let marks = self.selection.query.marks_in(
                Some(self.index.language(row.id)),
                self.index.definition(),
                *field,
                &*text,
            );
            let words = marks.into_iter().filter_map(|mark| text.get(mark)).map(fold);
            terms.extend(words.filter(|word| seen.insert(word.clone())).map(Value::text));
        }
        Ok(Value::List(terms))
    }
}

fn explanation_value(explanation: Explanation) -> Value {
    let text = Value::Text(explanation.text.into_bytes());
    if explanation.parts.is_empty() {
        return text;
    }
    Value::List(vec![text, Value::List(explanation.parts.into_iter().map(explanation_value).collect())])
}
