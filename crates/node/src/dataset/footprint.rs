//! The keys that a transaction across shards has seen at this node. Other keys of its slots can still change.

use shoal_protocol::glob::{self, Case};
use shoal_protocol::{Command, CommandId, Request, keys};
use shoal_spanning::plans::uses_all_keys;
use shoal_store::Hasher;
use std::collections::BTreeSet;

/// With more patterns, all keys count as seen.
const PATTERNS_MAX: usize = 16;

/// It does not tell databases apart.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    hashes: BTreeSet<u64>,
    /// The patterns of KEYS and SCAN.
    patterns: Vec<Vec<u8>>,
    has_all: bool,
}

impl Footprint {
    pub fn add(&mut self, hasher: Hasher, command: &Command, request: &Request<'_>) {
        if !uses_all_keys(command) && command.id != CommandId::Clusterscan {
            return keys::for_each(command, request, |key| _ = self.hashes.insert(hasher.hash(key)));
        }
        match pattern_of(command, request) {
            Some(pattern) if self.patterns.iter().any(|known| known == pattern) => {}
            Some(pattern) if self.patterns.len() < PATTERNS_MAX => self.patterns.push(pattern.to_vec()),
            _ => self.add_all(),
        }
    }

    pub fn add_all(&mut self) {
        self.has_all = true;
    }

    pub fn has(&self, hasher: Hasher, key: &[u8]) -> bool {
        self.has_all
            || self.hashes.contains(&hasher.hash(key))
            || self.patterns.iter().any(|pattern| glob::matches(pattern, key, Case::Sensitive))
    }
}

fn pattern_of<'a>(command: &Command, request: &Request<'a>) -> Option<&'a [u8]> {
    match command.id {
        CommandId::Keys => Some(request.argument(1)),
        CommandId::Scan | CommandId::Clusterscan => {
            let mut options = (2..request.len()).step_by(2);
            let place = options.rfind(|&at| request.argument(at).eq_ignore_ascii_case(b"match"))?;
            Some(request.argument(place + 1))
        }
        _ => None,
    }
}
