//! Answers queries. A query becomes a tree of *matchers*, which move through the ids together.

mod best;
mod build;
mod filter;
mod matcher;
mod nearest;
mod positions;
mod score;
mod sieve;
mod sweep;
mod term;

pub use best::Best;
pub use score::Explanation;
pub(crate) use score::Scorer;

use crate::fields::vector::VectorField;
use crate::fields::{FieldIndex, Structure};
use crate::pattern::Speller;
use crate::storage::Dictionary;
use crate::{Budget, DocumentId, Exhausted, Failure, Index, Query, fold};
use build::Builder;
use matcher::Matcher;
use shoal_protocol::SlotSet;
use shoal_protocol::slot::key_slot;
use std::collections::BTreeMap;
use std::sync::Arc;

const NAMED_FAILURES_MAX: usize = 100;
/// The work for one step of a matcher, for one item of a scan, and for one search in a tree.
const STEP_NS: usize = 25;
const ITEM_NS: usize = 60;
const LOOKUP_NS: usize = 800;

type Work<T = ()> = Result<T, Exhausted>;

/// Documents that are expired, outside the slots or skipped do not exist for a reader.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    pub now_ms: u64,
    pub slots: Option<Arc<SlotSet>>,
    pub skipped_keys: Vec<Vec<u8>>,
}

/// An index within a scope. A function with a budget fails only if that is exhausted.
#[derive(Debug)]
pub struct Reader<'a> {
    index: &'a Index,
    /// The ordered ids outside the scope.
    hidden: Vec<DocumentId>,
    total_length: u64,
}

/// The numbers on which scores depend. Those of several shards add up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    pub documents: u64,
    pub total_length: u64,
    /// The number of documents with each term of a query.
    pub frequencies: BTreeMap<Vec<u8>, u64>,
}

#[derive(Clone, Copy, Debug)]
pub enum Scores<'a> {
    Unneeded,
    Local,
    From(&'a Statistics),
}

#[derive(Clone, Copy, Debug)]
pub struct Hit<'a> {
    pub id: DocumentId,
    pub score: f64,
    /// In the order of [`Query::distance_names`]. A clause that does not match gives NaN.
    pub distances: &'a [f64],
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Searched {
    /// A pattern or a fuzzy term has more matching terms than the limit.
    pub has_cut_expansion: bool,
}

/// The figures for FT.INFO. Only `documents` depends on the scope.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub documents: u64,
    pub terms: u64,
    pub records: u64,
    pub unlinked_vectors: u64,
    pub postings_bytes: u64,
    pub vector_bytes: u64,
    pub table_bytes: u64,
    pub column_bytes: u64,
    pub total_bytes: u64,
    /// All failures so far.
    pub failures: u64,
    pub field_failures: Vec<u64>,
    /// The documents that have a bad field now.
    pub failed_documents: u64,
    /// At most 100 of them, the newest first.
    pub failed: Vec<Failure>,
}

impl Index {
    /// # Errors
    /// The budget is too small to find the documents outside the scope.
    pub fn reader<'a>(&'a self, scope: &Scope, budget: &mut Budget) -> Result<Reader<'a>, Exhausted> {
        let mut hidden = Vec::new();
        for id in self.expiries.ids_in(0..scope.now_ms.saturating_add(1)) {
            budget.spend(ITEM_NS)?;
            hidden.push(id);
        }
        for key in &scope.skipped_keys {
            budget.spend(LOOKUP_NS)?;
            hidden.extend(self.keys.find(key));
        }
        if let Some(slots) = &scope.slots
            && !self.slots.as_deref().unwrap_or(&SlotSet::full()).minus(slots).is_empty()
        {
            for id in 0..self.keys.end() {
                budget.spend(ITEM_NS)?;
                hidden.extend((self.keys.has(id) && !slots.contains(key_slot(self.key(id)))).then_some(id));
            }
        }
        hidden.sort_unstable();
        hidden.dedup();
        let hidden_length: u64 = hidden.iter().map(|id| u64::from(self.texts.lengths.at(*id))).sum();
        Ok(Reader { index: self, hidden, total_length: self.texts.total_length - hidden_length })
    }
}

impl Reader<'_> {
    pub fn statistics(&self, query: &Query, budget: &mut Budget) -> Result<Statistics, Exhausted> {
        let mut builder = Builder::new(self, query, Scores::Local);
        builder.lists_all_terms = true;
        builder.build(&query.root, budget)?;
        Ok(Statistics {
            documents: self.documents(),
            total_length: self.total_length,
            frequencies: builder.frequencies,
        })
    }

    /// Visits each match once, in any order. With KNN, it visits only the K nearest.
    pub fn search(
        &self,
        query: &Query,
        scores: Scores,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Hit),
    ) -> Result<Searched, Exhausted> {
        self.search_best(query, scores, None, budget, visit)
    }

    /// Like [`Reader::search`], but it can omit matches whose scores are below the best ones.
    pub fn search_best(
        &self,
        query: &Query,
        scores: Scores,
        best: Option<&mut Best>,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Hit),
    ) -> Result<Searched, Exhausted> {
        let mut builder = Builder::new(self, query, scores);
        let mut root = builder.build(&query.root, budget)?;
        let mut distances = vec![f64::NAN; query.distance_names().len()];
        let mut report = |root: &Matcher, id, nearest: f64, budget: &mut Budget| {
            if !distances.is_empty() {
                distances.fill(f64::NAN);
                distances[0] = nearest;
                root.write_distances(&mut distances);
            }
            let score =
                builder.scoring.as_ref().map_or(Ok(0.0), |scoring| scoring.score(root, id, budget))?;
            visit(Hit { id, score, distances: &distances });
            budget.spend(ITEM_NS)
        };
        if let Some((count, probe)) = &query.nearest {
            for (id, distance) in self.nearest(*count, probe, &mut root, budget)? {
                root.seek(id, budget)?;
                report(&root, id, distance, budget)?;
            }
        } else if let Some((best, scoring)) = best.zip(builder.scoring)
            && matches!(query.scorer, Scorer::Bm25 | Scorer::Bm25Normalised)
            && query.distance_names().is_empty()
            && let Some(sieve) = sieve::Sieve::of(&root, self, scoring)
        {
            sieve.run(best, budget, visit)?;
        } else if let Some(scoring) = &builder.scoring
            && query.scorer.is_standard()
            && query.distance_names().is_empty()
            && let Some(sweep) = sweep::Sweep::of(&mut root)
        {
            sweep.run(self, scoring, budget, visit)?;
        } else {
            self.for_each_match(&mut root, budget, |root, id, budget| report(root, id, f64::NAN, budget))?;
        }
        Ok(Searched { has_cut_expansion: builder.has_cut_expansion })
    }

    /// The reply of EXPLAINSCORE for a match. Each call expands the patterns again, which can take long.
    pub fn explain_score(
        &self,
        query: &Query,
        scores: Scores,
        id: DocumentId,
        budget: &mut Budget,
    ) -> Result<Explanation, Exhausted> {
        let mut builder = Builder::new(self, query, scores);
        let mut root = builder.build(&query.root, budget)?;
        let is_match = root.seek(id, budget)? == id;
        match builder.scoring {
            Some(scoring) if is_match => scoring.explain(&root, id, budget),
            _ => Ok(Explanation { text: "No score".into(), parts: Vec::new() }),
        }
    }

    /// The ordered tags of a field.
    pub fn tag_values(&self, field: usize, budget: &mut Budget) -> Result<Vec<Vec<u8>>, Exhausted> {
        let mut values = Vec::new();
        if let Some(Structure::Tags(dictionary, _)) =
            self.index.fields.get(field).map(|field| &field.structure)
        {
            for (tag, name) in dictionary.names.with_prefix(b"") {
                budget.spend(ITEM_NS + name.len())?;
                values.extend(self.has_term(dictionary, tag, budget)?.then(|| name.to_vec()));
            }
        }
        Ok(values)
    }

    /// The ordered words within a Levenshtein distance, each with the number of its documents.
    pub fn similar_terms(
        &self,
        word: &str,
        distance: usize,
        budget: &mut Budget,
    ) -> Result<Vec<(String, u64)>, Exhausted> {
        let texts = &self.index.texts;
        let words = self.similar_words(&fold(word), distance, budget)?;
        let count = |id| {
            let hidden = self.count_hidden(term::TermMatcher::of_word(self.index, id), budget)?;
            Ok((texts.word(id).to_owned(), texts.words.count(id) - hidden))
        };
        words.into_iter().map(count).collect()
    }

    pub fn facts(&self) -> Facts {
        let Index { texts, fields, failures, .. } = self.index;
        let vectors = || fields.iter().filter_map(FieldIndex::vectors);
        let vector_bytes =
            (vectors().map(VectorField::size_bytes).sum::<usize>() + self.index.saved.size_bytes()) as u64;
        let column_bytes = fields.iter().map(|field| field.column.size_bytes() as u64).sum();
        let table_bytes = self.index.table_bytes() as u64;
        let total_bytes = self.index.size_bytes() as u64;
        Facts {
            documents: self.documents(),
            terms: (texts.words.names.len() + texts.roots.names.len()) as u64,
            records: texts.words.records + fields.iter().map(FieldIndex::records).sum::<u64>(),
            unlinked_vectors: vectors().map(|field| field.unlinked_len() as u64).sum(),
            postings_bytes: total_bytes - vector_bytes - table_bytes - column_bytes,
            vector_bytes,
            table_bytes,
            column_bytes,
            total_bytes,
            failures: failures.counts.iter().sum(),
            field_failures: failures.counts.clone(),
            failed_documents: failures.keys.len() as u64,
            failed: failures.newest().take(NAMED_FAILURES_MAX).collect(),
        }
    }

    fn documents(&self) -> u64 {
        (self.index.len() - self.hidden.len()) as u64
    }

    #[inline]
    fn shows(&self, id: DocumentId) -> bool {
        self.hidden.binary_search(&id).is_err()
    }

    fn for_each_match(
        &self,
        root: &mut Matcher,
        budget: &mut Budget,
        mut visit: impl FnMut(&Matcher, DocumentId, &mut Budget) -> Work,
    ) -> Work {
        root.lead(budget)?;
        let mut id = 0;
        while id < self.index.keys.end() {
            let next = root.seek(id, budget)?;
            if next == id && self.shows(id) {
                visit(root, id, budget)?;
            }
            id = next.max(id + 1);
        }
        Ok(())
    }

    /// Whether a document in the scope has this term.
    fn has_term(&self, dictionary: &Dictionary, term: u32, budget: &mut Budget) -> Work<bool> {
        if dictionary.count(term) > self.hidden.len() as u64 {
            return Ok(true);
        }
        for id in dictionary.cursor(term).ids() {
            budget.spend(ITEM_NS)?;
            if self.shows(id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn count_hidden(&self, mut term: term::TermMatcher, budget: &mut Budget) -> Work<u64> {
        let mut count = 0;
        let mut hidden = &self.hidden[..];
        while let Some(&id) = hidden.split_off_first() {
            budget.spend(ITEM_NS)?;
            let next = term.seek(id, budget)?;
            count += u64::from(next == id);
            hidden = &hidden[hidden.partition_point(|id| *id < next)..];
        }
        Ok(count)
    }

    /// The ids of the words in the scope within a distance, in the order of the words.
    fn similar_words(&self, word: &str, distance: usize, budget: &mut Budget) -> Work<Vec<u32>> {
        let texts = &self.index.texts;
        let mut speller = Speller::new(word);
        let mut found = Vec::new();
        let ids = if distance > 0 {
            0..texts.words.names.end()
        } else {
            texts.words.names.find(word.as_bytes()).map_or(0..0, |id| id..id + 1)
        };
        for id in ids {
            let other = texts.words.names.name(id);
            budget.spend(ITEM_NS + other.len())?;
            if !other.is_empty()
                && speller.can_be_near(other, distance)
                && speller.distance(texts.word(id), distance).is_some()
                && self.has_term(&texts.words, id, budget)?
            {
                found.push(id);
            }
        }
        found.sort_unstable_by_key(|id| texts.words.names.name(*id));
        Ok(found)
    }
}
