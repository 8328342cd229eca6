//! Reads the clauses for numbers, places and shapes.

use super::parse::{Mention, Parser};
use super::{Bound, Circle, Clause, Test};
use crate::definition::Kind;
use crate::errors::{Parsed, bad_arguments, error, shown};
use crate::fields::parse_number;
use crate::fields::shape::{Relation, Shape};
use shoal_store::geohash::Point;

const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];
const RELATIONS: [(&str, Relation); 4] = [
    ("WITHIN", Relation::Within),
    ("CONTAINS", Relation::Contains),
    ("INTERSECTS", Relation::Intersects),
    ("DISJOINT", Relation::Disjoint),
];
const CIRCLE_WORDS: usize = 4;

impl Parser<'_> {
    /// Reads the rest of a clause after its field. Returns `None` if it is a clause for text.
    pub fn field_test(&mut self, mention: &Mention) -> Parsed<Option<Test>> {
        if self.input.accept_pair(":", "{") {
            return self.tags(mention).map(Some);
        }
        if self.input.accept_pair(":", "[") {
            let test = self.in_brackets(mention)?;
            return self.input.expect("]").map(|()| Some(test));
        }
        let mut operators = ["==", "!=", ">=", "<=", ">", "<"].into_iter();
        let operator = operators.find(|operator| !self.input.is_old && self.input.accept(operator));
        operator.map(|operator| self.comparison(mention, operator)).transpose()
    }

    /// The clauses for FILTER, GEOFILTER and INKEYS.
    pub fn filters(&mut self) -> Parsed<Vec<Clause>> {
        self.count_clauses(self.options.numeric_filters.len() + self.options.geo_filters.len())?;
        let mut tests = Vec::from_iter(self.options.in_keys.clone().map(Test::Keys));
        for [name, min, max] in &self.options.numeric_filters {
            let read = |word: &[u8], end| {
                bound(word).ok_or_else(|| bad_arguments(format!("Bad {end} range: {}", shown(word))))
            };
            tests.push(self.numbers(&Mention(name.clone(), 0), [read(min, "lower")?, read(max, "upper")?])?);
        }
        for [name, words @ ..] in &self.options.geo_filters {
            tests.push(self.circle(&Mention(name.clone(), 0), words)?);
        }
        Ok(tests.into_iter().map(|test| Clause { weight: 0.0, ..test.into() }).collect())
    }

    fn in_brackets(&mut self, mention: &Mention) -> Parsed<Test> {
        if self.input.accept("VECTOR_RANGE") {
            return self.radius_clause(mention);
        }
        if let Some((_, relation)) = RELATIONS.iter().find(|relation| self.input.accept(relation.0)) {
            return self.shape(mention, *relation);
        }
        let mut words = Vec::new();
        while words.len() < CIRCLE_WORDS && self.input.peek() != Some(b']') {
            words.push(self.operand()?);
            self.input.accept(",");
        }
        let read = |word: &[u8]| bound(word).ok_or_else(|| self.input.syntax_error());
        match &words[..] {
            [only] if !self.input.is_old && !only.starts_with(b"(") => {
                self.numbers(mention, [read(only)?; 2])
            }
            [min, max] => self.numbers(mention, [read(min)?, read(max)?]),
            words => self.circle(mention, words.try_into().map_err(|_| self.input.syntax_error())?),
        }
    }

    /// Reads a value with its parenthesis and its sign, which can also be before a parameter.
    fn operand(&mut self) -> Parsed<Vec<u8>> {
        let mut word = Vec::from_iter(self.input.accept("(").then_some(b'('));
        let is_negated = !self.input.accept("+") && self.input.accept("-");
        match (is_negated, &self.input.value()?[..]) {
            (true, [b'-', value @ ..]) | (false, value) => word.extend(value),
            (true, [b'+', value @ ..] | value) => word.extend(b"-".iter().chain(value)),
        }
        Ok(word)
    }

    fn comparison(&mut self, mention: &Mention, operator: &str) -> Parsed<Test> {
        let value = parse_number(&self.operand()?).ok_or_else(|| self.input.syntax_error())?;
        let bound = Bound { value, is_open: matches!(operator, "<" | ">") };
        let below = self.numbers(mention, [Bound { value: f64::NEG_INFINITY, is_open: false }, bound])?;
        let above = self.numbers(mention, [bound, Bound { value: f64::INFINITY, is_open: false }])?;
        Ok(match operator {
            "==" => self.numbers(mention, [bound; 2])?,
            "!=" => Test::Not(Box::new(self.numbers(mention, [bound; 2])?.into())),
            "<" | "<=" => below,
            _ => above,
        })
    }

    fn numbers(&self, mention: &Mention, bounds: [Bound; 2]) -> Parsed<Test> {
        Ok(self.field(mention, "NUMERIC")?.map_or(Test::Nothing, |field| Test::Numbers(field, bounds)))
    }

    fn circle(
        &self,
        mention: &Mention,
        [longitude, latitude, radius, unit]: &[Vec<u8>; CIRCLE_WORDS],
    ) -> Parsed<Test> {
        let invalid = |part| error("SYNTAX", format!("Invalid GeoFilter {part}"));
        let center = parse_number(longitude)
            .zip(parse_number(latitude))
            .map(|(longitude, latitude)| Point { longitude, latitude });
        let unit = UNITS.into_iter().find(|known| unit.eq_ignore_ascii_case(known.0.as_bytes()));
        let circle = Circle {
            center: center.filter(|center| center.is_valid()).ok_or_else(|| invalid("lat/lon"))?,
            radius: parse_number(radius).filter(|radius| *radius > 0.0).ok_or_else(|| invalid("radius"))?,
            unit: unit.ok_or_else(|| invalid("unit"))?,
        };
        Ok(self.field(mention, "GEO")?.map_or(Test::Nothing, |field| Test::Circle(field, circle)))
    }

    fn shape(&mut self, mention: &Mention, relation: Relation) -> Parsed<Test> {
        self.input.peek();
        let text = self.input.parameter()?.ok_or_else(|| self.input.syntax_error())?;
        let Some(field) = self.field(mention, "GEOSHAPE")? else { return Ok(Test::Nothing) };
        let shape = Shape::parse(text, self.definition.fields[field].kind == Kind::Shape { is_flat: true });
        let invalid =
            || error("SYNTAX", format!("Error querying geoshape index: invalid WKT `{}`", shown(text)));
        Ok(Test::Shape(field, relation, shape.ok_or_else(invalid)?))
    }
}

fn bound(word: &[u8]) -> Option<Bound> {
    let open = word.strip_prefix(b"(");
    Some(Bound { value: parse_number(open.unwrap_or(word))?, is_open: open.is_some() })
}
