//! Keeps new kinds of data out of a shard while one of its nodes runs an older release of Shoal.
//!
//! Such a node could neither follow the stream nor load a snapshot.
//! A durable shard would lose its majority, and any other shard would fail over to old data.
//!
//! | evidence | counts until |
//! |---|---|
//! | the version on the cluster bus | the node is upgraded, forgotten, or leaves the shard |
//! | the report of a member | the node is upgraded, or is neither connected nor a member of this primary |
//! | the capabilities of a replica | its connection ends |

use super::{Primary, Quorum};
use crate::base::Base;
use shoal_cluster::ClusterView;
use shoal_cluster::view::NodeFacts;
use shoal_formats::dump_payload::module_of;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::modules::Family;
use shoal_protocol::{Command, CommandId, ErrorReply, Features, Outcome, Request};
use shoal_replication::quorum::Member;

/// The nodes of older releases that this node knows.
#[derive(Debug, Default)]
pub(crate) struct Outdated {
    members: Vec<Member>,
    /// The name of one such node in this shard.
    in_shard: Option<String>,
    /// The name of one such node in any shard.
    in_cluster: Option<String>,
}

impl Outdated {
    /// Whether the checks refuse nothing.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.in_cluster.is_none()
    }

    /// Refuses a request that could store a type or an index that another node cannot hold.
    ///
    /// Data that have such a type already exclude the older nodes.
    /// So a late old replica stops no write of its shard.
    #[inline]
    pub fn check(&self, base: &Base, command: &Command, request: &Request<'_>) -> Outcome {
        if self.is_empty() || !command.flags.contains(Flags::WRITE) || base.is_replica() {
            return Ok(());
        }
        // Each shard has all indexes.
        let (node, present) = if command.has(Properties::INDEXED) || command.id == CommandId::FtShardChange {
            (&self.in_cluster, Features::SEARCH)
        } else {
            (&self.in_shard, Features::MODULES)
        };
        if let Some(node) = node
            && !base.keys().features().has(present)
            && let Some(feature) = needs(command, request)
        {
            return Err(refusal(node, &Family::titles(feature)));
        }
        Ok(())
    }

    /// Refuses to make this shard the destination of `shoal copy`.
    /// An older node would forget that after a failover.
    pub fn check_copy(&self) -> Outcome {
        self.in_shard.as_ref().map_or(Ok(()), |node| Err(refusal(node, "the state of a copy")))
    }

    /// Collects the evidence again. Call it before the next request, when a node has shown its release.
    pub(super) fn review(&mut self, base: &Base, primary: &Primary, quorum: &Quorum) {
        let reports = quorum.reports();
        // A replica gets no reports, so it would miss the upgrade of a member.
        self.members.retain(|member| {
            !base.is_replica()
                && quorum.has_member(member.name.as_bytes())
                && !reports.iter().any(|report| report.id == member.id || report.name == member.name)
        });
        let reporting = reports.iter().filter(|report| !report.has_modules);
        self.members.extend(reporting.map(|report| Member { id: report.id, name: report.name.clone() }));
        let view = base.view();
        self.in_shard = view
            .and_then(|view| find_node(view, |node| is_in_shard(view, node)))
            .or_else(|| primary.replicas.outdated(base))
            .or_else(|| self.members.first().map(|member| member.name.clone()));
        self.in_cluster = self.in_shard.clone().or_else(|| find_node(view?, |_| true));
    }
}

/// The family whose data a write can store.
fn needs(command: &Command, request: &Request<'_>) -> Option<Features> {
    if matches!(command.id, CommandId::Restore | CommandId::RestoreAsking) {
        Some(module_of(request.argument(3))?.value_type()?.feature)
    } else {
        command.family.map(|family| family.feature)
    }
}

fn find_node(view: &ClusterView, is_wanted: impl Fn(&NodeFacts) -> bool) -> Option<String> {
    let node = view.nodes.iter().find(|node| node.is_outdated && is_wanted(node))?;
    Some(format!("{}:{}", node.host, node.port))
}

/// A former primary returns as a replica.
fn is_in_shard(view: &ClusterView, node: &NodeFacts) -> bool {
    node.primary == Some(view.myself) || view.my_facts().is_some_and(|own| own.shard_id == node.shard_id)
}

fn refusal(node: &str, data: &str) -> ErrorReply {
    ErrorReply::from(format!(
        "ERR Node {node} runs an older release of Shoal, which cannot hold {data}. Upgrade or remove that node first."
    ))
}
