//! Compares the data of two servers, without the parts that differ between two runs of one program.

use super::changes::intended_reply;
use super::groups::Group;
use super::{PROTOCOLS, Side};
use crate::compare::{Verdict, compare};
use crate::generate::Reference;
use crate::modules::values::{Words, ask_all, children, requests_for};
use crate::pair::members;
use crate::peer::{Answer, CONTROL, LIMIT, Peer, words};
use crate::shown::{short, shown_words};
use shoal_client::wait_for;
use shoal_harness::Outcome;
use shoal_protocol::command::{Command, Flags};
use shoal_protocol::value::Value;
use std::collections::BTreeSet;

/// The fields that depend on the layout in memory.
const FIGURES: &[&str] = &[
    "memoryUsage",
    "chunkCount",
    "Memory usage",
    "Unmerged nodes",
    "Merged nodes",
    "Total compressions",
    "Unmerged weight",
    "Merged weight",
    "max-level",
    "vset-uid",
    "hnsw-max-node-uid",
];
/// The fields of FT.INFO that are not figures or times.
const INDEX_FIELDS: &[&str] = &["index_name", "index_options", "index_definition", "attributes", "num_docs"];

/// A request with the replies of the present code and of the previous release.
pub struct Difference {
    pub request: Words,
    pub present: Value,
    pub previous: Value,
}

impl Difference {
    pub fn describe(&self) -> String {
        let [present, previous] =
            [&self.present, &self.previous].map(|value| short(&Answer::Value(value.clone())));
        format!("{}\n  present:  {present}\n  previous: {previous}", shown_words(&self.request))
    }
}

/// Starts a server whose connections use both protocols.
pub fn start(side: Side<'_>, options: &str) -> Outcome<Peer> {
    let command = Vec::from_iter([side.program, "server"].into_iter().chain(options.split_whitespace()));
    let mut peer = Peer::start(side.name, &command)?;
    peer.run(PROTOCOLS - 1, "HELLO 3");
    Ok(peer)
}

pub fn is_write(words: &[Vec<u8>]) -> bool {
    Command::lookup(&words[0]).is_some_and(|row| row.flags.contains(Flags::WRITE))
}

/// The name of a command in upper case.
pub fn name_of(words: &[Vec<u8>]) -> String {
    String::from_utf8_lossy(&words[0]).to_uppercase()
}

pub fn digest(peer: &mut Peer) -> Answer {
    peer.run(CONTROL, "DEBUG DIGEST")
}

/// The requests for the keys of both servers, and those of the group, whose replies differ without a listed reason.
/// Equal digests spare the requests for keys, unless `is_thorough`.
pub fn differences(
    group: &Group,
    [present, previous]: [&mut Peer; 2],
    is_thorough: bool,
) -> Outcome<Vec<Difference>> {
    let mut requests = Vec::from_iter(group.views.iter().map(|line| words(line)));
    if is_thorough || digest(present) != digest(previous) {
        let keys = [&mut *present, &mut *previous].map(|peer| members(&peer.run(CONTROL, "KEYS *")));
        requests.extend(BTreeSet::from_iter(keys.concat()).iter().flat_map(|key| views_of(key)));
    }
    let replies =
        ask_when_indexed(present, &requests)?.into_iter().zip(ask_when_indexed(previous, &requests)?);
    let all = requests.into_iter().zip(replies);
    let all = all.map(|(request, (present, previous))| Difference { request, present, previous });
    // A key of another type, or a missing one, has no data that a request could show.
    let all = all.filter(|own| !own.present.is_error() || !own.previous.is_error());
    let is_unlisted = |own: &Difference| intended_reply(&own.request, &own.present, &own.previous).is_none();
    Ok(all.filter(|own| !are_alike(&own.request, &own.present, &own.previous) && is_unlisted(own)).collect())
}

/// Whether two runs of one program could give these replies.
pub fn are_alike(request: &[Vec<u8>], present: &Value, previous: &Value) -> bool {
    if present == previous {
        return true;
    }
    let [present, previous] = [present, previous].map(|reply| comparable(request, reply));
    let answers = [&present, &previous].map(|reply| Answer::Value(reply.clone()));
    match compare(Reference::Previous, request, &[], &answers[0], &answers[1]) {
        Verdict::Equal => true,
        Verdict::Accepted(name) => intended_reply(request, &present, &previous) != Some(name),
        Verdict::Different => false,
    }
}

/// Whether a reply is a page of a scan, but not the last one.
pub fn is_open_page(reply: &Value) -> bool {
    matches!(reply.as_elements(), Some([cursor, Value::Array(_)]) if cursor.as_bytes().is_some_and(|own| own != b"0"))
}

/// Asks again until no reply shows an initial indexing.
fn ask_when_indexed(peer: &mut Peer, requests: &[Words]) -> Outcome<Vec<Value>> {
    let is_indexing =
        |reply: &Value| reply.field("indexing").is_some_and(|flag| flag.as_integer() != Some(0));
    let ask = || match ask_all(peer, requests) {
        Ok(replies) if replies.iter().any(is_indexing) => None,
        other => Some(other),
    };
    wait_for("the end of the indexing", LIMIT, ask).map_err(|error| error.to_string())?
}

/// The requests that show a value. The grammars name each key after its type.
fn views_of(key: &[u8]) -> Vec<Words> {
    let lines: &[&str] = match key.split(|byte| *byte == b':').next().unwrap_or_default() {
        b"vector" => &["VINFO", "VRANGE - +", "VSIM VALUES 3 1 2 3 COUNT 100 TRUTH WITHSCORES WITHATTRIBS"],
        b"item" | b"hash" => &["HGETALL"],
        b"note" | b"double" | b"byte" => &["JSON.GET"],
        b"suggestion" => &["FT.SUGLEN", "FT.SUGGET l MAX 100 WITHSCORES WITHPAYLOADS"],
        b"set" => &["SMEMBERS"],
        _ => return requests_for(key),
    };
    let with_key = |line: &&str| {
        let mut request = words(line);
        request.insert(1, key.to_vec());
        request
    };
    lines.iter().map(with_key).collect()
}

fn comparable(request: &[Vec<u8>], reply: &Value) -> Value {
    let fields = |is_kept: &dyn Fn(&str) -> bool| {
        let Some(parts) = children(reply) else { return reply.clone() };
        let kept = parts.chunks(2).filter(|pair| pair[0].as_text().is_none_or(|name| is_kept(&name)));
        Value::Array(kept.flatten().copied().cloned().collect())
    };
    match &*name_of(request) {
        "TS.INFO" | "TDIGEST.INFO" | "VINFO" => fields(&|name| !FIGURES.contains(&name)),
        "FT.INFO" => fields(&|name| INDEX_FIELDS.contains(&name)),
        "JSON.DEBUG" if request.len() > 2 && !reply.is_error() => Value::Integer(0),
        // The members of a page depend on the server's key for hashing.
        "SSCAN" | "HSCAN" if is_open_page(reply) => Value::Integer(0),
        _ => reply.clone(),
    }
}
