//! The scripts that the other nodes are known to have.
//!
//! A node that lacks a script returns EVALSHA without running it.
//! To keep the order, a client's later requests wait for its first call at each node.

use shoal_script_store::{Digest, ScriptCache};
use std::collections::BTreeSet;

const KNOWN_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct KnownScripts {
    /// Each script, with a server of the upstream that has it.
    known: BTreeSet<(Digest, Option<usize>)>,
    /// SCRIPT FLUSH reaches all nodes, and so also the cache of this one.
    flushes: u64,
}

impl KnownScripts {
    /// Returns whether the script was known. The server has it after this call, if any node does.
    pub fn record_call(&mut self, own: &ScriptCache, digest: Digest, server: Option<usize>) -> bool {
        if std::mem::replace(&mut self.flushes, own.flushes()) != own.flushes()
            || self.known.len() > KNOWN_MAX
        {
            self.clear();
        }
        !self.known.insert((digest, server))
    }

    pub fn clear(&mut self) {
        self.known.clear();
    }
}
