//! The faults that a node shows in INFO.

use shoal_protocol::ErrorCode;
use shoal_protocol::info::{info_field, info_number};
use shoal_protocol::trouble::Trouble;

const USE_DIRECTORY: &str = "use its directory, which was deleted";
const SAVE_SNAPSHOT: &str = "save a snapshot";
const REWRITE: &str = "rewrite its append-only file";
const DISK_WORK: [DiskWork; 6] = [
    DiskWork { failure: ("dir_deleted", "1"), error_field: None, work: USE_DIRECTORY },
    DiskWork {
        failure: ("aof_last_write_status", "err"),
        error_field: Some("aof_last_write_error"),
        work: "write its append-only file",
    },
    DiskWork {
        failure: ("durability_state", "cannot_save"),
        error_field: Some("durability_save_error"),
        work: "save its files",
    },
    DiskWork {
        failure: ("rdb_last_bgsave_status", "err"),
        error_field: Some("rdb_last_bgsave_error"),
        work: SAVE_SNAPSHOT,
    },
    DiskWork {
        failure: ("aof_last_bgrewrite_status", "err"),
        error_field: Some("aof_last_bgrewrite_error"),
        work: REWRITE,
    },
    DiskWork {
        failure: ("sentinel_last_save_status", "err"),
        error_field: Some("sentinel_last_save_error"),
        work: "save its configuration file, and does not vote",
    },
];

/// A kind of work on the disk, and the fields of INFO about it.
struct DiskWork {
    /// A field, and its value after a failure.
    failure: (&'static str, &'static str),
    /// The field with the error.
    error_field: Option<&'static str>,
    work: &'static str,
}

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
        let disk = failing_work(info).next().map(|DiskWork { work, .. }| Self::Disk {
            work,
            stops_writes: refusals.contains(&ErrorCode::Misconf),
        });
        let full = refusals.contains(&ErrorCode::OutOfMemory).then_some(Self::Full);
        let lonely = refusals.contains(&ErrorCode::NoReplicas).then_some(Self::TooFewReplicas);
        [disk, full, lonely].into_iter().flatten().collect()
    }

    /// The error behind the fault of the disk, if the node reports one.
    pub fn disk_error(info: &str) -> Option<Trouble> {
        failing_work(info).find_map(|work| Trouble::read(info_field(info, work.error_field?)?))
    }

    pub(crate) fn has_lost_directory(self) -> bool {
        matches!(self, Self::Disk { work: USE_DIRECTORY, .. })
    }

    /// The sentence about the command that repeats the failed work, after a space. Empty if the node always
    /// repeats it by itself.
    pub(crate) fn repetition(self) -> &'static str {
        match self {
            Self::Disk { work: SAVE_SNAPSHOT, .. } => " Then send BGSAVE.",
            Self::Disk { work: REWRITE, .. } => " Then send BGREWRITEAOF.",
            _ => "",
        }
    }

    pub fn stops_writes(self) -> bool {
        !matches!(self, Self::Disk { stops_writes: false, .. })
    }

    pub fn advice(self) -> &'static str {
        match self {
            Self::Disk { work: USE_DIRECTORY, .. } => {
                "Its data are only in memory. If no other node has them, run `shoal backup`. Then restart it."
            }
            Self::Disk { .. } => "`shoal status` and its log name the error.",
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

fn failing_work(info: &str) -> impl Iterator<Item = &'static DiskWork> {
    DISK_WORK
        .iter()
        .filter(move |DiskWork { failure: (field, value), .. }| info_field(info, field) == Some(value))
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
