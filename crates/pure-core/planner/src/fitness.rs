//! The one rule that decides whether a node is fit to lead its shard.
//!
//! An unfit replica is not promoted to spread the primaries, and comes last in a failover. A *faulty* one
//! does not even count as a copy of the data, so a spare replaces it. A primary that is faulty or slow hands
//! over to a fit replica.

use crate::layout::Node;
use std::fmt;

/// A sync that takes less is never slow.
pub const SLOW_SYNC_MS: u64 = 100;
/// A disk is slow if most members of the shard sync this many times faster.
const SLOW_FACTOR: u64 = 4;
/// A successor of a cache may have to evict this part of the keys.
const EVICTED_SHARE: u64 = 10;

/// The facts about a node that its fitness depends on, as the node itself reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    pub level: Level,
    /// The node can write its files.
    pub has_disk: bool,
    /// The node is an empty replica that has not reached its primary for a long time, or has been one.
    pub is_cut_off: bool,
    /// The level and the state of the disk are older than `cluster-replace-after`.
    /// So they are not a part of a short change.
    pub is_steady: bool,
    /// Protected mode refuses the clients of other machines.
    pub is_protected: bool,
    /// Clients get the host name of the node, and DNS may still have its address from before its
    /// start.
    pub has_new_name: bool,
    /// The most memory that the node may use for data. 0 means no limit.
    pub limit_bytes: u64,
    /// The memory that a successor needs for the data of this node.
    pub needed_bytes: u64,
    /// The node has `value-compression`. A successor without it also needs the memory that it has saved.
    pub compresses: bool,
    pub saved_bytes: u64,
    /// The data that are in the disk tier or could move there, and the most that the tier of this node can
    /// hold. A successor needs memory for the part that its tier cannot hold.
    pub cold_bytes: u64,
    pub tier_bytes: u64,
    /// The number of databases. 0 means that it is not known.
    pub databases: u64,
    /// The number that a successor needs for the keys of this node.
    pub needed_databases: u64,
    /// A short digest of the users and their passwords. 0 means that it is not known.
    pub logins: u16,
    /// The shortest of the recent syncs, for which writes have waited. 0 means that none was measured.
    pub sync_ms: u64,
}

/// The values of `durability`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Async,
    Replicated,
    Disk,
}

/// Whether the other members can connect to the port for clients of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// It can, or it does not try.
    #[default]
    Open,
    Untried,
    Closed,
}

/// The reasons why a node should not lead, from the gravest to the mildest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unfitness {
    NotDurable,
    CutOff,
    NoDisk,
    TooSmall,
    FewDatabases,
    Protected,
    Unreachable,
    OtherLogins,
    Slow,
    /// The node has failed or was promoted several times, a short time ago.
    Unstable,
    Untried,
    NewName,
}

/// Judges a node as a member of a shard. `members` are its running nodes, and the primary is the first.
pub fn unfitness<'a>(node: &Node, members: impl Iterator<Item = &'a Node> + Clone) -> Option<Unfitness> {
    let by_condition = || {
        let own = node.progress.condition?;
        let primary = members.clone().next()?.progress.condition;
        let conditions = || members.clone().filter_map(|member| member.progress.condition);
        let is_most = |count: usize| 2 * count > members.clone().count();
        let is_weaker = primary.is_some_and(|primary| own.level < primary.level)
            || is_most(conditions().filter(|other| own.level < other.level).count());
        let needed_bytes = |primary: Condition| {
            let further_bytes =
                primary.cold_bytes.saturating_add(if own.compresses { 0 } else { primary.saved_bytes });
            primary.needed_bytes.saturating_add(further_bytes.saturating_sub(own.tier_bytes))
        };
        let is_small =
            own.limit_bytes > 0 && primary.is_some_and(|primary| own.limit_bytes < needed_bytes(primary));
        let faster = conditions().filter(|other| (1..=own.sync_ms / SLOW_FACTOR).contains(&other.sync_ms));
        let is_usual = |logins: &u16| is_most(conditions().filter(|other| other.logins == *logins).count());
        let usual_logins =
            conditions().map(|other| other.logins).find(is_usual).or(primary.map(|primary| primary.logins));
        let faults = [
            (is_weaker, Unfitness::NotDurable),
            (own.is_cut_off, Unfitness::CutOff),
            (!own.has_disk, Unfitness::NoDisk),
            (is_small, Unfitness::TooSmall),
            (
                primary.is_some_and(|primary| (1..primary.needed_databases).contains(&own.databases))
                    || is_most(
                        conditions().filter(|other| (1..other.databases).contains(&own.databases)).count(),
                    ),
                Unfitness::FewDatabases,
            ),
            (
                own.is_protected && is_most(conditions().filter(|other| !other.is_protected).count()),
                Unfitness::Protected,
            ),
            (
                own.logins != 0 && usual_logins.is_some_and(|usual| ![0, own.logins].contains(&usual)),
                Unfitness::OtherLogins,
            ),
            (own.sync_ms >= SLOW_SYNC_MS && is_most(faster.count()), Unfitness::Slow),
            (own.has_new_name, Unfitness::NewName),
        ];
        faults.into_iter().find_map(|(applies, unfitness)| applies.then_some(unfitness))
    };
    let by_reach = match node.progress.reach {
        Reach::Open => None,
        Reach::Untried => Some(Unfitness::Untried),
        Reach::Closed => Some(Unfitness::Unreachable),
    };
    let by_history = node.progress.is_unstable.then_some(Unfitness::Unstable);
    [by_condition(), by_reach, by_history].into_iter().flatten().min()
}

/// The memory that a successor needs for the data of a node with this `maxmemory`.
pub fn needed_bytes(used_bytes: u64, limit_bytes: u64, evicts: bool) -> u64 {
    let data_bytes = if limit_bytes == 0 { used_bytes } else { used_bytes.min(limit_bytes) };
    data_bytes - if evicts { data_bytes / EVICTED_SHARE } else { 0 }
}

impl Level {
    pub const ALL: [Self; 3] = [Self::Async, Self::Replicated, Self::Disk];

    pub fn word(self) -> &'static str {
        match self {
            Self::Async => "async",
            Self::Replicated => "replicated",
            Self::Disk => "disk",
        }
    }
}

impl Unfitness {
    pub const ALL: [Self; 12] = [
        Self::NotDurable,
        Self::CutOff,
        Self::NoDisk,
        Self::TooSmall,
        Self::FewDatabases,
        Self::Protected,
        Self::Unreachable,
        Self::OtherLogins,
        Self::Slow,
        Self::Unstable,
        Self::Untried,
        Self::NewName,
    ];

    /// Whether the node does not count as a copy of the data.
    pub fn is_fault(self) -> bool {
        self <= Self::NoDisk
    }

    /// Whether the node could lose data or serve no client as a primary.
    /// Otherwise it is only the worse choice.
    pub fn is_grave(self) -> bool {
        self <= Self::Unreachable
    }

    /// Whether this is harmless, and ends by itself within seconds.
    pub fn is_brief(self) -> bool {
        self >= Self::Untried
    }

    /// The name in messages between nodes.
    pub fn word(self) -> &'static str {
        match self {
            Self::NotDurable => "not-durable",
            Self::CutOff => "cut-off",
            Self::NoDisk => "no-disk",
            Self::TooSmall => "too-small",
            Self::FewDatabases => "few-databases",
            Self::Protected => "protected",
            Self::Unreachable => "unreachable",
            Self::OtherLogins => "other-logins",
            Self::Slow => "slow",
            Self::Unstable => "unstable",
            Self::Untried => "untried",
            Self::NewName => "new-name",
        }
    }
}

/// The text follows the name of the node.
impl fmt::Display for Unfitness {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::NotDurable => {
                "has a weaker durability than its shard, and does not count as a member. Start it with the same \
                 durability, or add a spare that has it."
            }
            Self::CutOff => {
                "gets no data from its primary, and does not count as a member. Check its log and its firewall, or add a spare."
            }
            Self::NoDisk => "cannot write to its disk, and does not count as a member. Free the disk, or add a spare.",
            Self::TooSmall => {
                "has too little memory for the data of its shard, and is not promoted. Raise its maxmemory, or give \
                 it the value-compression and the disk-tier-size of its primary."
            }
            Self::Protected => "has no password, so it refuses remote clients, and is not promoted. Give it the password.",
            Self::FewDatabases => {
                "lacks a database that its shard has, and is not promoted. Give it the same cluster-databases, which \
                 shoal up --forwarding sets."
            }
            Self::Unreachable => {
                "does not answer its shard at its port for clients, and is not promoted. Check its firewall."
            }
            Self::OtherLogins => {
                "has other users or passwords than its shard, and is not promoted. Give all nodes the same ones."
            }
            Self::Slow => "has a much slower disk than the other members, and is not promoted. Check that disk.",
            Self::Unstable => "has failed repeatedly, and is promoted only after it has been stable for a while.",
            Self::Untried => "is promoted when its primary has tried its port for clients.",
            Self::NewName => "has just started, and is promoted when its old address has expired from DNS caches.",
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::goal::Progress;

    pub const FIT: Condition = Condition {
        level: Level::Disk,
        has_disk: true,
        is_cut_off: false,
        is_steady: true,
        limit_bytes: 100,
        needed_bytes: 50,
        is_protected: false,
        has_new_name: false,
        databases: 16,
        needed_databases: 4,
        compresses: false,
        saved_bytes: 0,
        cold_bytes: 0,
        tier_bytes: 0,
        logins: 1,
        sync_ms: 1,
    };

    /// Judges each node of a shard.
    fn judge<const N: usize>(conditions: [Condition; N]) -> [Option<Unfitness>; N] {
        let nodes = conditions.map(|condition| Node {
            progress: Progress { condition: Some(condition), ..Progress::default() },
            ..Node::default()
        });
        nodes.each_ref().map(|node| unfitness(node, nodes.iter()))
    }

    #[test]
    fn the_primary_or_most_members_set_the_level() {
        let weak = Condition { level: Level::Replicated, ..FIT };
        let fault = Some(Unfitness::NotDurable);
        assert_eq!(judge([FIT, weak, weak]), [None, fault, fault]);
        assert_eq!(judge([weak, FIT, FIT]), [fault, None, None]);
        assert_eq!(judge([weak, FIT]), [None, None]);
    }

    #[test]
    fn a_smaller_limit_counts_only_if_the_data_do_not_fit() {
        let limited = |limit_bytes| Condition { limit_bytes, ..FIT };
        assert_eq!(
            judge([FIT, limited(49), limited(50), limited(0)]),
            [None, Some(Unfitness::TooSmall), None, None]
        );
    }

    #[test]
    fn a_member_without_compression_needs_the_saved_memory() {
        let compressing = Condition { compresses: true, saved_bytes: 51, ..FIT };
        let larger = Condition { limit_bytes: 101, ..FIT };
        assert_eq!(
            judge([compressing, compressing, FIT, larger]),
            [None, None, Some(Unfitness::TooSmall), None]
        );
    }

    #[test]
    fn a_member_needs_memory_for_the_cold_data_that_its_disk_tier_cannot_hold() {
        let with_tier = |tier_bytes| Condition { tier_bytes, ..FIT };
        let primary = Condition { cold_bytes: 900, ..with_tier(1000) };
        let small = Some(Unfitness::TooSmall);
        assert_eq!(judge([primary, with_tier(850), with_tier(849), FIT]), [None, None, small, small]);
    }

    #[test]
    fn a_disk_is_slow_only_beside_a_faster_majority() {
        let syncing = |sync_ms| Condition { sync_ms, ..FIT };
        assert_eq!(judge([900, 225, 1].map(syncing)), [Some(Unfitness::Slow), None, None]);
        for times in [[900, 226, 1], [900, 900, 900], [99, 1, 1], [900, 0, 0]] {
            assert_eq!(judge(times.map(syncing)), [None; 3], "{times:?}");
        }
    }

    #[test]
    fn fewer_databases_count_if_the_keys_need_more_or_most_members_have_more() {
        let with = |databases| Condition { databases, ..FIT };
        assert_eq!(judge([16, 3, 4, 0].map(with)), [None, Some(Unfitness::FewDatabases), None, None]);
        assert_eq!(judge([16, 4, 16].map(with)), [None, Some(Unfitness::FewDatabases), None]);
    }

    #[test]
    fn most_members_or_else_the_primary_have_the_right_logins() {
        let with = |logins| Condition { logins, ..FIT };
        let other = Some(Unfitness::OtherLogins);
        assert_eq!(judge([1, 2].map(with)), [None, other]);
        assert_eq!(judge([2, 1, 1].map(with)), [other, None, None]);
        assert_eq!(judge([0, 1].map(with)), [None, None]);
        assert_eq!(judge([1, 0].map(with)), [None, None]);
    }

    #[test]
    fn protected_mode_counts_only_beside_open_members() {
        let protected = Condition { is_protected: true, ..FIT };
        assert_eq!(judge([FIT, FIT, protected]), [None, None, Some(Unfitness::Protected)]);
        assert_eq!(judge([protected; 3]), [None; 3]);
    }
}
