//! Writes a definition as the arguments of FT.CREATE.

use super::parse::FIELD_MARK;
use super::{Definition, Field, Kind, Source};

struct Writer(Vec<Vec<u8>>);

impl Definition {
    /// The words from which [`Definition::parse`] and Redis create this definition.
    pub fn words(&self) -> Vec<Vec<u8>> {
        let mut writer = Writer(Vec::new());
        writer.option("ON", Some(if self.source == Source::Hash { "HASH" } else { "JSON" }));
        writer.list("PREFIX", &self.prefixes);
        writer.option("FILTER", self.filter.as_ref());
        writer.option("LANGUAGE", self.language.as_ref());
        writer.option("LANGUAGE_FIELD", self.language_field.as_ref());
        writer.option("SCORE", (self.score != 1.0).then(|| self.score.to_string()));
        writer.option("SCORE_FIELD", self.score_field.as_ref());
        writer.option("PAYLOAD_FIELD", self.payload_field.as_ref());
        writer.option("TEMPORARY", self.temporary_s.map(|seconds| seconds.to_string()));
        writer.option("INDEXALL", self.indexes_all.then_some("ENABLE"));
        if let Some(words) = &self.stop_words {
            writer.list("STOPWORDS", words);
        }
        writer.flag("SKIPINITIALSCAN", self.skips_initial_scan);
        writer.flag("_SKIPLATERSCAN", self.skips_later_scan);
        writer.flag("_KEEPDOCS", self.keeps_documents);
        writer.flag("MAXTEXTFIELDS", self.max_text_fields);
        writer.flag("NOOFFSETS", self.no_offsets);
        writer.flag("NOHL", self.no_highlights);
        writer.flag("NOFIELDS", self.no_fields);
        writer.flag("NOFREQS", self.no_frequencies);
        writer.word("SCHEMA");
        for (at, field) in self.fields.iter().enumerate() {
            let head = [field.identifier.as_bytes(), field.kind.keyword().as_bytes()];
            writer.flag(
                FIELD_MARK,
                self.fields[..at].last().is_some_and(|previous| previous.would_take(&head)),
            );
            writer.field(field);
        }
        writer.0
    }
}

impl Writer {
    fn field(&mut self, field: &Field) {
        self.word(&field.identifier);
        self.option("AS", (field.name != field.identifier).then_some(&field.name));
        self.word(field.kind.keyword());
        match &field.kind {
            Kind::Text { weight, no_stem, phonetic } => {
                self.option("WEIGHT", (*weight != 1.0).then(|| weight.to_string()));
                self.flag("NOSTEM", *no_stem);
                self.option("PHONETIC", phonetic.as_ref());
            }
            Kind::Tag { separator, is_case_sensitive } => {
                self.option("SEPARATOR", separator.map(|byte| [byte]));
                self.flag("CASESENSITIVE", *is_case_sensitive);
            }
            Kind::Shape { is_flat } => self.word(if *is_flat { "FLAT" } else { "SPHERICAL" }),
            Kind::Vector(vectors) => vectors.words().iter().for_each(|word| self.word(word)),
            Kind::Numeric | Kind::Geo => {}
        }
        self.flag("WITHSUFFIXTRIE", field.has_suffix_trie);
        self.flag("INDEXEMPTY", field.indexes_empty);
        self.flag("INDEXMISSING", field.indexes_missing);
        self.flag("SORTABLE", field.is_sortable);
        self.flag("UNF", field.is_unnormalised);
        self.flag("NOINDEX", field.no_index);
    }

    fn word(&mut self, word: impl AsRef<[u8]>) {
        self.0.push(word.as_ref().to_vec());
    }

    fn flag(&mut self, name: &str, is_set: bool) {
        self.0.extend(is_set.then(|| name.into()));
    }

    fn option(&mut self, name: &str, value: Option<impl AsRef<[u8]>>) {
        if let Some(value) = value {
            self.word(name);
            self.word(value);
        }
    }

    fn list(&mut self, name: &str, values: &[impl AsRef<[u8]>]) {
        self.option(name, Some(values.len().to_string()));
        values.iter().for_each(|value| self.word(value));
    }
}
