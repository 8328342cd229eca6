//! Finds the best suggestions for a prefix.
//!
//! A fuzzy search visits the dictionary in order.
//! After a mismatch, it skips all suggestions with the same wrong beginning.

use super::dictionary::{Dictionary, Position, Suggestion, fold};

/// The score of a suggestion that equals the folded prefix.
const EQUAL_SCORE: f32 = (1_u32 << 31) as f32;
/// An edit multiplies the score by e^-2.
const EDIT_FACTOR: f64 = 0.135_335_283_236_612_7;
/// TRIM drops the results below this fraction (1/10) of the best score.
const TRIM_SHARE: f32 = 10.0;
/// A binary search takes as long as this many visits.
const SEEK_EFFORT: usize = 8;
/// Comparing or writing this many bytes takes as long as one visit.
const BYTES_PER_VISIT: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Query<'a> {
    pub prefix: &'a [u8],
    pub results_max: usize,
    /// Allows one added, missing or wrong character.
    pub is_fuzzy: bool,
    pub trims: bool,
    pub with_scores: bool,
    pub with_payloads: bool,
}

type Results<'d> = Vec<(f32, &'d Suggestion)>;

impl Query<'_> {
    /// Returns the results with their scores, the best first.
    /// Returns `None` after the effort of `effort_max` visits.
    pub fn best<'d>(&self, dictionary: &'d Dictionary, effort_max: usize) -> Option<Results<'d>> {
        let prefix = fold(self.prefix);
        let mut position = match self.is_fuzzy {
            true => Position::default(),
            false => dictionary.seek(|other| other.folded() < prefix.as_str()),
        };
        let mut results = Results::new();
        let mut effort_left = effort_max;
        while let Some(suggestion) = dictionary.at(position) {
            let folded = suggestion.folded();
            effort_left = effort_left.checked_sub(1 + folded.len() / BYTES_PER_VISIT)?;
            position = dictionary.after(position);
            let factor = if folded.starts_with(prefix.as_str()) {
                1.0
            } else if !self.is_fuzzy {
                break;
            } else if let Some(length) = mismatch_bytes(folded, &prefix) {
                if let Some(wrong) = folded.as_bytes().get(..length) {
                    effort_left = effort_left.checked_sub(SEEK_EFFORT)?;
                    position = dictionary.seek(|other| {
                        other.folded() < folded || other.folded().as_bytes().starts_with(wrong)
                    });
                }
                continue;
            } else {
                EDIT_FACTOR
            };
            results.push((self.score(suggestion, &prefix, factor), suggestion));
            if results.len() / 2 > self.results_max {
                self.keep_best(&mut results);
            }
        }
        self.keep_best(&mut results);
        let payload_bytes: usize = results.iter().map(|(_, suggestion)| suggestion.payload().len()).sum();
        (!self.with_payloads || payload_bytes / BYTES_PER_VISIT <= effort_left).then_some(results)
    }

    /// Prefers short completions.
    fn score(&self, suggestion: &Suggestion, folded_prefix: &str, factor: f64) -> f32 {
        let base =
            if suggestion.text() == folded_prefix.as_bytes() { EQUAL_SCORE } else { suggestion.score() };
        let weighted = (f64::from(base) * factor) as f32;
        let length = |text| String::from_utf8_lossy(text).chars().count();
        let difference = length(suggestion.text()).abs_diff(length(self.prefix));
        (f64::from(weighted) / (1.0 + difference as f64).sqrt()) as f32
    }

    /// Equal scores keep the order of the dictionary.
    fn keep_best(&self, results: &mut Results<'_>) {
        results.sort_by(|one, other| other.0.total_cmp(&one.0));
        results.truncate(self.results_max);
        let best = results.first().map_or(0.0, |(score, _)| *score);
        if self.trims && best > 0.0 {
            results.retain(|(score, _)| *score >= best / TRIM_SHARE);
        }
    }
}

/// Returns `None` if `text` begins with `prefix` after at most one edit. Otherwise returns the number of its
/// first bytes that exclude a match. The number exceeds the length if a longer text can still match.
fn mismatch_bytes(text: &str, prefix: &str) -> Option<usize> {
    let equal = text.chars().zip(prefix.chars()).take_while(|(one, other)| one == other);
    let equal_bytes: usize = equal.map(|(character, _)| character.len_utf8()).sum();
    let found = &text[equal_bytes..];
    let wanted = &prefix[equal_bytes..];
    let mut length = 0;
    for (found, wanted) in [(found, tail(wanted)), (tail(found), tail(wanted)), (tail(found), wanted)] {
        let common = found.bytes().zip(wanted.bytes()).take_while(|(one, other)| one == other).count();
        if common == wanted.len() {
            return None;
        }
        length = usize::max(length, text.len() - found.len() + common + 1);
    }
    Some(length)
}

/// Removes the first character.
fn tail(text: &str) -> &str {
    text.strip_prefix(|_: char| true).unwrap_or(text)
}
