//! Lets a new node into a cluster that has a `cluster-secret`.

use crate::client::LinkedNode;
use crate::error::{Outcome, fail};
use crate::joining::meet_words;
use crate::node_settings::{pairs, secret_rule};
use crate::operator::log;

const SECRET: &str = "cluster-secret";
const PREVIOUS: &str = "cluster-secret-previous";
const REQUIRED: &str = "cluster-secret-required";

/// Gives the secret to a new node that has none. Does nothing if a node refuses CONFIG.
pub(crate) fn give(known: &mut LinkedNode, new: &mut LinkedNode) -> Outcome {
    let Some(rule) = secret_rule(known).filter(|rule| rule != "no") else { return Ok(()) };
    let Some(offered) = pairs(new, &["CONFIG", "GET", REQUIRED]) else { return Ok(()) };
    let address = new.node.address();
    if offered.is_empty() && rule == "yes" {
        fail!("[ERR] Node {address} cannot use {SECRET}. Set {REQUIRED} no on all other nodes first.");
    }
    if offered.is_empty() || secret_rule(new).is_some() {
        return Ok(());
    }
    log!(known.operator, Information, ">>> Give node {address} the {SECRET} of the cluster.\n");
    let values = pairs(known, &["CONFIG", "GET", SECRET, PREVIOUS, REQUIRED]).unwrap_or_default();
    let mut words: Vec<&[u8]> = vec![b"CONFIG", b"SET"];
    words.extend(values.iter().flat_map(|(name, value)| [name.as_bytes(), value]));
    new.call_or_complain(&words)?;
    if new.call(&["CONFIG", "REWRITE"]).is_err() {
        log!(
            known.operator,
            Warning,
            "[WARNING] Node {address} has not saved {SECRET}. It needs it at its next start.\n"
        );
    }
    Ok(())
}

/// Makes a known node call a new one without the secret, because it would refuse the calls of that node.
pub(crate) fn invite(known: &mut LinkedNode, new: &mut LinkedNode) -> Outcome {
    if secret_rule(known).is_some_and(|rule| rule == "auto") && secret_rule(new).is_none() {
        let address = new.node.address();
        log!(
            known.operator,
            Warning,
            "[WARNING] Node {address} has no {SECRET}. So the bus accepts any program.\n"
        );
        known.call_or_complain(&meet_words(&new.node)?)?;
    }
    Ok(())
}
