//! The commands whose replies describe the whole cluster: what the other nodes are asked, and how their
//! answers are joined. `surveys.rs` carries the questions.

use super::peers::ClusterPeer;
use crate::change_log::encoded;
use shoal_config::Config;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Command, CommandId, Request};
use shoal_server_core::LINK_NAME;
use shoal_server_core::info::is_wanted;
use shoal_upstream::replies::{bulk, elements, error};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

const NOT_BUSY: &[u8] = b"-NOTBUSY ";
const KEYSPACE_TITLE: &str = "# Keyspace\r\n";
/// The fields of a database in INFO.
const DATABASE_FIELDS: [&str; 5] = ["keys", "expires", "avg_ttl", "subexpiry", "keys_with_volatile_items"];
/// The id of another node's client has the number of that node above this many bits. So CLIENT KILL ID cannot
/// hit a wrong client here. The ids stay exact in a double.
const CLIENT_ID_BITS: u32 = 37;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Receivers,
    Channels,
    Subscribers,
    Patterns,
    Keyspace,
    Clients,
    Directives,
    Kill,
}

pub(crate) struct Question {
    subject: Subject,
    request: Vec<u8>,
}

/// The encoded replies of all nodes.
pub(super) struct Answers {
    own: Vec<u8>,
    is_replica: bool,
    /// `None` if a node has not answered.
    pub others: Vec<(ClusterPeer, Option<Vec<u8>>)>,
}

impl Answers {
    pub fn new(own: &[u8], is_replica: bool) -> Self {
        Self { own: own.to_vec(), is_replica, others: Vec::new() }
    }

    fn of_others(&self) -> impl Iterator<Item = &[u8]> {
        self.others.iter().filter_map(|(_, answer)| answer.as_deref())
    }

    fn all(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.own[..]).chain(self.of_others())
    }

    /// The different elements of all lists.
    fn union(&self) -> BTreeSet<&[u8]> {
        self.all().filter_map(elements).flatten().collect()
    }
}

impl Question {
    /// Returns `None` if the reply of this node is enough.
    pub fn of(config: &Config, command: &Command, request: &Request<'_>) -> Option<Self> {
        let subject = match command.id {
            CommandId::Publish => Subject::Receivers,
            CommandId::PubsubChannels => Subject::Channels,
            CommandId::PubsubNumsub => Subject::Subscribers,
            CommandId::PubsubNumpat => Subject::Patterns,
            CommandId::Info if is_wanted(&Vec::from_iter(request.iter().skip(1)), "keyspace", true) => {
                Subject::Keyspace
            }
            CommandId::ClientList if !request.iter().any(|word| word.eq_ignore_ascii_case(b"id")) => {
                Subject::Clients
            }
            CommandId::ConfigSet if !config.shares_settings() => Subject::Directives,
            CommandId::ScriptKill | CommandId::FunctionKill => Subject::Kill,
            _ => return None,
        };
        let request = match subject {
            Subject::Receivers => encoded(&[&b"PUBSUB"[..], b"CHANNELS", request.argument(1), b"RECEIVERS"]),
            Subject::Patterns => encoded(&["PUBSUB", "CHANNELS", "*", "PATTERNS"]),
            Subject::Keyspace => encoded(&["INFO", "keyspace"]),
            _ => encoded(&Vec::from_iter(request.iter())),
        };
        Some(Self { subject, request })
    }

    pub(super) fn request(&self) -> &[u8] {
        &self.request
    }

    /// Whether the reply of this node ends the command.
    pub(super) fn is_answered_by(&self, own: &[u8]) -> bool {
        if self.subject == Subject::Kill { !own.starts_with(NOT_BUSY) } else { own.starts_with(b"-") }
    }

    /// Whether a node is asked. This node answers through its ordinary port only for its patterns, because
    /// PUBSUB NUMPAT does not name them.
    pub(super) fn concerns(&self, member: &ClusterPeer) -> bool {
        match self.subject {
            Subject::Patterns => true,
            Subject::Keyspace => member.has_slots && !member.is_myself,
            _ => !member.is_myself,
        }
    }

    /// The reply for the client.
    pub(super) fn join(&self, answers: &Answers) -> Vec<u8> {
        match self.subject {
            Subject::Receivers => integer_reply(sum(answers.all())),
            Subject::Channels => array_reply(answers.union().into_iter().map(<[u8]>::to_vec).collect()),
            Subject::Subscribers => join_counts(answers),
            Subject::Patterns => {
                let count = i64::try_from(answers.union().len()).unwrap_or(i64::MAX);
                integer_reply(count.max(sum([&answers.own[..]])))
            }
            Subject::Keyspace => with_text(&answers.own, |text| join_keyspace(text, answers)),
            Subject::Clients => with_text(&answers.own, |text| join_clients(text, answers)),
            Subject::Directives => join_confirmations(answers),
            Subject::Kill => {
                let rank = |reply: &&[u8]| (reply.starts_with(NOT_BUSY), reply.starts_with(b"-"));
                answers.all().min_by_key(rank).unwrap_or_default().to_vec()
            }
        }
    }
}

/// The sum of the replies that are integers.
fn sum<'a>(replies: impl IntoIterator<Item = &'a [u8]>) -> i64 {
    let integer = |reply: &[u8]| parse_i64(reply.strip_prefix(b":")?.trim_ascii_end());
    replies.into_iter().filter_map(integer).fold(0, i64::saturating_add)
}

fn integer_reply(number: i64) -> Vec<u8> {
    format!(":{number}\r\n").into_bytes()
}

fn array_reply(elements: Vec<Vec<u8>>) -> Vec<u8> {
    let mut reply = format!("*{}\r\n", elements.len()).into_bytes();
    reply.extend(elements.into_iter().flatten());
    reply
}

/// Joins lists in which each name is followed by a number.
fn join_counts(answers: &Answers) -> Vec<u8> {
    let lists: Vec<Vec<&[u8]>> = answers.all().filter_map(elements).collect();
    let joined = |(place, own): (usize, &&[u8])| {
        let numbers = lists.iter().filter_map(|list| list.get(place).copied());
        if place % 2 == 0 { own.to_vec() } else { integer_reply(sum(numbers)) }
    };
    array_reply(lists.first().into_iter().flatten().enumerate().map(joined).collect())
}

/// Replaces the text of a bulk string or of a verbatim string.
fn with_text(reply: &[u8], change: impl FnOnce(&str) -> String) -> Vec<u8> {
    let reply = String::from_utf8_lossy(reply);
    let content = reply.split_once("\r\n").and_then(|(_, rest)| rest.strip_suffix("\r\n"));
    let (kind, format) = if reply.starts_with('=') { ('=', "txt:") } else { ('$', "") };
    let text = change(content.and_then(|content| content.strip_prefix(format)).unwrap_or_default());
    format!("{kind}{}\r\n{format}{text}\r\n", format.len() + text.len()).into_bytes()
}

/// Replaces the section Keyspace of INFO with the sums of all primaries.
fn join_keyspace(info: &str, answers: &Answers) -> String {
    let Some((before, rest)) = info.split_once(KEYSPACE_TITLE) else { return info.to_owned() };
    let (own, after) = rest.split_at(rest.find("\r\n# ").unwrap_or(rest.len()));
    let others: Vec<_> = answers.of_others().filter_map(bulk).map(String::from_utf8_lossy).collect();
    let sections = others.iter().map(AsRef::as_ref).chain((!answers.is_replica).then_some(own));
    let mut databases: BTreeMap<u32, [u128; DATABASE_FIELDS.len()]> = BTreeMap::new();
    for (index, numbers) in sections.flat_map(str::lines).filter_map(read_database) {
        let sums = databases.entry(index).or_default();
        sums.iter_mut().zip(numbers).for_each(|(sum, number)| *sum = sum.saturating_add(number));
    }
    let mut text = [before, KEYSPACE_TITLE].concat();
    for (index, [keys, expires, total_ttl, subexpiry, volatile]) in databases {
        let numbers = [keys, expires, total_ttl / expires.max(1), subexpiry, volatile];
        let fields = DATABASE_FIELDS.iter().zip(numbers).map(|(name, number)| format!("{name}={number}"));
        let _ = write!(text, "db{index}:{}\r\n", Vec::from_iter(fields).join(","));
    }
    if others.len() < answers.others.len() {
        let _ = write!(text, "uncounted_shards:{}\r\n", answers.others.len() - others.len());
    }
    text + after
}

/// Returns the index and the [`DATABASE_FIELDS`] of a line. The time to live is that of all keys together.
fn read_database(line: &str) -> Option<(u32, [u128; DATABASE_FIELDS.len()])> {
    let (index, fields) = line.strip_prefix("db")?.split_once(':')?;
    let number = |name: &str| {
        let value = fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        u128::from(value.and_then(|value| value.parse::<u64>().ok()).unwrap_or(0))
    };
    let [keys, expires, average_ttl, subexpiry, volatile] = DATABASE_FIELDS.map(number);
    Some((index.parse().ok()?, [keys, expires, average_ttl * expires, subexpiry, volatile]))
}

/// Adds the clients of the other nodes to those of CLIENT LIST. Links between nodes are not clients.
fn join_clients(own: &str, answers: &Answers) -> String {
    let is_link = |field: &str| match field.split_once('=') {
        Some(("name", name)) => name.starts_with(LINK_NAME),
        Some(("flags", flags)) => flags.contains(['M', 'S']),
        _ => false,
    };
    let mut text = own.to_owned();
    for (member, answer) in &answers.others {
        let list = String::from_utf8_lossy(answer.as_deref().and_then(bulk).unwrap_or_default());
        for line in list.lines().filter(|line| !line.split(' ').any(is_link)) {
            let Some((id, rest)) = line.strip_prefix("id=").and_then(|line| line.split_once(' ')) else {
                continue;
            };
            let id = id.parse::<u64>().unwrap_or(0) | (u64::from(member.key.0) + 1) << CLIENT_ID_BITS;
            let _ = writeln!(text, "id={id} {rest}");
        }
    }
    text
}

/// The reply to CONFIG SET without shared settings.
fn join_confirmations(answers: &Answers) -> Vec<u8> {
    let is_missing = |answer: &Option<Vec<u8>>| answer.as_ref().is_none_or(|reply| reply.starts_with(b"-"));
    let Some((member, answer)) = answers.others.iter().find(|(_, answer)| is_missing(answer)) else {
        return answers.own.clone();
    };
    let reason = answer.as_ref().map_or("no answer".into(), |reply| String::from_utf8_lossy(&reply[1..]));
    error(&format!(
        "CONFIG SET has changed only some nodes. {} has not confirmed it ({}). Repeat the command, or use \
         cluster-shared-settings",
        member.address,
        reason.replace(['\r', '\n'], "")
    ))
}
