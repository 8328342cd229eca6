//! The numbers that all nodes must compute alike, also in later releases.

use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// Identifies a value of `cluster-join`, whatever the order of its entries. `None` without an entry.
pub fn join_digest(list: &str) -> Option<u64> {
    let entries: BTreeSet<String> = list.split(',').map(|entry| entry.trim().to_ascii_lowercase()).collect();
    (!list.is_empty()).then(|| digest(&Vec::from_iter(entries).join(",")))
}

/// The ID that `cluster-fork` gives a copy of the cluster with this ID, under a new name.
pub(crate) fn forked_cluster_id(cluster_id: Option<u64>, name: &str) -> u64 {
    digest(&format!("{} {name}", cluster_id.unwrap_or(0)))
}

fn digest(text: &str) -> u64 {
    Sha256::digest(text).iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// A digest as files and messages have it: two lower-case digits for each byte.
pub(crate) fn hexadecimal(digest: &[u8]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers are the first bytes from `sha256sum`.
    #[test]
    fn the_digests_never_change() {
        assert_eq!([join_digest("B:1, a"), join_digest("")], [Some(0xd585_7a61_6af4_afba), None]);
        assert_eq!(forked_cluster_id(Some(7), "staging"), 0x92ce_8a8f_c696_af08);
    }
}
