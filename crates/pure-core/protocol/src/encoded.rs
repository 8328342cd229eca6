//! Reads and writes whole replies as bytes, for code that passes replies on without decoding them.

use crate::number::parse_i64;

/// Whether a reply is one of the nulls of RESP2 and RESP3.
pub fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"$-1\r\n" | b"*-1\r\n" | b"_\r\n")
}

/// The value of an integer reply.
pub fn integer(reply: &[u8]) -> Option<i64> {
    parse_i64(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
}

pub fn bulk_reply(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

/// The message of RESP3 that tells a client to drop keys from its cache.
pub fn invalidation(keys: &[Vec<u8>]) -> Vec<u8> {
    let names = Vec::from_iter(keys.iter().map(|key| bulk_reply(key)));
    [b">2\r\n".to_vec(), bulk_reply(b"invalidate"), array_reply(&names)].concat()
}

pub fn integer_reply(value: i64) -> Vec<u8> {
    format!(":{value}\r\n").into_bytes()
}

/// An array of encoded elements.
pub fn array_reply(elements: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut reply = format!("*{}\r\n", elements.len()).into_bytes();
    reply.reserve(elements.iter().map(|element| element.as_ref().len()).sum());
    elements.iter().for_each(|element| reply.extend_from_slice(element.as_ref()));
    reply
}

/// An error reply with this text after `ERR`.
pub fn error(text: &str) -> Vec<u8> {
    format!("-ERR {text}\r\n").into_bytes()
}
