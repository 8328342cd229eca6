//! CONFIG on a forwarding port, whose clients take the cluster for one server.

use super::{config, shared};
use crate::context::NodeContext;
use shoal_config::{Config, Directive, Flags};
use shoal_protocol::{Arguments, ErrorReply, Outcome};

const NEEDS_SECRET: ErrorReply = ErrorReply::new(
    "ERR A new requirepass would lock the nodes out of each other. Set cluster-secret first, or send \
     requirepass and primaryauth to the ordinary port of each node",
);

/// Replaces the values that would contradict one standalone server.
pub(super) fn show_as_one_server(config: &Config, found: &mut [(Vec<u8>, Vec<u8>)]) {
    for (name, value) in found {
        match Config::directive(name).map(|row| row.name) {
            Some("databases") => *value = config.database_count().to_string().into_bytes(),
            Some("cluster-enabled") => *value = b"no".to_vec(),
            Some("replicaof") => value.clear(),
            _ => {}
        }
    }
}

/// Runs CONFIG SET for all nodes. Without shared settings, the forwarding code passes the request on.
pub(super) fn set(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let is_settable = |row: &&Directive| !row.flags.contains(Flags::IMMUTABLE);
    let rows = arguments.rest().step_by(2).map(|name| Config::directive(name).filter(is_settable));
    // The usual handler has the errors for other names.
    if let Some(rows) = rows.collect::<Option<Vec<_>>>() {
        if let Some(row) = rows.iter().find(|row| !row.can_be_shared()) {
            let text = "ERR '{}' belongs to one node. Send CONFIG SET to the ordinary port of that node";
            return Err(ErrorReply::with_words(text, &[row.name.as_bytes()]));
        }
        if context.node.cluster.shared.is_some() {
            return shared::set_and_share(context, arguments);
        }
        let has_secret = !context.node.config().link_secrets().is_empty();
        if !has_secret && rows.iter().any(|row| row.name == "requirepass") {
            return Err(NEEDS_SECRET);
        }
    }
    config::set_here(context, arguments)
}
