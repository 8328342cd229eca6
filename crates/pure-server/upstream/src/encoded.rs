//! Writes requests as bytes, and reads them again.

use shoal_protocol::request::Limits;
use shoal_protocol::value::encode_request;
use shoal_protocol::{OutputBuffer, Request, RequestReader, keys};
use shoal_server_core::ClientCore;
use std::collections::BTreeSet;

pub(crate) const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

/// The limits for a request that has already been accepted.
pub(crate) const ACCEPTED: Limits =
    Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };

pub(crate) fn encoded(request: &Request<'_>) -> Vec<u8> {
    let mut output = OutputBuffer::new();
    request.write_to(&mut output);
    output.to_vec()
}

pub(crate) fn encoded_words(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_request(words, &mut bytes);
    bytes
}

/// The keys of an encoded request or transaction.
pub(crate) fn keys_of(core: &ClientCore, request: &[u8]) -> BTreeSet<Vec<u8>> {
    let mut reader = RequestReader::new();
    let mut found = BTreeSet::new();
    reader.feed(request);
    while let Ok(Some(request)) = reader.next(&ACCEPTED) {
        if let Ok(command) = core.names.find(&request) {
            keys::for_each(command, &request, |key| _ = found.insert(key.to_vec()));
        }
    }
    found
}
