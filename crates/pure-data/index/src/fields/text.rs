//! The TEXT fields of an index, which share one dictionary.
//!
//! Each document has a [`stream`] of its words. The stream gives the positions for phrases, and the postings
//! to remove.
//!
//! A *root* is a stem or a sound. Its postings are not documents but words.
//! Their frequency is the number of documents that link them.

use super::stream::{self, Long, Token, tokens};
use crate::definition::{Definition, Kind};
use crate::language::{self, Language, StopWords};
use crate::storage::{Blobs, Counts, Dictionary, FieldMask, Paged, Posting, varint};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::ops::Range;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

const RECENT_WORDS_MAX: usize = 1 << 16;
const POSTING_NS: usize = 3500;
/// The highest frequency of a shorter stream is counted when a query needs it.
const LONG_STREAM_BYTES: usize = 160;
/// A value of this size has a fingerprint, so it is split into words only when it changes.
const LONG_VALUE_BYTES: usize = 2048;
/// A change is small if the document has this many words for each changed one.
const SMALL_CHANGE_RATIO: usize = 8;
/// The work for a word whose posting stays.
const COMPARISON_NS: usize = 100;

#[derive(Clone, Debug, Default)]
pub struct Texts {
    pub words: Dictionary,
    pub roots: Dictionary,
    pub root_documents: Counts,
    pub languages: Paged<Language>,
    /// For each document, the sum of its frequencies.
    pub lengths: Counts,
    /// The highest frequency of each long document.
    peaks: Counts,
    /// The fingerprint of all values, if they are long together.
    /// Then the fingerprint of each long value, and its start and end among the numbers of the stream.
    long_values: Blobs,
    pub total_length: u64,
}

/// The options of all TEXT fields.
#[derive(Clone, Debug, Default)]
pub struct TextRules {
    weights: Vec<u32>,
    pub stemmed: FieldMask,
    pub sounded: FieldMask,
    pub with_empty: FieldMask,
}

impl TextRules {
    pub fn of(definition: &Definition) -> Self {
        let mut rules = Self { stemmed: FieldMask::MAX, ..Self::default() };
        for field in &definition.fields {
            let Kind::Text { weight, no_stem, phonetic } = &field.kind else { continue };
            let bit = |is_set| FieldMask::from(is_set) << rules.weights.len();
            rules.stemmed &= !bit(*no_stem);
            rules.sounded |= bit(phonetic.is_some());
            rules.with_empty |= bit(field.indexes_empty);
            rules.weights.push((*weight as u32).max(1));
        }
        rules
    }

    pub fn field_count(&self) -> usize {
        self.weights.len()
    }

    /// The different words of a stream, ordered by their ids.
    pub fn summary(&self, stream: &[u8]) -> Vec<Posting> {
        let posting = |token: Token| Posting {
            id: token.word,
            frequency: self.weights[usize::from(token.field)],
            fields: 1 << token.field,
        };
        let merge = |next: &mut Posting, kept: &mut Posting| {
            if next.id == kept.id {
                kept.frequency = kept.frequency.saturating_add(next.frequency);
                kept.fields |= next.fields;
            }
            next.id == kept.id
        };
        let capacity = (stream.len() / 2 + 1).min(RECENT_WORDS_MAX);
        let mut words = Vec::with_capacity(capacity);
        if stream.len() < LONG_STREAM_BYTES {
            words.extend(tokens(stream).map(posting));
        } else {
            // The places of recent words merge most repetitions before the sort.
            let mut places = vec![0_u32; capacity.next_power_of_two()];
            let mask = places.len() - 1;
            for mut next in tokens(stream).map(posting) {
                let place = &mut places[next.id as usize & mask];
                if !words.get_mut(*place as usize).is_some_and(|kept| merge(&mut next, kept)) {
                    *place = words.len() as u32;
                    words.push(next);
                }
            }
        }
        words.sort_unstable_by_key(|word| word.id);
        words.dedup_by(merge);
        words
    }
}

impl Texts {
    pub fn size_bytes(&self) -> usize {
        let counts = [&self.root_documents, &self.lengths, &self.peaks].map(Counts::size_bytes);
        self.words.size_bytes()
            + self.roots.size_bytes()
            + self.languages.size_bytes()
            + self.long_values.size_bytes()
            + counts.iter().sum::<usize>()
    }

    pub fn word(&self, id: u32) -> &str {
        str::from_utf8(self.words.names.name(id)).unwrap_or_default()
    }

    /// The highest frequency in a document with this stream.
    pub fn peak(&self, id: u32, stream: &[u8], rules: &TextRules) -> u32 {
        if stream.len() >= LONG_STREAM_BYTES { self.peaks.at(id) } else { peak(&rules.summary(stream)) }
    }

    /// Creates the stream of these fields and values. The caller must pass it to [`Texts::replace`].
    pub fn stream(
        &mut self,
        id: u32,
        values: &[(u8, impl AsRef<[u8]>)],
        old: &[u8],
        stop_words: &StopWords,
    ) -> Vec<u8> {
        let mut long_values = Vec::new();
        if let Some(fingerprint) = common_fingerprint(values) {
            if varint::all(self.long_values.at(id)).next() == Some(fingerprint) {
                return old.to_vec();
            }
            varint::push(&mut long_values, fingerprint);
        }
        let mut stream = Vec::with_capacity(old.len());
        let old_ranges = self.long_value_ranges(id);
        let old_numbers = if old_ranges.is_empty() { Vec::new() } else { stream::decode(old).collect() };
        let mut old = tokens(old).peekable();
        for (field, text) in values {
            if *field > 0 || !stream.is_empty() {
                stream.extend([0, u32::from(*field)]);
            }
            let text = text.as_ref();
            let start = stream.len();
            let fingerprint = (text.len() >= LONG_VALUE_BYTES).then(|| xxh3_64(text));
            if let Some(range) = fingerprint.and_then(|fingerprint| old_ranges.get(&fingerprint)) {
                stream.extend_from_slice(&old_numbers[range.clone()]);
            } else {
                while old.next_if(|token| token.field < *field).is_some() {}
                let words =
                    language::words(text).map(|word| word.1).filter(|word| !stop_words.contains(word));
                for word in words.chain(text.is_empty().then(Default::default)) {
                    // An unchanged field needs no search in the dictionary.
                    let known = old.next_if(|token| token.field == *field).map(|token| token.word);
                    let known = known.filter(|id| self.words.names.name(*id) == word.as_bytes());
                    stream.push(known.unwrap_or_else(|| self.words.intern(word.as_bytes())) + 1);
                }
            }
            if let Some(fingerprint) = fingerprint {
                for number in [fingerprint, start as u64, stream.len() as u64] {
                    varint::push(&mut long_values, number);
                }
            }
        }
        self.long_values.set(id, &long_values);
        stream::encode(&stream)
    }

    /// Changes the postings that differ between two streams of a document. Returns the work in nanoseconds.
    pub fn replace(
        &mut self,
        id: u32,
        old: &[u8],
        new: &[u8],
        language: Language,
        rules: &TextRules,
    ) -> usize {
        let old_language = self.languages.at(id);
        if old == new && old_language == language {
            return 0;
        }
        let is_long = new.len() >= LONG_STREAM_BYTES;
        let part = (old_language == language).then(|| self.changed_part(id, [old, new], rules)).flatten();
        let (other_length, other_peak) = part
            .as_ref()
            .map_or((0, 0), |[before, _]| (self.lengths.at(id) - length(before), self.peaks.at(id)));
        let [old, new] = part.unwrap_or_else(|| [old, new].map(|stream| rules.summary(stream)));
        let removed = difference(&old, &new);
        let added = difference(&new, &old);
        let is_small =
            old_language == language && (removed.len() + added.len()) * SMALL_CHANGE_RATIO < new.len();
        let related = is_small
            .then(|| self.related_words(&[&removed[..], &added].concat(), language, rules, new.len()));
        let affected = related.flatten().map(|ids| {
            [&old, &new].map(|words| Vec::from_iter(ids.iter().filter_map(|id| find(words, *id))))
        });
        let [before, after] = affected.as_ref().map_or([&old, &new], |lists| lists.each_ref());
        let old_links = self.links(before, old_language, rules);
        let new_links = self.links(after, language, rules);
        self.count_links(&new_links, &old_links, 1);
        self.count_links(&old_links, &new_links, -1);
        for word in added {
            self.words.set(word.id, Posting { id, ..word });
        }
        for word in removed.iter().filter(|word| find(&new, word.id).is_none()) {
            self.words.set(word.id, Posting::new(id, 0));
        }
        let length = other_length.saturating_add(length(&new));
        self.total_length = self.total_length + u64::from(length) - u64::from(self.lengths.at(id));
        self.lengths.set(id, length);
        self.peaks.set(id, if is_long { peak(&new).max(other_peak) } else { 0 });
        self.languages.set(id, language);
        ((before.len() + after.len()) * POSTING_NS).max((old.len() + new.len()) * COMPARISON_NS)
    }

    /// The old and new summaries of the words in the changed fields of a long document, and of the words that
    /// share a root with them. Returns `None` if much has changed, or if the length or the highest frequency
    /// needs all words.
    fn changed_part(&self, id: u32, [old, new]: [&[u8]; 2], rules: &TextRules) -> Option<[Vec<Posting>; 2]> {
        let streams = [Long::of(old)?, Long::of(new)?];
        let small_bytes = new.len() / SMALL_CHANGE_RATIO;
        let fields = streams[0].changed_fields(streams[1]);
        let parts = streams.map(|stream| stream.select(fields));
        let has_peak = old.len() >= LONG_STREAM_BYTES;
        if parts[0].len() + parts[1].len() > small_bytes || !has_peak || self.lengths.at(id) == u32::MAX {
            return None;
        }
        let [removed, added] = parts.map(|part| rules.summary(&part));
        let changed = [&removed[..], &added].concat();
        let mut before = Vec::new();
        let mut after = Vec::new();
        for word in self.related_words(&changed, self.languages.at(id), rules, small_bytes)? {
            let mut cursor = self.words.cursor(word);
            let stored = if cursor.seek(id) == id { cursor.posting } else { Posting::default() };
            let [less, more] = [&removed, &added].map(|words| find(words, word).unwrap_or_default());
            let frequency = (stored.frequency - less.frequency).saturating_add(more.frequency);
            if frequency < stored.frequency && stored.frequency == self.peaks.at(id) {
                return None;
            }
            let renewed = Posting { id: word, frequency, fields: stored.fields & !fields | more.fields };
            before.extend((stored.frequency > 0).then_some(Posting { id: word, ..stored }));
            after.extend((frequency > 0).then_some(renewed));
        }
        Some([before, after])
    }

    fn long_value_ranges(&self, id: u32) -> BTreeMap<u64, Range<usize>> {
        let mut numbers = varint::all(self.long_values.at(id)).skip(1);
        std::iter::from_fn(|| Some((numbers.next()?, numbers.next()? as usize..numbers.next()? as usize)))
            .collect()
    }

    /// The ids of these words, and of all words that share a root with them.
    /// Returns `None` for more than `count_max` ids.
    fn related_words(
        &self,
        words: &[Posting],
        language: Language,
        rules: &TextRules,
        count_max: usize,
    ) -> Option<BTreeSet<u32>> {
        let links = self.links(words, language, rules);
        let roots =
            BTreeSet::from_iter(links.iter().filter_map(|link| self.roots.names.find(link.0.as_bytes())));
        let count = words.len() as u64 + roots.iter().map(|root| self.roots.count(*root)).sum::<u64>();
        let related = roots.into_iter().flat_map(|root| self.roots.cursor(root).ids());
        (count <= count_max as u64).then(|| related.chain(words.iter().map(|word| word.id)).collect())
    }

    /// The ordered pairs of a root and a word.
    fn links(&self, words: &[Posting], language: Language, rules: &TextRules) -> Vec<(String, u32)> {
        let mut links = Vec::new();
        for word in words {
            if word.fields & rules.stemmed != 0 {
                links.extend(language.root(self.word(word.id)).map(|root| (root.into_owned(), word.id)));
            }
            if word.fields & rules.sounded != 0 {
                links.extend(language::sound(self.word(word.id)).map(|root| (root, word.id)));
            }
        }
        links.sort_unstable();
        links
    }

    /// Adds `step` to the counts of the links and roots that are not in `except`.
    fn count_links(&mut self, links: &[(String, u32)], except: &[(String, u32)], step: i32) {
        let mut previous = None;
        for (name, word) in links.iter().filter(|link| except.binary_search(link).is_err()) {
            let root = self.roots.intern(name.as_bytes());
            if previous.replace(name) != Some(name)
                && except.binary_search_by(|link| link.0.cmp(name)).is_err()
            {
                self.root_documents.set(root, self.root_documents.at(root).saturating_add_signed(step));
            }
            let mut cursor = self.roots.cursor(root);
            let count = if cursor.seek(*word) == *word { cursor.posting.frequency } else { 0 };
            self.roots.set(root, Posting::new(*word, count.saturating_add_signed(step)));
        }
    }
}

fn common_fingerprint(values: &[(u8, impl AsRef<[u8]>)]) -> Option<u64> {
    let bytes: usize = values.iter().map(|value| value.1.as_ref().len()).sum();
    (bytes >= LONG_VALUE_BYTES).then(|| {
        let mut hasher = Xxh3Default::new();
        values.iter().for_each(|(field, text)| (field, text.as_ref()).hash(&mut hasher));
        hasher.finish()
    })
}

fn find(words: &[Posting], id: u32) -> Option<Posting> {
    words.binary_search_by_key(&id, |word| word.id).ok().map(|at| words[at])
}

fn difference(words: &[Posting], except: &[Posting]) -> Vec<Posting> {
    words.iter().copied().filter(|word| find(except, word.id) != Some(*word)).collect()
}

fn peak(words: &[Posting]) -> u32 {
    words.iter().map(|word| word.frequency).max().unwrap_or(0)
}

fn length(words: &[Posting]) -> u32 {
    words.iter().map(|word| word.frequency).fold(0, u32::saturating_add)
}
