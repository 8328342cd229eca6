//! Decides whether a loss has affected a key, and whether its lost value is the newer one.

use shoal_replication::ChangedKeys;
use shoal_store::data_digest::{content_digest, details_digest};
use shoal_store::{Entry, Value};
use std::collections::BTreeSet;

/// A digest of a value and its expiry. It is the same for all servers and encodings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub(crate) digest: u64,
    /// Commands on other keys can change this one, such as the compaction of a time series.
    pub(crate) is_linked: bool,
}

/// The effect of a loss on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The lost value is newer than `outdated`, which the key had after the loss. `None` is a missing key.
    Lost { outdated: Option<Version> },
    /// Clients have changed the key since the loss, or nothing shows that they have not.
    Conflict,
}

/// The facts about the keys that each side has changed since the two histories branched.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence<'a> {
    /// The keys of the lost writes, if they are all known.
    pub lost_writes: Option<&'a BTreeSet<Vec<u8>>>,
    /// Those of the later data. See [`ChangedKeys::precedes`].
    pub later_writes: Option<&'a ChangedKeys>,
}

impl Version {
    /// Returns `None` if the key has expired.
    pub fn of(entry: &Entry, now_ms: u64) -> Option<Self> {
        let expiry_ms = entry.expiry_ms();
        if expiry_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            return None;
        }
        entry.with_plain(|plain| {
            let value = plain.value();
            let mut digest = content_digest(value);
            digest.mix(&details_digest(value).0);
            digest.mix(&expiry_ms.unwrap_or(0).to_le_bytes());
            let is_linked =
                matches!(value, Value::Module(module) if !module.value().linked_keys().is_empty());
            Some(Self { digest: u64::from_le_bytes(*digest.0.first_chunk()?), is_linked })
        })
    }

    pub(crate) fn is_same(one: Option<Self>, other: Option<Self>) -> bool {
        one.map(|version| version.digest) == other.map(|version| version.digest)
    }
}

impl Evidence<'_> {
    /// Whether a lost write can have changed this key.
    pub fn may_be_affected(&self, key: &[u8]) -> bool {
        self.lost_writes.is_none_or(|keys| keys.contains(key))
    }

    /// Compares the value in the last copy with the one in the later data. Returns `None` if nothing is lost.
    pub fn judge(&self, key: &[u8], lost: Option<Version>, later: Option<Version>) -> Option<Finding> {
        if Version::is_same(lost, later) || !self.may_be_affected(key) {
            return None;
        }
        let is_unchanged =
            self.later_writes.is_some_and(|changed| changed.is_unchanged(key, later.is_some()));
        if is_unchanged && !later.is_some_and(|version| version.is_linked) {
            return Some(Finding::Lost { outdated: later });
        }
        // A key that only the later data have may simply be new, unless a lost write names it.
        (lost.is_some() || self.lost_writes.is_some()).then_some(Finding::Conflict)
    }
}
