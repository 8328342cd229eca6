//! The goal that all nodes share. Each node saves it, and the greater of two versions wins.

use super::fields::{self, Fields};
use crate::NodeId;
use shoal_protocol::slot::SLOT_COUNT;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// A durable shard has at most this number of replicas.
pub const REPLICAS_MAX: u16 = 8;
pub const LEAVING_MAX: usize = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size {
    pub shards: u16,
    pub replicas: u16,
}

/// The order of the fields is the order of versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharedGoal {
    /// The number of changes by operators.
    pub(super) generation: u64,
    /// The number of later changes by coordinators. So they never undo the change of an operator.
    pub(super) revision: u64,
    /// The ID that the cluster gets when it first reaches its goal.
    pub(super) cluster_id: u64,
    pub size: Size,
    /// The last size that all command lines have named.
    pub(super) line: Size,
    pub(super) is_paused: bool,
    /// The number of shards has changed, and their shares are not equal yet.
    pub(super) balances: bool,
    /// Also those that the cluster has forgotten, because they can return.
    pub leaving: BTreeSet<NodeId>,
}

/// The change of an operator. Missing parts stay.
#[derive(Clone, Debug, Default)]
pub struct Change {
    pub shards: Option<u16>,
    pub replicas: Option<u16>,
    pub is_paused: Option<bool>,
    pub leaving: Option<BTreeSet<NodeId>>,
}

impl Size {
    /// The number of nodes without spares.
    pub fn nodes(self) -> usize {
        usize::from(self.shards) * (usize::from(self.replicas) + 1)
    }

    pub(super) fn describe(self) -> String {
        let plural = |count: u16| if count == 1 { "" } else { "s" };
        let Self { shards, replicas } = self;
        format!("{shards} shard{} with {replicas} replica{} each", plural(shards), plural(replicas))
    }
}

impl fmt::Display for Size {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.shards, self.replicas)
    }
}

impl FromStr for Size {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (shards, replicas) = text.split_once(' ').ok_or(())?;
        let size = Self { shards: shards.parse().map_err(drop)?, replicas: replicas.parse().map_err(drop)? };
        ((1..=SLOT_COUNT).contains(&size.shards) && size.replicas <= REPLICAS_MAX).then_some(size).ok_or(())
    }
}

impl SharedGoal {
    pub(super) fn new(cluster_id: u64, size: Size) -> Self {
        let leaving = BTreeSet::new();
        Self {
            generation: 1,
            revision: 0,
            cluster_id,
            size,
            line: size,
            is_paused: false,
            balances: false,
            leaving,
        }
    }

    pub(super) fn changed(&self, change: Change) -> Self {
        let size = Size {
            shards: change.shards.unwrap_or(self.size.shards),
            replicas: change.replicas.unwrap_or(self.size.replicas),
        };
        Self {
            generation: self.generation.saturating_add(1),
            revision: 0,
            size,
            is_paused: change.is_paused.unwrap_or(self.is_paused),
            leaving: change.leaving.unwrap_or_else(|| self.leaving.clone()),
            ..*self
        }
    }

    pub(super) fn has(&self, change: &Change) -> bool {
        let changed = self.changed(change.clone());
        changed.size == self.size && changed.is_paused == self.is_paused && changed.leaving == self.leaving
    }

    /// Returns `None` if the fields have no valid shared goal.
    pub(super) fn read(fields: &Fields<'_>) -> Option<Self> {
        Some(Self {
            generation: fields.value("generation")?,
            revision: fields.value("revision")?,
            cluster_id: fields.value("mark")?,
            size: fields.value("size")?,
            line: fields.value("size-of-lines")?,
            is_paused: fields.value("paused")?,
            balances: fields.value("balances")?,
            leaving: fields.nodes("leaving").filter(|nodes: &BTreeSet<_>| nodes.len() <= LEAVING_MAX)?,
        })
    }
}

impl fmt::Display for SharedGoal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fields::write(
            formatter,
            &[
                ("generation", &self.generation),
                ("revision", &self.revision),
                ("mark", &self.cluster_id),
                ("size", &self.size),
                ("size-of-lines", &self.line),
                ("paused", &self.is_paused),
                ("balances", &self.balances),
                ("leaving", &fields::list(&self.leaving)),
            ],
        )
    }
}
