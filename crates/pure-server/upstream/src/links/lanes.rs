//! Keeps large replies out of the way of other clients.
//!
//! A server answers in order, so a large reply delays all later requests on its connection. Therefore the
//! shared connections to a server form several lanes:
//!
//! - A client whose recent replies were large uses [`HEAVY`].
//! - Reads such as LRANGE can have a large reply without a warning. They use [`FOR_SLOW_READS`].
//! - A search can wait for its index, or compute for seconds.
//!   It uses [`FOR_SEARCHES`], also without the other lanes.
//! - Other requests use [`USUAL`].
//!
//! In a range, clients take the first lane on which no large reply is arriving. A client changes its lane
//! only without open requests, so its requests keep their order.

use shoal_protocol::Command;
use shoal_protocol::command::{Categories, Flags, Properties};
use std::ops::Range;

/// The size from which a reply is large.
const LARGE_BYTES: usize = 256 * 1024;
const USUAL: Range<u8> = 0..2;
const FOR_SLOW_READS: Range<u8> = 2..4;
const HEAVY: u8 = 4;
const FOR_SEARCHES: u8 = 5;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Lanes {
    large_bytes: usize,
    usual: u8,
    for_slow_reads: u8,
}

impl Lanes {
    /// Without `has_lanes`, all requests except searches use the first lane.
    pub fn new(has_lanes: bool) -> Self {
        if has_lanes {
            Self { large_bytes: LARGE_BYTES, usual: USUAL.start, for_slow_reads: FOR_SLOW_READS.start }
        } else {
            Self { large_bytes: usize::MAX, usual: 0, for_slow_reads: 0 }
        }
    }

    #[inline]
    pub fn is_large(self, reply_bytes: usize) -> bool {
        reply_bytes >= self.large_bytes
    }

    /// The lane for a client whose replies probably have this size.
    #[inline]
    pub fn choose(self, reply_bytes: usize) -> u8 {
        if self.is_large(reply_bytes) { HEAVY } else { self.usual }
    }

    /// Corrects the chosen lane of a client whose first open request will be this command.
    #[inline]
    pub fn adapt(self, lane: u8, command: &Command) -> u8 {
        if command.has(Properties::INDEXED) {
            return FOR_SEARCHES;
        }
        let is_slow_read =
            command.flags.contains(Flags::READONLY) && command.categories.0 & Categories::SLOW.0 != 0;
        if is_slow_read && lane != HEAVY { self.for_slow_reads } else { lane }
    }

    /// Whether a client on this lane must leave it, even if its pipeline has to drain first.
    #[inline]
    pub fn must_leave(self, lane: u8, reply_bytes: usize) -> bool {
        self.is_large(reply_bytes) && lane != HEAVY
    }

    /// Must follow the begin and the end of a large reply.
    pub fn review(&mut self, is_clogged: impl Fn(u8) -> bool) {
        let first_free =
            |lanes: Range<u8>| lanes.clone().find(|&lane| !is_clogged(lane)).unwrap_or(lanes.start);
        self.usual = first_free(USUAL);
        self.for_slow_reads = first_free(FOR_SLOW_READS);
    }
}
