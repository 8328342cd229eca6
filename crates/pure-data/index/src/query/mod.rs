//! The query language. A parsed query depends on the definition, but not on the documents.

mod brackets;
mod explain;
mod forms;
mod names;
mod parse;
mod scanner;
mod synonyms;
mod terms;
mod vectors;

pub use explain::Outline;
pub use synonyms::Synonyms;

use crate::Definition;
use crate::fields::shape::{Relation, Shape};
use crate::language::{self, Language, StopWords};
use crate::pattern::{Pattern, edit_distance};
use crate::search::Scorer;
use crate::storage::FieldMask;
use shoal_store::geohash::Point;
use std::collections::BTreeSet;
use std::ops::Range;

/// The options of a command and the directives that change the meaning of a query.
#[derive(Clone, Debug)]
pub struct QueryOptions {
    pub dialect: u8,
    pub parameters: Vec<(Vec<u8>, Vec<u8>)>,
    pub is_verbatim: bool,
    pub keeps_stop_words: bool,
    pub language: Option<String>,
    pub slop: Option<u32>,
    pub is_in_order: bool,
    pub in_fields: Option<Vec<String>>,
    pub in_keys: Option<Vec<Vec<u8>>>,
    /// The words after each FILTER.
    pub numeric_filters: Vec<[Vec<u8>; 3]>,
    /// The words after each GEOFILTER.
    pub geo_filters: Vec<[Vec<u8>; 5]>,
    pub scorer: Option<String>,
    pub payload: Option<Vec<u8>>,
    pub min_prefix: usize,
    pub max_expansions: usize,
    pub tanh_factor: f64,
}

#[derive(Clone, Debug)]
pub struct Query {
    pub(crate) root: Clause,
    pub(crate) nearest: Option<(usize, Probe)>,
    pub(crate) scorer: Scorer,
    pub(crate) payload: Vec<u8>,
    pub(crate) max_expansions: usize,
    pub(crate) tanh_factor: f64,
    distance_names: Vec<String>,
    stop_words: StopWords,
}

#[derive(Clone, Debug)]
pub(crate) struct Clause {
    pub test: Test,
    pub weight: f64,
    /// Whether `$phonetic` has reached all words of the clause.
    has_phonetic: bool,
}

/// A `usize` is the position of a field.
#[derive(Clone, Debug)]
pub(crate) enum Test {
    Nothing,
    Everything,
    All(Vec<Clause>, Nearness),
    Any(Vec<Clause>),
    Not(Box<Clause>),
    Optional(Box<Clause>),
    Text(FieldMask, Term),
    Tags(usize, Vec<Tag>),
    Numbers(usize, [Bound; 2]),
    Circle(usize, Circle),
    Shape(usize, Relation, Shape),
    Radius(f64, Box<Probe>),
    Missing(usize),
    Keys(Vec<Vec<u8>>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nearness {
    /// The highest number of other words between the terms.
    pub slop: Option<u32>,
    pub is_in_order: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Term {
    pub text: String,
    pub form: Form,
}

#[derive(Clone, Debug)]
pub(crate) enum Form {
    Word {
        is_phonetic: Option<bool>,
    },
    Quoted,
    /// The word that equals the stem of a word of the query.
    BareStem,
    /// The other words with this stem.
    Stem,
    Sound,
    /// The words of a group of synonyms, each with its first stamp.
    Group(Vec<(String, u64)>),
    Pattern(Pattern),
    Fuzzy(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Tag {
    pub text: Vec<u8>,
    pub pattern: Option<Pattern>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bound {
    pub value: f64,
    pub is_open: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Circle {
    pub center: Point,
    pub radius: f64,
    /// The name, and the length in metres.
    pub unit: (&'static str, f64),
}

/// The vector of a KNN or VECTOR_RANGE clause, with its attributes.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub field: usize,
    pub parameter: String,
    pub vector: shoal_hnsw::Vector,
    pub effort: usize,
    pub epsilon: f64,
    pub is_exact: bool,
    pub distance_name: Option<String>,
}

impl Query {
    /// K of the KNN clause.
    pub fn nearest(&self) -> Option<usize> {
        self.nearest.as_ref().map(|nearest| nearest.0)
    }

    /// The names of the yielded distances. The distance of KNN is the first.
    pub fn distance_names(&self) -> &[String] {
        &self.distance_names
    }

    /// Whether the scores depend on other documents.
    pub fn needs_statistics(&self) -> bool {
        let is_scored = |test: &&Test| match test {
            Test::Text(..) => true,
            Test::Everything => self.nearest.is_none(),
            Test::Numbers(..) | Test::Circle(..) => self.scorer == Scorer::OldBm25,
            _ => false,
        };
        self.scorer.uses_statistics() && self.root.leaves(false).iter().any(is_scored)
    }

    /// Whether the matches depend on the field at this position, or on a later one.
    pub fn reads_fields_from(&self, first: usize, definition: &Definition) -> bool {
        let texts = (first..definition.fields.len()).fold(0, |mask, field| mask | definition.mask_of(field));
        let reads = |test: &Test| match test {
            Test::Text(fields, _) => fields & texts != 0,
            Test::Tags(field, _)
            | Test::Numbers(field, _)
            | Test::Circle(field, _)
            | Test::Shape(field, ..)
            | Test::Missing(field) => *field >= first,
            Test::Radius(_, probe) => probe.field >= first,
            Test::Nothing | Test::Everything | Test::Keys(_) => false,
            Test::All(..) | Test::Any(_) | Test::Not(_) | Test::Optional(_) => false,
        };
        self.nearest.as_ref().is_some_and(|(_, probe)| probe.field >= first)
            || self.root.leaves(true).into_iter().any(reads)
    }

    /// Whether the caller must divide the scores by the best one.
    pub fn is_normalised(&self) -> bool {
        self.scorer == Scorer::Bm25Normalised
    }

    /// The plain terms, in the order of the query.
    pub fn words(&self) -> Vec<String> {
        let word = |test: &Test| match test {
            Test::Text(_, Term { text, form: Form::Word { .. } | Form::Quoted }) if !text.is_empty() => {
                Some(text.clone())
            }
            _ => None,
        };
        self.root.leaves(true).into_iter().filter_map(word).collect()
    }

    /// The byte ranges of the words in a field's text that match a term.
    /// `language` is the name of the document's language. The default is the language of the index.
    pub fn marks_in(
        &self,
        language: Option<&[u8]>,
        definition: &Definition,
        field: usize,
        text: impl AsRef<[u8]>,
    ) -> Vec<Range<usize>> {
        let language = language.and_then(Language::named).unwrap_or_else(|| Language::of(definition));
        let mask = definition.mask_of(field);
        let terms = self.root.leaves(false).into_iter().filter_map(|test| match test {
            Test::Text(fields, term) if fields & mask != 0 => Some(term),
            _ => None,
        });
        let [mut plain, mut stems, mut sounds] = [const { BTreeSet::<&str>::new() }; 3];
        let mut patterns = Vec::new();
        let mut fuzzy = Vec::new();
        for Term { text, form } in terms {
            match form {
                Form::Word { .. } | Form::Quoted | Form::BareStem => _ = plain.insert(text),
                Form::Stem => _ = stems.insert(text),
                Form::Sound => _ = sounds.insert(text),
                Form::Group(members) => plain.extend(members.iter().map(|member| &*member.0)),
                Form::Pattern(pattern) => patterns.push(pattern),
                Form::Fuzzy(distance) => fuzzy.push((text, *distance)),
            }
        }
        let is_marked = |word: &str| {
            plain.contains(word)
                || !stems.is_empty() && language.root(word).is_some_and(|stem| stems.contains(&*stem))
                || !sounds.is_empty() && language::sound(word).is_some_and(|sound| sounds.contains(&*sound))
                || patterns.iter().any(|pattern| pattern.matches(word.as_bytes()))
                || fuzzy.iter().any(|(text, distance)| edit_distance(text, word, *distance).is_some())
        };
        language::words(text.as_ref())
            .filter(|(_, word)| !self.stop_words.contains(word) && is_marked(word))
            .map(|word| word.0)
            .collect()
    }
}

impl Clause {
    pub fn children(&self) -> &[Self] {
        match &self.test {
            Test::All(children, _) | Test::Any(children) => children,
            Test::Not(child) | Test::Optional(child) => std::slice::from_ref(child),
            _ => &[],
        }
    }

    fn children_mut(&mut self) -> &mut [Self] {
        match &mut self.test {
            Test::All(children, _) | Test::Any(children) => children,
            Test::Not(child) | Test::Optional(child) => std::slice::from_mut(child),
            _ => &mut [],
        }
    }

    fn leaves(&self, with_negated: bool) -> Vec<&Test> {
        let mut leaves = Vec::new();
        let mut pending = vec![self];
        while let Some(clause) = pending.pop() {
            match clause.children() {
                [] => leaves.push(&clause.test),
                _ if !with_negated && matches!(clause.test, Test::Not(_)) => {}
                children => pending.extend(children.iter().rev()),
            }
        }
        leaves
    }
}

impl Nearness {
    pub const EXACT: Self = Self { slop: Some(0), is_in_order: true };
}

impl From<Test> for Clause {
    fn from(test: Test) -> Self {
        Self { test, weight: 1.0, has_phonetic: false }
    }
}

impl Default for QueryOptions {
    fn default() -> Self {
        Self {
            dialect: 1,
            parameters: Vec::new(),
            is_verbatim: false,
            keeps_stop_words: false,
            language: None,
            slop: None,
            is_in_order: false,
            in_fields: None,
            in_keys: None,
            numeric_filters: Vec::new(),
            geo_filters: Vec::new(),
            scorer: None,
            payload: None,
            min_prefix: 2,
            max_expansions: 200,
            tanh_factor: 4.0,
        }
    }
}
