//! Fetches the libraries of a primary for FCALL. Those of a node without slots can be older.

use super::links::{LinkId, Links, Owner};
use crate::forwarding::Operation;
use crate::surroundings::Below;
use shoal_cluster::NodeFlags;
use shoal_protocol::CommandId;
use shoal_protocol::scanner::{bulk, elements};
use shoal_spanning::Peer;
use std::rc::Rc;

/// The code of each library.
pub(super) type Codes = Rc<Vec<Vec<u8>>>;

/// Whether this node needs the libraries of another one for these operations.
pub(super) fn are_needed(below: &Below<'_>, operations: &[Operation]) -> bool {
    let mut requests = operations.iter().flat_map(|operation| &operation.requests);
    requests.any(|(command, _)| matches!(command.id, CommandId::Fcall | CommandId::FcallRo))
        && below.view().and_then(|view| view.my_facts()).is_some_and(|myself| myself.slots.is_empty())
}

/// Returns `None` if no primary works.
pub(super) fn ask(below: &mut Below<'_>, links: &mut Links, owner: Owner) -> Option<LinkId> {
    let mut primaries = below.view()?.nodes.iter().filter(|node| !node.slots.is_empty());
    let peer = Peer(
        *primaries.find(|node| !node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED))?.id.as_bytes(),
    );
    let link = links.take(below, peer);
    links.send_words(below, link, Some(owner), &["FUNCTION", "LIST", "WITHCODE"]);
    Some(link)
}

/// The last field of each library is its code.
pub(super) fn parse(reply: &[u8]) -> Option<Codes> {
    let code = |library: &[u8]| Some(bulk(elements(library)?.last()?)?.to_vec());
    elements(reply)?.into_iter().map(code).collect::<Option<_>>().map(Rc::new)
}
