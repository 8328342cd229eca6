//! Makes the libraries of a primary agree with the shared entries.
//! Replicas and the append-only file get the changes as commands.

use crate::base::Below;
use shoal_protocol::ErrorReply;
use shoal_script_store::Joining;

/// `entries` has the names and codes, the newest first. If two libraries have a function of the same name,
/// only the newer one is loaded. So all nodes end with the same libraries, whichever arrived first.
/// Returns whether all are loaded.
pub(super) fn apply(below: &mut Below<'_>, entries: &[(&[u8], Option<&[u8]>)]) -> bool {
    if apply_some(below, entries) {
        return true;
    }
    entries.iter().for_each(|(name, _)| delete(below, name));
    for (name, error) in load_missing(below, entries) {
        let reason = error.reason().escape_ascii();
        below.warn(&format!("The shared library {} is not loaded: {reason}", name.escape_ascii()));
    }
    false
}

/// Returns false if a library was refused.
pub(super) fn apply_some(below: &mut Below<'_>, entries: &[(&[u8], Option<&[u8]>)]) -> bool {
    for &(name, code) in entries {
        if below.dataset().libraries.code(name) != code {
            delete(below, name);
        }
    }
    load_missing(below, entries).is_empty()
}

fn delete(below: &mut Below<'_>, name: &[u8]) {
    if below.dataset_mut().libraries.delete(name) {
        below.changes_mut().add_own(0, [b"FUNCTION", &b"DELETE"[..], name]);
    }
}

/// Returns the libraries that were refused.
fn load_missing<'a>(
    below: &mut Below<'_>,
    entries: &[(&'a [u8], Option<&[u8]>)],
) -> Vec<(&'a [u8], ErrorReply)> {
    let load = |&(name, code): &(&'a [u8], Option<&[u8]>)| {
        let libraries = &mut below.base.dataset_mut().libraries;
        let code = code?;
        if libraries.code(name).is_some() {
            return None;
        }
        let result = libraries.restore(below.host, &[code.to_vec()], Joining::Replace, None);
        if result.is_ok() {
            below.changes_mut().add_own(0, [b"FUNCTION", &b"LOAD"[..], b"REPLACE", code]);
        }
        Some((name, result.err()?))
    };
    entries.iter().filter_map(load).collect()
}
