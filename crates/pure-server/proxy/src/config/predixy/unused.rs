//! Lines that predixy accepts, but does not use.

use super::lines::Entry;

const POOLS: [&str; 3] = ["ClusterServerPool", "SentinelServerPool", "StandaloneServerPool"];
/// Keys whose lines add up. Of other keys, only the last line counts.
const REPEATED: [&str; 2] = ["Group", "LatencyMonitor"];
/// Numbers that look as if they could have a unit.
const WITHOUT_UNIT: [&str; 2] = ["ClientTimeout", "KeepAlive"];

/// The warnings about the lines of the file, or of a pool.
pub fn warnings(entries: &[Entry]) -> Vec<String> {
    let is_one_of = |entry: &Entry, keys: &[&str]| keys.iter().any(|key| entry.is(key));
    let mut found = Vec::new();
    for (index, entry) in entries.iter().enumerate().filter(|(_, entry)| !is_one_of(entry, &REPEATED)) {
        let is_pool = is_one_of(entry, &POOLS);
        let unit = entry.value.trim_start_matches(|letter: char| letter.is_ascii_digit()).trim();
        let reason = if entries[index + 1..]
            .iter()
            .any(|later| later.is(&entry.key) || is_pool && is_one_of(later, &POOLS))
        {
            "has no effect, because a later line replaces it".to_owned()
        } else if entry.is("LocalDC") && !entries.iter().any(|other| other.is("DataCenter")) {
            "has no effect without a section DataCenter".to_owned()
        } else if entry.is("BufSize") {
            "has no effect, because buffers grow as necessary".to_owned()
        } else if is_one_of(entry, &WITHOUT_UNIT) && !matches!(unit, "" | "s") {
            format!("is in seconds, so '{unit}' has no effect")
        } else {
            if is_pool && let Some(lines) = &entry.section {
                found.extend(warnings(lines));
            }
            continue;
        };
        found.push(entry.error(reason).to_string());
    }
    found
}
