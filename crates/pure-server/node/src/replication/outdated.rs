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
use shoal_change_log::has_negative_increment;
use shoal_cluster::ClusterView;
use shoal_cluster::view::NodeFacts;
use shoal_config::Config;
use shoal_formats::dump_payload::{features_of, module_of};
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::modules::Family;
use shoal_protocol::{Command, CommandId, ErrorReply, Features, Outcome, Request};
use shoal_replication::quorum::Member;

/// The nodes of older releases that this node knows.
#[derive(Debug, Default)]
pub(crate) struct Outdated {
    /// The members of a durable shard, each with the features that it lacks.
    members: Vec<(Member, Features)>,
    /// The name of one node in this shard that lacks the types of Redis 8.12.
    before_redis_8_12: Option<String>,
    /// The same in any shard.
    before_redis_8_12_in_cluster: Option<String>,
    /// The name of one node in this shard that lacks the modules.
    before_modules: Option<String>,
    /// The same in any shard.
    before_modules_in_cluster: Option<String>,
}

impl Outdated {
    /// Whether the checks refuse nothing.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.before_modules_in_cluster.is_none() && self.before_redis_8_12_in_cluster.is_none()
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
            (&self.before_modules_in_cluster, Features::SEARCH)
        } else {
            (&self.before_modules, Features::MODULES)
        };
        if let Some(node) = node
            && !base.keys().features().has(present)
            && let Some(feature) = family_of(command, request)
        {
            return Err(refusal(node, &Family::titles(feature)));
        }
        // An older node that coordinates a command across shards would lose such data on their way.
        let older = if base.config().cluster_forwarding {
            &self.before_redis_8_12_in_cluster
        } else {
            &self.before_redis_8_12
        };
        if let Some(node) = older
            && let Some(data) = data_of_redis_8_12(base.config(), command, request)
            && !base.keys().features().has(Features::REDIS_8_12)
        {
            return Err(refusal(node, data));
        }
        if let Some(node) = &self.before_redis_8_12_in_cluster
            && command.has(Properties::INDEXED)
            && has_sq8(request)
        {
            return Err(refusal(node, "an index with SQ8"));
        }
        Ok(())
    }

    /// Refuses to give a payload of DUMP to a transaction across shards, if an older node cannot hold it.
    /// That node may be the coordinator, which would delete the source of a RENAME without storing the value.
    pub fn check_transfer(&self, payload: &[u8]) -> Outcome {
        match &self.before_redis_8_12_in_cluster {
            Some(node) if features_of(payload).has(Features::REDIS_8_12) => Err(refusal(node, "this value")),
            _ => Ok(()),
        }
    }

    /// Refuses to share a user that has a role. An older node would disable that user.
    pub fn check_roles(&self) -> Outcome {
        self.before_redis_8_12_in_cluster.as_ref().map_or(Ok(()), |node| Err(refusal(node, "roles")))
    }

    /// Refuses to make this shard the destination of `shoal copy`.
    /// An older node would forget that after a failover.
    pub fn check_copy(&self) -> Outcome {
        self.before_modules.as_ref().map_or(Ok(()), |node| Err(refusal(node, "the state of a copy")))
    }

    /// Collects the evidence again. Call it before the next request, when a node has shown its release.
    pub(super) fn review(&mut self, base: &Base, primary: &Primary, quorum: &Quorum) {
        let reports = quorum.reports();
        // A replica gets no reports, so it would miss the upgrade of a member.
        self.members.retain(|(member, _)| {
            !base.is_replica()
                && quorum.has_member(member.name.as_bytes())
                && !reports.iter().any(|report| report.id == member.id || report.name == member.name)
        });
        for report in reports {
            let lacking = Features::missing_in_release(report.has_modules, report.has_redis_8_12);
            if !lacking.is_empty() {
                self.members.push((Member { id: report.id, name: report.name.clone() }, lacking));
            }
        }
        let view = base.view();
        let in_shard = |feature: Features| {
            let member = || self.members.iter().find(|(_, lacking)| lacking.has(feature));
            view.and_then(|view| find_node(view, |node| node.lacking.has(feature) && is_in_shard(view, node)))
                .or_else(|| primary.replicas.outdated(base, feature))
                .or_else(|| member().map(|(member, _)| member.name.clone()))
        };
        let in_cluster = |feature: Features| {
            in_shard(feature).or_else(|| find_node(view?, |node| node.lacking.has(feature)))
        };
        self.before_modules = in_shard(Features::MODULES);
        self.before_modules_in_cluster = in_cluster(Features::MODULES);
        self.before_redis_8_12 = in_shard(Features::REDIS_8_12);
        self.before_redis_8_12_in_cluster = in_cluster(Features::REDIS_8_12);
    }
}

/// The family whose data a write can store.
fn family_of(command: &Command, request: &Request<'_>) -> Option<Features> {
    if matches!(command.id, CommandId::Restore | CommandId::RestoreAsking) {
        Some(module_of(request.argument(3))?.value_type()?.feature)
    } else {
        command.family.map(|family| family.feature)
    }
}

/// The data with [`Features::REDIS_8_12`] that a write can create, for a message.
fn data_of_redis_8_12(config: &Config, command: &Command, request: &Request<'_>) -> Option<&'static str> {
    use CommandId as Id;
    let has_other_cells = || {
        let is_option = |index: &usize| request.argument(*index).eq_ignore_ascii_case(b"CELL_SIZE");
        (4..request.len()).find(is_option).is_some_and(|index| request.argument(index + 1) != b"4")
    };
    Some(match command.id {
        Id::Saddex | Id::Sexpire | Id::Spexpire | Id::Sexpireat | Id::Spexpireat => {
            "expiring members of sets"
        }
        Id::Bitconvert | Id::Bitroarop => "compressed bitmaps",
        Id::Setbit | Id::Bitfield | Id::Bitop if config.bitmap_default_roaring => "compressed bitmaps",
        Id::BlessSet => "the protection of BLESS",
        Id::CmsInitbydim | Id::CmsInitbyprob if has_other_cells() => "sketches with this cell size",
        Id::CmsIncrby if has_negative_increment(request) => "negative increments of sketches",
        Id::Restore | Id::RestoreAsking if features_of(request.argument(3)).has(Features::REDIS_8_12) => {
            "this value"
        }
        _ => return None,
    })
}

fn has_sq8(request: &Request<'_>) -> bool {
    let mut pairs = request.iter().zip(request.iter().skip(1));
    pairs.any(|(name, value)| name.eq_ignore_ascii_case(b"COMPRESSION") && value.eq_ignore_ascii_case(b"SQ8"))
}

fn find_node(view: &ClusterView, is_wanted: impl Fn(&NodeFacts) -> bool) -> Option<String> {
    let node = view.nodes.iter().find(|node| is_wanted(node))?;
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
