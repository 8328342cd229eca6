//! Reads one page of the value of a key.
//!
//! No command returns a part of an element. So read-only scripts cut long elements in the server. Without the right to run
//! scripts, the console reads whole elements, up to the limit of a reply.

use super::document::Path;
use super::link::{Failure, Link, Servers, Target, explain, is_too_long};
use super::page::{Cell, Page};
use super::scan::{Key, read_step};
use crate::http::Refusal;
use crate::text::{SHOWN_BYTES_MAX, Text, bytes_of, count, elements};
use serde::{Deserialize, Serialize};
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_protocol::value_types::ValueType;

const PAGE_ELEMENTS: u64 = 100;
const PAGE_BYTES: u64 = 64 * 1024;
/// A page has fewer elements if they have more memory than this, because the server copies them whole.
const PAGE_MEMORY_BYTES: u64 = 1 << 20;
const PROPERTIES: &[&str] = &["Property", "Value"];
const CUT: &str = include_str!("cut.lua");
const SLICE: &str = include_str!("slice.lua");

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    target: Target,
    /// The `next` of the previous page: an offset, a cursor or the id of an entry.
    from: Option<String>,
    /// Asks for the text of one element instead of the rows.
    element: Option<Element>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Element {
    Field(Text),
    Index(u32),
    Path(Path),
}

#[derive(Serialize)]
pub(crate) struct Reply {
    #[serde(flatten)]
    key: Key,
    length: Option<u64>,
    slot: Option<u16>,
    /// `None` for a JSON document, which has its own request, and for an unknown type.
    page: Option<Page>,
}

pub(crate) fn value(servers: Servers<'_>, request: &Request) -> Result<Reply, Refusal> {
    servers.at_key(&request.target, |link| {
        let (key, from) = (&request.target.id.0, request.from.as_deref());
        Reader { link, key, from, length: 0, page_elements: PAGE_ELEMENTS }.read(request.element.as_ref())
    })
}

struct Reader<'a, 'b> {
    link: &'a mut Link<'b>,
    key: &'a [u8],
    from: Option<&'a str>,
    length: u64,
    page_elements: u64,
}

impl Reader<'_, '_> {
    fn read(&mut self, element: Option<&Element>) -> Result<Reply, Failure> {
        let kind = self.link.kind(self.key)?;
        let ttl = self.link.call(&[b"PTTL", self.key])?;
        let memory = self.link.call(&[b"MEMORY", b"USAGE".as_slice(), self.key])?;
        let length = match ValueType::named(kind.as_bytes()) {
            Some(known) => known.length_in(&self.link.run(&known.length_words(self.key))?),
            None => None,
        };
        let length = length.and_then(|length| u64::try_from(length).ok());
        self.length = length.unwrap_or(0);
        let element_bytes = count(Some(&memory)) / self.length.max(1);
        self.page_elements = (PAGE_MEMORY_BYTES / element_bytes.max(1)).clamp(1, PAGE_ELEMENTS);
        let page = match (element, kind.as_str()) {
            (Some(Element::Field(field)), _) => Some(self.slice(&[b"HGET", &field.0])?),
            (Some(Element::Index(index)), _) => Some(self.slice(&[b"LINDEX", index.to_string().as_bytes()])?),
            (Some(Element::Path(path)), _) => Some(self.slice(&[b"JSON.GET", path.old_text().as_bytes()])?),
            (None, "string") => Some(self.string()?),
            (None, "list") => Some(self.range("LRANGE", &[], &["Index", "Element"])?),
            (None, "zset") => Some(self.range("ZRANGE", &["WITHSCORES"], &["Rank", "Member", "Score"])?),
            (None, "set") => Some(self.scan("SSCAN", &["Member"])?),
            (None, "hash") => Some(self.scan("HSCAN", &["Field", "Value"])?),
            (None, "stream") => Some(self.stream()?),
            (None, "array") => Some(self.array()?),
            (None, "TSDB-TYPE") => Some(self.samples()?),
            (None, "TopK-TYPE") => Some(self.whole(&["TOPK.LIST", "WITHCOUNT"], &["Item", "Count"])?),
            (None, "MBbloom--") => Some(self.whole(&["BF.INFO"], PROPERTIES)?),
            (None, "MBbloomCF") => Some(self.whole(&["CF.INFO"], PROPERTIES)?),
            (None, "CMSk-TYPE") => Some(self.whole(&["CMS.INFO"], PROPERTIES)?),
            (None, "TDIS-TYPE") => Some(self.whole(&["TDIGEST.INFO"], PROPERTIES)?),
            (None, "vectorset") => Some(self.whole(&["VINFO"], PROPERTIES)?),
            (None, _) => None,
        };
        let slot = (!self.link.peer.slots.is_empty()).then(|| key_slot(self.key));
        Ok(Reply { key: Key::new(self.link.peer, self.key, kind, &ttl, &memory), length, slot, page })
    }

    /// Runs a command on the key through a script. If the server refuses the script, runs the command alone.
    fn run_through(&mut self, script: &str, numbers: &[u64], words: &[&[u8]]) -> Result<Value, Failure> {
        let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
        let mut request = vec![b"EVAL_RO".as_slice(), script.as_bytes(), b"1", self.key];
        request.extend(numbers.iter().map(String::as_bytes).chain(words.iter().copied()));
        let reply = self.link.call(&request)?;
        if !reply.is_error() {
            return Ok(reply);
        }
        let mut request = words.to_vec();
        request.insert(1, self.key);
        self.link.run(&request).map_err(|error| match is_too_long(&error) {
            true => {
                format!("The elements are too large: {}. Allow EVAL_RO to see their starts.", explain(&error))
                    .as_str()
                    .into()
            }
            false => error.into(),
        })
    }

    fn run_cut(&mut self, words: &[&str]) -> Result<Value, Failure> {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        self.run_through(CUT, &[SHOWN_BYTES_MAX as u64], &words)
    }

    fn offset(&self) -> u64 {
        self.from.and_then(|from| from.parse::<u32>().ok()).map_or(0, u64::from)
    }

    fn string(&mut self) -> Result<Page, Failure> {
        let (first, last) = (self.offset().to_string(), (self.offset() + PAGE_BYTES - 1).to_string());
        let reply = self.link.run(&[b"GETRANGE", self.key, first.as_bytes(), last.as_bytes()])?;
        Ok(Page::text(bytes_of(&reply), self.offset(), self.length))
    }

    /// Reads a page of the text that a command returns.
    fn slice(&mut self, words: &[&[u8]]) -> Result<Page, Failure> {
        let first = self.offset();
        let reply = self.run_through(SLICE, &[first, PAGE_BYTES], words)?;
        match (reply.as_elements(), reply.as_bytes()) {
            (Some([length, bytes]), _) => Ok(Page::text(bytes_of(bytes), first, count(Some(length)))),
            (_, Some(whole)) => {
                let rest = whole.get(first as usize..).unwrap_or_default();
                Ok(Page::text(&rest[..rest.len().min(PAGE_BYTES as usize)], first, whole.len() as u64))
            }
            _ => Err("The element does not exist.".into()),
        }
    }

    /// Reads elements by their positions, which form the first column.
    fn range(
        &mut self,
        command: &str,
        options: &[&str],
        columns: &'static [&'static str],
    ) -> Result<Page, Failure> {
        let (first, end) = (self.offset(), self.offset() + self.page_elements);
        let reply =
            self.run_cut(&[&[command, &first.to_string(), &(end - 1).to_string()], options].concat())?;
        let row = |(cells, position): (&[Value], u64)| {
            [Cell::of_position(position)].into_iter().chain(cells.iter().map(Cell::new)).collect()
        };
        let rows = elements(&reply).chunks(columns.len() - 1).zip(first..).map(row).collect();
        Ok(Page::rows(columns, rows, (end < self.length).then(|| end.to_string())))
    }

    fn scan(&mut self, command: &str, columns: &'static [&'static str]) -> Result<Page, Failure> {
        let reply =
            self.run_cut(&[command, self.from.unwrap_or("0"), "COUNT", &self.page_elements.to_string()])?;
        let (next, found) = read_step(&reply)?;
        let rows = found.chunks(columns.len()).map(|cells| cells.iter().map(Cell::new).collect()).collect();
        Ok(Page::rows(columns, rows, next))
    }

    /// Reads the indexes that have elements.
    fn array(&mut self) -> Result<Page, Failure> {
        let (last, limit) = ((u64::MAX - 1).to_string(), (self.page_elements + 1).to_string());
        let reply = self.run_cut(&["ARSCAN", self.from.unwrap_or("0"), &last, "LIMIT", &limit])?;
        Ok(self.pairs(&["Index", "Element"], &reply, Cell::new))
    }

    fn stream(&mut self) -> Result<Page, Failure> {
        let limit = (self.page_elements + 1).to_string();
        let reply = self.run_cut(&["XRANGE", self.from.unwrap_or("-"), "+", "COUNT", &limit])?;
        Ok(self.pairs(&["ID", "Fields"], &reply, |fields| Cell::of_fields(elements(fields))))
    }

    /// Reads the samples of a series, from the newest one.
    fn samples(&mut self) -> Result<Page, Failure> {
        let (end, limit) = (self.from.unwrap_or("+"), (PAGE_ELEMENTS + 1).to_string());
        let request = [b"TS.REVRANGE", self.key, b"-", end.as_bytes(), b"COUNT", limit.as_bytes()];
        let reply = self.link.run(&request)?;
        self.page_elements = PAGE_ELEMENTS;
        Ok(self.pairs(&["Timestamp", "Value"], &reply, Cell::new))
    }

    /// Shows a page of a reply that no command gives in parts.
    fn whole(&mut self, words: &[&str], columns: &'static [&'static str]) -> Result<Page, Failure> {
        let reply = self.run_cut(words)?;
        let mut rows = elements(&reply).chunks(columns.len()).skip(self.offset() as usize);
        let page =
            rows.by_ref().take(PAGE_ELEMENTS as usize).map(|cells| cells.iter().map(Cell::new).collect());
        let page = page.collect();
        Ok(Page::rows(columns, page, rows.next().map(|_| (self.offset() + PAGE_ELEMENTS).to_string())))
    }

    /// Shows pairs of a position and its content. The reply has one pair more than the page, and the next page begins there.
    fn pairs(&self, columns: &'static [&'static str], reply: &Value, content: fn(&Value) -> Cell) -> Page {
        let mut rows = elements(reply).iter().filter_map(|pair| match elements(pair) {
            [position, value] => Some([Cell::new(position), content(value)]),
            _ => None,
        });
        let page = rows.by_ref().take(self.page_elements as usize).map(Vec::from).collect();
        Page::rows(columns, page, rows.next().map(|[position, _]| position.text))
    }
}
