//! Gives a new node the `cluster-secret` without which its cluster would refuse it.

use super::client::Member;
use super::equipment::pairs;
use super::log::log;
use crate::exit::{Step, fail};

const SECRET: &str = "cluster-secret";
const PREVIOUS: &str = "cluster-secret-previous";
const REQUIRED: &str = "cluster-secret-required";

/// Does nothing if a node refuses CONFIG. The secret is read only if the new node has none.
pub(super) fn give(known: &mut Member, new: &mut Member) -> Step {
    if pairs(known, &["CONFIG", "GET", REQUIRED])
        .is_none_or(|found| found.values().all(|value| value != b"yes"))
    {
        return Ok(());
    }
    let Some(rule) = pairs(new, &["CONFIG", "GET", REQUIRED]) else { return Ok(()) };
    let address = new.node.address();
    match rule.get(REQUIRED) {
        None => {
            fail!("[ERR] Node {address} cannot use {SECRET}. Set {REQUIRED} no on all other nodes first.");
        }
        Some(value) if value == b"yes" => return Ok(()),
        Some(_) => {}
    }
    if pairs(new, &["CONFIG", "GET", SECRET]).is_none_or(|found| found.values().any(|own| !own.is_empty())) {
        return Ok(());
    }
    log!(Information, ">>> Give node {address} the {SECRET} of the cluster.\n");
    let values = pairs(known, &["CONFIG", "GET", SECRET, PREVIOUS, REQUIRED]).unwrap_or_default();
    let mut words: Vec<&[u8]> = vec![b"CONFIG", b"SET"];
    words.extend(values.iter().flat_map(|(name, value)| [name.as_bytes(), value]));
    new.call_or_complain(&words)?;
    if new.call(&["CONFIG", "REWRITE"]).is_err() {
        log!(Warning, "[WARNING] Node {address} has not saved {SECRET}. It needs it at its next start.\n");
    }
    Ok(())
}
