//! The requests that the other nodes get for a command whose row has the targets `nodes`.
//! `surveys.rs` carries the questions.

use super::older_nodes::all_keep_order;
use super::peers::ClusterPeer;
use crate::requests::encoded;
use crate::surroundings::Base;
use shoal_cluster::messages::Publication;
use shoal_protocol::encoded::error;
use shoal_protocol::join::{
    Join, JoinKind, Joined, PartErrors, Targets, is_not_busy, reads_short_databases, with_short_databases,
    without_databases,
};
use shoal_protocol::{Command, CommandId, Request};
use shoal_server_core::Handle;
use shoal_server_core::info::is_wanted;

/// A request for all other nodes, and the rule that joins their answers.
pub struct Question {
    name: &'static str,
    kind: JoinKind,
    request: Vec<u8>,
    /// The message of DELIVER. A node that does not take that request gets it on the bus.
    pub(super) publication: Option<Publication>,
    /// The client has asked for INFO, and gets fewer fields for each database.
    has_short_databases: bool,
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
}

impl Question {
    /// Returns `None` if the reply of this node is enough.
    pub fn of(
        base: &(impl Base + ?Sized),
        client: Handle,
        command: &Command,
        request: &Request<'_>,
    ) -> Option<Self> {
        let kind = match command.targets {
            Targets::Nodes(kind) => kind,
            // EVALSHA finds a script at any node.
            _ if command.id == CommandId::ScriptExists => JoinKind::Highest,
            _ if matches!(command.id, CommandId::ClientPause | CommandId::ClientUnpause) => JoinKind::Status,
            _ => return None,
        };
        let words = Vec::from_iter(request.iter());
        let request = match command.id {
            CommandId::Publish if all_keep_order(base) => {
                return Some(Self::of_message(request.argument(1), request.argument(2)));
            }
            CommandId::Publish => encoded(&[&b"PUBSUB"[..], b"CHANNELS", request.argument(1), b"RECEIVERS"]),
            CommandId::PubsubNumpat => encoded(&["PUBSUB", "CHANNELS", "*", "PATTERNS"]),
            CommandId::Info if !is_wanted(&words[1..], "keyspace", true) => return None,
            CommandId::Info => encoded(&["INFO", "keyspace"]),
            CommandId::ClientList if words.iter().any(|word| word.eq_ignore_ascii_case(b"id")) => {
                return None;
            }
            CommandId::ConfigSet if base.config().shares_settings() => return None,
            _ => encoded(&words),
        };
        let has_short_databases = kind == JoinKind::Keyspace
            && base.session(client).is_some_and(|session| reads_short_databases(&session.name));
        Some(Self { name: command.name, kind, request, publication: None, has_short_databases })
    }

    pub(super) fn of_message(channel: &[u8], message: &[u8]) -> Self {
        let publication = Some(Publication { channel: channel.into(), message: message.into() });
        Self {
            name: "publish",
            kind: JoinKind::Sum,
            request: encoded(&[b"DELIVER", channel, message]),
            publication,
            has_short_databases: false,
        }
    }

    pub(super) fn request(&self) -> &[u8] {
        &self.request
    }

    /// Whether the reply of this node ends the command.
    pub(super) fn is_answered_by(&self, own: &[u8]) -> bool {
        if self.kind == JoinKind::Kill { !is_not_busy(own) } else { own.starts_with(b"-") }
    }

    /// Whether a node is asked. This node answers through its ordinary port only for its patterns, because
    /// PUBSUB NUMPAT does not name them.
    pub(super) fn concerns(&self, member: &ClusterPeer) -> bool {
        match self.kind {
            JoinKind::UnionSize => true,
            JoinKind::Keyspace => member.has_slots && !member.is_myself,
            _ => !member.is_myself,
        }
    }

    /// The reply for the client.
    pub(super) fn join(&self, answers: &Answers) -> Vec<u8> {
        let mut join = Join::of_whole(self.kind, 1 + answers.others.len(), PartErrors::Hidden);
        let mut joined = if answers.is_replica && self.kind == JoinKind::Keyspace {
            join.add(0, &without_databases(&answers.own))
        } else {
            join.add(0, &answers.own)
        };
        for (member, answer) in &answers.others {
            joined = match answer.as_deref() {
                Some(reply) if !reply.starts_with(b"-") || self.kind == JoinKind::Kill => {
                    join.add(member.key.0 + 1, reply)
                }
                refusal => join.fail(&self.unconfirmed(member, refusal)),
            };
        }
        let reply = joined.map(Joined::into_reply).unwrap_or_default();
        if self.has_short_databases { with_short_databases(&reply) } else { reply }
    }

    /// The error for a command that changes each node, such as CONFIG SET without shared settings.
    fn unconfirmed(&self, member: &ClusterPeer, refusal: Option<&[u8]>) -> Vec<u8> {
        let reason = refusal.map_or("no answer".into(), |reply| String::from_utf8_lossy(&reply[1..]));
        let advice = if self.name.starts_with("config") { ", or use cluster-shared-settings" } else { "" };
        error(&format!(
            "{} has changed only some nodes. {} has not confirmed it ({}). Repeat the command{advice}",
            self.name.replace('|', " ").to_uppercase(),
            member.address,
            reason.replace(['\r', '\n'], "")
        ))
    }
}
