//! Runs a query, and arranges a page of its results as a table.

use super::cell::{self, Cell};
use super::{Located, entrances, locate};
use crate::keys::{Failure, Link, Servers};
use crate::nodes::Peer;
use crate::refusal::Refusal;
use crate::text::{Id, Text, bytes_of, count, elements, shown};
use serde::{Deserialize, Serialize};
use shoal_protocol::value::Value;
use std::collections::BTreeSet;

const PAGE_DOCUMENTS: u64 = 10;
const COLUMNS_MAX: usize = 50;

#[derive(Deserialize)]
pub(crate) struct Request {
    /// The name of the index.
    id: Id,
    /// The address at which the page has seen the index. It decides between the groups of a Sentinel.
    node: Option<String>,
    #[serde(default)]
    database: u64,
    query: String,
    /// The field that orders the results. Without it, the best score comes first.
    sort: Option<Text>,
    #[serde(default)]
    descending: bool,
    /// The number of documents before the page.
    #[serde(default)]
    from: u64,
}

#[derive(Serialize)]
pub(crate) struct Matches {
    total: u64,
    columns: Vec<Column>,
    /// The number of further fields, which have no column.
    omitted: usize,
    rows: Vec<Document>,
    /// The `from` of the next page.
    next: Option<u64>,
}

#[derive(Serialize)]
struct Column {
    name: String,
    /// The type in the schema. `None` for a field of a hash that is not indexed.
    kind: Option<String>,
    /// The name of the field in the reply of the server.
    #[serde(skip)]
    source: Vec<u8>,
}

#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    key: Located,
    /// `None` if the server gives no scores.
    score: Option<f64>,
    /// One for each column. `None` if the document lacks the field.
    cells: Vec<Option<Cell>>,
}

/// The parts of an index that decide how to ask for its documents.
struct Schema {
    is_json: bool,
    columns: Vec<Column>,
}

/// The reply to FT.SEARCH.
struct Found {
    reply: Value,
    has_scores: bool,
}

pub(crate) fn query(servers: Servers<'_>, request: &Request) -> Result<Matches, Refusal> {
    let peers = entrances(servers);
    let is_chosen = |peer: &&Peer| peers.len() == 1 || request.node.as_deref() == Some(peer.address.as_str());
    let Some(peer) = peers.iter().copied().find(is_chosen) else {
        return Err("The primary of this index has changed. Refresh the list.".to_owned().into());
    };
    let marker = cell::new_marker();
    servers.at_node(peer, request.database, |link| {
        let mut schema = Schema::new(&link.run(&[b"FT.INFO".as_slice(), &request.id.0])?);
        let Found { reply, has_scores } = search(link, request, &schema, &marker)?;
        let total = count(elements(&reply).first());
        let documents =
            elements(&reply).get(1..).unwrap_or_default().chunks_exact(2 + usize::from(has_scores));
        let omitted =
            schema.add_columns(documents.clone().flat_map(fields_of).map(|(name, _)| name), request);
        let document = |parts: &[Value]| Document {
            key: locate(servers, peer, bytes_of(&parts[0])),
            score: if has_scores { parts[1].as_text().and_then(|text| text.parse().ok()) } else { None },
            cells: schema.cells(parts, &marker),
        };
        let rows = documents.map(document).collect();
        let next = request.from.checked_add(PAGE_DOCUMENTS).filter(|next| *next < total);
        Ok(Matches { total, columns: schema.columns, omitted, rows, next })
    })
}

/// Asks for less if the server refuses. An index with NOHL has no highlights, and some servers have no
/// scores or no dialect 3.
fn search(link: &mut Link<'_>, request: &Request, schema: &Schema, marker: &str) -> Result<Found, Failure> {
    let returned = schema.columns.len().to_string();
    let mut start = vec![b"FT.SEARCH".as_slice(), &request.id.0, request.query.as_bytes()];
    // The server highlights only those parts of a JSON document that RETURN names.
    if schema.is_json && !schema.columns.is_empty() {
        start.extend([b"RETURN", returned.as_bytes()]);
        start.extend(schema.columns.iter().map(|column| column.source.as_slice()));
    }
    if let Some(Text(field)) = &request.sort {
        let direction = if request.descending { "DESC" } else { "ASC" };
        start.extend([b"SORTBY", field.as_slice(), direction.as_bytes()]);
    }
    let words = |options: &str| -> Vec<Vec<u8>> {
        let options = format!("{options} LIMIT {} {PAGE_DOCUMENTS}", request.from);
        start.iter().copied().chain(options.split(' ').map(str::as_bytes)).map(<[u8]>::to_vec).collect()
    };
    // Dialect 2 returns only the first value at a JSON path. Both have the same queries.
    let scored = format!("WITHSCORES DIALECT {}", if schema.is_json { 3 } else { 2 });
    for options in [format!("HIGHLIGHT TAGS {marker} {marker} {scored}"), scored] {
        let reply = link.call(&words(&options))?;
        if !reply.is_error() {
            return Ok(Found { reply, has_scores: true });
        }
    }
    Ok(Found { reply: link.run(&words("DIALECT 2"))?, has_scores: false })
}

/// The names and values of a document, which are the last of its parts in the reply.
fn fields_of(parts: &[Value]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let (pairs, _) = parts.last().map(elements).unwrap_or_default().as_chunks();
    pairs.iter().map(|[name, value]| (bytes_of(name), bytes_of(value)))
}

impl Schema {
    /// Reads the reply to FT.INFO.
    fn new(info: &Value) -> Self {
        let key_type = info.field("index_definition").and_then(|definition| definition.field("key_type"));
        let is_json = key_type.map(bytes_of) == Some(b"JSON");
        let mut columns = Vec::new();
        for attribute in info.field("attributes").into_iter().flat_map(elements) {
            let part = |name| attribute.field(name).map(bytes_of).unwrap_or_default();
            // A vector in JSON is a long list of numbers, which tells a reader nothing.
            if !is_json || part("type") != b"VECTOR" {
                let source = part(if is_json { "attribute" } else { "identifier" }).to_vec();
                columns.push(Column {
                    name: shown(part("attribute")),
                    kind: Some(shown(part("type"))),
                    source,
                });
            }
        }
        Self { is_json, columns }
    }

    /// Adds the fields that are not indexed. Returns the number of fields beyond [`COLUMNS_MAX`].
    fn add_columns<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>, request: &Request) -> usize {
        let mut others: BTreeSet<&[u8]> = names.collect();
        // The server repeats the field of SORTBY under its alias.
        let sort = request.sort.as_ref().map(Text::as_ref);
        for known in self.columns.iter().map(|column| column.source.as_slice()).chain(sort) {
            others.remove(known);
        }
        let omitted = (self.columns.len() + others.len()).saturating_sub(COLUMNS_MAX);
        let column = |name: &[u8]| Column { name: shown(name), kind: None, source: name.to_vec() };
        self.columns.extend(others.into_iter().take(COLUMNS_MAX).map(column));
        self.columns.truncate(COLUMNS_MAX);
        omitted
    }

    fn cells(&self, parts: &[Value], marker: &str) -> Vec<Option<Cell>> {
        let show = if self.is_json { cell::of_json } else { cell::of_bytes };
        let cell = |column: &Column| {
            let (_, value) = fields_of(parts).filter(|(name, _)| *name == column.source).last()?;
            Some(show(value, marker))
        };
        self.columns.iter().map(cell).collect()
    }
}
