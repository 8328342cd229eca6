//! Finds the patterns that match a channel, without testing most other patterns.
//!
//! A pattern has *anchors*: plain bytes that each matching channel has too. These are its beginning and its
//! end, or a longer run inside. Patterns whose anchors have the same lengths share one look-up, and
//! applications use only a few such shapes.

use shoal_protocol::glob::{self, Case};
use std::collections::{BTreeMap, BTreeSet};

/// A longer anchor is cut. That bounds the number of shapes, and the work for each.
const ANCHOR_MAX_BYTES: usize = 64;

/// The lengths of the anchors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    Ends(usize, usize),
    Inside(usize),
}

#[derive(Debug, Default)]
pub(crate) struct PatternIndex {
    /// Each pattern follows the hash of its anchors.
    shapes: BTreeMap<Shape, BTreeSet<(u64, Vec<u8>)>>,
}

impl PatternIndex {
    pub fn insert(&mut self, pattern: &[u8]) {
        let (shape, hash) = anchors_of(pattern);
        self.shapes.entry(shape).or_default().insert((hash, pattern.to_vec()));
    }

    pub fn remove(&mut self, pattern: &[u8]) {
        let (shape, hash) = anchors_of(pattern);
        let Some(patterns) = self.shapes.get_mut(&shape) else { return };
        patterns.remove(&(hash, pattern.to_vec()));
        if patterns.is_empty() {
            self.shapes.remove(&shape);
        }
    }

    /// The matching patterns, in the order of their bytes.
    pub fn matching(&self, channel: &[u8]) -> Vec<&[u8]> {
        let mut found: Vec<&[u8]> = Vec::new();
        for (&shape, patterns) in &self.shapes {
            let with_hash = |hash: u64| {
                patterns
                    .range((hash, Vec::new())..)
                    .take_while(move |(other, _)| *other == hash)
                    .map(|(_, pattern)| &pattern[..])
            };
            match shape {
                Shape::Ends(start, end) if start + end > channel.len() => {}
                Shape::Ends(start, end) if patterns.len() > 1 => {
                    found.extend(with_hash(hash_of(&channel[..start], &channel[channel.len() - end..])));
                }
                Shape::Inside(length) if patterns.len() > channel.len() => {
                    found.extend(channel.windows(length).flat_map(|anchor| with_hash(hash_of(anchor, &[]))));
                }
                _ => found.extend(patterns.iter().map(|(_, pattern)| &pattern[..])),
            }
        }
        found.sort_unstable();
        found.dedup();
        found.retain(|pattern| glob::matches(pattern, channel, Case::Sensitive));
        found
    }
}

fn anchors_of(pattern: &[u8]) -> (Shape, u64) {
    let is_special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
    let start = pattern.split(is_special).next().unwrap_or_default();
    let rest = &pattern[start.len()..];
    // Behind a class or an escape, a byte can have another meaning.
    let plain = rest.split(|byte| matches!(byte, b'[' | b'\\')).next().unwrap_or_default();
    let is_plain_to_end = plain.len() == rest.len();
    let end = if is_plain_to_end { plain.rsplit(is_special).next().unwrap_or_default() } else { &[] };
    let inside = plain.split(is_special).max_by_key(|run| run.len()).unwrap_or_default();
    let [start, inside] = [start, inside].map(|run| &run[..run.len().min(ANCHOR_MAX_BYTES)]);
    let end = &end[end.len().saturating_sub(ANCHOR_MAX_BYTES)..];
    if inside.len() > start.len() + end.len() {
        (Shape::Inside(inside.len()), hash_of(inside, &[]))
    } else {
        (Shape::Ends(start.len(), end.len()), hash_of(start, end))
    }
}

/// FNV-1a. Equal hashes cost only a comparison.
fn hash_of(start: &[u8], end: &[u8]) -> u64 {
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    end.iter().fold(start.iter().fold(0xcbf2_9ce4_8422_2325, add), add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;

    #[test]
    fn the_index_finds_what_a_look_at_each_pattern_finds() {
        let mut matches = 0;
        for seed in 0..8 {
            let rng = &mut Rng::new(seed);
            let text = |rng: &mut Rng, letters: &[u8]| -> Vec<u8> {
                (0..rng.index(8)).map(|_| letters[rng.index(letters.len())]).collect()
            };
            let mut patterns = BTreeSet::from_iter((0..400).map(|_| text(rng, b"aaabbb***?[]^-\\")));
            let mut index = PatternIndex::default();
            patterns.iter().for_each(|pattern| index.insert(pattern));
            patterns.extract_if(.., |_| rng.chance(1, 4)).for_each(|pattern| index.remove(&pattern));
            for _ in 0..100 {
                let channel = text(rng, b"aaaabbbb]*\\");
                let expected =
                    patterns.iter().filter(|pattern| glob::matches(pattern, &channel, Case::Sensitive));
                assert_eq!(
                    index.matching(&channel),
                    Vec::from_iter(expected.clone()),
                    "seed {seed}: {channel:?}"
                );
                matches += expected.count();
            }
            patterns.iter().for_each(|pattern| index.remove(pattern));
            assert!(index.shapes.is_empty());
        }
        assert!(matches > 1000, "{matches}");
    }

    #[test]
    fn anchors_are_the_plain_ends_or_a_longer_run_inside() {
        let long = [&[b'a'; 100][..], b"*", &[b'b'; 100]].concat();
        for (pattern, shape) in [
            (&b"news:*"[..], Shape::Ends(5, 0)),
            (b"news:*:7", Shape::Ends(5, 2)),
            (b"n*:room:7:*", Shape::Inside(8)),
            (b"a*[bc]de", Shape::Ends(1, 0)),
            (b"plain", Shape::Ends(5, 0)),
            (&long, Shape::Ends(ANCHOR_MAX_BYTES, ANCHOR_MAX_BYTES)),
        ] {
            assert_eq!(anchors_of(pattern).0, shape);
        }
    }
}
