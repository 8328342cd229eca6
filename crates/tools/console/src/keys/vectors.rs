//! The elements of a vector set with their attributes: in the order of their names, or by similarity.

use super::link::{Failure, Link, Servers, Target};
use super::page::Cell;
use crate::refusal::Refusal;
use crate::text::{Id, Name, bytes_of, count, elements, field_text, hex};
use serde::{Deserialize, Serialize};
use shoal_protocol::value::Value;

const PAGE_ELEMENTS: usize = 50;
const SIMILAR_ELEMENTS: usize = 20;
/// The page gets this many numbers of a vector.
const NUMBERS_MAX: usize = 8;

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    target: Target,
    /// The `next` of the previous page.
    from: Option<Id>,
    /// Asks for the elements that are most similar to this one.
    similar_to: Option<Id>,
    /// The FILTER of VSIM. An empty one passes all elements.
    #[serde(default)]
    filter: String,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    dimensions: u64,
    quantization: String,
    /// The number of elements that have attributes.
    with_attributes: u64,
    #[serde(flatten)]
    page: Page,
}

#[derive(Default, Serialize)]
struct Page {
    rows: Vec<Element>,
    next: Option<String>,
    /// Whether the rows are a random choice, because the server has refused VRANGE.
    is_sample: bool,
    /// The first numbers of the vector of `similar_to`.
    vector: Vec<f64>,
}

#[derive(Serialize)]
struct Element {
    #[serde(flatten)]
    name: Name,
    attributes: Option<String>,
    /// 1 for the same direction, and 0 for the opposite one.
    score: Option<f64>,
}

pub(crate) fn vectors(servers: Servers<'_>, request: &Request) -> Result<Reply, Refusal> {
    let key = request.target.id.0.as_slice();
    servers.at_key(&request.target, |link| {
        link.kind(key)?;
        let info = link.run(&[b"VINFO", key])?;
        let page = match &request.similar_to {
            Some(element) => similar(link, key, &element.0, request.filter.trim())?,
            None => by_name(link, key, request.from.as_ref())?,
        };
        Ok(Reply {
            dimensions: count(info.field("vector-dim")),
            quantization: field_text(&info, "quant-type"),
            with_attributes: count(info.field("attributes-count")),
            page,
        })
    })
}

fn by_name(link: &mut Link<'_>, key: &[u8], from: Option<&Id>) -> Result<Page, Failure> {
    let start = from.map_or_else(|| b"-".to_vec(), |Id(name)| [b"[", name.as_slice()].concat());
    let mut reply = link.call(&[b"VRANGE", key, &start, b"+", (PAGE_ELEMENTS + 1).to_string().as_bytes()])?;
    // The first servers with vector sets have no VRANGE.
    let is_sample = reply.is_error();
    if is_sample {
        reply = link.run(&[b"VRANDMEMBER", key, PAGE_ELEMENTS.to_string().as_bytes()])?;
    }
    let names: Vec<&[u8]> = elements(&reply).iter().take(PAGE_ELEMENTS).map(bytes_of).collect();
    let next = elements(&reply).get(PAGE_ELEMENTS).map(|name| hex(bytes_of(name)));
    Ok(Page { rows: describe(link, key, &names)?, next, is_sample, ..Page::default() })
}

fn similar(link: &mut Link<'_>, key: &[u8], element: &[u8], filter: &str) -> Result<Page, Failure> {
    let limit = SIMILAR_ELEMENTS.to_string();
    let mut words = vec![b"VSIM", key, b"ELE", element, b"WITHSCORES", b"COUNT", limit.as_bytes()];
    if !filter.is_empty() {
        words.extend([b"FILTER", filter.as_bytes()]);
    }
    let reply = link.run(&words)?;
    let (pairs, _) = elements(&reply).as_chunks();
    let names: Vec<&[u8]> = pairs.iter().map(|[name, _]| bytes_of(name)).collect();
    let mut rows = describe(link, key, &names)?;
    for (row, [_, score]) in rows.iter_mut().zip(pairs) {
        row.score = number(score);
    }
    let vector =
        elements(&link.run(&[b"VEMB", key, element])?).iter().take(NUMBERS_MAX).filter_map(number).collect();
    Ok(Page { rows, vector, ..Page::default() })
}

fn describe(link: &mut Link<'_>, key: &[u8], names: &[&[u8]]) -> Result<Vec<Element>, Failure> {
    let requests: Vec<_> =
        names.iter().map(|name| vec![b"VGETATTR".to_vec(), key.to_vec(), name.to_vec()]).collect();
    let element = |(name, reply): (&&[u8], Value)| Element {
        name: Name::new(name),
        attributes: if reply.is_null() { None } else { Some(Cell::new(&reply).text) },
        score: None,
    };
    Ok(names.iter().zip(link.run_all(&requests)?).map(element).collect())
}

fn number(reply: &Value) -> Option<f64> {
    reply.as_text()?.parse().ok()
}
