//! The fast path for the best matches of a few words with the default scorer.
//!
//! The query is an intersection of *clauses*, or one clause. A clause is a union of *terms*, and a term has
//! *words*. The sieve reads the postings of each word in a window of ids, and marks them in a bitmap. Few
//! documents have several of the words, and these get a score first. The others can only match a query with
//! one clause. Most of them are just counted, because one word cannot lift them among the best.
//!
//! The words of the rarest clause are the *leaders*.
//! Each match has one of them, so the other words keep only postings with marked ids.
//!
//! The scores equal those of the matchers in each bit, because the sums have the same order.

use super::matcher::{Matcher, Operator};
use super::score::{Scoring, document_score};
use super::{Best, Hit, ITEM_NS, LOOKUP_NS, Reader, STEP_NS, Work};
use crate::Budget;
use crate::storage::{Cursor, END, Posting};
use std::ops::{Range, RangeInclusive};

/// A set of positions in [`Sieve::words`].
type WordSet = u32;
/// The first TEXT fields. The sieve does not serve an index with more of them.
type Fields = u32;

const WORDS_MAX: usize = WordSet::BITS as usize;
/// The usual number of postings in a window. The tests have few documents, and must have several windows too.
const WINDOW_POSTINGS: usize = if cfg!(test) { 64 } else { 4096 };
const WINDOW_MAX_IDS: usize = 1 << 17;
/// With more postings for each one of the rarest clause, it is quicker to skip blocks.
const SKEW_MAX: usize = 48;
/// These weights cause no overflow or underflow, so the margin covers all errors of rounding.
const USUAL_WEIGHTS: RangeInclusive<f64> = 1e-9..=1e9;
const MARGIN: f64 = 1.0 + 1e-9;

pub struct Sieve<'a> {
    reader: &'a Reader<'a>,
    scoring: Scoring<'a>,
    weight: f64,
    clauses: Vec<Clause>,
    terms: Vec<Term>,
    /// The different words of each clause.
    words: Vec<Word<'a>>,
    /// The positions of the leaders among the words.
    leaders: Range<usize>,
    /// The postings of the window, word by word.
    entries: Vec<Entry>,
}

struct Clause {
    terms: Range<usize>,
    weight: f64,
}

struct Term {
    words: WordSet,
    fields: Fields,
    possible_fields: Fields,
    rarity: f64,
    weight: f64,
}

struct Word<'a> {
    cursor: Cursor<'a>,
    /// The fields in which the word makes its clause match.
    fields: Fields,
    /// An upper bound for the weighted sum of the rarities of its terms.
    gain: f64,
    entries: Range<usize>,
}

#[derive(Clone, Copy)]
struct Entry {
    id: u32,
    frequency: u32,
    fields: Fields,
}

/// The ids of a window with at least one word, and those with several.
struct Marks {
    start: u32,
    bits: Vec<u32>,
    shared: Vec<u32>,
}

impl<'a> Sieve<'a> {
    /// Returns `None` if the fast path does not suit the query.
    pub fn of(root: &Matcher<'a>, reader: &'a Reader<'a>, scoring: Scoring<'a>) -> Option<Self> {
        if reader.index.schema.rules.field_count() > Fields::BITS as usize {
            return None;
        }
        let (clauses, weight) = match &root.operator {
            Operator::All(all) => (all.unpositioned_children()?, root.weight),
            _ => (std::slice::from_ref(root), 1.0),
        };
        let mut sieve = Self {
            reader,
            scoring,
            weight,
            clauses: Vec::new(),
            terms: Vec::new(),
            words: Vec::new(),
            leaders: 0..0,
            entries: Vec::new(),
        };
        for clause in clauses {
            let first = sieve.words.len();
            sieve.add_clause(clause)?;
            if clause.estimate == root.estimate {
                sieve.leaders = first..sieve.words.len();
            }
        }
        (1..=root.estimate * SKEW_MAX).contains(&sieve.postings()).then_some(sieve)
    }

    pub fn run(mut self, best: &mut Best, budget: &mut Budget, visit: &mut dyn FnMut(Hit)) -> Work {
        let ids = self.reader.index.keys.end() as usize;
        let postings = self.postings();
        let window = (ids * WINDOW_POSTINGS).div_ceil(postings).min(ids).min(WINDOW_MAX_IDS) as u32;
        self.entries.reserve(postings.min(2 * WINDOW_POSTINGS));
        // Rare words raise the floor quickly.
        let mut by_gain = Vec::from_iter(0..self.words.len());
        by_gain.sort_unstable_by(|left, right| self.words[*right].gain.total_cmp(&self.words[*left].gain));
        let mut end = 0;
        while let Some(start) = self.first_id_from(end) {
            end = start.saturating_add(window);
            let marks = self.read(start..end, budget)?;
            self.offer_shared(&marks, best, budget)?;
            if self.clauses.len() == 1 {
                by_gain.iter().try_for_each(|word| self.offer_single(*word, &marks, best, budget))?;
            }
            best.visit_pending(budget, visit)?;
        }
        Ok(())
    }

    fn add_clause(&mut self, clause: &Matcher<'a>) -> Option<()> {
        let (children, weight) = match &clause.operator {
            Operator::Any(any) => (&any.children[..], clause.weight),
            _ => (std::slice::from_ref(clause), 1.0),
        };
        let first_term = self.terms.len();
        let first_word = self.words.len();
        for child in children {
            let Operator::Term(term) = &child.operator else { return None };
            let is_usual =
                [self.weight, weight, child.weight].iter().all(|weight| USUAL_WEIGHTS.contains(weight));
            if !is_usual || !term.is_unconditional() || term.fields & !term.possible_fields != 0 {
                return None;
            }
            let fields = term.fields as Fields;
            let possible_fields = term.possible_fields as Fields;
            let mut words = 0;
            for cursor in term.cursors() {
                let at = self.find_or_add_word(cursor, first_word)?;
                self.words[at].fields |= fields;
                self.words[at].gain += self.weight * weight * child.weight * term.rarity * MARGIN;
                words |= 1 << at;
            }
            self.terms.push(Term {
                words,
                fields,
                possible_fields,
                rarity: term.rarity,
                weight: child.weight,
            });
        }
        self.clauses.push(Clause { terms: first_term..self.terms.len(), weight });
        Some(())
    }

    /// Returns the position of a word, at or after `first`. Returns `None` if the query has too many words.
    fn find_or_add_word(&mut self, cursor: &Cursor<'a>, first: usize) -> Option<usize> {
        let count = self.words.len();
        (first..count).find(|at| self.words[*at].cursor.term == cursor.term).or_else(|| {
            self.words.push(Word { cursor: cursor.clone(), fields: 0, gain: 0.0, entries: 0..0 });
            (count < WORDS_MAX).then_some(count)
        })
    }

    fn postings(&self) -> usize {
        self.words.iter().map(|word| word.cursor.count() as usize).sum()
    }

    fn first_id_from(&mut self, id: u32) -> Option<u32> {
        let leaders = self.words[self.leaders.clone()].iter_mut();
        leaders.map(|word| word.cursor.seek(id)).min().filter(|first| *first != END)
    }

    /// Reads the postings of a window. Only the visible documents with one word stay in the bitmap.
    fn read(&mut self, ids: Range<u32>, budget: &mut Budget) -> Work<Marks> {
        budget.spend(LOOKUP_NS)?;
        let mut marks = Marks::new(&ids);
        self.entries.clear();
        let mut last = ids.start;
        for word in &mut self.words[self.leaders.clone()] {
            let first = self.entries.len();
            word.cursor.for_each(ids.clone(), |posting| {
                self.entries.push(Entry::of(posting));
                marks.add(posting.id);
            });
            word.entries = first..self.entries.len();
            last = self.entries.last().map_or(last, |entry| last.max(entry.id));
            budget.spend(word.entries.len() * STEP_NS)?;
        }
        for at in (0..self.leaders.start).chain(self.leaders.end..self.words.len()) {
            let word = &mut self.words[at];
            let first = self.entries.len();
            let mut count = 0;
            word.cursor.for_each(ids.start..last + 1, |posting| {
                count += 1;
                if marks.has(posting.id) {
                    self.entries.push(Entry::of(posting));
                    marks.shared.push(posting.id);
                }
            });
            word.entries = first..self.entries.len();
            budget.spend(count * STEP_NS)?;
        }
        let hidden = &self.reader.hidden;
        let [first, end] = [ids.start, ids.end].map(|bound| hidden.partition_point(|id| *id < bound));
        marks.finish(&hidden[first..end]);
        Ok(marks)
    }

    /// Offers the matches with several words.
    fn offer_shared(&self, marks: &Marks, best: &mut Best, budget: &mut Budget) -> Work {
        let mut lists: Vec<_> = self.words.iter().map(|word| &self.entries[word.entries.clone()]).collect();
        for &id in &marks.shared {
            budget.spend(ITEM_NS + self.terms.len() * STEP_NS)?;
            let mut present = 0;
            for (at, list) in lists.iter_mut().enumerate() {
                *list = &list[list.iter().take_while(|entry| entry.id < id).count()..];
                present |= WordSet::from(list.first().is_some_and(|entry| entry.id == id)) << at;
            }
            if let Some(score) = self.score(id, present, |at| lists[at][0]) {
                best.offer(id, score);
            }
        }
        Ok(())
    }

    /// Offers or counts the matches that have only this word.
    fn offer_single(&self, at: usize, marks: &Marks, best: &mut Best, budget: &mut Budget) -> Work {
        let index = self.reader.index;
        let word = &self.words[at];
        for &entry in &self.entries[word.entries.clone()] {
            if entry.fields & word.fields == 0 || !marks.has(entry.id) {
                continue;
            }
            let factor = document_score(index, entry.id).abs();
            // The first test saves the access to the length of the document.
            if self.scoring.standard_term_max(entry.frequency, word.gain) * factor < best.floor
                || self.scoring.standard_term(index, entry.id, entry.frequency, word.gain) * factor
                    < best.floor
            {
                best.omitted += 1;
            } else if let Some(score) = self.score(entry.id, 1 << at, |_| entry) {
                budget.spend(self.terms.len() * STEP_NS)?;
                best.offer(entry.id, score);
            }
        }
        Ok(())
    }

    /// The score of a document with these words, if it matches.
    fn score(&self, id: u32, present: WordSet, entry_of: impl Fn(usize) -> Entry) -> Option<f64> {
        let index = self.reader.index;
        let mut total = 0.0;
        for clause in &self.clauses {
            let mut sum = None;
            for term in &self.terms[clause.terms.clone()] {
                if let Some(frequency) = term.frequency(present, &entry_of) {
                    let share = self.scoring.standard_term(index, id, frequency, term.rarity);
                    *sum.get_or_insert(0.0) += term.weight * share;
                }
            }
            total += clause.weight * sum?;
        }
        Some(self.scoring.standard_score(index, id, self.weight * total))
    }
}

impl Term {
    /// The frequency in a document with these words, if the term matches.
    fn frequency(&self, present: WordSet, entry_of: impl Fn(usize) -> Entry) -> Option<u32> {
        let mut words = self.words & present;
        let mut frequency = 0_u32;
        let mut fields = 0;
        while words != 0 {
            let entry = entry_of(words.trailing_zeros() as usize);
            if entry.fields & self.possible_fields != 0 {
                frequency = frequency.saturating_add(entry.frequency);
                fields |= entry.fields;
            }
            words &= words - 1;
        }
        (fields & self.fields != 0).then_some(frequency)
    }
}

impl Entry {
    #[inline]
    fn of(posting: Posting) -> Self {
        Self { id: posting.id, frequency: posting.frequency, fields: posting.fields as Fields }
    }
}

impl Marks {
    fn new(ids: &Range<u32>) -> Self {
        Self { start: ids.start, bits: vec![0; ids.len().div_ceil(u32::BITS as usize)], shared: Vec::new() }
    }

    #[inline]
    fn add(&mut self, id: u32) {
        if self.has(id) {
            self.shared.push(id);
        } else {
            let (at, bit) = self.place(id);
            self.bits[at] |= bit;
        }
    }

    #[inline]
    fn has(&self, id: u32) -> bool {
        let (at, bit) = self.place(id);
        self.bits[at] & bit != 0
    }

    /// Forgets the hidden ids. Orders the shared ids, and removes them from the bitmap.
    fn finish(&mut self, hidden: &[u32]) {
        self.shared.sort_unstable();
        self.shared.dedup();
        self.shared.retain(|id| hidden.binary_search(id).is_err());
        for id in self.shared.iter().chain(hidden) {
            let (at, bit) = self.place(*id);
            self.bits[at] &= !bit;
        }
    }

    #[inline]
    fn place(&self, id: u32) -> (usize, u32) {
        let offset = id - self.start;
        ((offset / u32::BITS) as usize, 1 << (offset % u32::BITS))
    }
}
