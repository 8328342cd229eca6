//! Creates the matchers of a query: finds its terms in the dictionaries, and counts their documents.

use super::filter::Filter;
use super::matcher::{Intersection, Matcher, Operator, Union};
use super::score::Scoring;
use super::term::TermMatcher;
use super::{ITEM_NS, LOOKUP_NS, Reader, Scores, Work};
use crate::fields::Structure;
use crate::pattern::Pattern;
use crate::query::{Clause, Form, Tag, Term, Test};
use crate::storage::{Dictionary, FieldMask};
use crate::{Budget, Query};
use std::collections::BTreeMap;

/// The limit for the terms of all patterns and fuzzy terms of a query. It bounds the memory of the matchers.
const EXPANSIONS_MAX: usize = 200_000;

pub struct Builder<'a> {
    reader: &'a Reader<'a>,
    query: &'a Query,
    scores: Scores<'a>,
    pub scoring: Option<Scoring<'a>>,
    /// The terms that were counted in this index.
    pub frequencies: BTreeMap<Vec<u8>, u64>,
    /// Whether `frequencies` must also have the terms whose numbers the index stores.
    pub lists_all_terms: bool,
    pub has_cut_expansion: bool,
    expansions: usize,
}

impl<'a> Builder<'a> {
    pub fn new(reader: &'a Reader<'a>, query: &'a Query, scores: Scores<'a>) -> Self {
        let scoring = match scores {
            Scores::Unneeded => None,
            Scores::Local => Some(Scoring::new(query, reader.documents(), reader.total_length)),
            Scores::From(all) => Some(Scoring::new(query, all.documents, all.total_length)),
        };
        Self {
            reader,
            query,
            scores,
            scoring,
            frequencies: BTreeMap::new(),
            lists_all_terms: false,
            has_cut_expansion: false,
            expansions: 0,
        }
    }

    pub fn build(&mut self, clause: &'a Clause, budget: &mut Budget) -> Work<Matcher<'a>> {
        budget.spend(LOOKUP_NS)?;
        let mut children = Vec::with_capacity(clause.children().len());
        for child in clause.children() {
            children.push(self.build(child, budget)?);
        }
        let operator = self.operator(&clause.test, children, budget)?;
        Ok(Matcher { weight: clause.weight, ..Matcher::new(self.reader.index, operator) })
    }

    fn operator(
        &mut self,
        test: &'a Test,
        mut children: Vec<Matcher<'a>>,
        budget: &mut Budget,
    ) -> Work<Operator<'a>> {
        let index = self.reader.index;
        let mut filter = |field: usize, yields| match index.fields.get(field) {
            Some(field) => Filter::new(test, &field.structure, yields, budget).map(Operator::Filter),
            None => Ok(Operator::Nothing),
        };
        Ok(match test {
            Test::Nothing => Operator::Nothing,
            Test::Everything => Operator::Everything,
            Test::All(_, nearness) => Operator::All(Intersection::new(children, *nearness)),
            Test::Any(_) => self.union(children),
            Test::Not(_) => Operator::Not(children.remove(0).into()),
            Test::Optional(_) => Operator::Optional(children.remove(0).into(), false),
            Test::Text(fields, term) => self.text(*fields, term, budget)?,
            Test::Tags(field, tags) => self.tags(*field, tags, budget)?,
            Test::Numbers(field, _) | Test::Circle(field, _) | Test::Shape(field, ..) => {
                filter(*field, None)?
            }
            Test::Radius(_, probe) => {
                let mut names = self.query.distance_names().iter();
                filter(probe.field, names.position(|name| Some(name) == probe.distance_name.as_ref()))?
            }
            Test::Missing(field) => {
                index.fields.get(*field).map_or(Operator::Nothing, |field| Operator::Missing(&field.missing))
            }
            Test::Keys(keys) => {
                let mut ids = Vec::new();
                for key in keys {
                    budget.spend(LOOKUP_NS)?;
                    ids.extend(index.keys.find(key));
                }
                ids.sort_unstable();
                Operator::Ids(ids)
            }
        })
    }

    /// Removes needless levels, unless the scores depend on them.
    fn union(&self, children: Vec<Matcher<'a>>) -> Operator<'a> {
        let keeps_levels = self.scoring.is_some() && self.query.scorer.has_penalty();
        let is_plain = |child: &Matcher| !keeps_levels && child.weight == 1.0;
        let mut flat = Vec::with_capacity(children.len());
        for child in children {
            let can_merge = is_plain(&child);
            match child.operator {
                Operator::Nothing => {}
                Operator::Any(inner) if can_merge => flat.extend(inner.children),
                _ => flat.push(child),
            }
        }
        match &flat[..] {
            [] => Operator::Nothing,
            [only] if is_plain(only) => flat.remove(0).operator,
            _ => Operator::Any(Union::new(flat)),
        }
    }

    fn text(&mut self, fields: FieldMask, term: &'a Term, budget: &mut Budget) -> Work<Operator<'a>> {
        let index = self.reader.index;
        let words = match &term.form {
            Form::Pattern(pattern) => self.expand(&index.texts.words, pattern, budget)?,
            Form::Fuzzy(distance) => self.cut(self.reader.similar_words(&term.text, *distance, budget)?),
            _ => {
                return TermMatcher::of(index, term, budget)?
                    .map_or(Ok(Operator::Nothing), |term| self.term(term, fields, budget));
            }
        };
        let matcher =
            |word| Ok(Matcher::new(index, self.term(TermMatcher::of_word(index, word), fields, budget)?));
        let children = words.into_iter().map(matcher).collect::<Work<_>>()?;
        Ok(self.union(children))
    }

    fn term(
        &mut self,
        mut term: TermMatcher<'a>,
        fields: FieldMask,
        budget: &mut Budget,
    ) -> Work<Operator<'a>> {
        budget.spend(LOOKUP_NS)?;
        if let Some(scoring) = self.scoring
            && self.query.scorer.uses_statistics()
        {
            term.rarity = scoring.rarity(self.documents_with(&term, budget)?);
        }
        term.fields = fields;
        Ok(Operator::Term(term))
    }

    fn documents_with(&mut self, term: &TermMatcher<'a>, budget: &mut Budget) -> Work<u64> {
        if let (Some(documents), Scores::Local) = (term.documents, self.scores)
            && self.reader.hidden.is_empty()
            && !self.lists_all_terms
        {
            return Ok(documents);
        }
        let name = [term.sign, " ", term.text].concat().into_bytes();
        let known = if let Scores::From(all) = self.scores { &all.frequencies } else { &self.frequencies };
        if let Some(documents) = known.get(&name) {
            return Ok(*documents);
        }
        let documents = term.count(budget)?.saturating_sub(self.reader.count_hidden(term.clone(), budget)?);
        self.frequencies.extend((documents > 0).then_some((name, documents)));
        Ok(documents)
    }

    fn tags(&mut self, field: usize, tags: &[Tag], budget: &mut Budget) -> Work<Operator<'a>> {
        let index = self.reader.index;
        let Some(Structure::Tags(dictionary, _)) = index.fields.get(field).map(|field| &field.structure)
        else {
            return Ok(Operator::Nothing);
        };
        let mut ids = Vec::new();
        for tag in tags {
            budget.spend(LOOKUP_NS)?;
            match &tag.pattern {
                Some(pattern) => ids.extend(self.expand(dictionary, pattern, budget)?),
                None => ids.extend(dictionary.names.find(&tag.text)),
            }
        }
        Ok(self.union(
            ids.into_iter().map(|id| Matcher::new(index, Operator::Tag(dictionary.cursor(id)))).collect(),
        ))
    }

    fn expand(&mut self, dictionary: &Dictionary, pattern: &Pattern, budget: &mut Budget) -> Work<Vec<u32>> {
        let names = &dictionary.names;
        let prefix = pattern.prefix();
        let mut terms = Vec::new();
        // A scan of all names is quicker in the order of the memory.
        let candidates: &mut dyn Iterator<Item = _> =
            if prefix.is_empty() { &mut names.by_id() } else { &mut names.with_prefix(&prefix) };
        for (term, name) in candidates {
            budget.spend(ITEM_NS + pattern.work_ns(name))?;
            if pattern.matches(name) && self.reader.has_term(dictionary, term, budget)? {
                budget.spend(LOOKUP_NS)?;
                terms.push(term);
            }
            if !prefix.is_empty() && terms.len() > self.expansions_left() {
                break;
            }
        }
        terms.sort_unstable_by_key(|term| names.name(*term));
        Ok(self.cut(terms))
    }

    fn cut(&mut self, mut terms: Vec<u32>) -> Vec<u32> {
        self.has_cut_expansion |= terms.len() > self.expansions_left();
        terms.truncate(self.expansions_left());
        self.expansions += terms.len();
        terms
    }

    fn expansions_left(&self) -> usize {
        self.query.max_expansions.min(EXPANSIONS_MAX - self.expansions)
    }
}
