//! Tells the refusals of a server from the errors of a script, which can write and then return any text.
//!
//! If the text could be a refusal, the same server gets a probe: an empty script with the same keys.
//! The client's script is sent again only if the server refuses the probe too.

use crate::encoded::{ACCEPTED, encoded_words};
use shoal_protocol::error_code::is_script_refusal;
use shoal_protocol::{Command, CommandId, ErrorCode, RequestReader, keys};

/// The first line declares that the script writes, so a replica refuses it.
const PROBE: &[u8] = b"#!lua\nreturn 1";

pub(super) fn is_script(command: &Command) -> bool {
    matches!(command.id, CommandId::Eval | CommandId::Evalsha | CommandId::Fcall)
        || matches!(command.id, CommandId::EvalRo | CommandId::EvalshaRo | CommandId::FcallRo)
}

/// Whether the text alone shows that an error comes from a script with keys in this slot.
pub(super) fn is_own_error(command: &Command, slot: Option<usize>, reply: &[u8]) -> bool {
    if !is_script(command) {
        return false;
    }
    if ErrorCode::of_reply(reply).is_some_and(ErrorCode::is_redirection) {
        let text = String::from_utf8_lossy(reply);
        return text.split(' ').nth(1).and_then(|word| word.parse().ok()) != slot;
    }
    !is_script_refusal(reply)
}

/// The probe for an encoded request.
pub(super) fn probe(command: Option<&Command>, request: &[u8]) -> Vec<u8> {
    let mut reader = RequestReader::new();
    reader.feed(request);
    let mut found: Vec<Vec<u8>> = Vec::new();
    if let (Some(command), Ok(Some(request))) = (command, reader.next(&ACCEPTED)) {
        keys::for_each(command, &request, |key| found.push(key.to_vec()));
    }
    let start = vec![b"EVAL".to_vec(), PROBE.to_vec(), found.len().to_string().into_bytes()];
    encoded_words(&[start, found].concat())
}
