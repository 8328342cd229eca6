//! The memory that one reply may take. A longer reply becomes an error (`shoal_protocol::ReplyRoom`).
//!
//! The limits of clients and the budget act only between commands, but a short request can ask for the same
//! value a million times. So one reply gets the smallest of these limits for itself.

use super::{Base, Below};
use crate::clients::is_obeyed;
use shoal_protocol::ReplyRoom;
use shoal_server_core::{Admission, Session};

/// A reply of this size is always allowed, because it leaves before a small limit would act.
const LEAST_BYTES: u64 = 16 << 20;
/// A reply may take this part of the address space that `ulimit` leaves (1/8). The allocator keeps
/// about one and a half times its size for each thread that has built such a reply.
const ADDRESS_SPACE_SHARE: u64 = 8;
/// A reply that is copied exists at least this often.
const COPIES: u64 = 2;

impl Base {
    /// The room for a reply to this client. The commands of a primary or a file must have the same results
    /// on all servers, so they have no limit.
    #[inline]
    pub fn reply_room(&self, session: &Session) -> ReplyRoom {
        if is_obeyed(session) {
            ReplyRoom::UNLIMITED
        } else if session.is_script || session.admission() == Admission::Link {
            self.copied_reply_room()
        } else {
            ReplyRoom { bytes: self.room_bytes(1), is_copied: false }
        }
    }

    /// The room for a reply that a script or another node will copy.
    pub fn copied_reply_room(&self) -> ReplyRoom {
        ReplyRoom { bytes: self.room_bytes(COPIES), is_copied: true }
    }

    fn room_bytes(&self, copies: u64) -> usize {
        let mappable_bytes = self.config().address_space_bytes.map(|bytes| bytes / ADDRESS_SPACE_SHARE);
        let of_copies =
            self.budget.limit_bytes().into_iter().chain(mappable_bytes).map(|bytes| bytes / copies);
        let bytes = of_copies.chain(self.core.client_limit_bytes()).min();
        bytes.and_then(|bytes| usize::try_from(bytes.max(LEAST_BYTES)).ok()).unwrap_or(usize::MAX)
    }
}

impl Below<'_> {
    /// Gives the pages of a dropped reply back to the system. The allocator would keep them for its thread,
    /// while another thread could build the next long reply.
    pub fn return_pages_of_reply(&mut self) {
        let empty_bytes = self.host.process().pages().empty_bytes;
        if empty_bytes >= LEAST_BYTES {
            self.host.process().return_empty_pages(empty_bytes);
        }
    }
}
