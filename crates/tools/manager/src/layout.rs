//! Collects the nodes of a [`Layout`] for the planner.
//! A node is first [`listed`] by another one, and then [`answered`].

use crate::client::{Cluster, LinkedNode};
use crate::node::Node;
use crate::timeouts::now_ms;
use shoal_client::{Address, ClientError, Refusal, answers_with_tls, answers_without_tls};
use shoal_planner::facts::{Facts, zones_in};
use shoal_planner::replies::Replies;
use shoal_planner::{Layout, Location, Observation, Probed, Silence, SilenceKind, Standing};
use shoal_protocol::ErrorCode;
use shoal_protocol::error_code::without_arguments;
use std::collections::BTreeMap;
use std::io::ErrorKind;

/// Converts a line of CLUSTER NODES to a node that was not asked yet. `zones` is the result of [`zones_in`].
pub fn listed(line: &Node, zones: &BTreeMap<String, String>) -> shoal_planner::Node {
    let mut node = shoal_planner::Node::of_line(line, None);
    node.progress.stays_replica = line.has_flag("nofailover");
    node.location.zone = zones.get(&line.id).cloned().unwrap_or_default();
    node
}

/// Adds the facts of a node, or the reason why it gave none. Without facts, the node keeps its listed zone.
pub fn answered(node: shoal_planner::Node, answer: Option<Result<Facts, Silence>>) -> shoal_planner::Node {
    let observed = Observation { answer: answer.map(|answer| answer.map(Box::new)), ..node.observed };
    let mut asked = shoal_planner::Node::observe(&node.id, &node.address, observed);
    if asked.facts().is_none() {
        asked.location.zone = node.location.zone;
    }
    shoal_planner::Node { role: node.role, slots: node.slots, progress: node.progress, ..asked }
}

/// Describes a failed request for the planner. A caller that can name its time limit uses
/// [`Silence::timeout`] instead when that limit has passed.
pub fn silence_of(error: &ClientError) -> Silence {
    let kind = match (error, error.tls_refusal()) {
        (_, Some(Refusal::Untrusted)) => SilenceKind::Untrusted,
        (_, Some(Refusal::WrongName)) => SilenceKind::WrongName,
        (_, Some(Refusal::Outdated)) => SilenceKind::Outdated,
        (_, Some(Refusal::OwnCertificate | Refusal::CertificateRequired)) => SilenceKind::OwnCertificate,
        _ if error.is_unknown_host() => SilenceKind::UnknownHost,
        _ if error.is_timeout() => return Silence::new(SilenceKind::Timeout, "Timeout"),
        (ClientError::Io(error), _) => match error.kind() {
            ErrorKind::ConnectionRefused => SilenceKind::ConnectionRefused,
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => SilenceKind::NoRoute,
            _ => SilenceKind::Other,
        },
        (ClientError::Protocol(_), _) => SilenceKind::OtherProgram,
        (ClientError::Refused(text), _) => return Silence::of_reply(without_arguments(text)),
        _ => SilenceKind::Other,
    };
    Silence::new(kind, error.to_string())
}

/// Replaces a silence without a known cause, if a trial shows that only one side uses TLS.
pub fn check_tls(address: &Address, uses_tls: bool, silence: Silence) -> Silence {
    match silence.kind {
        SilenceKind::Other | SilenceKind::OtherProgram if !uses_tls && answers_with_tls(address) => {
            Silence::new(SilenceKind::NeedsTls, "That port uses TLS")
        }
        SilenceKind::Other | SilenceKind::Timeout if uses_tls && answers_without_tls(address) => {
            Silence::new(SilenceKind::LacksTls, "That port does not use TLS")
        }
        _ => silence,
    }
}

/// Keeps the refusal of one question as an unknown fact, if the connection can take further questions.
///
/// # Errors
/// The connection has failed, or the node closes it because it is full.
pub fn probed(answer: Result<String, Silence>) -> Result<Probed<String>, Silence> {
    match answer {
        Err(error) if !matches!(error.kind, SilenceKind::Reply(code) if code != ErrorCode::TooManyClients) => {
            Err(error)
        }
        answer => Ok(answer.into()),
    }
}

/// Asks a cluster node for all that a verdict needs. Also returns the nodes that it knows.
/// `ask` sends one command.
///
/// # Errors
/// The node does not answer INFO, or its connection ends.
pub fn examine(
    mut ask: impl FnMut(&[&str]) -> Result<String, Silence>,
) -> Result<(Facts, Vec<Node>), Silence> {
    let asked_ms = now_ms();
    let info = ask(&["INFO"])?;
    let answered_ms = now_ms();
    let cluster_info = probed(ask(&["CLUSTER", "INFO"]))?;
    let cluster_nodes = probed(ask(&["CLUSTER", "NODES"]))?;
    let (mut facts, nodes) = Replies { info, cluster_info, cluster_nodes }.read();
    facts.note_times(asked_ms, answered_ms);
    Ok((facts, nodes))
}

/// Adds the facts that only a verdict needs to the result of [`collect`].
pub(crate) fn complete(cluster: &mut Cluster, layout: &mut Layout) {
    let facts_of = |member: &mut LinkedNode| {
        let ask = |words: &[&str]| {
            let reply = member.call(words).map_err(|error| error.silence())?;
            Ok(reply.as_text().unwrap_or_default().into())
        };
        examine(ask).ok().map(|(facts, _)| facts)
    };
    for (member, node) in cluster.members.iter_mut().zip(&mut layout.nodes) {
        if let Some(facts) = facts_of(member) {
            node.observed = Observation::of(Ok(facts));
        }
    }
    for member in &mut cluster.failed_members {
        let node = layout.nodes.iter_mut().find(|node| node.id == member.node.id);
        if let Some((node, facts)) = node.zip(facts_of(member)) {
            node.observed = Observation { standing: Standing::Failed, ..Observation::of(Ok(facts)) };
        }
    }
}

/// Asks all members. They come first in the layout, with their indexes.
pub(crate) fn collect(cluster: &mut Cluster) -> Layout {
    let mut nodes: Vec<_> = cluster.members.iter_mut().map(observe).collect();
    let has_zones = nodes.iter().any(|node| !node.location.zone.is_empty());
    let zones = if has_zones && !cluster.unreachable.is_empty() { zones(cluster) } else { BTreeMap::new() };
    for absent in cluster.unreachable.iter().filter(|node| !node.has_flag("handshake")) {
        let known = cluster.silences.get(&absent.id).cloned();
        let silence = known.unwrap_or_else(|| Silence::new(SilenceKind::Other, "it cannot be reached"));
        nodes.push(convert(listed(absent, &zones), Err(silence)));
    }
    Layout { nodes, ..Layout::default() }
}

pub(crate) fn observe(member: &mut LinkedNode) -> shoal_planner::Node {
    let info = member.call(&["INFO"]).map_err(|error| error.silence());
    let answer = info.map(|info| Facts::read(&info.as_text().unwrap_or_default(), ""));
    let mut node = convert(listed(&member.node, &BTreeMap::new()), answer);
    // The user may know this machine by another name than the other nodes do.
    if !member.announced_host.is_empty() {
        node.location = Location::new(&node.location.zone, &member.announced_host);
    }
    node
}

/// The manager judges a node only by its own connection.
/// The check has its own words for the flags of failure.
pub(crate) fn convert(mut node: shoal_planner::Node, answer: Result<Facts, Silence>) -> shoal_planner::Node {
    node.observed.is_connected &= node.observed.standing == Standing::Trusted;
    node.observed.standing = Standing::Trusted;
    answered(node, Some(answer))
}

fn zones(cluster: &mut Cluster) -> BTreeMap<String, String> {
    let shards = cluster.members.first_mut().and_then(|first| first.call(&["CLUSTER", "SHARDS"]).ok());
    shards.as_ref().map(zones_in).unwrap_or_default()
}
