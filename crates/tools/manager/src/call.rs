//! The command `--cluster call`. It sends one command to all nodes.

use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::Outcome;
use crate::operator::{log, out};
use shoal_protocol::value::Value;

#[derive(Clone, Debug)]
pub struct Call {
    pub entry: Entry,
    pub words: Vec<Vec<u8>>,
    pub only_primaries: bool,
    pub only_replicas: bool,
}

/// Sends the words to every node, or to those of one role. `take` receives the address of
/// each node with its reply, or with the reason why it gave none. Returns whether all of these nodes have run
/// the command.
pub fn run(
    command: &Call,
    context: &Context,
    mut take: impl FnMut(String, Result<Value, String>),
) -> Outcome<bool> {
    let words = &command.words;
    let mut cluster = Cluster::load(&command.entry, context)?;
    if !context.operator.manner.is_json {
        log!(context.operator, Information, ">>> Calling");
        words.iter().for_each(|word| out!(context.operator, " {}", String::from_utf8_lossy(word)));
        out!(context.operator, "\n");
    }
    let chosen = |replica: bool| !(command.only_primaries && replica || command.only_replicas && !replica);
    let mut have_run = !cluster.unreachable.iter().any(|node| chosen(node.is_replica()));
    for member in cluster.members.iter_mut().filter(|member| chosen(member.node.is_replica())) {
        member.connection.queue(words);
        let reply = member.receive().map_err(|error| error.to_string());
        have_run &= reply.as_ref().is_ok_and(|reply| !reply.is_error());
        take(member.node.address(), reply);
    }
    Ok(have_run)
}
