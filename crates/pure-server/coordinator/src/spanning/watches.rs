//! The keys that clients watch in other slots than that of the relay's connection.
//! Each node has a usual WATCH for them.

use super::links::{LinkId, Links, Owner};
use super::owner_of;
use crate::surroundings::Below;
use shoal_protocol::SlotRanges;
use shoal_protocol::slot::key_slot;
use shoal_server_core::Handle;
use shoal_spanning::Peer;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Watch {
    pub links: BTreeMap<Peer, LinkId>,
    pub slots: SlotRanges,
    /// A node has not taken a WATCH, so EXEC must fail.
    pub is_broken: bool,
}

#[derive(Default)]
pub(super) struct Watches(BTreeMap<Handle, Watch>);

impl Watches {
    pub fn of(&mut self, client: Handle) -> Option<&mut Watch> {
        self.0.get_mut(&client)
    }

    /// Sends WATCH for these keys. Returns the connection of each reply, which must be OK.
    pub fn add<'a>(
        &mut self,
        below: &mut Below<'_>,
        links: &mut Links,
        owner: Owner,
        client: Handle,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> Vec<LinkId> {
        let watch = self.0.entry(client).or_default();
        let database = below.session(client).map_or(0, |session| session.database).to_string();
        let mut awaited = Vec::new();
        for key in keys {
            let slot = key_slot(key);
            let Some(peer) = owner_of(below.view().map(AsRef::as_ref), slot) else {
                watch.is_broken = true;
                continue;
            };
            watch.slots.insert(slot);
            let link = *watch.links.entry(peer).or_insert_with(|| links.take(below, peer));
            if !awaited.contains(&link) {
                links.send_words(below, link, Some(owner), &["SELECT", &database]);
                awaited.push(link);
            }
            links.send_words(below, link, Some(owner), &[b"WATCH".as_slice(), key]);
            awaited.push(link);
        }
        awaited
    }

    pub fn end(&mut self, below: &mut Below<'_>, links: &mut Links, client: Handle) {
        for link in self.0.remove(&client).into_iter().flat_map(|watch| watch.links.into_values()) {
            links.send_words(below, link, None, &["UNWATCH"]);
            links.release(below.now.monotonic, link);
        }
    }
}
