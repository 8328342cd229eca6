//! Reads values from hashes and JSON documents.

use crate::limits::Meter;
use crate::value::{Fields, Value, is_large_integer};
use shoal_index::definition::{Definition, Kind, Source, json_path};
use shoal_json::{Content, Document, Node, Number, Path};
use shoal_protocol::ErrorReply;
use shoal_protocol::number::parse_f64;
use shoal_store::types::Hash;
use shoal_store::{Entry, Value as StoredValue};

/// The buffer for a hash begins with this room for each field.
const USUAL_FIELD_BYTES: usize = 48;
const LOOKUP_NS: usize = 100;

/// A part of a document.
#[derive(Clone, Debug)]
pub enum Part {
    /// A name that no document of the index can have.
    Nothing,
    Field {
        name: Vec<u8>,
        is_numeric: bool,
    },
    /// All fields of a hash except those with its payload, score and language.
    Hash {
        hidden: Vec<String>,
    },
    Json(Path, Format),
    /// The list of all matches, with the elements of those that are arrays.
    Elements {
        path: Path,
        is_distinct: bool,
    },
}

/// The form of JSON values in a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    FirstMatch,
    /// The text of an array of the matches, from dialect 3.
    AllMatches,
    /// An array of RESP3 values.
    Expanded,
}

impl Part {
    /// Finds a field of the schema. Another name is a field of a hash, or a JSON path.
    pub fn named(name: &[u8], definition: &Definition, format: Format) -> Self {
        let field = definition.field_named(name).map(|field| &definition.fields[field]);
        let name = field.map_or(name, |field| field.identifier.as_bytes());
        match definition.source {
            Source::Hash => Self::Field {
                name: name.to_vec(),
                is_numeric: field.is_some_and(|field| field.kind == Kind::Numeric),
            },
            Source::Json if field.is_none() && !name.starts_with(b"$") => Self::Nothing,
            Source::Json => json_path(name).map_or(Self::Nothing, |path| Self::Json(path, format)),
        }
    }

    pub fn whole(definition: &Definition, format: Format) -> Self {
        match definition.source {
            Source::Hash => {
                let special =
                    [&definition.payload_field, &definition.score_field, &definition.language_field];
                Self::Hash { hidden: special.into_iter().flatten().cloned().collect() }
            }
            Source::Json => Self::named(b"$", definition, format),
        }
    }

    /// Keeps the stored digits of a number.
    pub fn verbatim(self) -> Self {
        match self {
            Self::Field { name, .. } => Self::Field { name, is_numeric: false },
            other => other,
        }
    }

    /// Copies the value. The caller reserves its memory.
    pub fn read(&self, entry: &Entry, now_ms: u64, meter: &mut Meter) -> Result<Value, ErrorReply> {
        meter.work(LOOKUP_NS);
        Ok(match (self, entry.value()) {
            (Self::Field { name, is_numeric }, StoredValue::Hash(hash)) => {
                let Some(element) = hash.live(now_ms).value(name) else { return Ok(Value::Missing) };
                let number =
                    if *is_numeric { element.with_text(|text| parse_f64(text.trim_ascii())) } else { None };
                number.map_or_else(
                    || Value::Text(element.to_vec()),
                    |number| with_digits(number, element.to_vec()),
                )
            }
            (Self::Hash { hidden }, StoredValue::Hash(hash)) => {
                Value::Fields(read_hash(hash, hidden, now_ms))
            }
            (Self::Json(path, _) | Self::Elements { path, .. }, StoredValue::Module(module)) => {
                let Some(document) = module.downcast::<Document>() else { return Ok(Value::Missing) };
                if !path.is_static() {
                    meter.work(entry.size_bytes(1));
                }
                let mut nodes = Vec::new();
                path.for_each_match(document.root(), |node| nodes.push(node))?;
                match self {
                    Self::Json(_, format) => read_json(path, nodes, *format, meter)?,
                    _ => {
                        read_elements(nodes, matches!(self, Self::Elements { is_distinct: true, .. }), meter)?
                    }
                }
            }
            _ => Value::Missing,
        })
    }
}

fn read_hash(hash: &Hash, hidden: &[String], now_ms: u64) -> Fields {
    let live = hash.live(now_ms);
    let mut fields = Fields(Vec::with_capacity(live.len() * USUAL_FIELD_BYTES));
    for (name, value) in live.iter() {
        name.with_text(|name| {
            if !hidden.iter().any(|own| own.as_bytes() == name) {
                fields.push(name);
                value.with_text(|value| fields.push(value));
            }
        });
    }
    if !hash.is_unordered() {
        return fields;
    }
    // The order of a table differs between nodes.
    let mut pairs: Vec<_> = fields.pairs().collect();
    pairs.sort_unstable();
    let mut sorted = Fields(Vec::with_capacity(fields.0.len()));
    for (name, value) in pairs {
        sorted.push(name);
        sorted.push(value);
    }
    sorted
}

fn read_elements(nodes: Vec<Node<'_>>, is_distinct: bool, meter: &mut Meter) -> Result<Value, ErrorReply> {
    let used_bytes = meter.used_bytes();
    let mut elements = Vec::new();
    let mut add = |node| {
        let value = scalar(node);
        meter.reserve(value.size_bytes()).map(|()| elements.push(value))
    };
    for node in nodes {
        match node.content() {
            Content::Array => node.children().try_for_each(|child| add(child.node))?,
            _ => add(node)?,
        }
    }
    meter.release_to(used_bytes);
    if is_distinct {
        elements.sort_unstable();
        elements.dedup();
    }
    Ok(Value::List(elements))
}

fn read_json(
    path: &Path,
    nodes: Vec<Node<'_>>,
    format: Format,
    meter: &mut Meter,
) -> Result<Value, ErrorReply> {
    let Some(&first) = nodes.first() else { return Ok(Value::Missing) };
    if format == Format::FirstMatch {
        return Ok(match scalar(first) {
            Value::Exact(number, _) => with_digits(number, first.to_text()),
            other => other,
        });
    }
    let used_bytes = meter.used_bytes();
    let mut matches = Vec::new();
    for node in nodes {
        let value = if format == Format::Expanded { expand(node) } else { Value::Text(node.to_text()) };
        meter.reserve(value.size_bytes())?;
        matches.push(value);
    }
    meter.release_to(used_bytes);
    let shown = if format == Format::Expanded {
        Value::List(matches)
    } else {
        let texts: Vec<_> = matches.iter().filter_map(Value::as_text).collect();
        Value::Text([&b"["[..], &texts.join(&b','), b"]"].concat())
    };
    if path.is_root() {
        return Ok(shown);
    }
    let plain = match first.content() {
        Content::Array => first.children().next().map_or(Value::Null, |child| scalar(child.node)),
        _ => scalar(first),
    };
    Ok(Value::Matches(Box::new((plain, shown))))
}

/// A reply must not round a stored number.
fn with_digits(number: f64, text: Vec<u8>) -> Value {
    let plain = Value::exact(number, text.trim_ascii());
    if text.len() > crate::value::DIGITS || text.trim_ascii() != text {
        Value::Matches(Box::new((plain, Value::Text(text))))
    } else {
        plain
    }
}

fn scalar(node: Node<'_>) -> Value {
    match node.content() {
        Content::Null => Value::Null,
        Content::Boolean(is_true) => Value::truth(is_true),
        Content::Number(number) => match number.to_f64() {
            large if is_large_integer(large) => Value::exact(large, &node.to_text()),
            number => Value::Exact(number, 0),
        },
        Content::String(text) => Value::text(text),
        Content::Array | Content::Object => Value::Text(node.to_text()),
    }
}

fn expand(node: Node<'_>) -> Value {
    match node.content() {
        Content::Null => Value::Null,
        Content::Boolean(is_true) => Value::Boolean(is_true),
        Content::Number(Number::Integer(integer)) => Value::Integer(integer),
        Content::Number(number) => Value::Double(number.to_f64()),
        Content::String(text) => Value::text(text),
        Content::Array => Value::List(node.children().map(|child| expand(child.node)).collect()),
        Content::Object => {
            Value::Map(node.children().map(|child| (child.name.to_vec(), expand(child.node))).collect())
        }
    }
}
