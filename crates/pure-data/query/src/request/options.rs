//! The options that all commands with a query share.

use super::Header;
use super::words::{Words, string};
use crate::Subject;
use crate::stored::Format;
use shoal_index::definition::Source;
use shoal_index::{Query, QueryOptions};
use shoal_protocol::{ErrorReply, Outcome};
use std::sync::Arc;

const DIALECT_MAX: usize = 4;
/// From this dialect on, a JSON path gives all its matches.
const ALL_MATCHES_DIALECT: u8 = 3;

pub struct Options<'a> {
    pub header: &'a Header,
    pub subject: &'a Subject,
    pub query: QueryOptions,
    /// The value of TIMEOUT.
    pub timeout_ms: Option<u64>,
    pub is_expanded: bool,
}

impl<'a> Options<'a> {
    pub fn new(header: &'a Header, subject: &'a Subject) -> Self {
        let settings = &header.settings;
        let query = QueryOptions {
            dialect: settings.dialect,
            scorer: Some(header.scorer.clone()),
            min_prefix: settings.min_prefix,
            max_expansions: settings.max_expansions,
            tanh_factor: settings.tanh_factor,
            ..QueryOptions::default()
        };
        Self { header, subject, query, timeout_ms: None, is_expanded: false }
    }

    /// Takes one option. Any other word is an error.
    pub fn take(&mut self, words: &mut Words<'_>) -> Outcome {
        let query = &mut self.query;
        if words.keyword("DIALECT") {
            let dialect = words.positive().ok().filter(|dialect| *dialect <= DIALECT_MAX);
            query.dialect = dialect
                .ok_or("SEARCH_PARSE_ARGS DIALECT requires a non negative integer >=1 and <= 4")?
                as u8;
        } else if words.keyword("PARAMS") {
            self.set_parameters(words.list()?.rest)?;
        } else if words.keyword("TIMEOUT") {
            let count =
                words.count().map_err(|_| "SEARCH_PARSE_ARGS TIMEOUT requires a non negative integer")?;
            self.timeout_ms = Some(count as u64);
        } else if words.keyword("SCORER") {
            query.scorer = Some(words.string()?);
        } else if words.keyword("LANGUAGE") {
            query.language = Some(words.string()?);
        } else if words.keyword("SLOP") {
            query.slop = words.integer()?.try_into().ok();
        } else if words.keyword("INFIELDS") {
            let names = words.list()?.rest;
            query.in_fields = (!names.is_empty()).then(|| names.iter().copied().map(string).collect());
        } else if words.keyword("INKEYS") {
            query.in_keys = Some(words.list()?.rest.iter().map(|key| key.to_vec()).collect());
        } else if words.keyword("PAYLOAD") {
            query.payload = Some(words.word()?.to_vec());
        } else if words.keyword("BM25STD_TANH_FACTOR") {
            query.tanh_factor = words.positive()? as f64;
        } else if words.keyword("FORMAT") {
            self.take_format(words)?;
        } else if words.keyword("EXPANDER") {
            words.word()?;
        } else if !words.flag([
            ("VERBATIM", &mut query.is_verbatim),
            ("NOSTOPWORDS", &mut query.keeps_stop_words),
            ("INORDER", &mut query.is_in_order),
            ("WITHCOUNT", &mut false),
            ("WITHOUTCOUNT", &mut false),
        ]) {
            return Err(words.unknown());
        }
        Ok(())
    }

    pub fn parse_query(&self, text: &[u8]) -> Result<Arc<Query>, ErrorReply> {
        Query::parse(text, &self.subject.definition, &self.subject.synonyms, &self.query).map(Arc::new)
    }

    pub fn format(&self) -> Format {
        match self.query.dialect {
            _ if self.is_expanded => Format::Expanded,
            ALL_MATCHES_DIALECT.. => Format::AllMatches,
            _ => Format::FirstMatch,
        }
    }

    fn set_parameters(&mut self, words: &[&[u8]]) -> Outcome {
        if !self.query.parameters.is_empty() {
            return Err(
                "SEARCH_ADD_ARGS Multiple PARAMS are not allowed. Parameters can be defined only once".into(),
            );
        }
        let (pairs, []) = words.as_chunks() else {
            return Err("SEARCH_ADD_ARGS Parameters must be specified in PARAM VALUE pairs".into());
        };
        let parameters = &mut self.query.parameters;
        parameters.extend(pairs.iter().map(|[name, value]| (name.to_vec(), value.to_vec())));
        parameters.sort_unstable();
        match parameters.array_windows().find(|[left, right]| left.0 == right.0) {
            Some([(name, _), _]) => {
                Err(ErrorReply::with_words("SEARCH_ADD_ARGS Duplicate parameter `{}`", &[name]))
            }
            None => Ok(()),
        }
    }

    fn take_format(&mut self, words: &mut Words<'_>) -> Outcome {
        self.is_expanded = words.keyword("EXPAND");
        if !self.is_expanded && !words.keyword("STRING") {
            Err(ErrorReply::with_words("SEARCH_PARSE_ARGS FORMAT {} is not supported", &[words.word()?]))
        } else if self.is_expanded && !self.header.is_resp3 {
            Err("SEARCH_VALUE_BAD EXPAND format is only supported with RESP3".into())
        } else if self.is_expanded && self.subject.definition.source != Source::Json {
            Err("SEARCH_VALUE_BAD EXPAND format is only supported with JSON".into())
        } else {
            Ok(())
        }
    }
}

/// Takes the offset and the count of LIMIT.
pub fn take_limit(words: &mut Words<'_>, max: usize) -> Result<(usize, usize), ErrorReply> {
    let numbers = words.count().ok().zip(words.count().ok());
    match numbers.ok_or("SEARCH_PARSE_ARGS LIMIT needs two numeric arguments")? {
        (1.., 0) => Err("SEARCH_LIMIT_OVER The `offset` of the LIMIT must be 0 when `num` is 0".into()),
        (_, count) if count > max => Err(format!("SEARCH_LIMIT_OVER LIMIT exceeds maximum of {max}").into()),
        (offset, _) if offset > max => {
            Err(format!("SEARCH_LIMIT_OVER OFFSET exceeds maximum of {max}").into())
        }
        limit => Ok(limit),
    }
}
