//! Reads the clauses KNN and VECTOR_RANGE.

use super::parse::{Mention, Parser, bad_attribute};
use super::{Clause, Probe, Test};
use crate::definition::{Definition, EFFORT_MAX, Kind};
use crate::errors::{Parsed, error, keyword, over_limit, shown};
use crate::fields::{parse_number, vector};
use shoal_protocol::number::parse_i64;

const DISTANCES_MAX: usize = 64;

impl Parser<'_> {
    /// Reads the clause after `=>[`.
    pub fn nearest_clause(&mut self) -> Parsed<(usize, Probe)> {
        self.input.expect("KNN")?;
        let count = parse_i64(&self.input.value()?).and_then(|count| usize::try_from(count).ok());
        let count = count.ok_or_else(|| self.input.syntax_error())?;
        let mention = self.mention()?;
        let mut probe = self.probe(&mention)?;
        while !self.input.accept("]") {
            let name = keyword(&self.input.word()?);
            probe.set_attribute(&name, &self.input.value()?, true)?;
        }
        for (name, value) in self.attributes()? {
            probe.set_attribute(&name, &value, true)?;
        }
        probe
            .distance_name
            .get_or_insert_with(|| format!("__{}_score", self.definition.fields[probe.field].name));
        Ok((count, probe))
    }

    /// Reads the words after VECTOR_RANGE.
    pub fn radius_clause(&mut self, mention: &Mention) -> Parsed<Test> {
        let radius = parse_number(&self.input.value()?).ok_or_else(|| self.input.syntax_error())?;
        if radius < 0.0 {
            return Err(bad_query(&format!("negative radius ({radius}) given in a range query")));
        }
        Ok(Test::Radius(radius, self.probe(mention)?.into()))
    }

    fn probe(&mut self, mention: &Mention) -> Parsed<Probe> {
        self.input.peek();
        let start = self.input.at;
        let vector = self.input.parameter()?.ok_or_else(|| self.input.syntax_error())?;
        let field = self.field(mention, "VECTOR")?.map(|at| (at, &self.definition.fields[at].kind));
        let Some((field, Kind::Vector(options))) = field else { return Err(self.input.syntax_error()) };
        let space = vector::space(options);
        let given = vector.len();
        let expected = space.vector_bytes();
        if given != expected {
            return Err(bad_query(&format!(
                "query vector blob size ({given}) does not match index's expected size ({expected})."
            )));
        }
        Ok(Probe {
            field,
            parameter: shown(&self.input.text[start..self.input.at]),
            vector: space
                .from_bytes(vector)
                .map_err(|_| bad_query("the vector has an element that is not finite"))?,
            effort: options.ef_runtime,
            epsilon: options.epsilon,
            is_exact: options.algorithm == "FLAT",
            distance_name: None,
        })
    }
}

impl Probe {
    pub(super) fn set_attribute(&mut self, name: &str, value: &[u8], is_nearest: bool) -> Parsed<()> {
        let invalid = || bad_attribute(name, value);
        let count = || parse_i64(value).filter(|count| *count > 0).ok_or_else(invalid);
        let number =
            |max| parse_number(value).filter(|number| *number > 0.0 && *number <= max).ok_or_else(invalid);
        let choice = |choices: &[&str]| {
            choices.iter().position(|choice| *choice == keyword(value)).ok_or_else(invalid)
        };
        match (name, is_nearest) {
            ("AS" | "YIELD_DISTANCE_AS", _) => {
                if self.distance_name.replace(String::from_utf8_lossy(value).into()).is_some() {
                    return Err(bad_query("Distance field was specified twice for vector query"));
                }
            }
            ("EF_RUNTIME", true) | ("SEARCH_WINDOW_SIZE", _) => {
                self.effort = EFFORT_MAX.min(count()? as usize);
            }
            ("EPSILON", false) => self.epsilon = number(f64::MAX)?,
            ("HYBRID_POLICY", true) => self.is_exact |= choice(&["ADHOC_BF", "BATCHES"])? == 0,
            ("BATCH_SIZE", true) | ("SEARCH_BUFFER_CAPACITY", _) => _ = count()?,
            ("USE_SEARCH_HISTORY", _) => _ = choice(&["ON", "OFF", "AUTO"])?,
            ("SHARD_K_RATIO", true) => _ = number(1.0)?,
            _ => return Err(bad_query(&format!("Invalid option {name}"))),
        }
        Ok(())
    }
}

pub fn distance_names(
    nearest: Option<&(usize, Probe)>,
    root: &Clause,
    definition: &Definition,
) -> Parsed<Vec<String>> {
    let ranges = root.leaves(true).into_iter().filter_map(|test| match test {
        Test::Radius(_, probe) => Some(&**probe),
        _ => None,
    });
    let mut names = Vec::new();
    for name in
        nearest.map(|nearest| &nearest.1).into_iter().chain(ranges).flat_map(|probe| &probe.distance_name)
    {
        if definition.field_named(name.as_bytes()).is_some() {
            return Err(error("QUERY_BAD", format!("Property `{name}` already exists in schema")));
        }
        if names.contains(name) {
            return Err(error("FIELD_DUP", format!("Property `{name}` specified more than once")));
        }
        if names.len() == DISTANCES_MAX {
            return Err(over_limit(format!("The query yields more than {DISTANCES_MAX} distances")));
        }
        names.push(name.clone());
    }
    Ok(names)
}

fn bad_query(reason: &str) -> shoal_protocol::ErrorReply {
    error("QUERY_BAD", format!("Error parsing vector similarity query: {reason}"))
}
