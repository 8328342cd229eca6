//! Random queries, and the comparison of their replies with a plain scan.

use super::documents::{BASE, Document, Source, number_in, words};
use crate::whole_nodes::plan::pick;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::collections::{BTreeMap, BTreeSet};

const NEAREST: usize = 3;
const STRANGE: &str = "the reply has a wrong form";

/// The states that each key of an index can have had during a query.
pub(super) type States<'a> = BTreeMap<&'a str, Vec<Option<Document>>>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Query {
    pub source: Source,
    pub form: Form,
    pub filter: Filter,
    /// The query takes its values from this document.
    pub sample: Document,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Search,
    Nearest,
    Rows,
    Groups,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Filter {
    All,
    Colour,
    Price,
    Word,
    WordOrColour,
    PriceWithoutColour,
}

impl Query {
    pub fn draw(rng: &mut Rng) -> Self {
        use Filter::{All, Colour, Price, PriceWithoutColour, Word, WordOrColour};
        Self {
            source: pick(rng, &Source::ALL),
            form: pick(rng, &[Form::Search, Form::Search, Form::Nearest, Form::Rows, Form::Groups]),
            filter: pick(rng, &[All, All, Colour, Price, Word, WordOrColour, PriceWithoutColour]),
            sample: Document::draw(rng),
        }
    }

    pub fn words(self) -> Vec<String> {
        let (command, options) = match self.form {
            Form::Search => ("SEARCH", "RETURN 1 code LIMIT 0 100"),
            Form::Nearest => ("SEARCH", "RETURN 1 code PARAMS 2 blob ?"),
            Form::Rows => ("AGGREGATE", "LOAD 2 @__key @code"),
            Form::Groups => ("AGGREGATE", "GROUPBY 1 @price REDUCE COUNT 0 AS amount"),
        };
        let line = format!("FT.{command} {} ? {options} DIALECT 2", self.source.name());
        words(&line, &[self.text(), self.sample.blob()])
    }

    /// Checks the rules that hold even while writes are lost.
    pub fn check_form(self, reply: &Value) -> Result<(), String> {
        if self.form == Form::Groups {
            return Ok(());
        }
        let mut keys = BTreeSet::new();
        for (key, document) in self.hits(reply).ok_or(STRANGE)? {
            if !self.matches(Some(document)) {
                return Err(format!("{key} does not match"));
            }
            if let Some(key) = keys.replace(key) {
                return Err(format!("{key} appears twice"));
            }
        }
        Ok(())
    }

    /// Checks that some choice of the states explains the reply.
    pub fn check(self, reply: &Value, states: &States<'_>) -> Result<(), String> {
        self.check_form(reply)?;
        if self.form == Form::Groups {
            return self.check_groups(reply, states);
        }
        let hits = BTreeMap::from_iter(self.hits(reply).ok_or(STRANGE)?);
        for (key, document) in &hits {
            let own = states.get(key.as_str());
            if !own.is_some_and(|own| own.contains(&Some(*document))) {
                return Err(format!("{key} is stale, and must be one of {own:?}"));
            }
        }
        let is_full = self.form == Form::Nearest && hits.len() == NEAREST;
        let radius = hits.values().map(|hit| hit.distance(self.sample)).max().filter(|_| is_full);
        let is_due = |state: &Option<Document>| {
            self.matches(*state)
                && state.zip(radius).is_none_or(|(own, radius)| own.distance(self.sample) < radius)
        };
        match states.iter().find(|(key, own)| !hits.contains_key(**key) && own.iter().all(is_due)) {
            Some((key, own)) => Err(format!("{key} is missing, and is one of {own:?}")),
            None => Ok(()),
        }
    }

    fn check_groups(self, reply: &Value, states: &States<'_>) -> Result<(), String> {
        let group = |row: &Value| Some((number_in(row.field("price")?)?, number_in(row.field("amount")?)?));
        let rows = reply.as_elements().and_then(|rows| rows.get(1..)).ok_or(STRANGE)?;
        let groups: Option<BTreeMap<u64, u64>> = rows.iter().map(group).collect();
        let groups = groups.filter(|groups| groups.len() == rows.len()).ok_or(STRANGE)?;
        for price in 0..BASE {
            let counts = |state: &Option<Document>| self.matches(state.filter(|own| own.price() == price));
            let least = states.values().filter(|own| own.iter().all(counts)).count() as u64;
            let most = states.values().filter(|own| own.iter().any(counts)).count() as u64;
            if !(least..=most).contains(groups.get(&price).unwrap_or(&0)) {
                return Err(format!("the price {price} must have {least} to {most} documents"));
            }
        }
        Ok(())
    }

    fn hits(self, reply: &Value) -> Option<Vec<(String, Document)>> {
        let (total, rest) = reply.as_elements()?.split_first()?;
        let hit = |key: &Value, fields: &Value| {
            Some((key.as_text()?.into_owned(), Document(number_in(fields.field("code")?)?)))
        };
        if self.form == Form::Rows {
            return rest.iter().map(|row| hit(row.field("__key")?, row)).collect();
        }
        let count = rest.len() / 2;
        if total.as_integer()? != count as i64 || self.form == Form::Nearest && count > NEAREST {
            return None;
        }
        rest.chunks(2).map(|pair| hit(&pair[0], pair.get(1)?)).collect()
    }

    fn text(self) -> String {
        let (colour, price, [word, _]) = (self.sample.colour(), self.sample.price(), self.sample.title());
        let filter = match self.filter {
            Filter::All => "*".to_owned(),
            Filter::Colour => format!("(@colour:{{c{colour}}})"),
            Filter::Price => format!("(@price:[{price} +inf])"),
            Filter::Word => format!("(@title:word{word})"),
            Filter::WordOrColour => format!("(word{word} | @colour:{{c{colour}}})"),
            Filter::PriceWithoutColour => format!("(@price:[{price} +inf] -@colour:{{c{colour}}})"),
        };
        if self.form == Form::Nearest { format!("{filter}=>[KNN {NEAREST} @point $blob]") } else { filter }
    }

    fn matches(self, state: Option<Document>) -> bool {
        let Some(document) = state else { return false };
        let has_colour = document.colour() == self.sample.colour();
        let has_price = document.price() >= self.sample.price();
        let has_word = document.title().contains(&self.sample.title()[0]);
        match self.filter {
            Filter::All => true,
            Filter::Colour => has_colour,
            Filter::Price => has_price,
            Filter::Word => has_word,
            Filter::WordOrColour => has_word || has_colour,
            Filter::PriceWithoutColour => has_price && !has_colour,
        }
    }
}
