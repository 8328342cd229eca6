//! The reply of FT.SPELLCHECK.

use super::{label, write_count};
use crate::Dictionary;
use crate::message::Terms;
use crate::request::Spelling;
use shoal_index::{edit_distance, fold};
use shoal_protocol::{ErrorReply, Reply};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const COMPARISON_NS: usize = 600;

/// The dictionaries of TERMS.
#[derive(Debug, Default)]
pub struct Dictionaries {
    included: Vec<Dictionary>,
    excluded: Vec<Dictionary>,
}

impl Dictionaries {
    pub fn find(spelling: &Spelling, find: &dyn Fn(&[u8]) -> Option<Dictionary>) -> Result<Self, ErrorReply> {
        let find_one = |name: &Vec<u8>| {
            find(name).ok_or_else(|| ErrorReply::with_words("Dict does not exist: {}", &[name]))
        };
        let find_all = |names: &BTreeSet<Vec<u8>>| names.iter().map(find_one).collect::<Result<_, _>>();
        Ok(Self { included: find_all(&spelling.included)?, excluded: find_all(&spelling.excluded)? })
    }

    /// The work of [`Self::write_corrections`].
    pub fn work_ns(&self, spelling: &Spelling) -> usize {
        let terms = |dictionaries: &[Dictionary]| dictionaries.iter().map(Dictionary::size).sum::<usize>();
        (terms(&self.excluded) + terms(&self.included) * spelling.words.len()) * COMPARISON_NS
    }

    /// The score of a suggestion is the share of the documents that have it.
    pub fn write_corrections(&self, spelling: &Spelling, terms: Terms, reply: &mut Reply) {
        let mut checked: BTreeSet<_> = spelling.words.iter().collect();
        for term in self.excluded.iter().flat_map(|dictionary| dictionary.iter()) {
            checked.remove(&fold(&String::from_utf8_lossy(term)));
        }
        let mut unknown: Vec<_> = spelling.words.iter().zip(terms.lists).collect();
        unknown.retain(|(word, similar)| {
            let is_indexed = similar.get(word.as_bytes()).is_some_and(|documents| *documents > 0);
            !is_indexed && checked.contains(word)
        });
        if reply.is_resp3() {
            reply.map(1 + usize::from(spelling.shows_counts));
            if spelling.shows_counts {
                write_count(terms.documents, label("total_docs", reply));
            }
            label("results", reply).map(unknown.len());
        } else {
            reply.array(unknown.len() + usize::from(spelling.shows_counts));
            if spelling.shows_counts {
                write_count(terms.documents, reply);
            }
        }
        let divisor = if spelling.shows_counts { 1 } else { terms.documents.max(1) };
        for (word, similar) in unknown {
            if !reply.is_resp3() {
                reply.array(3);
                reply.bulk(b"TERM");
            }
            reply.bulk(word.as_bytes());
            let suggestions = self.suggestions(word, spelling.distance, similar);
            reply.array(suggestions.len());
            for (term, documents) in suggestions {
                write_suggestion(&term, documents as f64 / divisor as f64, reply);
            }
        }
    }

    fn suggestions(
        &self,
        word: &str,
        distance: usize,
        mut similar: BTreeMap<Vec<u8>, u64>,
    ) -> Vec<(Vec<u8>, u64)> {
        similar.retain(|_, documents| *documents > 0);
        for term in self.included.iter().flat_map(|dictionary| dictionary.iter()) {
            if edit_distance(word, &fold(&String::from_utf8_lossy(term)), distance).is_some() {
                similar.entry(term.clone()).or_default();
            }
        }
        let mut suggestions: Vec<_> = similar.into_iter().collect();
        suggestions.sort_by_key(|(_, documents)| Reverse(*documents));
        suggestions
    }
}

fn write_suggestion(term: &[u8], score: f64, reply: &mut Reply) {
    reply.map(1);
    if reply.is_resp3() {
        reply.bulk(term);
        reply.double(score);
    } else {
        reply.double(score);
        reply.bulk(term);
    }
}
