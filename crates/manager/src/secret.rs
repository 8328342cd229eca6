//! Lets a new node into a cluster that has a `cluster-secret`.

use super::client::Member;
use super::equipment::pairs;
use super::joining::meet_words;
use super::log::log;
use crate::exit::{Step, fail};
use shoal_protocol::info::info_field;

const SECRET: &str = "cluster-secret";
const PREVIOUS: &str = "cluster-secret-previous";
const REQUIRED: &str = "cluster-secret-required";

/// Gives the secret to a new node that has none. Does nothing if a node refuses CONFIG.
pub(super) fn give(known: &mut Member, new: &mut Member) -> Step {
    let Some(rule) = rule_of(known).filter(|rule| rule != "no") else { return Ok(()) };
    let Some(offered) = pairs(new, &["CONFIG", "GET", REQUIRED]) else { return Ok(()) };
    let address = new.node.address();
    if offered.is_empty() && rule == "yes" {
        fail!("[ERR] Node {address} cannot use {SECRET}. Set {REQUIRED} no on all other nodes first.");
    }
    if offered.is_empty() || rule_of(new).is_some() {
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

/// Makes a known node call a new one without the secret, because it would refuse the calls of that node.
pub(super) fn invite(known: &mut Member, new: &mut Member) -> Step {
    if rule_of(known).is_some_and(|rule| rule == "auto") && rule_of(new).is_none() {
        let address = new.node.address();
        log!(Warning, "[WARNING] Node {address} has no {SECRET}. So the bus accepts any program.\n");
        known.call_or_complain(&meet_words(&new.node)?)?;
    }
    Ok(())
}

/// The value of `cluster-secret-required`, if the node has a secret. The secret itself does not cross the network for this.
pub(super) fn rule_of(member: &mut Member) -> Option<String> {
    let info = member.call(&["INFO", "cluster"]).ok()?;
    info_field(&info.as_text()?, "cluster_secret_required").map(str::to_owned)
}
