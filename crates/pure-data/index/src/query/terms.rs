//! Reads words, phrases, patterns and tags.

use super::parse::{Found, Mention, Parser, join};
use super::{Clause, Form, Nearness, Tag, Term, Test};
use crate::definition::Kind;
use crate::errors::{Parsed, over_limit};
use crate::language::{self, fold, fold_bytes, unescape};
use crate::pattern::Pattern;
use crate::storage::FieldMask;
use shoal_protocol::ErrorReply;

const FUZZY_DISTANCE_MAX: usize = 3;
const PATTERN_MAX_BYTES: usize = 1024;
const NEEDS_INDEX_EMPTY: ErrorReply = ErrorReply::new(
    "SEARCH_SYNTAX Use `INDEXEMPTY` in field creation in order to index and query for empty strings",
);

impl<'a> Parser<'a> {
    pub fn term(&mut self) -> Found {
        if self.input.peek() == Some(b'%') {
            return self.fuzzy();
        }
        if let Some(pattern) = self.wildcard()? {
            return self.split(pattern, [false; 2], |parser, part, _| {
                let is_needless = part.len() < pattern.len() && part.bytes().all(|byte| byte == b'*');
                (!is_needless).then(|| parser.text_pattern(wildcard(part.as_bytes())))
            });
        }
        let is_open_before = self.input.accept_adjacent("*");
        let quoted = self.quotation()?;
        let is_parameter = quoted.is_none() && self.input.rest().starts_with(b"$");
        let word = quoted.map_or_else(|| self.word(), |text| Ok(unescape(text)))?;
        let is_open = [is_open_before, self.input.accept_adjacent("*")];
        let whole = match quoted {
            _ if is_open != [false; 2] && !self.is_long_affix(&word)? => {
                return Ok(Some(Test::Nothing.into()));
            }
            _ if word.is_empty() => {
                if self.fields & self.rules.with_empty == 0 && self.fields != FieldMask::MAX {
                    return Err(NEEDS_INDEX_EMPTY);
                }
                return Ok(Some(text(self.fields, String::new(), Form::Quoted)));
            }
            Some(phrase) if is_open == [false; 2] => {
                let whole = self.phrase(phrase, is_open, &Form::Quoted)?;
                if !phrase.array_windows().any(|[first, next]| *first == b'\\' && is_punctuation(*next)) {
                    return Ok(whole);
                }
                whole
            }
            _ => self.split(&word, is_open, |parser, part, is_open| match is_open {
                [false, false] if !is_parameter && parser.stop_words.contains(&part) => None,
                [false, false] => Some(text(parser.fields, part, Form::Word { is_phonetic: None })),
                _ => Some(parser.text_pattern(affix(part.as_bytes(), is_open))),
            })?,
        };
        self.or_parts(whole, &word, is_open, &Form::Quoted)
    }

    /// Adds the phrase of the parts of a term with punctuation.
    /// A document has the whole term only if it escapes the punctuation too.
    fn or_parts(&mut self, whole: Option<Clause>, term: &[u8], is_open: [bool; 2], form: &Form) -> Found {
        if !term.iter().copied().any(is_punctuation) {
            return Ok(whole);
        }
        let parts = self.phrase(term, is_open, form)?;
        Ok(join(whole.into_iter().chain(parts).collect(), Test::Any))
    }

    /// Splits a term at Unicode separators, as in documents. Joins the clauses of the folded parts.
    /// Only the first and the last part keep the open ends of an affix.
    fn split(
        &mut self,
        term: &[u8],
        is_open: [bool; 2],
        clause_of: impl Fn(&Self, String, [bool; 2]) -> Option<Clause>,
    ) -> Found {
        if language::split_once(term).is_none() {
            return Ok(clause_of(self, folded(term), is_open));
        }
        let mut clauses = Vec::new();
        let mut rest = term;
        while !rest.is_empty() {
            self.count_clauses(1)?;
            let (part, later) = language::split_once(rest).unwrap_or((rest, &[]));
            let is_open = [is_open[0] && rest.len() == term.len(), is_open[1] && part.len() == rest.len()];
            let part = folded(part);
            if !part.is_empty() && (is_open != [false; 2] || !self.stop_words.contains(&part)) {
                clauses.extend(clause_of(self, part, is_open));
            }
            rest = later;
        }
        Ok(self.all(clauses))
    }

    /// Reads the tags after the opening brace.
    pub fn tags(&mut self, mention: &Mention) -> Parsed<Test> {
        let position = self.field(mention, "TAG")?;
        let field = position.map(|at| &self.definition.fields[at]);
        let keeps_case =
            field.is_some_and(|field| matches!(field.kind, Kind::Tag { is_case_sensitive: true, .. }));
        let mut tags = Vec::new();
        // An empty parameter is a user's input, so it only matches nothing.
        let mut has_empty_literal = false;
        loop {
            let is_parameter = self.input.peek() == Some(b'$');
            let forms = self.tag(keeps_case)?;
            has_empty_literal |= !is_parameter && forms.iter().any(|tag| tag.text.is_empty());
            tags.extend(forms);
            if !self.input.accept("|") {
                break;
            }
            self.count_clauses(1)?;
        }
        self.input.expect("}")?;
        if field.is_some_and(|field| !field.indexes_empty) && has_empty_literal {
            return Err(NEEDS_INDEX_EMPTY);
        }
        Ok(position.map_or(Test::Nothing, |field| Test::Tags(field, tags)))
    }

    /// Programs escape a parameter, or pass it as it is. So it has two forms if it contains an escape.
    fn tag(&mut self, keeps_case: bool) -> Parsed<Vec<Tag>> {
        self.input.peek();
        if let Some(pattern) = self.wildcard()? {
            return Ok(vec![if keeps_case { wildcard(pattern) } else { wildcard(&fold_bytes(pattern)) }]);
        }
        let is_open_before = self.input.accept_adjacent("*");
        let mut forms = if let Some(text) = self.quotation()? {
            vec![unescape_tag(text)]
        } else if let Some(value) = self.input.text_parameter()? {
            self.tag_of_parameters(value)?
        } else {
            self.tag_of_words()?
        };
        forms.dedup();
        let is_open = [is_open_before, self.input.accept_adjacent("*")];
        let mut tags = Vec::new();
        for text in forms.into_iter().map(|text| if keeps_case { text } else { fold_bytes(&text) }) {
            if is_open == [false; 2] {
                tags.push(Tag { text, pattern: None });
            } else if self.is_long_affix(&text)? {
                tags.push(affix(&text, is_open));
            }
        }
        Ok(tags)
    }

    /// Joins a parameter and the parameters and words that follow it. Returns both forms of the tag.
    fn tag_of_parameters(&mut self, first: &[u8]) -> Parsed<Vec<Vec<u8>>> {
        let mut raw = vec![first.to_vec()];
        let mut unescaped = vec![unescape_tag(first)];
        while self.input.rest().first().is_some_and(u8::is_ascii_whitespace) {
            self.input.peek();
            if let Some(value) = self.input.text_parameter()? {
                raw.push(value.to_vec());
                unescaped.push(unescape_tag(value));
            } else if let word @ [_, ..] = self.input.take_while(is_in_tag) {
                raw.push(unescape_tag(word));
                unescaped.push(unescape_tag(word));
            }
        }
        Ok(vec![raw.join(&b' '), unescaped.join(&b' ')])
    }

    /// Joins the words of a tag that begins without a parameter. Returns both forms if one follows.
    fn tag_of_words(&mut self) -> Parsed<Vec<Vec<u8>>> {
        let mut start = Vec::new();
        loop {
            if self.input.has_parameters() && self.input.rest().starts_with(b"$") {
                // Dialect 1 has no parameters. A search for the name of one would silently find nothing.
                let Some(value) = self.input.text_parameter()? else { return Err(self.input.syntax_error()) };
                let ends = self.tag_of_parameters(value)?;
                return Ok(ends.iter().map(|end| [&start[..], end].concat()).collect());
            }
            let word = self.input.take_while(is_in_tag);
            if word.is_empty() {
                // This removes the space after the last word.
                return if start.pop().is_some() { Ok(vec![start]) } else { Err(self.input.syntax_error()) };
            }
            start.extend(unescape_tag(word));
            start.push(b' ');
            self.input.peek();
        }
    }

    fn word(&mut self) -> Parsed<Vec<u8>> {
        self.input.text_parameter()?.map_or_else(|| self.input.word(), |value| Ok(value.to_vec()))
    }

    fn quotation(&mut self) -> Parsed<Option<&'a [u8]>> {
        let [quote @ (b'"' | b'\''), ..] = self.input.rest() else { return Ok(None) };
        self.input.at += 1;
        self.input.quoted(*quote).map(Some)
    }

    /// Only the words at the ends of the text keep the open ends of an affix.
    pub fn phrase(&mut self, phrase: &[u8], is_open: [bool; 2], form: &Form) -> Found {
        let mut clauses = Vec::new();
        for (place, word) in language::words(phrase) {
            self.count_clauses(1)?;
            let is_open = [is_open[0] && place.start == 0, is_open[1] && place.end == phrase.len()];
            if is_open != [false; 2] {
                clauses.push(self.text_pattern(affix(word.as_bytes(), is_open)));
            } else if !self.stop_words.contains(&word) {
                clauses.push(text(self.fields, word.into(), form.clone()));
            }
        }
        Ok(join(clauses, |clauses| Test::All(clauses, Nearness::EXACT)))
    }

    fn fuzzy(&mut self) -> Found {
        let distance = (0..FUZZY_DISTANCE_MAX).take_while(|_| self.input.accept("%")).count();
        let word = self.word()?;
        check_pattern(&word)?;
        self.input.expect(&"%".repeat(distance))?;
        let form = Form::Fuzzy(distance);
        let whole =
            self.split(&word, [false; 2], |parser, part, _| Some(text(parser.fields, part, form.clone())))?;
        self.or_parts(whole, &word, [false; 2], &form)
    }

    /// Reads `w'pattern'`, if it follows.
    fn wildcard(&mut self) -> Parsed<Option<&'a [u8]>> {
        if self.input.is_old || !self.input.accept_adjacent("w'") {
            return Ok(None);
        }
        let text = match self.input.text_parameter()? {
            Some(value) => self.input.expect("'").map(|()| value)?,
            None => self.input.quoted(b'\'')?,
        };
        check_pattern(text).map(|()| Some(text))
    }

    /// A shorter affix matches nothing.
    fn is_long_affix(&self, text: &[u8]) -> Parsed<bool> {
        check_pattern(text).map(|()| text.len() >= self.options.min_prefix)
    }

    fn text_pattern(&self, tag: Tag) -> Clause {
        text(
            self.fields,
            String::from_utf8_lossy(&tag.text).into(),
            tag.pattern.map_or(Form::Quoted, Form::Pattern),
        )
    }
}

pub(super) fn text(fields: FieldMask, text: String, form: Form) -> Clause {
    if fields == 0 { Test::Nothing } else { Test::Text(fields, Term { text, form }) }.into()
}

/// The text of a pattern is its form in FT.EXPLAIN.
fn wildcard(text: &[u8]) -> Tag {
    Tag { pattern: Some(Pattern::parse(text)), text: [b"WILDCARD{", text, b"}"].concat() }
}

fn affix(text: &[u8], is_open: [bool; 2]) -> Tag {
    let (before, after) = match is_open {
        [false, _] => ("PREFIX{", "*}"),
        [true, false] => ("SUFFIX{*", "}"),
        [true, true] => ("INFIX{*", "*}"),
    };
    Tag {
        text: [before.as_bytes(), text, after.as_bytes()].concat(),
        pattern: Some(Pattern::around(text, is_open)),
    }
}

/// A backslash before an ASCII letter or digit stays, as in `DOMAIN\user`.
fn unescape_tag(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied().peekable();
    let next = || {
        let byte = bytes.next()?;
        Some(bytes.next_if(|next| byte == b'\\' && !next.is_ascii_alphanumeric()).unwrap_or(byte))
    };
    std::iter::from_fn(next).collect()
}

/// Whether a word has this byte only after a backslash.
fn is_punctuation(byte: u8) -> bool {
    byte == b'\\' || !language::is_in_word(byte)
}

fn folded(word: &[u8]) -> String {
    fold(&language::decode(word))
}

fn check_pattern(text: &[u8]) -> Parsed<()> {
    if text.len() > PATTERN_MAX_BYTES {
        return Err(over_limit(format!("A pattern is longer than {PATTERN_MAX_BYTES} bytes")));
    }
    Ok(())
}

/// Whether a byte continues a word of a tag without quotes.
fn is_in_tag(byte: u8) -> bool {
    !b"{}|*".contains(&byte) && !byte.is_ascii_whitespace()
}
