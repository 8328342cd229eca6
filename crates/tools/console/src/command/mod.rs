//! The command line of the page. It sends a command to the nodes that a client of a cluster would choose,
//! or to a forwarding port if the command can use the keys of several slots.

mod forwarding;
mod hints;
mod reading;
mod rules;

pub(crate) use hints::hints;

use crate::keys::{Failure, Link, Servers, explain, forwarding_port, is_too_long};
use crate::nodes::{Peer, ask_all};
use crate::refusal::Refusal;
use crate::secrets;
use crate::text::{escape, quoted};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use shoal_client::ClientError;
use shoal_protocol::command::Flags;
use shoal_protocol::quoting::split_arguments;
use shoal_protocol::redirection::Redirection;
use shoal_protocol::secrets::secret_words;
use shoal_protocol::value::Value;
use shoal_protocol::{Command, OwnedRequest, keys};
use shoal_terminal::replies;

/// The console stops reading a reply after about this number of bytes.
const REPLY_BYTES_MAX: usize = 1 << 20;
/// The number of bytes that the page gets from all nodes together.
const TEXT_BYTES_MAX: usize = 256 * 1024;
const UNKNOWN_OUTCOME: &str =
    "The outcome is unknown: the command may have run, and the console does not send it again.";
/// The commands whose reply is a text with lines.
const REPORTS: [&str; 8] = [
    "info",
    "lolwut",
    "client|list",
    "client|info",
    "cluster|info",
    "cluster|nodes",
    "latency|doctor",
    "memory|doctor",
];

#[derive(Deserialize)]
pub(crate) struct Request {
    /// The words, with the quotes and escapes of `shoal cli`.
    line: String,
    /// The address of the node that gets the command. Without it, the console chooses.
    node: Option<String>,
    #[serde(default)]
    database: u64,
    #[serde(default)]
    confirmed: bool,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    answers: Vec<Answer>,
    missing: Vec<Json>,
    /// Whether the line can contain a password. The page then does not store it.
    has_secret: bool,
    /// Whether the answer comes from a forwarding port.
    is_forwarded: bool,
    /// Why a command that needs a forwarding port has used the ordinary ports.
    forwarding_problem: Option<String>,
}

#[derive(Serialize)]
struct Answer {
    node: String,
    text: String,
    is_error: bool,
    /// Whether `text` is only the start of the reply.
    is_cut: bool,
}

pub(crate) fn run(servers: Servers<'_>, request: &Request, allows_changes: bool) -> Result<Reply, Refusal> {
    let mut words = split_arguments(request.line.as_bytes())
        .map_err(|_| "A quote is not closed, or no space follows it.".to_owned())?;
    if words.is_empty() {
        return Err("The line has no command.".to_owned().into());
    }
    let command = Command::of_words(&words);
    let name = command.map_or_else(String::new, name_of);
    if let Some(reason) = command.and_then(|command| rules::refusal(command, &words)) {
        return Err(format!("{name} {reason}.").into());
    }
    if !allows_changes {
        reading::check(command, &name, &mut words)?;
    }
    let peers = route(servers, request.node.as_deref(), command, &words)?;
    if let Some(warning) = command.and_then(rules::warning)
        && !request.confirmed
    {
        let nodes = match &peers[..] {
            [peer] => peer.address.clone(),
            _ => format!("{} nodes", peers.len()),
        };
        return Err(Refusal::unconfirmed(&format!("{name} {warning}. It will run on {nodes}.")));
    }
    let (entrance, forwarding_problem) = match find_entrance(servers, request, &words, &peers) {
        Ok(entrance) => (entrance, None),
        Err(Refusal(_, problem)) => (None, Some(problem)),
    };
    let is_forwarded = entrance.is_some();
    let peers = entrance.map_or(peers, |entrance| vec![entrance]);
    // A forwarding port never redirects. Such an error comes from a script, which must not run twice.
    let servers = if is_forwarded { Servers { peers: &[], ..servers } } else { servers };
    let answers = ask_all(&peers, |peer| {
        let ask = |link: &mut Link<'_>| ask(link, command, &words, TEXT_BYTES_MAX / peers.len());
        servers.at_node(peer, request.database, ask).map_err(|Refusal(_, text)| text)
    });
    Ok(Reply {
        answers: answers.found.into_iter().map(|(_, answer)| answer).collect(),
        missing: answers.missing,
        has_secret: command.is_none_or(|command| {
            command.subcommand_count > 0
                || command.flags.contains(Flags::ADMIN)
                || !secret_words(command, words.iter().map(Vec::as_slice)).is_empty()
        }),
        is_forwarded,
        forwarding_problem,
    })
}

/// Returns the forwarding port that gets a command instead of `peers`, if the command needs one.
///
/// While one of these nodes is silent, a forwarding port would wait. Without it, the page names that
/// node at once.
fn find_entrance(
    servers: Servers<'_>,
    request: &Request,
    words: &[Vec<u8>],
    peers: &[Peer],
) -> Result<Option<Peer>, Refusal> {
    let is_cluster = servers.peers.iter().any(|peer| !peer.slots.is_empty());
    let is_needed = Command::of_words(words)
        .is_some_and(|command| forwarding::is_needed(command, words, request.node.is_some()));
    let all_answer = peers.iter().all(|peer| peer.problem.is_none());
    match peers.first() {
        Some(node) if is_cluster && is_needed && all_answer => forwarding_port(servers, node),
        _ => Ok(None),
    }
}

fn name_of(command: &Command) -> String {
    command.name.replace('|', " ").to_uppercase()
}

/// Chooses the nodes by the first key, or by the tips of the table.
/// Other commands go to the first primary, which may redirect them.
fn route(
    servers: Servers<'_>,
    node: Option<&str>,
    command: Option<&Command>,
    words: &[Vec<u8>],
) -> Result<Vec<Peer>, String> {
    if let Some(address) = node {
        let peer = servers.peers.iter().find(|peer| peer.address == address);
        return Ok(vec![peer.ok_or("The console does not know this node.")?.clone()]);
    }
    let primaries: Vec<Peer> = servers.peers.iter().filter(|peer| peer.is_primary).cloned().collect();
    let request = OwnedRequest::new(words);
    let mut first_key = None;
    if let Some(command) = command.filter(|command| command.arity_fits(words.len())) {
        keys::for_each(command, &request.as_request(), |key| first_key = first_key.or(Some(key)));
    }
    // The groups of a Sentinel are independent, so no command goes to all of them.
    let is_cluster = primaries.iter().any(|peer| !peer.slots.is_empty());
    let has_tip = |tip| command.is_some_and(|command| command.tips.contains(&tip));
    Ok(match first_key {
        None if is_cluster && has_tip("request_policy:all_nodes") => servers.peers.to_vec(),
        None if is_cluster && has_tip("request_policy:all_shards") => primaries,
        None if is_cluster => {
            primaries.into_iter().min_by_key(|peer| peer.problem.is_some()).into_iter().collect()
        }
        key => vec![servers.holder(key.unwrap_or_default(), None)?.clone()],
    })
}

fn ask(
    link: &mut Link<'_>,
    command: Option<&Command>,
    words: &[Vec<u8>],
    text_bytes_max: usize,
) -> Result<Answer, Failure> {
    link.client.set_reply_bytes_max(REPLY_BYTES_MAX);
    let (mut text, is_error) = match link.call(words) {
        Ok(Value::Error(text)) if Redirection::parse(&text).is_some() => {
            return Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned()).into());
        }
        Ok(reply) => {
            let is_error = reply.is_error();
            (text_of(command.map_or("", |command| command.name), reply), is_error)
        }
        Err(error) if is_too_long(&error) => {
            (format!("The command has run, but {}. Use shoal cli to read it.", explain(&error)), true)
        }
        Err(error) => (format!("{}. {UNKNOWN_OUTCOME}", explain(&error)), true),
    };
    let is_cut = text.len() > text_bytes_max;
    text.truncate(text.floor_char_boundary(text_bytes_max));
    Ok(Answer { node: link.peer.address.clone(), text, is_error, is_cut })
}

/// Writes a reply as `shoal cli` does, but with UTF-8 as text and without secrets.
fn text_of(command: &str, mut reply: Value) -> String {
    match &mut reply {
        Value::Bulk(report) if REPORTS.contains(&command) => {
            report.retain(|byte| *byte != b'\r');
            return escape(report.trim_ascii_end(), true);
        }
        _ => secrets::redact(command, &mut reply),
    }
    let mut text = Vec::new();
    quote_strings(&mut reply);
    replies::write(&reply, "", &mut text);
    String::from_utf8_lossy(text.trim_ascii_end()).into_owned()
}

/// Turns each string into a status line, which [`replies::write`] leaves as it is.
/// The console uses only RESP2.
fn quote_strings(reply: &mut Value) {
    match reply {
        Value::Bulk(bytes) => *reply = Value::Simple(quoted(bytes).into_bytes()),
        Value::Array(elements) => elements.iter_mut().for_each(quote_strings),
        _ => {}
    }
}
