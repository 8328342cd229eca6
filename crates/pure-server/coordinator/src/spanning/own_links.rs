//! The connections of the coordinator to its own node. Each has a session like any client, but no socket.
//!
//! So its requests pass all checks and wait for locks, and its replies wait for the majority.

use super::links::LinkId;
use shoal_protocol::{OutputBuffer, RequestReader};
use shoal_server_core::Handle;
use std::collections::{BTreeMap, BTreeSet};

/// The memory that a connection keeps for requests.
const KEPT_BYTES: usize = 64 * 1024;

/// The connections of the coordinator to its own node.
#[derive(Default)]
pub struct OwnLinks {
    /// The reader is missing while its requests run.
    links: BTreeMap<Handle, (LinkId, Option<Box<RequestReader>>)>,
    /// The connections that may have requests to run, or must be closed.
    due: BTreeSet<Handle>,
}

impl OwnLinks {
    /// Lets the requests of a connection run again. Returns false if it is not one of these.
    #[inline]
    pub fn resume(&mut self, handle: Handle) -> bool {
        let is_own = self.links.contains_key(&handle);
        self.due.extend(is_own.then_some(handle));
        is_own
    }

    /// The connections that may have requests to run, or must be closed.
    pub fn take_due(&mut self) -> BTreeSet<Handle> {
        std::mem::take(&mut self.due)
    }

    /// The requests of a connection. [`OwnLinks::take_reader_back`] must follow.
    pub fn lend_reader(&mut self, handle: Handle) -> Option<Box<RequestReader>> {
        self.links.get_mut(&handle)?.1.take()
    }

    /// Ends [`OwnLinks::lend_reader`].
    pub fn take_reader_back(&mut self, handle: Handle, mut reader: Box<RequestReader>) {
        if reader.is_idle() && reader.capacity_bytes() > KEPT_BYTES {
            *reader = RequestReader::new();
        }
        if let Some((_, own)) = self.links.get_mut(&handle) {
            *own = Some(reader);
        }
    }

    #[inline]
    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    #[inline]
    pub(super) fn id_of(&self, handle: Handle) -> Option<LinkId> {
        self.links.get(&handle).map(|(id, _)| *id)
    }

    pub(super) fn add(&mut self, handle: Handle, id: LinkId) {
        self.links.insert(handle, (id, Some(Box::default())));
    }

    pub(super) fn send(&mut self, handle: Handle, requests: &mut OutputBuffer) {
        if let Some((_, Some(reader))) = self.links.get_mut(&handle) {
            while !requests.is_empty() {
                let count = requests.front().len();
                reader.feed(requests.front());
                requests.consume(count);
            }
            self.due.insert(handle);
        }
    }

    pub(super) fn remove(&mut self, handle: Handle) {
        self.links.remove(&handle);
        self.due.remove(&handle);
    }
}
