//! The fields of INFO that show a failing disk.

use crate::modes::statistics::info_field;

const FAULTS: [(&str, &str); 3] = [
    ("aof_last_write_status", "write its append-only file"),
    ("rdb_last_bgsave_status", "save a snapshot"),
    ("aof_last_bgrewrite_status", "rewrite its append-only file"),
];

/// The work on the disk that fails, such as "save a snapshot".
pub fn disk_fault(info: &str) -> Option<&'static str> {
    FAULTS.iter().find(|(field, _)| info_field(info, field) == Some("err")).map(|(_, work)| *work)
}
