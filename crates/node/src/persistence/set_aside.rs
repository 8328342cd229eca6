//! The files in which a replica sets its data aside before a full synchronisation.
//!
//! The newest one is always `dump.rdb.before-sync`. A primary can lose its data several times in a row, and only the first file then
//! has the whole dataset. So earlier files stay under other names, and if there are too many, the smallest one gives way.

use crate::base::Below;

/// The ends of the names of the earlier files. Their number is the bound.
const EARLIER_SUFFIXES: [&str; 2] = [".older", ".older-2"];

/// Frees the name for the next file.
///
/// # Errors
/// The last file cannot be renamed.
pub(super) fn make_room(below: &mut Below<'_>) -> Result<(), String> {
    let last = format!("{}.before-sync", below.config().dbfilename);
    let Some(last_bytes) = below.host.received_snapshot().kept_size(&last)? else { return Ok(()) };
    let mut earlier = Vec::new();
    for suffix in EARLIER_SUFFIXES {
        let name = format!("{last}{suffix}");
        earlier.push((below.host.received_snapshot().kept_size(&name)?, name));
    }
    // A name without a file comes first.
    let (dropped, dropped_bytes) = match earlier.into_iter().min() {
        Some((bytes, name)) if bytes <= Some(last_bytes) => {
            below.host.configuration().rename(&last, &name)?;
            below.warn(&format!("The earlier file {last} is now called {name}."));
            (format!("the former {name}"), bytes)
        }
        _ => (last, Some(last_bytes)),
    };
    if let Some(bytes) = dropped_bytes {
        below.warn(&format!(
            "A replica keeps at most {} files from before a synchronisation. It gives up the smallest earlier one, {dropped} with {bytes} bytes.",
            EARLIER_SUFFIXES.len() + 1
        ));
    }
    Ok(())
}
