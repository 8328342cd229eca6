//! Reads one page of the value of a key.

use super::scan::{describe, read_step};
use super::{database, may_hold};
use crate::nodes::{Peer, cause};
use crate::text::{bytes_of, count, elements, escape, from_hex, shown};
use serde_json::{Value as Json, json};
use shoal_client::{Client, ClientError};
use shoal_manager::Access;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;

const PAGE_ELEMENTS: u64 = 100;
const PAGE_BYTES: u64 = 64 * 1024;

/// The commands that return the length of a value, by its type.
const LENGTHS: [(&str, &str); 7] = [
    ("string", "STRLEN"),
    ("list", "LLEN"),
    ("set", "SCARD"),
    ("zset", "ZCARD"),
    ("hash", "HLEN"),
    ("stream", "XLEN"),
    ("array", "ARCOUNT"),
];

/// Describes the key with this `id` at `node`, with the part of its value that begins at `from`. The result has `text` or
/// `columns` and `rows`, and `next` for the following request.
pub(crate) fn value(access: &Access, primaries: &[Peer], parameters: &Json) -> Result<Json, String> {
    let key = parameters["id"]
        .as_str()
        .and_then(|id| from_hex(id.as_bytes()))
        .ok_or("The id of the key is invalid.")?;
    // In a cluster, the slot may have moved since the key was listed.
    let holders = || primaries.iter().filter(|peer| may_hold(peer, &key));
    let peer = holders().find(|peer| parameters["node"] == peer.address).or_else(|| holders().next());
    let peer = peer.ok_or("No primary serves this key.")?;
    let read =
        |client| Reader { client, key: &key, from: parameters["from"].as_str() }.read(peer).map_err(cause);
    let found = peer.open(access, database(parameters)).and_then(read);
    found
        .map_err(|problem| format!("{}: {problem}.", peer.address))?
        .ok_or_else(|| "The key does not exist.".to_owned())
}

struct Reader<'a> {
    client: Client,
    key: &'a [u8],
    /// An offset, a cursor or the id of an entry. `None` for the first page.
    from: Option<&'a str>,
}

impl Reader<'_> {
    fn read(&mut self, peer: &Peer) -> Result<Option<Json>, ClientError> {
        let Some(mut key) = describe(&mut self.client, peer, &[self.key])?.pop() else { return Ok(None) };
        // An error of TYPE says why the key cannot be read.
        let kind = shown(bytes_of(&self.run("TYPE", &[])?));
        let command =
            LENGTHS.iter().find(|(name, _)| *name == kind).map(|(_, command)| self.run(command, &[]));
        let length = command.transpose()?.map(|reply| count(Some(&reply)));
        let all = length.unwrap_or(0);
        key["page"] = match kind.as_str() {
            "string" => self.string(all)?,
            "list" => self.range("LRANGE", &[], &["Index", "Element"], all)?,
            "zset" => self.range("ZRANGE", &["WITHSCORES"], &["Rank", "Member", "Score"], all)?,
            "set" => self.scan("SSCAN", &["Member"])?,
            "hash" => self.scan("HSCAN", &["Field", "Value"])?,
            "stream" => self.stream()?,
            "array" => self.array()?,
            "ReJSON-RL" => json!({"text": escape(bytes_of(&self.run("JSON.GET", &[])?), true)}),
            _ => Json::Null,
        };
        (key["length"], key["slot"]) =
            (json!(length), json!((!peer.slots.is_empty()).then(|| key_slot(self.key))));
        Ok(Some(key))
    }

    fn run(&mut self, command: &str, arguments: &[&str]) -> Result<Value, ClientError> {
        let rest = arguments.iter().map(|argument| argument.as_bytes());
        self.client.run(&[command.as_bytes(), self.key].into_iter().chain(rest).collect::<Vec<_>>())
    }

    fn offset(&self) -> u64 {
        self.from.and_then(|from| from.parse::<u32>().ok()).map_or(0, u64::from)
    }

    fn string(&mut self, length: u64) -> Result<Json, ClientError> {
        let first = self.offset();
        let reply = self.run("GETRANGE", &[&first.to_string(), &(first + PAGE_BYTES - 1).to_string()])?;
        let mut bytes = bytes_of(&reply);
        let has_more = first + PAGE_BYTES < length;
        // A character that the end of the page cuts belongs to the next page.
        if let Some(error) =
            str::from_utf8(bytes).err().filter(|error| has_more && error.error_len().is_none())
        {
            bytes = &bytes[..error.valid_up_to()];
        }
        Ok(
            json!({"text": escape(bytes, true), "next": has_more.then(|| (first + bytes.len() as u64).to_string())}),
        )
    }

    /// Reads elements by their positions, which form the first column.
    fn range(
        &mut self,
        command: &str,
        options: &[&str],
        columns: &[&str],
        length: u64,
    ) -> Result<Json, ClientError> {
        let (first, end) = (self.offset(), self.offset() + PAGE_ELEMENTS);
        let reply = self.run(
            command,
            &[&[first.to_string().as_str(), (end - 1).to_string().as_str()], options].concat(),
        )?;
        let row = |(cells, index): (&[Value], u64)| [vec![index.to_string()], texts(cells)].concat();
        let rows: Vec<_> = elements(&reply).chunks(columns.len() - 1).zip(first..).map(row).collect();
        Ok(json!({"columns": columns, "rows": rows, "next": (end < length).then(|| end.to_string())}))
    }

    fn scan(&mut self, command: &str, columns: &[&str]) -> Result<Json, ClientError> {
        let reply = self.run(command, &[self.from.unwrap_or("0"), "COUNT", &PAGE_ELEMENTS.to_string()])?;
        let (next, found) = read_step(&reply)?;
        Ok(
            json!({"columns": columns, "rows": found.chunks(columns.len()).map(texts).collect::<Vec<_>>(), "next": next}),
        )
    }

    /// Like [`Reader::stream`], for the indexes that have elements.
    fn array(&mut self) -> Result<Json, ClientError> {
        let (last, limit) = ((u64::MAX - 1).to_string(), (PAGE_ELEMENTS + 1).to_string());
        let reply = self.run("ARSCAN", &[self.from.unwrap_or("0"), &last, "LIMIT", &limit])?;
        let row = |pair: &Value| {
            let [index, element] = elements(pair) else { return None };
            // An index of 64 bits comes as text.
            let index = index.as_integer().map_or_else(|| shown(bytes_of(index)), |index| index.to_string());
            Some([index, shown(bytes_of(element))])
        };
        Ok(page(["Index", "Element"], elements(&reply).iter().filter_map(row)))
    }

    /// Reads one entry more than it shows, and the next page begins there.
    fn stream(&mut self) -> Result<Json, ClientError> {
        let reply =
            self.run("XRANGE", &[self.from.unwrap_or("-"), "+", "COUNT", &(PAGE_ELEMENTS + 1).to_string()])?;
        let row = |entry: &Value| {
            let [id, fields] = elements(entry) else { return None };
            let lines: Vec<String> = elements(fields).chunks(2).map(|pair| texts(pair).join(": ")).collect();
            Some([shown(bytes_of(id)), lines.join("\n")])
        };
        Ok(page(["ID", "Fields"], elements(&reply).iter().filter_map(row)))
    }
}

/// A page of rows. The first cell of the row after them says where the next page begins.
fn page(columns: [&str; 2], mut rows: impl Iterator<Item = [String; 2]>) -> Json {
    let page: Vec<_> = rows.by_ref().take(PAGE_ELEMENTS as usize).collect();
    json!({"columns": columns, "rows": page, "next": rows.next().map(|[first, _]| first)})
}

fn texts(cells: &[Value]) -> Vec<String> {
    cells.iter().map(|cell| shown(bytes_of(cell))).collect()
}
