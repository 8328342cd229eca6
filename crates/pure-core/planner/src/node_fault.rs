//! The faults that a node shows in INFO.

use shoal_protocol::ErrorCode;
use shoal_protocol::info::{info_field, info_number};

const USE_DIRECTORY: &str = "use its directory, which was deleted";
/// A field, its value after a failure, and the work that fails.
const DISK_WORK: [(&str, &str, &str); 5] = [
    ("dir_deleted", "1", USE_DIRECTORY),
    ("aof_last_write_status", "err", "write its append-only file"),
    ("durability_state", "cannot_save", "save its files"),
    ("rdb_last_bgsave_status", "err", "save a snapshot"),
    ("aof_last_bgrewrite_status", "err", "rewrite its append-only file"),
];

/// A fault of a node that answers. Its text continues a sentence that starts with the node's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault {
    /// This work on the disk fails, such as "save a snapshot".
    Disk { work: &'static str, stops_writes: bool },
    /// A primary has reached `maxmemory`, and can evict no key.
    Full,
    /// A primary has fewer replicas than `min-replicas-to-write`.
    TooFewReplicas,
}

impl NodeFault {
    /// Reads the default sections of INFO.
    pub fn find_all(info: &str) -> Vec<Self> {
        let refusals: Vec<ErrorCode> = match info_field(info, "write_refusals") {
            Some(codes) => codes.split(',').map(ErrorCode::of).collect(),
            None => likely_refusals(info),
        };
        let failing = DISK_WORK.iter().find(|(field, value, _)| info_field(info, field) == Some(value));
        let disk = failing
            .map(|(.., work)| Self::Disk { work, stops_writes: refusals.contains(&ErrorCode::Misconf) });
        let full = refusals.contains(&ErrorCode::OutOfMemory).then_some(Self::Full);
        let lonely = refusals.contains(&ErrorCode::NoReplicas).then_some(Self::TooFewReplicas);
        [disk, full, lonely].into_iter().flatten().collect()
    }

    pub fn stops_writes(self) -> bool {
        !matches!(self, Self::Disk { stops_writes: false, .. })
    }

    pub fn advice(self) -> &'static str {
        match self {
            Self::Disk { work: USE_DIRECTORY, .. } => {
                "Its data are only in memory. If no other node has them, run `shoal backup`. Then restart it."
            }
            Self::Disk { .. } => {
                "Its log names the error. Check the free space, and whether the disk is read-only."
            }
            Self::Full => "Increase maxmemory, delete large keys, or choose a maxmemory-policy that evicts.",
            Self::TooFewReplicas => "Start or add replicas, or lower min-replicas-to-write.",
        }
    }
}

impl std::fmt::Display for NodeFault {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Disk { work, .. } => write!(formatter, "cannot {work}"),
            Self::Full => formatter.write_str("has used all of maxmemory, and refuses writes"),
            Self::TooFewReplicas => {
                formatter.write_str("has fewer replicas than min-replicas-to-write, and refuses writes")
            }
        }
    }
}

/// The bytes that count for `maxmemory`.
pub fn counted_memory_bytes(info: &str) -> u64 {
    let uncounted = info_number(info, "mem_not_counted_for_evict");
    u64::try_from(info_number(info, "used_memory").saturating_sub(uncounted)).unwrap_or(0)
}

/// The error codes that writes get at a server without the field `write_refusals`, as far as its other fields
/// show them.
fn likely_refusals(info: &str) -> Vec<ErrorCode> {
    let has = |name, value| info_field(info, name) == Some(value);
    let limit_bytes = u64::try_from(info_number(info, "maxmemory")).unwrap_or(0);
    let is_over_limit = limit_bytes > 0 && counted_memory_bytes(info) > limit_bytes;
    let signs = [
        (ErrorCode::OutOfMemory, is_over_limit && has("maxmemory_policy", "noeviction")),
        (ErrorCode::Misconf, has("aof_last_write_status", "err")),
        (ErrorCode::NoReplicas, has("min_slaves_good_slaves", "0")),
    ];
    let is_primary = !has("role", "slave");
    signs.into_iter().filter(|(_, is_shown)| *is_shown && is_primary).map(|(code, _)| code).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: &str = "maxmemory:100\nmaxmemory_policy:noeviction\nused_memory:120\n";

    #[test]
    fn a_node_that_names_its_refusals_is_believed() {
        let find = |codes| NodeFault::find_all(&format!("{FULL}write_refusals:{codes}\n"));
        assert_eq!(find("none"), []);
        assert_eq!(find("OOM,NOREPLICAS"), [NodeFault::Full, NodeFault::TooFewReplicas]);
        for (codes, stops_writes) in [("MISCONF", true), ("none", false)] {
            let info = format!("rdb_last_bgsave_status:err\nwrite_refusals:{codes}\n");
            assert_eq!(
                NodeFault::find_all(&info),
                [NodeFault::Disk { work: "save a snapshot", stops_writes }]
            );
        }
    }

    #[test]
    fn other_servers_are_judged_by_their_figures() {
        assert_eq!(NodeFault::find_all(FULL), [NodeFault::Full]);
        for harmless in ["mem_not_counted_for_evict:30", "role:slave"] {
            assert_eq!(NodeFault::find_all(&format!("{FULL}{harmless}\n")), [], "{harmless}");
        }
        assert_eq!(NodeFault::find_all("min_slaves_good_slaves:0\n"), [NodeFault::TooFewReplicas]);
        assert_eq!(NodeFault::find_all("min_slaves_good_slaves:1\n"), []);
    }
}
