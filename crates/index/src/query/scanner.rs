//! The position of the parser in the text of a query, and its parameters.

use crate::errors::{Parsed, error, over_limit, shown};
use crate::language::{escaped_length, is_in_word, unescape};
use shoal_protocol::ErrorReply;
use std::collections::BTreeMap;

/// The limit for the sum of all uses of parameters.
const SUBSTITUTED_MAX_BYTES: usize = 16 << 20;

pub struct Scanner<'a> {
    pub text: &'a [u8],
    pub at: usize,
    /// Whether the dialect is 1.
    pub is_old: bool,
    parameters: BTreeMap<&'a [u8], &'a [u8]>,
    substituted_bytes: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a [u8], options: &'a super::QueryOptions) -> Self {
        let parameters = options.parameters.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        Self { text, at: 0, is_old: options.dialect < 2, parameters, substituted_bytes: 0 }
    }

    pub fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    /// Skips spaces, and returns the next byte.
    pub fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte.is_ascii_whitespace());
        self.rest().first().copied()
    }

    /// Skips also the punctuation that only separates words.
    pub fn peek_clause(&mut self) -> Option<u8> {
        loop {
            let follows_word = self.text[..self.at].last().is_some_and(|byte| is_in_word(*byte));
            let has_meaning = match self.rest() {
                [] | [b'=', b'>', ..] => true,
                [b'-', b'0'..=b'9', ..] => !follows_word,
                [b'\'', rest @ ..] => !self.is_old && !follows_word && rest.contains(&b'\''),
                [byte, ..] => is_in_word(*byte) || b"()[]{}|-~@:;*%$\"".contains(byte),
            };
            if has_meaning {
                return self.rest().first().copied();
            }
            self.at += 1;
        }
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
        let start = self.at;
        let are_next = self.accept(first) && self.accept(second);
        self.at = if are_next { self.at } else { start };
        are_next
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
