//! A cursor over the words of a command, with the errors of the search commands.

use shoal_protocol::number::{parse_f64, parse_i64};
use shoal_protocol::{ErrorReply, Outcome};

const ABSENT: &str = "Expected an argument, but none provided";
const MALFORMED: &str = "Could not convert argument to expected type";
pub const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

#[derive(Clone)]
pub struct Words<'a> {
    pub rest: &'a [&'a [u8]],
    length: usize,
    /// The last keyword, which errors name.
    option: &'static str,
    /// The keyword before this list of words.
    owner: &'static str,
}

impl<'a> Words<'a> {
    pub fn new(rest: &'a [&'a [u8]]) -> Self {
        Self { rest, length: rest.len(), option: "<main>", owner: "<main>" }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Takes the next word if it is this keyword.
    #[inline]
    pub fn keyword(&mut self, keyword: &'static str) -> bool {
        let is_next = self.rest.first().is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes()));
        if is_next {
            self.rest = &self.rest[1..];
            self.option = keyword;
        }
        is_next
    }

    /// Takes one of the keywords, and sets its flag.
    pub fn flag<const N: usize>(&mut self, flags: [(&'static str, &mut bool); N]) -> bool {
        flags.into_iter().find(|(keyword, _)| self.keyword(keyword)).map(|(_, flag)| *flag = true).is_some()
    }

    pub fn word(&mut self) -> Result<&'a [u8], ErrorReply> {
        self.rest.split_off_first().copied().ok_or_else(|| self.bad(ABSENT))
    }

    /// Takes the keyword and its value, if they follow.
    pub fn value_of(&mut self, keyword: &'static str) -> Result<Option<&'a [u8]>, ErrorReply> {
        self.keyword(keyword).then(|| self.word()).transpose()
    }

    pub fn string(&mut self) -> Result<String, ErrorReply> {
        self.word().map(string)
    }

    pub fn integer(&mut self) -> Result<i64, ErrorReply> {
        parse_i64(self.word()?).ok_or_else(|| self.bad(MALFORMED))
    }

    pub fn count(&mut self) -> Result<usize, ErrorReply> {
        self.integer()?.try_into().map_err(|_| self.bad(OUT_OF_BOUNDS))
    }

    pub fn positive(&mut self) -> Result<usize, ErrorReply> {
        Some(self.count()?).filter(|count| *count > 0).ok_or_else(|| self.bad(OUT_OF_BOUNDS))
    }

    pub fn number(&mut self) -> Result<f64, ErrorReply> {
        parse_f64(self.word()?).ok_or_else(|| self.bad(MALFORMED))
    }

    /// Takes a count, and this number of words.
    pub fn list(&mut self) -> Result<Self, ErrorReply> {
        let length = self.count()?;
        let rest = self.rest.split_off(..length).ok_or_else(|| self.bad(ABSENT))?;
        Ok(Self { rest, length, option: self.option, owner: self.option })
    }

    pub fn copies<const N: usize>(&mut self) -> Result<[Vec<u8>; N], ErrorReply> {
        let words = self.rest.split_off(..N).ok_or_else(|| self.bad(ABSENT))?;
        Ok(std::array::from_fn(|position| words[position].to_vec()))
    }

    /// Takes ASC or DESC, if one follows.
    pub fn is_descending(&mut self) -> bool {
        !self.keyword("ASC") && self.keyword("DESC")
    }

    pub fn finish(&self) -> Outcome {
        if self.is_empty() { Ok(()) } else { Err(self.unknown()) }
    }

    pub fn bad(&self, reason: &str) -> ErrorReply {
        format!("SEARCH_PARSE_ARGS Bad arguments for {}: {reason}", self.option).into()
    }

    /// The error for the next word.
    pub fn unknown(&self) -> ErrorReply {
        let position = (self.length - self.rest.len()).to_string();
        ErrorReply::with_words(
            "SEARCH_ARG_UNRECOGNIZED Unknown argument `{}` at position {} for {}",
            &[self.rest.first().copied().unwrap_or_default(), position.as_bytes(), self.owner.as_bytes()],
        )
    }
}

pub fn string(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

pub fn without_at(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"@").unwrap_or(name)
}
