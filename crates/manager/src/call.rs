//! The command `--cluster call`. It sends one command to all nodes.

use super::client::Cluster;
use super::log::log;
use crate::console::{self, out};
use crate::exit::Step;
use crate::format::format_reply;
use crate::format::raw;
use crate::options::Options;
use shoal_protocol::value::Value;

/// Sends the command to every node, or to those of one role, and prints the replies. With `-e`, the exit code is 1
/// unless all of these nodes have run the command.
pub(super) fn run(cluster: &mut Cluster, words: &[Vec<u8>], options: &Options) -> Step<i32> {
    let is_json = options.format.is_json();
    if !is_json {
        log!(Information, ">>> Calling");
        words.iter().for_each(|word| out!(" {}", crate::text::lossy(word)));
        out!("\n");
    }
    let chosen = |replica: bool| {
        !(options.cluster.only_primaries && replica || options.cluster.only_replicas && !replica)
    };
    let mut has_failed = cluster.unreachable.iter().any(|node| chosen(node.is_replica()));
    let mut pairs = Vec::new();
    for member in cluster.members.iter_mut().filter(|member| chosen(member.node.is_replica())) {
        let address = member.node.address();
        member.connection.queue(words);
        let reply = member.receive();
        has_failed |= reply.as_ref().map_or(true, Value::is_error);
        if is_json {
            let key = Value::Bulk(address.into_bytes());
            pairs.push((key, reply.unwrap_or_else(|error| Value::Error(error.to_string().into_bytes()))));
            continue;
        }
        match reply {
            Ok(reply) => {
                let mut text = format!("{address}: ").into_bytes();
                raw::write(&reply, &options.delimiters.element, &mut text);
                text.push(b'\n');
                console::write_out_bytes(&text);
            }
            Err(_) => out!("{address}: Failed!\n"),
        }
    }
    if is_json {
        console::write_out_bytes(&format_reply(&Value::Map(pairs), options.format, &options.delimiters));
    }
    Ok(i32::from(has_failed && options.error_code))
}
