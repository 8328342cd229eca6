//! The replies of FT.SEARCH, FT.AGGREGATE, FT.CURSOR READ and FT.HYBRID.

use super::{Tree, label, write_count};
use crate::pipeline::{Property, Row, Shown, Slot};
use crate::request::Shape;
use crate::value::{Value, with_exact_text, with_number_text};
use shoal_protocol::Reply;
use shoal_protocol::number::DoubleText;
use std::collections::BTreeSet;

pub struct Rows<'a> {
    pub total: u64,
    pub rows: &'a [Row],
    pub shape: &'a Shape,
    pub warnings: &'a BTreeSet<String>,
}

impl Rows<'_> {
    pub fn write(&self, reply: &mut Reply) {
        let parts = self.shape.parts();
        if !reply.is_resp3() {
            reply.array(1 + self.rows.len() * parts);
            write_count(self.total, reply);
            return self.rows.iter().for_each(|row| self.shape.write(row, reply));
        }
        reply.map(5);
        label("attributes", reply).array(0);
        label("format", reply).simple(if self.shape.is_expanded { "EXPAND" } else { "STRING" });
        label("results", reply).array(self.rows.len());
        for row in self.rows {
            reply.map(parts + 1);
            self.shape.write(row, reply);
            label("values", reply).array(0);
        }
        write_count(self.total, label("total_results", reply));
        Tree::words(self.warnings).write(label("warning", reply));
    }

    pub fn write_with_cursor(&self, id: u64, reply: &mut Reply) {
        reply.array(2);
        self.write(reply);
        write_count(id, reply);
    }

    pub fn write_hybrid(&self, elapsed_ms: f64, reply: &mut Reply) {
        reply.map(4);
        write_count(self.total, label("total_results", reply));
        label("results", reply).array(self.rows.len());
        let properties = self.shape.properties.as_deref().unwrap_or_default();
        self.rows
            .iter()
            .for_each(|row| self.shape.write_properties(row, properties, self.shape.score, reply));
        Tree::words(self.warnings).write(label("warnings", reply));
        label("execution_time", reply).double(elapsed_ms);
    }
}

impl Shape {
    /// The length of the names of all properties.
    pub fn name_bytes(&self) -> usize {
        self.properties.iter().flatten().map(|property| property.name.len()).sum()
    }

    fn parts(&self) -> usize {
        let slots = [self.score, self.payload, self.sort_key].iter().flatten().count();
        slots + usize::from(self.has_key) + usize::from(self.properties.is_some())
    }

    fn write(&self, row: &Row, reply: &mut Reply) {
        if self.has_key {
            part("id", reply).bulk(&row.key);
        }
        if let Some(slot) = self.score {
            self.write_score(row, slot, part("score", reply));
        }
        if let Some(slot) = self.payload {
            write_value(row.value(slot), part("payload", reply));
        }
        if let Some(slot) = self.sort_key {
            part("sortkey", reply);
            match row.value(slot).plain() {
                Value::Number(number) | Value::Exact(number, _) => {
                    reply.bulk(&[b"#", DoubleText::with_17_digits(*number).as_bytes()].concat());
                }
                Value::Text(text) => reply.bulk(&[b"$", &text[..]].concat()),
                _ => reply.null(),
            }
        }
        if let Some(properties) = &self.properties {
            self.write_properties(row, properties, None, part("extra_attributes", reply));
        }
    }

    fn write_score(&self, row: &Row, slot: Slot, reply: &mut Reply) {
        let score = Tree::Double(row.value(slot).to_number().unwrap_or(0.0));
        match self.explanation {
            Some(slot) => Tree::List(vec![score, explanation(row.value(slot))]).write(reply),
            None => score.write(reply),
        }
    }

    /// FT.HYBRID shows an explained `score` as its first property.
    fn write_properties(&self, row: &Row, properties: &[Property], score: Option<Slot>, reply: &mut Reply) {
        let mut count = usize::from(score.is_some());
        row.for_each_shown(properties, |_, _| count += 1);
        reply.map(count);
        if let Some(slot) = score {
            self.write_score(row, slot, label("score", reply));
        }
        row.for_each_shown(properties, |name, shown| {
            reply.bulk(name);
            match shown {
                Shown::Text(text) => reply.bulk(text),
                Shown::Value(Value::Number(number) | Value::Exact(number, 0)) if self.is_expanded => {
                    Tree::Double(*number).write(reply);
                }
                Shown::Value(value) => write_value(value, reply),
            }
        });
    }
}

/// Only RESP3 names the parts of a row.
fn part<'r, 'a>(name: &str, reply: &'r mut Reply<'a>) -> &'r mut Reply<'a> {
    if reply.is_resp3() { label(name, reply) } else { reply }
}

fn explanation(value: &Value) -> Tree {
    match value {
        Value::List(parts) => Tree::List(parts.iter().map(explanation).collect()),
        _ => Tree::word(value.as_text().unwrap_or_default()),
    }
}

fn write_value(value: &Value, reply: &mut Reply) {
    match value {
        Value::Missing | Value::Null | Value::Fields(_) => reply.null(),
        Value::Number(number) => with_number_text(*number, |text| reply.bulk(text)),
        Value::Exact(number, rest) => with_exact_text(*number, *rest, |text| reply.bulk(text)),
        Value::Text(text) => reply.bulk(text),
        Value::List(list) => {
            reply.array(list.len());
            list.iter().for_each(|item| write_value(item, reply));
        }
        Value::Map(pairs) => {
            reply.map(pairs.len());
            for (name, item) in pairs {
                reply.bulk(name);
                write_value(item, reply);
            }
        }
        Value::Matches(pair) => write_value(&pair.1, reply),
        Value::Integer(integer) => reply.integer(*integer),
        Value::Double(number) => Tree::Double(*number).write(reply),
        Value::Boolean(is_true) => reply.boolean(*is_true),
    }
}
