//! The properties of a client that handlers need.

use shoal_protocol::{Library, Reply, ReplyRoom};

/// The properties of the client that change the visible data or the reply.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access {
    /// This node is a replica. It hides expired keys and deletes them when the primary does.
    pub on_replica: bool,
    /// Reads hide expired keys, and do not delete them. A transaction may still see them.
    pub keeps_expired: bool,
    /// The command comes from the primary or from a file.
    pub from_primary: bool,
    /// Redis is known to have written that command. Some rare commands have another result there.
    pub from_redis: bool,
    /// Shoal 0.3.0 or older has probably written that command. This matters only for the few commands that
    /// 0.4.0 has passed on unchanged, although it had changed their result.
    pub from_release_0_3: bool,
    /// `CLIENT IMPORT-SOURCE`.
    pub is_import_source: bool,
    /// Reads do not change the access clock (`CLIENT NO-TOUCH`, or a snapshot shares the pages).
    pub no_touch: bool,
    /// Blocking is not allowed: the command runs in a transaction, in a script, or in the stream of the
    /// primary. A blocking command then replies at once, as after a timeout.
    pub deny_blocking: bool,
    /// The command runs in a script. Replies in table order are sorted.
    pub in_script: bool,
    /// The user of the client has no right to read all keys.
    /// So SORT must not read keys that only its patterns name.
    pub denies_other_keys: bool,
    pub library: Library,
    /// The limit for pending reply bytes, or 0 for no limit.
    /// The server disconnects a client above the limit, so commands with huge replies can stop early.
    pub reply_max_bytes: usize,
    /// The memory for one reply. The caller of the handler replaces a longer one with an error.
    pub reply_room: ReplyRoom,
    /// A longer reply becomes a [`crate::long_read::LongRead`]. With 0, the command writes its whole reply.
    pub slice_bytes: usize,
}

impl Access {
    /// Whether a write has the meaning that Shoal first gave it. If a client's write now has another result,
    /// its handler propagates that result. So the files and streams of all releases keep their data.
    pub fn has_first_meaning(&self) -> bool {
        self.from_primary && !self.from_redis
    }

    /// Whether expired keys and fields are visible, because another server decides when they end.
    pub fn sees_expired(&self) -> bool {
        self.from_primary || self.is_import_source
    }

    /// Whether a read deletes the expired keys and fields that it finds.
    pub fn reads_delete(&self) -> bool {
        !self.on_replica && !self.keeps_expired
    }

    /// Whether the pending reply exceeds one of the two limits. The client then receives nothing of it.
    pub fn gives_up(&self, reply: &Reply<'_>) -> bool {
        self.reply_max_bytes > 0 && reply.waiting_bytes() > self.reply_max_bytes || reply.is_cut()
    }
}
