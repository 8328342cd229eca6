//! Reads the values of modules, and looks into replies.

use crate::peer::{Answer, CONTROL, LIMIT, Peer, words};
use shoal_harness::Outcome;
use shoal_protocol::value::Value;

pub type Words = Vec<Vec<u8>>;

/// The requests that show a value. The grammars name each key after its type.
pub fn requests_for(key: &[u8]) -> Vec<Words> {
    let lines: &[&str] = match key.split(|byte| *byte == b':').next().unwrap_or_default() {
        b"json" => &["JSON.GET"],
        b"series" | b"extreme" => &["TS.INFO", "TS.RANGE - +", "TS.GET LATEST"],
        b"bloom" => &["BF.DEBUG", "BF.SCANDUMP 1"],
        b"cuckoo" => &["CF.DEBUG", "CF.SCANDUMP 1"],
        b"count-min" => &["CMS.INFO", "CMS.QUERY i0 i1 i2 i3 i4 item0 item1 item2"],
        b"top-k" => &["TOPK.LIST WITHCOUNT"],
        b"t-digest" => &["TDIGEST.INFO", "TDIGEST.MIN", "TDIGEST.MAX"],
        b"sketch" => &["TYPE"],
        _ => &[],
    };
    let with_key = |line: &&str| {
        let mut request = words(line);
        request.insert(1, key.to_vec());
        request
    };
    lines.iter().map(with_key).collect()
}

/// Sends all requests before it reads their replies.
pub fn ask_all(peer: &mut Peer, requests: &[Words]) -> Outcome<Vec<Value>> {
    for request in requests {
        peer.send(CONTROL, request);
    }
    requests.iter().map(|_| receive(peer, CONTROL)).collect()
}

pub fn receive(peer: &mut Peer, client: usize) -> Outcome<Value> {
    match peer.answer(client, LIMIT) {
        Answer::Value(value) => Ok(value),
        other => Err(format!("no reply: {other:?}\n{}", peer.log())),
    }
}

/// The elements of an array or set, or the names and values of a map.
pub fn children(value: &Value) -> Option<Vec<&Value>> {
    match value {
        Value::Array(items) | Value::Set(items) => Some(items.iter().collect()),
        Value::Map(pairs) => Some(pairs.iter().flat_map(|(name, value)| [name, value]).collect()),
        _ => None,
    }
}

pub fn leaves(value: &Value) -> Vec<&Value> {
    children(value).map_or_else(|| vec![value], |children| children.into_iter().flat_map(leaves).collect())
}

pub fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(integer) => Some(*integer as f64),
        Value::Double(text) => text.parse().ok(),
        _ => value.as_text()?.parse().ok(),
    }
}

pub fn number_field(value: &Value, name: &str) -> Option<f64> {
    number(value.field(name)?)
}

/// Whether two replies have the same shape, and `accepts` all different scalars in them.
pub fn same_but(ours: &Value, theirs: &Value, accepts: &impl Fn(&Value, &Value) -> bool) -> bool {
    match (children(ours), children(theirs)) {
        _ if std::mem::discriminant(ours) != std::mem::discriminant(theirs) => false,
        (Some(ours), Some(theirs)) => {
            ours.len() == theirs.len()
                && ours.into_iter().zip(theirs).all(|(ours, theirs)| same_but(ours, theirs, accepts))
        }
        _ => ours == theirs || accepts(ours, theirs),
    }
}
