//! Words: their limits in a text, their stems and their sounds.

use crate::Definition;
use rphonetic::{DoubleMetaphone, Encoder};
use snowball_stemmers_rs::{Algorithm, Stemmer};
use std::borrow::Cow;
use std::ops::Range;

/// Shorter words of documents have no stem or no sound, as with the defaults of Redis.
const STEMMED_MIN_BYTES: usize = 4;
const SOUNDED_MIN_BYTES: usize = 3;
/// Longer words have neither.
const NATURAL_MAX_BYTES: usize = 128;

const STOP_WORD_MAX_BYTES: usize = 5;
/// In alphabetical order.
const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

const LANGUAGES: &[(&str, Algorithm)] = &[
    ("english", Algorithm::English),
    ("arabic", Algorithm::Arabic),
    ("armenian", Algorithm::Armenian),
    ("basque", Algorithm::Basque),
    ("catalan", Algorithm::Catalan),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::DutchPorter),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hindi", Algorithm::Hindi),
    ("hungarian", Algorithm::Hungarian),
    ("indonesian", Algorithm::Indonesian),
    ("irish", Algorithm::Irish),
    ("italian", Algorithm::Italian),
    ("lithuanian", Algorithm::Lithuanian),
    ("nepali", Algorithm::Nepali),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("serbian", Algorithm::Serbian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
    ("yiddish", Algorithm::Yiddish),
];

/// The default is English.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Language(u8);

#[derive(Clone, Debug)]
pub struct StopWords(Option<Vec<String>>);

impl Language {
    pub fn named(name: &[u8]) -> Option<Self> {
        LANGUAGES.iter().position(|row| name.eq_ignore_ascii_case(row.0.as_bytes())).map(|at| Self(at as u8))
    }

    pub fn of(definition: &Definition) -> Self {
        definition.language.as_ref().and_then(|name| Self::named(name.as_bytes())).unwrap_or_default()
    }

    pub fn stem(self, word: &str) -> Cow<'_, str> {
        if word.len() > NATURAL_MAX_BYTES {
            return word.into();
        }
        Stemmer::create(LANGUAGES[usize::from(self.0)].1).stem(word)
    }

    /// The stem that finds this word of a document, unless it is the word itself.
    pub fn root(self, word: &str) -> Option<Cow<'_, str>> {
        (word.len() >= STEMMED_MIN_BYTES)
            .then(|| self.stem(word))
            .filter(|stem| stem != word && !stem.is_empty())
    }
}

impl StopWords {
    pub const NONE: Self = Self(Some(Vec::new()));

    pub fn of(definition: &Definition) -> Self {
        let mut words = definition.stop_words.clone();
        words.iter_mut().for_each(|words| words.sort_unstable());
        Self(words)
    }

    pub fn contains(&self, word: &str) -> bool {
        match &self.0 {
            None => word.len() <= STOP_WORD_MAX_BYTES && STOP_WORDS.binary_search(&word).is_ok(),
            Some(words) => words.binary_search_by(|other| other.as_str().cmp(word)).is_ok(),
        }
    }
}

/// The primary code of Double Metaphone. Codes are in upper case, so they differ from stems.
pub fn sound(word: &str) -> Option<String> {
    if !(SOUNDED_MIN_BYTES..=NATURAL_MAX_BYTES).contains(&word.len()) {
        return None;
    }
    // The encoder cuts its input at any byte, so it gets only ASCII.
    let plain = |letter| match letter {
        'a'..='z' => Some(letter),
        'ç' | 'ß' => Some('s'),
        'ñ' => Some('n'),
        'è'..='ï' => Some('e'),
        'à'..='ÿ' => Some('a'),
        _ => None,
    };
    let letters: String = word.chars().filter_map(plain).collect();
    (!letters.is_empty()).then(|| DoubleMetaphone::default().encode(&letters)).filter(|code| !code.is_empty())
}

/// The case folding of terms.
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        // These letters would differ from the lower case of their other forms.
        let usual = |letter| match letter {
            'ς' => 'σ',
            'İ' => 'i',
            _ => letter,
        };
        text.chars().map(usual).flat_map(char::to_lowercase).collect()
    }
}

pub fn fold_bytes(text: &[u8]) -> Vec<u8> {
    str::from_utf8(text).map_or_else(|_| text.to_ascii_lowercase(), |text| fold(text).into_bytes())
}

pub fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'\\' | 0x80..)
}

/// The length of the beginning whose bytes are accepted or follow a backslash.
pub fn escaped_length(text: &[u8], accepts: impl Fn(u8) -> bool) -> usize {
    let mut at = 0;
    while let Some(byte) = text.get(at).filter(|byte| accepts(**byte)) {
        at += if *byte == b'\\' { 2 } else { 1 };
    }
    at.min(text.len())
}

pub fn unescape(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied();
    std::iter::from_fn(|| bytes.next().and_then(|byte| if byte == b'\\' { bytes.next() } else { Some(byte) }))
        .collect()
}

/// The places and the folded forms of the words of a text, with the stop words.
pub fn words(text: &[u8]) -> impl Iterator<Item = (Range<usize>, Cow<'_, str>)> {
    let mut end = 0;
    let all = std::iter::from_fn(move || {
        let start = end + text[end..].iter().position(|byte| is_in_word(*byte))?;
        end = start + escaped_length(&text[start..], is_in_word);
        let word = &text[start..end];
        if word.iter().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit()) {
            return Some((start..end, String::from_utf8_lossy(word)));
        }
        Some((start..end, fold(&String::from_utf8_lossy(&unescape(word))).into()))
    });
    all.filter(|(_, word)| !word.is_empty())
}
