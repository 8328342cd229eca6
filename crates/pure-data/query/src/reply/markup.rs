//! HIGHLIGHT and SUMMARIZE. They change only the rows of the final page.

use crate::limits::Meter;
use crate::pipeline::{Row, Slot};
use crate::request::Listing;
use crate::value::{Fields, Value};
use shoal_index::definition::{Definition, Kind};
use shoal_index::split_words;
use shoal_protocol::{ErrorReply, Outcome};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Debug, Default)]
pub struct Markup {
    pub highlight: Option<Highlight>,
    pub summary: Option<Summary>,
    /// The language of each document, if the index has LANGUAGE_FIELD.
    pub language: Option<Slot>,
    /// The text fields of the schema, by their names in the reply.
    fields: BTreeMap<Vec<u8>, usize>,
}

#[derive(Debug)]
pub struct Highlight {
    /// An empty list means all text fields.
    pub fields: Vec<usize>,
    pub tags: [Vec<u8>; 2],
}

#[derive(Debug)]
pub struct Summary {
    /// An empty list means all text fields.
    pub fields: Vec<usize>,
    pub fragments: usize,
    /// The length of a fragment.
    pub words: usize,
    pub separator: Vec<u8>,
}

/// The text of one field, and its new form.
struct Writer<'a> {
    text: &'a [u8],
    marks: &'a [Range<usize>],
    tags: [&'a [u8]; 2],
    out: Vec<u8>,
    meter: &'a mut Meter,
}

impl Markup {
    /// Finds the text fields among the names and aliases of RETURN, or in a whole document.
    pub fn name_fields(&mut self, definition: &Definition, returned: Option<&[(&[u8], &[u8])]>) -> Outcome {
        if definition.no_offsets || definition.no_highlights {
            return Err("SEARCH_QUERY_BAD Cannot use highlight/summarize because NOOFSETS was specified at index level".into());
        }
        for (position, field) in definition.fields.iter().enumerate() {
            if matches!(field.kind, Kind::Text { .. }) {
                self.fields.extend(
                    [&field.identifier, &field.name].map(|name| (name.as_bytes().to_vec(), position)),
                );
            }
        }
        if let Some(returned) = returned {
            self.fields = returned
                .iter()
                .filter_map(|(name, alias)| Some((alias.to_vec(), *self.fields.get(*name)?)))
                .collect();
        }
        Ok(())
    }

    pub fn apply(
        &self,
        rows: &mut [Row],
        listing: &Listing,
        definition: &Definition,
        meter: &mut Meter,
    ) -> Outcome {
        let query = &listing.scored().query;
        for row in rows {
            let language = self.language.and_then(|slot| row.value(slot).as_text()).map(<[u8]>::to_vec);
            let marks = |field, text: &[u8]| query.marks_in(language.as_deref(), definition, field, text);
            let mut rewrite = |name: &[u8], text: &[u8]| self.rewrite(name, text, marks, meter);
            for property in listing.shape.properties.iter().flatten() {
                match row.values.get_mut(property.slot) {
                    Some(Value::Text(text)) => *text = rewrite(&property.name, text)?,
                    Some(Value::Matches(pair)) => match &mut **pair {
                        (Value::Text(text), Value::Text(array)) if *array == json_array(text) => {
                            *array = json_array(&rewrite(&property.name, text)?);
                        }
                        (_, Value::List(matches)) => {
                            for value in matches {
                                if let Value::Text(text) = value {
                                    *text = rewrite(&property.name, text)?;
                                }
                            }
                        }
                        _ => {}
                    },
                    Some(Value::Fields(fields)) => {
                        let mut new = Fields::default();
                        for (name, text) in fields.pairs() {
                            new.push(name);
                            new.push(&rewrite(name, text)?);
                        }
                        *fields = new;
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn rewrite(
        &self,
        name: &[u8],
        text: &[u8],
        marks: impl Fn(usize, &[u8]) -> Vec<Range<usize>>,
        meter: &mut Meter,
    ) -> Result<Vec<u8>, ErrorReply> {
        let Some(field) = self.fields.get(name) else { return Ok(text.to_vec()) };
        let covers = |fields: &[usize]| fields.is_empty() || fields.contains(field);
        let highlight = self.highlight.as_ref().filter(|highlight| covers(&highlight.fields));
        let summary = self.summary.as_ref().filter(|summary| covers(&summary.fields));
        if highlight.is_none() && summary.is_none() {
            return Ok(text.to_vec());
        }
        let tags =
            highlight.map(|highlight| highlight.tags.each_ref().map(Vec::as_slice)).unwrap_or_default();
        meter.release(text.len());
        let mut writer = Writer { text, marks: &marks(*field, text), tags, out: Vec::new(), meter };
        match summary {
            Some(summary) => summary.write(&mut writer)?,
            None => writer.copy(0..text.len())?,
        }
        Ok(writer.out)
    }
}

impl Summary {
    fn write(&self, writer: &mut Writer<'_>) -> Outcome {
        let text = writer.text;
        let words: Vec<_> = split_words(text).map(|(range, _)| range).collect();
        if writer.marks.is_empty() || words.is_empty() {
            let next = words.get(self.words.saturating_mul(self.fragments));
            return writer.push(text[..next.map_or(text.len(), |word| word.start)].trim_ascii_end());
        }
        let cores = self.best_cores(text, writer.marks, &words);
        let mut used_words = 0;
        for (position, core) in cores.iter().enumerate() {
            let context = self.words.saturating_sub(core.len()) / 2;
            let first = core.start.saturating_sub(context).max(used_words);
            used_words =
                (core.end + context).min(cores.get(position + 1).map_or(words.len(), |next| next.start));
            let last = &words[used_words - 1];
            // Redis ends the context at a separator. So it leaves out a word that ends the text.
            let is_cut = last.end == text.len() && used_words > core.end;
            writer.copy(words[first].start..if is_cut { last.start } else { last.end })?;
            writer.push(&self.separator)?;
        }
        Ok(())
    }

    /// Finds the runs of close matches that have the most different words.
    /// Returns ranges of words, in their order.
    fn best_cores(&self, text: &[u8], marks: &[Range<usize>], words: &[Range<usize>]) -> Vec<Range<usize>> {
        let mut cores: Vec<(Range<usize>, BTreeSet<Vec<u8>>)> = Vec::new();
        for mark in marks {
            let word = words.partition_point(|word| word.end <= mark.start).min(words.len() - 1);
            let term = text[words[word].clone()].to_ascii_lowercase();
            match cores.last_mut() {
                Some((core, terms)) if word < core.end.max(core.start + self.words / 2) => {
                    core.end = core.end.max(word + 1);
                    terms.insert(term);
                }
                _ => cores.push((word..word + 1, BTreeSet::from([term]))),
            }
        }
        cores.sort_by_key(|(_, terms)| Reverse(terms.len()));
        let mut best: Vec<_> = cores.into_iter().take(self.fragments).map(|(core, _)| core).collect();
        best.sort_unstable_by_key(|core| core.start);
        best
    }
}

impl Writer<'_> {
    /// Copies a part of the text, with tags around its matches.
    fn copy(&mut self, range: Range<usize>) -> Outcome {
        let text = self.text;
        let marks = self.marks;
        let mut start = range.start;
        let first = marks.partition_point(|mark| mark.start < start);
        for mark in marks[first..].iter().take_while(|mark| mark.end <= range.end) {
            if let Some((before, word)) = text.get(start..mark.start).zip(text.get(mark.clone())) {
                [before, self.tags[0], word, self.tags[1]].iter().try_for_each(|part| self.push(part))?;
                start = mark.end;
            }
        }
        self.push(&text[start..range.end])
    }

    fn push(&mut self, bytes: &[u8]) -> Outcome {
        self.meter.reserve(bytes.len())?;
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}

/// The reply of dialect 3 for a path whose only match is this text.
fn json_array(text: &[u8]) -> Vec<u8> {
    let mut array = b"[\"".to_vec();
    for &byte in text {
        match b"\"\\\n\r\t\x08\x0c".iter().position(|special| *special == byte) {
            Some(position) => array.extend([b'\\', b"\"\\nrtbf"[position]]),
            None if byte < b' ' => array.extend(format!("\\u{byte:04x}").bytes()),
            None => array.push(byte),
        }
    }
    array.extend(b"\"]");
    array
}

impl Default for Highlight {
    fn default() -> Self {
        Self { fields: Vec::new(), tags: [b"<b>".to_vec(), b"</b>".to_vec()] }
    }
}

impl Default for Summary {
    fn default() -> Self {
        Self { fields: Vec::new(), fragments: 3, words: 20, separator: b"... ".to_vec() }
    }
}
