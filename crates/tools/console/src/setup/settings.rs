//! The settings of all nodes, from CONFIG GET.

use super::{Comparison, Named, Variant, compare};
use crate::nodes::{Peer, ask_all, cause};
use crate::secrets::is_secret;
use crate::text::{bytes_of, elements, shown};
use serde::Serialize;
use shoal_manager::Access;

/// The directives that give a node its addresses, files and role. Their differences are expected.
const OWN_DIRECTIVES: &str = "port tls-port cluster-port cluster-forwarding-port metrics-port bind bind-source-addr \
                              unixsocket dir pidfile logfile cluster-config-file replicaof slaveof availability-zone";
const OWN_PREFIXES: [&str; 3] = ["cluster-announce-", "replica-announce-", "slave-announce-"];

#[derive(Serialize)]
pub(crate) struct Setting {
    name: String,
    /// Whether each node usually has its own value.
    is_per_node: bool,
    variants: Vec<Variant<Content>>,
}

#[derive(Serialize)]
struct Content {
    /// `None` for a secret, unless it is empty.
    text: Option<String>,
}

pub(crate) fn settings(access: &Access, servers: &[Peer]) -> Comparison<Setting> {
    let answers = ask_all(servers, |peer| {
        let reply = peer.open(access, 0)?.run(&["CONFIG", "GET", "*"]).map_err(cause)?;
        let pairs = elements(&reply).as_chunks().0.iter();
        Ok(pairs
            .map(|[name, value]| (bytes_of(name).to_vec(), bytes_of(value).to_vec()))
            .collect::<Named<_>>())
    });
    let compared = compare(&answers.found, |name, value| Content {
        text: if !value.is_empty() && is_secret(name, value) { None } else { Some(shown(value)) },
    });
    let row = |(name, variants): (Vec<u8>, _)| {
        let name = shown(&name);
        let is_per_node = OWN_DIRECTIVES.split(' ').any(|own| own == name)
            || OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        Setting { name, is_per_node, variants }
    };
    Comparison {
        rows: compared.into_iter().map(row).collect(),
        nodes: answers.found.len(),
        missing: answers.missing,
    }
}
