//! Checks rule 20 of [`super`] on all bytes that leave a forwarding port.

use shoal_bank::{APPLIED, DOUBTS};
use shoal_server_core::{ClientCore, Handle};

/// The beginnings of the further errors that no single server sends. The list does not come from the nodes,
/// so that it finds their omissions.
const REFUSALS: [&str; 9] = [
    "TRYAGAIN",
    "CLUSTERDOWN",
    "MASTERDOWN",
    "READONLY",
    "NOREPLICAS No majority",
    "UNBLOCKED force unblock",
    "UNBLOCKED the server",
    "ERR no server",
    "HANGUP",
];
/// Searches on a single server get these.
const OF_ONE_SERVER: [&str; 2] = ["TRYAGAIN The index is still", "TRYAGAIN The database was flushed"];

/// # Panics
/// The output for a client has such an error, even inside the reply of a transaction.
pub(super) fn check(core: &ClientCore, client: Handle, output: &[u8]) {
    let is_forwarding = core.clients.session(client).is_some_and(|session| session.identity.is_forwarding);
    if is_forwarding && !core.config.cluster_forwarding_errors {
        let has_outage = output.split(|&byte| byte == b'\n').any(is_outage);
        assert!(!has_outage, "a forwarding port sends {:?}", String::from_utf8_lossy(output));
    }
}

fn is_outage(line: &[u8]) -> bool {
    let text = line.strip_prefix(b"-").unwrap_or(line);
    let text = text.strip_prefix(b"EXECABORT Transaction discarded because of: ").unwrap_or(text);
    let begins = |starts: &[&str]| starts.iter().any(|start| text.starts_with(start.as_bytes()));
    (begins(&REFUSALS) || begins(&DOUBTS) || begins(&[APPLIED])) && !begins(&OF_ONE_SERVER)
}
