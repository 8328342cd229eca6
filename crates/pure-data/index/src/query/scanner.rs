//! The position of the parser in the text of a query, and its parameters.

use crate::errors::{Parsed, error, over_limit, shown};
use crate::language::{escaped_length, is_in_word, unescape};
use shoal_protocol::ErrorReply;
use std::collections::BTreeMap;
use std::ops::Range;

/// The limit for the sum of all uses of parameters.
const SUBSTITUTED_MAX_BYTES: usize = 16 << 20;
const TEXT_MAX_BYTES: usize = 1 << 20;

pub struct Scanner<'a> {
    pub text: &'a [u8],
    pub at: usize,
    /// Whether the dialect is 1.
    pub is_old: bool,
    parameters: BTreeMap<&'a [u8], &'a [u8]>,
    substituted_bytes: usize,
    text_bytes: usize,
    /// The spaces that were skipped last. Each level of a query can look ahead over them.
    spaces: Range<usize>,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a [u8], options: &'a super::QueryOptions) -> Self {
        let parameters = options.parameters.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        Self {
            text,
            at: 0,
            is_old: options.dialect < 2,
            parameters,
            substituted_bytes: 0,
            text_bytes: 0,
            spaces: 0..0,
        }
    }

    pub fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    /// Skips spaces, and returns the next byte.
    pub fn peek(&mut self) -> Option<u8> {
        if self.rest().first().is_some_and(u8::is_ascii_whitespace) {
            if !self.spaces.contains(&self.at) {
                self.spaces = self.at..self.text.len() - self.rest().trim_ascii_start().len();
            }
            self.at = self.spaces.end;
        }
        self.rest().first().copied()
    }

    /// Skips also the punctuation that only separates words.
    pub fn peek_clause(&mut self) -> Option<u8> {
        loop {
            let follows_word = self.follows_word();
            let has_meaning = match self.rest() {
                [] | [b'=', b'>', ..] => true,
                [b'-', rest @ ..] if rest.first().copied().is_some_and(is_in_word) => {
                    // The sign of a number is not a negation.
                    !follows_word
                        && !rest.iter().take_while(|byte| is_in_word(**byte)).all(u8::is_ascii_digit)
                }
                [b'\'', rest @ ..] => !self.is_old && !follows_word && rest.contains(&b'\''),
                [byte, ..] => is_in_word(*byte) || b"()[]{}|-~@:;*%$\"".contains(byte),
            };
            if has_meaning {
                return self.rest().first().copied();
            }
            self.at += 1;
        }
    }

    /// Whether a dot joins digits to the last word, or a hyphen joins another word.
    pub fn is_inside_compound(&self) -> bool {
        self.follows_word()
            && match self.rest() {
                [b'.', next, ..] => next.is_ascii_digit(),
                [b'-', next, ..] => is_in_word(*next),
                _ => false,
            }
    }

    fn follows_word(&self) -> bool {
        /// The longest space in UTF-8.
        const SPACE_MAX_BYTES: usize = 3;
        let tail = &self.text[self.at.saturating_sub(SPACE_MAX_BYTES)..self.at];
        tail.last().is_some_and(|byte| is_in_word(*byte))
            && (tail.is_ascii() || !String::from_utf8_lossy(tail).ends_with(char::is_whitespace))
    }

    /// Takes a symbol that follows without a space.
    pub fn accept_adjacent(&mut self, symbol: &str) -> bool {
        let is_next =
            self.rest().get(..symbol.len()).is_some_and(|next| next.eq_ignore_ascii_case(symbol.as_bytes()));
        self.at += if is_next { symbol.len() } else { 0 };
        is_next
    }

    pub fn accept(&mut self, symbol: &str) -> bool {
        self.peek();
        self.accept_adjacent(symbol)
    }

    /// Takes both symbols or none.
    pub fn accept_pair(&mut self, first: &str, second: &str) -> bool {
        self.attempt(|input| input.accept(first) && input.accept(second))
    }

    /// Takes a symbol only if a word follows it.
    pub fn accept_before_word(&mut self, symbol: &str) -> bool {
        self.attempt(|input| input.accept(symbol) && input.peek().is_some_and(is_in_word))
    }

    /// Returns to the next symbol if `take` fails.
    fn attempt(&mut self, take: impl FnOnce(&mut Self) -> bool) -> bool {
        self.peek();
        let start = self.at;
        let is_taken = take(self);
        self.at = if is_taken { self.at } else { start };
        is_taken
    }

    pub fn expect(&mut self, symbol: &str) -> Parsed<()> {
        if self.accept(symbol) { Ok(()) } else { Err(self.syntax_error()) }
    }

    /// The result still has its backslashes.
    pub fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a [u8] {
        let taken = &self.rest()[..escaped_length(self.rest(), accepts)];
        self.at += taken.len();
        taken
    }

    pub fn word(&mut self) -> Parsed<Vec<u8>> {
        Some(unescape(self.take_while(is_in_word)))
            .filter(|word| !word.is_empty())
            .ok_or_else(|| self.syntax_error())
    }

    /// Takes the text up to the closing quote, and that quote.
    pub fn quoted(&mut self, quote: u8) -> Parsed<&'a [u8]> {
        let text = self.take_while(|byte| byte != quote);
        self.expect(if quote == b'"' { "\"" } else { "'" })?;
        Ok(text)
    }

    pub fn has_parameters(&self) -> bool {
        !self.parameters.is_empty()
    }

    /// Takes a parameter, if one follows.
    pub fn parameter(&mut self) -> Parsed<Option<&'a [u8]>> {
        if self.is_old || !self.accept_adjacent("$") {
            return Ok(None);
        }
        let name = self.word()?;
        let missing =
            || error("PARAM_NOT_FOUND", format!("Parameter not found: No such parameter `{}`", shown(&name)));
        let value = *self.parameters.get(&name[..]).ok_or_else(missing)?;
        self.substituted_bytes += value.len();
        if self.substituted_bytes > SUBSTITUTED_MAX_BYTES {
            return Err(over_limit(format!(
                "The parameters of the query exceed {SUBSTITUTED_MAX_BYTES} bytes"
            )));
        }
        Ok(Some(value))
    }

    /// Takes a parameter that is a word or a tag.
    /// Folding it costs more than copying a vector, so its limit is lower.
    pub fn text_parameter(&mut self) -> Parsed<Option<&'a [u8]>> {
        let value = self.parameter()?;
        self.text_bytes += value.map_or(0, <[u8]>::len);
        if self.text_bytes > TEXT_MAX_BYTES {
            return Err(over_limit(format!(
                "The words and tags in parameters exceed {TEXT_MAX_BYTES} bytes"
            )));
        }
        Ok(value)
    }

    /// Takes a parameter, a number or a word.
    pub fn value(&mut self) -> Parsed<Vec<u8>> {
        self.peek();
        if let Some(value) = self.parameter()? {
            return Ok(value.to_vec());
        }
        match self.take_while(|byte| is_in_word(byte) || b"+-.".contains(&byte)) {
            [] => Err(self.syntax_error()),
            value => Ok(unescape(value)),
        }
    }

    pub fn syntax_error(&self) -> ErrorReply {
        let is_separator = |byte: &u8| !is_in_word(*byte);
        let next = self.rest().split(is_separator).take(1);
        let near = next.chain(self.text[..self.at].rsplit(is_separator)).find(|word| !word.is_empty());
        error_at("Syntax error", self.at, near.unwrap_or_default())
    }
}

pub fn error_at(problem: &str, offset: usize, near: &[u8]) -> ErrorReply {
    error("SYNTAX", format!("{problem} at offset {offset} near {}", shown(near)))
}
