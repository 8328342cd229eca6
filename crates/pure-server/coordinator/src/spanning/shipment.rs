//! Sends a script to the primary with most of its declared keys.
//! Commands on these keys then need no round trip, and the scripts of one queue meet at one coordinator.

use super::carrier::failover_ms;
use super::links::{LinkId, Links, Owner};
use super::run::SCRIPT_MAX_MS;
use super::{Tools, myself, owner_of};
use crate::forwarding::{Operation, Origin, all_keep_order};
use crate::surroundings::Below;
use shoal_cluster::NodeFlags;
use shoal_protocol::keys;
use shoal_protocol::slot::key_slot;
use shoal_script_store::parse_digest;
use shoal_spanning::{Answer, Message, Peer, SlotCommand, Verb, Words};
use shoal_state_machine::Monotonic;
use shoal_upstream::resending::Delivery;
use std::collections::BTreeMap;

pub(super) struct Shipment {
    coordinator: Peer,
    link: LinkId,
    sent_at: Monotonic,
}

pub(super) enum Arrived {
    /// One for each script.
    Replies(Vec<Vec<u8>>),
    /// The other node has sent no replies.
    Nothing(Delivery),
}

/// The node that should coordinate the scripts of one client, unless it is this one.
pub(super) fn better_coordinator(below: &Below<'_>, operations: &[Operation]) -> Option<Peer> {
    let operation = operations.first()?;
    let [(command, words)] = operation.requests.as_slice() else { return None };
    let mut counts: BTreeMap<Peer, usize> = BTreeMap::new();
    let mut owners = Vec::new();
    keys::for_each(command, &words.request(), |key| {
        owners.extend(owner_of(below.view().map(AsRef::as_ref), key_slot(key)));
    });
    owners.iter().for_each(|&peer| *counts.entry(peer).or_default() += 1);
    // The scripts of one queue usually begin with the same key.
    // Its weight lets them agree if the others are spread evenly.
    *counts.entry(*owners.first()?).or_default() += owners.len().saturating_sub(1) / 2;
    let myself = myself(below.base);
    let (coordinator, _) = counts.into_iter().max_by_key(|(peer, count)| (*count, Some(*peer) == myself))?;
    // Only this node knows the user and the cache of the client.
    // PUBLISH in a script counts the subscribers of its coordinator.
    let is_bound = operation.is_tracking
        || operation.session(below.base).is_none_or(|session| !below.core().is_unrestricted(session))
        || below.core().has_subscribers()
            && operations
                .iter()
                .flat_map(|operation| &operation.requests)
                .any(|(_, words)| may_publish(below, words.get(1)));
    let is_of_client = matches!(operation.origin, Origin::Client(_));
    (Some(coordinator) != myself
        && is_of_client
        && !is_bound
        && all_keep_order(below.base)
        && is_healthy(below, coordinator))
    .then_some(coordinator)
}

impl Shipment {
    pub fn send(
        below: &mut Below<'_>,
        tools: &mut Tools,
        owner: Owner,
        operations: &[Operation],
        coordinator: Peer,
    ) -> Option<Self> {
        let session = operations.first()?.session(below.base)?;
        let step = |(_, words): &(_, Words)| SlotCommand {
            is_resp3: session.is_resp3,
            ..SlotCommand::of(session.database, words.clone())
        };
        let steps = operations.iter().flat_map(|operation| &operation.requests).map(step).collect();
        let message = Message { id: tools.new_id(), verb: Verb::Coordinate(steps) };
        let link = tools.links.take(below, coordinator);
        tools.links.send(below, link, owner, &message);
        Some(Self { coordinator, link, sent_at: below.now.monotonic })
    }

    /// Returns `None` while the other node works.
    pub fn advance(
        &self,
        below: &mut Below<'_>,
        links: &mut Links,
        owner: Owner,
        is_abandoned: bool,
    ) -> Option<Arrived> {
        let now = below.now.monotonic;
        let is_late = || now.ms_since(self.sent_at) > 2 * (SCRIPT_MAX_MS + failover_ms(below));
        match links.receive(self.link, owner) {
            Ok(Some(reply)) => {
                links.release(now, self.link);
                Some(if let Answer::Replies(replies) = Answer::parse(&reply) {
                    Arrived::Replies(replies)
                } else {
                    Arrived::Nothing(Delivery::Refused)
                })
            }
            Ok(None) if !is_abandoned && is_healthy(below, self.coordinator) && !is_late() => None,
            _ => {
                let delivery = Delivery::on_lost_connection(links.was_open(self.link));
                links.close(below, self.link);
                Some(Arrived::Nothing(delivery))
            }
        }
    }
}

fn is_healthy(below: &Below<'_>, peer: Peer) -> bool {
    let node = below.view().and_then(|view| view.node_by_name(&peer.0));
    node.is_some_and(|node| !node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED))
}

/// `source` is the text of a script or its digest, or the name of a function.
fn may_publish(below: &Below<'_>, source: &[u8]) -> bool {
    let of_digest = parse_digest(source).and_then(|digest| below.scripts().text(&digest));
    let of_function = || below.libraries().code_of(below.libraries().function(source)?);
    let text = of_digest.or_else(of_function).unwrap_or(source);
    text.windows(b"publish".len()).any(|word| word.eq_ignore_ascii_case(b"publish"))
}
