//! Follows a change of the secret or the password in the running nodes.
//! A node that restarts with the old ones could not rejoin.

use std::path::Path;

use shoal_client::Client;
use shoal_protocol::quoting::quote;
use shoal_protocol::secret_text::SecretText;

use super::machine;
use crate::connection::{connect_own, directive_at};
use crate::directives::Directives;
use crate::directory::DataDirectory;
use crate::error::Outcome;
use crate::progress::say;

const SECRETS: [&str; 2] = ["cluster-secret", "cluster-secret-previous"];
const PASSWORD: &str = "requirepass";
const SHARED_SETTINGS_FILE: &str = "nodes.conf.shared";

/// Saves the values on which all running nodes agree.
/// Only its file can tell a new password, because the nodes ask for it.
pub(super) fn review(directory: &DataDirectory, password_file: Option<&Path>) -> Outcome {
    let ports = machine::ports(directory);
    // The nodes of an earlier supervisor must not undo the options of this one.
    if ports.iter().any(|port| !machine::outdated(directory, *port).is_empty()) {
        return Ok(());
    }
    let saved = directory.common();
    let is_new = |name: &str, value: &[u8]| saved.value(name).unwrap_or_default() != value;
    let mut nodes: Vec<Client> = ports.iter().filter_map(|port| connect_own(directory, *port).ok()).collect();
    if let Some(password) = password_file.and_then(read_again).filter(|password| is_new(PASSWORD, password))
        && !nodes.is_empty()
        && nodes
            .iter_mut()
            .all(|node| node.run(&["PING"]).is_err() && node.run(&[b"AUTH".as_slice(), &password]).is_ok())
    {
        machine::save_directive(directory, PASSWORD, &quote(&password))?;
    }
    for name in SECRETS {
        let mut values: Vec<Vec<u8>> =
            nodes.iter_mut().filter_map(|node| directive_at(node, name).ok()).collect();
        values.dedup();
        if let [value] = &values[..]
            && is_new(name, value)
        {
            machine::save_directive(directory, name, &quote(value))?;
            say(&format!("The nodes have another {name} now. Give it to the next `shoal up` too.\n"));
        }
    }
    Ok(())
}

/// Whether the cluster shares another password than the one that the nodes were started with.
pub(super) fn is_password_overridden(directory: &DataDirectory, ports: &[u16]) -> bool {
    let Some(given) = directory.common().value(PASSWORD) else { return false };
    ports.iter().any(|port| {
        let shared = Directives::read(&directory.work_path(*port).join(SHARED_SETTINGS_FILE));
        shared.shared_value(PASSWORD).is_some_and(|password| *password != given)
    })
}

/// A pipe can be read only once.
fn read_again(file: &Path) -> Option<Vec<u8>> {
    let bytes = file.is_file().then(|| std::fs::read(file))?.ok()?;
    Some(SecretText::read(&bytes).secret)
}
