//! The distances between the terms of a match.

use super::matcher::{Intersection, Matcher, Operator};
use super::{ITEM_NS, STEP_NS, Work};
use crate::fields::stream::{Long, Needle, Token, is_start, tokens};
use crate::query::Nearness;
use crate::storage::FieldMask;
use crate::{Budget, Index};

const STREAM_BYTE_NS: usize = 3;
/// The bytes of a long stream that a search reads in one nanosecond.
const SEARCHED_BYTES_PER_NS: usize = 4;
/// With more different words, it is quicker to decode a long stream than to search it for each.
const SEARCHED_WORDS_MAX: usize = 12;

/// An exact phrase.
pub struct Phrase {
    /// The words, with their fields.
    words: Vec<(u32, FieldMask)>,
    needle: Needle,
}

impl Phrase {
    pub fn new(words: Vec<(u32, FieldMask)>) -> Self {
        Self { needle: Needle::new(words.iter().map(|word| word.0)), words }
    }

    /// Reads a document only up to the first occurrence.
    pub fn is_in(&self, stream: &[u8], budget: &mut Budget) -> Work<bool> {
        let Some(long) = Long::of(stream) else { return has_phrase(stream, &self.words, budget) };
        budget.spend(ITEM_NS + self.words.len())?;
        let fields = self.words.iter().fold(FieldMask::MAX, |fields, word| fields & word.1);
        for (field, value) in long.values() {
            budget.spend(STEP_NS + value.len() / SEARCHED_BYTES_PER_NS)?;
            if fields >> field & 1 == 0 {
                continue;
            }
            for start in self.needle.candidates(value) {
                budget.spend(STEP_NS + self.words.len())?;
                if is_start(value, start) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// The ordered positions of each matching clause that has words.
pub fn of_each<'m, 'a: 'm>(
    index: &Index,
    id: u32,
    clauses: impl Iterator<Item = &'m Matcher<'a>> + Clone,
    budget: &mut Budget,
) -> Work<Vec<Vec<u32>>> {
    let all = needed_tokens(index.stream(id), clauses.clone(), budget)?;
    let mut lists = Vec::new();
    for clause in clauses {
        let mut positions = Vec::new();
        collect(clause, &all, &mut positions, budget)?;
        budget.spend(ITEM_NS + positions.len() * STEP_NS)?;
        positions.sort_unstable();
        positions.dedup();
        lists.extend(Some(positions).filter(|positions| !positions.is_empty()));
    }
    Ok(lists)
}

/// The tokens of a stream. Those that are not words of the clauses can be missing.
fn needed_tokens<'m, 'a: 'm>(
    stream: &[u8],
    clauses: impl Iterator<Item = &'m Matcher<'a>>,
    budget: &mut Budget,
) -> Work<Vec<Token>> {
    if let Some(long) = Long::of(stream) {
        let mut words = Vec::new();
        clauses.for_each(|clause| add_words(clause, &mut words));
        words.sort_unstable();
        words.dedup();
        if words.len() <= SEARCHED_WORDS_MAX {
            budget.spend((1 + words.len()) * (ITEM_NS + stream.len() / SEARCHED_BYTES_PER_NS))?;
            let found = long.tokens_of(&words);
            return budget.spend(found.len() * STEP_NS).map(|()| found);
        }
    }
    budget.spend(ITEM_NS + stream.len() * STREAM_BYTE_NS)?;
    let mut all = Vec::with_capacity(stream.len());
    all.extend(tokens(stream));
    Ok(all)
}

fn add_words(clause: &Matcher, words: &mut Vec<u32>) {
    if let Operator::Term(term) = &clause.operator {
        words.extend(term.present_words());
    }
    clause.matching().for_each(|child| add_words(child, words));
}

/// The first position of each place at which one value has these words in a row.
/// `tokens` may lack other words.
fn phrase_starts(words: &[(u32, FieldMask)], tokens: &[Token]) -> impl Iterator<Item = u32> {
    let is_phrase = move |run: &&[Token]| {
        run.iter().zip(words).enumerate().all(|(offset, (token, (word, fields)))| {
            (token.word, token.field) == (*word, run[0].field)
                && (token.position - run[0].position) as usize == offset
                && fields >> token.field & 1 == 1
        })
    };
    tokens.windows(words.len()).filter(is_phrase).map(|run| run[0].position)
}

fn has_phrase(stream: &[u8], words: &[(u32, FieldMask)], budget: &mut Budget) -> Work<bool> {
    budget.spend(ITEM_NS + words.len() + stream.len() * STREAM_BYTE_NS)?;
    let sieve = words.iter().fold(0_u64, |sieve, (word, _)| sieve | 1 << (word % u64::BITS));
    let mut kept = Vec::new();
    for token in tokens(stream).filter(|token| sieve >> (token.word % u64::BITS) & 1 == 1) {
        budget.spend(words.len())?;
        kept.push(token);
        if phrase_starts(words, &kept[kept.len().saturating_sub(words.len())..]).next().is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether one position of each list is near enough to the others.
pub fn are_near(lists: &[Vec<u32>], nearness: Nearness, budget: &mut Budget) -> Work<bool> {
    if lists.len() < 2 {
        return Ok(true);
    }
    let span_max = nearness.slop.map_or(u32::MAX, |slop| slop.saturating_add(lists.len() as u32 - 1));
    let mut start = 0;
    loop {
        budget.spend(lists.len() * STEP_NS)?;
        let mut from = start;
        let mut first = u32::MAX;
        let mut last = 0;
        for list in lists {
            let Some(&position) = list.get(list.partition_point(|position| *position < from)) else {
                return Ok(false);
            };
            first = first.min(position);
            last = last.max(position);
            from = if nearness.is_in_order { position.saturating_add(1) } else { start };
        }
        if last - first <= span_max {
            return Ok(true);
        }
        start = last - span_max;
    }
}

/// The divisor of TFIDF and BM25: the root of the summed squares of the least distances between neighbouring
/// clauses.
pub fn penalty(root: &Matcher, id: u32, budget: &mut Budget) -> Work<f64> {
    let count = root.matching().count();
    if count < 2 {
        return Ok(1.0);
    }
    let lists = of_each(root.index, id, root.matching(), budget)?;
    let least = |[left, right]: &[Vec<u32>; 2]| {
        let distances = left.iter().flat_map(|position| {
            let after = right.partition_point(|other| other < position);
            right[after.saturating_sub(1)..].iter().take(2).map(|other| other.abs_diff(*position))
        });
        f64::from(distances.min().unwrap_or(0))
    };
    let squares: f64 = lists.array_windows().map(least).map(|distance| distance * distance).sum();
    Ok(if squares > 0.0 { squares.sqrt().floor() } else { (count - 1) as f64 })
}

fn collect(clause: &Matcher, tokens: &[Token], positions: &mut Vec<u32>, budget: &mut Budget) -> Work {
    if let Operator::All(Intersection { phrase: Some(phrase), .. }) = &clause.operator {
        let words = &phrase.words;
        budget.spend(tokens.len() * words.len())?;
        // The first and the last word are the nearest ones to other clauses.
        positions
            .extend(phrase_starts(words, tokens).flat_map(|start| [start, start + (words.len() as u32 - 1)]));
        return Ok(());
    }
    if let Operator::Term(term) = &clause.operator {
        term.add_positions(tokens, positions, budget)?;
    }
    clause.matching().try_for_each(|child| collect(child, tokens, positions, budget))
}
