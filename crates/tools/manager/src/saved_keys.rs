//! Saves keys to a file before a repair or a move replaces them. The file has one JSON object per line with
//! the node, slot, database, key, time to live and DUMP payload. Keys and payloads are in hexadecimal digits.

use crate::client::Cluster;
use crate::error::{OrFail, Outcome};
use crate::operator::log;
use serde_json::json;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

/// Appends the values of these keys at a member to the file of this run, and syncs the file.
/// Skips missing keys.
pub(crate) fn save(
    cluster: &mut Cluster,
    at: usize,
    slot: u16,
    keys: &[Vec<u8>],
    directory: &Path,
) -> Outcome {
    let path = directory.join(format!("replaced-keys-{}.jsonl", std::process::id()));
    let unwritable = format!("[ERR] Nothing is replaced: cannot write {}", path.display());
    let mut file = OpenOptions::new().create(true).append(true).open(&path).or_fail(&unwritable)?;
    let mut text = String::new();
    let mut count = 0;
    for key in keys {
        let member = &mut cluster.members[at];
        let dump = member.read_held(b"DUMP", key)?;
        let Some(payload) = dump.as_bytes() else { continue };
        let ttl_ms = member.read_held(b"PTTL", key)?.as_integer().unwrap_or(-1);
        let node = &member.node.id;
        let key = hexadecimal(key);
        let payload = hexadecimal(payload);
        let line = json!({"node": node, "slot": slot, "database": member.database(), "key": key, "ttl_ms": ttl_ms, "dump": payload});
        text += &format!("{line}\n");
        count += 1;
    }
    if count == 0 {
        return Ok(());
    }
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).or_fail(&unwritable)?;
    log!(
        cluster.operator,
        Warning,
        "*** {count} keys are saved to {} before they are replaced.\n",
        path.display()
    );
    Ok(())
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn digits() {
        assert_eq!(super::hexadecimal(b"\x00a\xff"), "0061ff");
    }
}
