//! Matches one term. A stem, a sound or a group of synonyms has several words, whose frequencies add up.

use super::{LOOKUP_NS, STEP_NS, Work};
use crate::fields::stream::Token;
use crate::language::Language;
use crate::query::{Form, Term};
use crate::storage::{Cursor, END, FieldMask};
use crate::{Budget, Index};
use std::ops::Range;

#[derive(Clone)]
pub struct TermMatcher<'a> {
    index: &'a Index,
    words: Vec<Word<'a>>,
    pub sign: &'static str,
    pub text: &'a str,
    /// The fields that the query searches, and those in which the term can exist.
    pub fields: FieldMask,
    pub possible_fields: FieldMask,
    /// The number of documents, with the hidden ones. It is unknown for synonyms.
    pub documents: Option<u64>,
    /// The inverse document frequency.
    pub rarity: f64,
    /// The frequency in the present match.
    pub frequency: u32,
    is_quoted: bool,
}

#[derive(Clone)]
struct Word<'a> {
    cursor: Cursor<'a>,
    condition: Condition,
    is_present: bool,
}

/// The documents in which a word counts for the term.
#[derive(Clone, Copy)]
enum Condition {
    Always,
    WrittenSince(u64),
    /// The word has the stem in the language of the document. The last answer is kept.
    Stemmed(Option<(Language, bool)>),
}

impl<'a> TermMatcher<'a> {
    pub fn of_word(index: &'a Index, word: u32) -> Self {
        let mut matcher = Self::empty(index, "", index.texts.word(word));
        matcher.add(word, Condition::Always);
        Self { documents: Some(index.texts.words.count(word)), ..matcher }
    }

    /// The term must not be a pattern or fuzzy. Returns `None` if no document has it.
    pub fn of(index: &'a Index, term: &'a Term, budget: &mut Budget) -> Work<Option<Self>> {
        let texts = &index.texts;
        let rules = &index.schema.rules;
        let mut matcher = Self::empty(index, term.sign(), &term.text);
        match &term.form {
            Form::Stem | Form::Sound => {
                let Some(root) = texts.roots.names.find(term.text.as_bytes()) else { return Ok(None) };
                let is_stem = matches!(term.form, Form::Stem);
                let has_languages = is_stem && index.definition().language_field.is_some();
                matcher.possible_fields = if is_stem { rules.stemmed } else { rules.sounded };
                matcher.documents = Some(texts.root_documents.at(root).into());
                for word in texts.roots.cursor(root).ids() {
                    budget.spend(LOOKUP_NS)?;
                    matcher
                        .add(word, if has_languages { Condition::Stemmed(None) } else { Condition::Always });
                }
            }
            Form::Group(members) => {
                for (member, since) in members {
                    budget.spend(LOOKUP_NS)?;
                    if let Some(word) = texts.words.names.find(member.as_bytes()) {
                        matcher.add(
                            word,
                            if *since > 0 { Condition::WrittenSince(*since) } else { Condition::Always },
                        );
                    }
                }
            }
            _ => {
                return Ok(texts.words.names.find(term.text.as_bytes()).map(|word| Self {
                    is_quoted: matches!(term.form, Form::Quoted),
                    ..Self::of_word(index, word)
                }));
            }
        }
        Ok(Some(matcher).filter(|matcher| !matcher.words.is_empty()))
    }

    pub fn postings(&self) -> usize {
        self.words.iter().map(|word| word.cursor.count() as usize).sum()
    }

    /// The number of documents with the term, including the hidden ones.
    pub fn count(&self, budget: &mut Budget) -> Work<u64> {
        if let Some(documents) = self.documents {
            return Ok(documents);
        }
        let mut copy = self.clone();
        let mut id = 0;
        let mut count = 0;
        while id != END {
            let next = copy.seek(id, budget)?;
            count += u64::from(next == id);
            id = next.max(id + 1);
        }
        Ok(count)
    }

    /// See [`super::Matcher::seek`].
    #[inline]
    pub fn seek(&mut self, id: u32, budget: &mut Budget) -> Work<u32> {
        budget.spend(self.words.len() * STEP_NS)?;
        let mut next = END;
        let mut frequency = 0_u32;
        let mut fields = 0;
        for word in &mut self.words {
            let found = word.cursor.seek(id);
            next = next.min(found);
            word.is_present = found == id
                && word.cursor.posting.fields & self.possible_fields != 0
                && (matches!(word.condition, Condition::Always)
                    || word.counts(self.index, self.text, budget)?);
            if word.is_present {
                frequency = frequency.saturating_add(word.cursor.posting.frequency);
                fields |= word.cursor.posting.fields;
            }
        }
        self.frequency = frequency;
        Ok(if fields & self.fields != 0 { id } else { next.max(id + 1) })
    }

    /// Whether the words count in all documents.
    pub fn is_unconditional(&self) -> bool {
        self.words.iter().all(|word| matches!(word.condition, Condition::Always))
    }

    pub fn cursors(&self) -> impl Iterator<Item = &Cursor<'a>> {
        self.words.iter().map(|word| &word.cursor)
    }

    /// Visits the postings of an unconditional term: the id, the frequency, and whether a searched field has
    /// the word.
    #[inline]
    pub fn for_each_posting(
        &mut self,
        ids: Range<u32>,
        budget: &mut Budget,
        mut visit: impl FnMut(u32, u32, bool),
    ) -> Work {
        let fields = self.fields;
        let possible_fields = self.possible_fields;
        for word in &mut self.words {
            budget.spend(STEP_NS)?;
            word.cursor.for_each(ids.clone(), |posting| {
                if posting.fields & possible_fields != 0 {
                    visit(posting.id, posting.frequency, posting.fields & fields != 0);
                }
            });
        }
        Ok(())
    }

    /// The ids of the words in the present match.
    pub fn present_words(&self) -> impl Iterator<Item = u32> {
        self.words.iter().filter(|word| word.is_present).map(|word| word.cursor.term)
    }

    /// Appends the positions of the term in the present match.
    pub fn add_positions(&self, tokens: &[Token], positions: &mut Vec<u32>, budget: &mut Budget) -> Work {
        for word in self.present_words() {
            budget.spend(STEP_NS + tokens.len())?;
            let found =
                tokens.iter().filter(|token| token.word == word && self.fields >> token.field & 1 == 1);
            positions.extend(found.map(|token| token.position));
        }
        Ok(())
    }

    /// The only word of a quoted term, and the fields in which it counts.
    pub fn quoted_word(&self) -> Option<(u32, FieldMask)> {
        if !self.is_quoted {
            return None;
        }
        self.words.first().map(|word| (word.cursor.term, self.fields))
    }

    fn empty(index: &'a Index, sign: &'static str, text: &'a str) -> Self {
        let all = FieldMask::MAX;
        Self {
            index,
            words: Vec::new(),
            sign,
            text,
            fields: all,
            possible_fields: all,
            documents: None,
            rarity: 0.0,
            frequency: 0,
            is_quoted: false,
        }
    }

    fn add(&mut self, word: u32, condition: Condition) {
        self.words.push(Word { cursor: self.index.texts.words.cursor(word), condition, is_present: false });
    }
}

impl Word<'_> {
    #[cold]
    fn counts(&mut self, index: &Index, stem: &str, budget: &mut Budget) -> Work<bool> {
        let id = self.cursor.posting.id;
        let language = index.texts.languages.at(id);
        Ok(match self.condition {
            Condition::Always => true,
            Condition::WrittenSince(since) => index.has_synonyms_of(id, since),
            Condition::Stemmed(Some((last, has_stem))) if last == language => has_stem,
            Condition::Stemmed(_) => {
                budget.spend(LOOKUP_NS)?;
                let has_stem = language.root(index.texts.word(self.cursor.term)).as_deref() == Some(stem);
                self.condition = Condition::Stemmed(Some((language, has_stem)));
                has_stem
            }
        })
    }
}
