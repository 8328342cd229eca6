//! Asks all nodes for the scripts of EVALSHA. A client can use a script if one node has it.

use super::links::{LinkId, Links, Owner};
use crate::forwarding::Operation;
use crate::surroundings::Below;
use shoal_cluster::NodeFlags;
use shoal_protocol::CommandId;
use shoal_protocol::ErrorCode;
use shoal_protocol::scanner::bulk;
use shoal_script_store::{Digest, digest_of, digest_text, parse_digest};
use shoal_spanning::Peer;
use std::collections::BTreeSet;

pub(super) struct Finding(Vec<Question>);

struct Question {
    link: LinkId,
    has_slots: bool,
    digest: Digest,
    /// It is empty if the connection has failed.
    reply: Option<Vec<u8>>,
}

/// The scripts of operations that this node or the node of their keys lacks.
pub(super) fn missing_scripts(below: &Below<'_>, operations: &[Operation]) -> BTreeSet<Digest> {
    let requests = operations.iter().flat_map(|operation| &operation.requests);
    let calls =
        requests.filter(|(command, _)| matches!(command.id, CommandId::Evalsha | CommandId::EvalshaRo));
    let digests = calls.filter_map(|(_, words)| parse_digest(words.get(1)));
    digests.filter(|digest| operations[0].lacks_script || below.scripts().text(digest).is_none()).collect()
}

impl Finding {
    pub fn begin(below: &mut Below<'_>, links: &mut Links, owner: Owner, digests: &BTreeSet<Digest>) -> Self {
        let view = below.view().cloned();
        let unusable =
            NodeFlags::SUSPECTED | NodeFlags::FAILED | NodeFlags::HANDSHAKE | NodeFlags::NO_ADDRESS;
        let mut questions = Vec::new();
        for node in view.iter().flat_map(|view| &view.nodes).filter(|node| !node.flags.has(unusable)) {
            let link = links.take(below, Peer(*node.id.as_bytes()));
            for &digest in digests {
                links.send_words(below, link, Some(owner), &["SCRIPT", "SHOW", &digest_text(&digest)]);
                questions.push(Question { link, has_slots: !node.slots.is_empty(), digest, reply: None });
            }
        }
        Self(questions)
    }

    /// Returns true at the end. This node and the primaries then have the scripts that were found.
    pub fn advance(&mut self, below: &mut Below<'_>, links: &mut Links, owner: Owner, is_late: bool) -> bool {
        for question in self.0.iter_mut().filter(|question| question.reply.is_none()) {
            question.reply = links.receive(question.link, owner).unwrap_or_else(|_| Some(Vec::new()));
            if let Some(text) = question.reply.as_deref().and_then(bulk) {
                // A text with errors stays unknown.
                _ = below.scripts_mut().add(digest_of(text), text, false);
            }
        }
        let is_needed =
            |question: &Question| question.has_slots || below.scripts().text(&question.digest).is_none();
        if !is_late && self.0.iter().any(|question| question.reply.is_none() && is_needed(question)) {
            return false;
        }
        for Question { link, has_slots, digest, reply } in &self.0 {
            let is_missing =
                *has_slots && reply.as_deref().and_then(ErrorCode::of_reply) == Some(ErrorCode::NoScript);
            if is_missing && let Some(text) = below.scripts().text(digest).map(<[u8]>::to_vec) {
                links.send_words(below, *link, None, &[b"SCRIPT".as_slice(), b"LOAD", &text]);
            }
        }
        let used: BTreeSet<LinkId> = self.0.iter().map(|question| question.link).collect();
        used.into_iter().for_each(|link| links.release(below.now.monotonic, link));
        true
    }
}
