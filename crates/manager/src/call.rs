//! The command `--cluster call`. It sends one command to all nodes.

use crate::client;
use crate::error::Step;
use crate::operator::{log, out};
use crate::options::Options;
use shoal_protocol::value::Value;

/// Sends the words after the address to every node, or to those of one role. `take` receives the address of
/// each node with its reply, or with the reason why it gave none. Returns whether all of these nodes have run
/// the command.
pub fn run(
    arguments: &[Vec<u8>],
    options: &Options,
    mut take: impl FnMut(String, Result<Value, String>),
) -> Step<bool> {
    let (address, words) = arguments.split_at(arguments.len().min(1));
    let mut cluster = client::load(address, options)?;
    if !options.is_json {
        log!(Information, ">>> Calling");
        words.iter().for_each(|word| out!(" {}", String::from_utf8_lossy(word)));
        out!("\n");
    }
    let chosen = |replica: bool| !(options.only_primaries && replica || options.only_replicas && !replica);
    let mut have_run = !cluster.unreachable.iter().any(|node| chosen(node.is_replica()));
    for member in cluster.members.iter_mut().filter(|member| chosen(member.node.is_replica())) {
        member.connection.queue(words);
        let reply = member.receive().map_err(|error| error.to_string());
        have_run &= reply.as_ref().is_ok_and(|reply| !reply.is_error());
        take(member.node.address(), reply);
    }
    Ok(have_run)
}
