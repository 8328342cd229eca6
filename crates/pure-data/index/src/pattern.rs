//! Comparisons of terms with wildcards, and by their Levenshtein distance.

#[derive(Clone, Debug)]
pub struct Pattern(Vec<Piece>);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Piece {
    Byte(u8),
    Character,
    Anything,
}

/// Compares one word with many others.
pub struct Speller {
    word: Vec<char>,
    /// One bit for each ASCII character of the word.
    letters: u128,
    row: Vec<usize>,
}

impl Pattern {
    /// Reads a text with `*`, `?` and backslashes.
    pub fn parse(text: &[u8]) -> Self {
        let mut bytes = text.iter().copied();
        let next = || match bytes.next()? {
            b'*' => Some(Piece::Anything),
            b'?' => Some(Piece::Character),
            b'\\' => bytes.next().map(Piece::Byte),
            byte => Some(Piece::Byte(byte)),
        };
        Self(std::iter::from_fn(next).collect())
    }

    /// A literal text, which can have other text before and after it.
    pub fn around(text: &[u8], is_open: [bool; 2]) -> Self {
        let [before, after] = is_open.map(|is_open| is_open.then_some(Piece::Anything));
        Self(before.into_iter().chain(text.iter().copied().map(Piece::Byte)).chain(after).collect())
    }

    /// The beginning of all matches.
    pub fn prefix(&self) -> Vec<u8> {
        self.0
            .iter()
            .map_while(|piece| if let Piece::Byte(byte) = piece { Some(*byte) } else { None })
            .collect()
    }

    pub fn work_ns(&self, text: &[u8]) -> usize {
        text.len() * self.0.len()
    }

    pub fn matches(&self, text: &[u8]) -> bool {
        let after_character =
            |at: usize| at + 1 + text[at + 1..].iter().take_while(|byte| matches!(byte, 0x80..0xc0)).count();
        if matches!(self.0.last(), Some(Piece::Byte(last)) if text.last() != Some(last)) {
            return false;
        }
        let mut piece = 0;
        let mut at = 0;
        let mut retry = None;
        while at < text.len() {
            match (self.0.get(piece), retry) {
                (Some(Piece::Anything), _) => retry = Some((piece, at)),
                (Some(Piece::Character), _) => at = after_character(at),
                (Some(Piece::Byte(byte)), _) if *byte == text[at] => at += 1,
                (_, Some((star, start))) => {
                    piece = star;
                    at = after_character(start);
                    retry = Some((piece, at));
                }
                (_, None) => return false,
            }
            piece += 1;
        }
        self.0[piece..].iter().all(|piece| *piece == Piece::Anything)
    }
}

impl Speller {
    pub fn new(word: &str) -> Self {
        let letters = word.bytes().filter(u8::is_ascii).fold(0, |letters, byte| letters | 1 << byte);
        Self { word: word.chars().collect(), letters, row: Vec::new() }
    }

    /// A quick test that rejects most words beyond the distance. Each foreign letter needs an edit.
    #[inline]
    pub fn can_be_near(&self, other: &[u8], max: usize) -> bool {
        let foreign = other.iter().filter(|byte| byte.is_ascii() && self.letters >> **byte & 1 == 0);
        other.len().saturating_add(max) >= self.word.len() && foreign.count() <= max
    }

    pub fn distance(&mut self, other: &str, max: usize) -> Option<usize> {
        let length = self.word.len();
        if other.chars().count().abs_diff(length) > max {
            return None;
        }
        self.row.clear();
        self.row.extend(0..=length);
        for (line, letter) in other.chars().enumerate() {
            // Cells that are further from the diagonal exceed the limit.
            let first = line.saturating_sub(max);
            let end = length.min(max.saturating_add(line + 1));
            let mut diagonal = std::mem::replace(&mut self.row[first], line + 1);
            for at in first..end {
                let replaced = diagonal + usize::from(self.word[at] != letter);
                diagonal = self.row[at + 1];
                self.row[at + 1] = replaced.min(diagonal + 1).min(self.row[at] + 1);
            }
            if self.row[first..=end].iter().all(|distance| *distance > max) {
                return None;
            }
        }
        Some(self.row[length]).filter(|distance| *distance <= max)
    }
}

/// The Levenshtein distance in characters, if it is at most `max`.
pub fn edit_distance(a: &str, b: &str, max: usize) -> Option<usize> {
    Speller::new(a).distance(b, max)
}
