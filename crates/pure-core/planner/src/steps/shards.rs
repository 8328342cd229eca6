//! Sorts the nodes of a layout into the shards that stay, those that end, and spares.

use crate::fitness::{Level, Unfitness, unfitness};
use crate::goal::Goal;
use crate::layout::{Layout, Node};
use crate::spread::closeness;
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(super) struct Shards<'goal, 'a> {
    pub goal: &'goal Goal,
    pub layout: &'a Layout,
    /// The shards that own the slots in the end. Those that have slots come first.
    pub wanted: Vec<Shard<'a>>,
    /// The other shards. They give up their slots, and then their members.
    pub extra: Vec<Shard<'a>>,
    /// The running nodes without slots, replicas and keys, except those that leave, are silent or have no
    /// disk.
    pub spares: Vec<&'a Node>,
    /// The running primaries that have keys or import some, but own no slots.
    pub strays: Vec<&'a Node>,
    /// The running replicas of a node that is unknown, is a replica, or is lost and has no slots.
    pub orphans: Vec<&'a Node>,
}

pub(super) struct Shard<'a> {
    pub primary: &'a Node,
    /// The replicas, also the lost ones.
    pub replicas: Vec<&'a Node>,
}

impl<'a> Shard<'a> {
    pub fn nodes(&self) -> impl Iterator<Item = &'a Node> + Clone {
        std::iter::once(self.primary).chain(self.replicas.iter().copied())
    }

    pub fn running(&self) -> impl Iterator<Item = &'a Node> + Clone {
        self.nodes().filter(|node| !node.is_lost())
    }

    /// Judges a member, or a node that would become one.
    pub fn unfitness(&self, node: &Node) -> Option<Unfitness> {
        unfitness(node, self.running())
    }

    pub fn is_faulty(&self, node: &Node) -> bool {
        self.unfitness(node).is_some_and(Unfitness::is_fault)
    }

    /// Whether a fault of a member has lasted so long that another node takes its place.
    pub fn has_written_off(&self, node: &Node) -> bool {
        let is_steady = |node: &Node| node.progress.condition.is_none_or(|condition| condition.is_steady);
        self.is_faulty(node) && is_steady(node) && is_steady(self.primary)
    }

    /// The members whose work can end. A faulty replica may never catch up.
    pub fn able(&self) -> impl Iterator<Item = &'a Node> + Clone {
        self.running().filter(|node| node.id == self.primary.id || !self.is_faulty(node))
    }

    pub fn is_at_rest(&self) -> bool {
        !self.primary.is_lost()
            && !self.primary.progress.is_silent
            && self.able().all(|node| node.progress.busy_for_ms.is_none())
    }
}

impl<'goal, 'a> Shards<'goal, 'a> {
    pub fn new(goal: &'goal Goal, layout: &'a Layout) -> Self {
        let mut replicas: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
        for node in &layout.nodes {
            node.primary().into_iter().for_each(|primary| replicas.entry(primary).or_default().push(node));
        }
        let mut shards = Self {
            goal,
            layout,
            wanted: Vec::new(),
            extra: Vec::new(),
            spares: Vec::new(),
            strays: Vec::new(),
            orphans: Vec::new(),
        };
        let is_primary = |node: &&Node| node.primary().is_none() && (node.has_slots() || !node.is_lost());
        for primary in layout.nodes.iter().filter(is_primary) {
            shards.add(Shard { primary, replicas: replicas.remove(&*primary.id).unwrap_or_default() });
        }
        shards.orphans = replicas.into_values().flatten().filter(|node| !node.is_lost()).collect();
        shards.choose_wanted();
        shards
    }

    pub fn all(&self) -> impl Iterator<Item = &Shard<'a>> + Clone {
        self.wanted.iter().chain(&self.extra)
    }

    pub fn owners(&self) -> impl Iterator<Item = &Shard<'a>> + Clone {
        self.all().filter(|shard| shard.primary.has_slots())
    }

    pub fn is_founded(&self) -> bool {
        self.owners().next().is_some()
    }

    pub fn stays(&self, node: &Node) -> bool {
        !self.goal.leaving.contains(&node.id)
    }

    /// Whether a node runs, or is lost for so short a time that no other node replaces it.
    pub fn holds_membership(&self, node: &Node) -> bool {
        node.lost_for_ms.is_none_or(|lost_ms| lost_ms < self.goal.replace_after_ms)
    }

    /// The running members of a shard that do not leave.
    pub fn staying(&self, shard: &Shard<'a>) -> impl Iterator<Item = &'a Node> + Clone {
        shard.running().filter(|node| self.stays(node))
    }

    /// The number of staying members that count as copies of the data.
    pub fn sound_count(&self, shard: &Shard<'a>) -> usize {
        self.staying(shard).filter(|node| !shard.is_faulty(node)).count()
    }

    /// The nodes whose work must end before the next step.
    pub fn busy_nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.able_nodes().filter(|node| node.progress.busy_for_ms.is_some())
    }

    pub fn with_open_slots(&self) -> Option<&'a Node> {
        self.able_nodes().find(|node| node.progress.has_open_slots)
    }

    /// The nodes that can end their work. The replicas of a lost primary cannot.
    fn able_nodes(&self) -> impl Iterator<Item = &'a Node> {
        let members = self.all().filter(|shard| !shard.primary.is_lost()).flat_map(Shard::able);
        let others = self.spares.iter().chain(&self.strays).copied();
        members.chain(others)
    }

    /// Chooses the spare that is the primary of the next shard.
    pub fn next_primary(&self) -> Option<&'a Node> {
        let primaries = || self.wanted.iter().map(|shard| shard.primary);
        let level = |spare: &Node| Reverse(spare.progress.condition.map_or(Level::Disk, |own| own.level));
        let cost = |spare: &&Node| (level(spare), closeness(spare, primaries()), self.rarity(spare));
        self.spares.iter().copied().min_by_key(cost)
    }

    /// Orders spares so that the place with the most of them is used first.
    /// Later shards then still have a choice.
    pub fn rarity(&self, node: &Node) -> Reverse<u64> {
        Reverse(closeness(node, self.spares.iter().copied()))
    }

    fn add(&mut self, shard: Shard<'a>) {
        let primary = shard.primary;
        let has_replicas = shard.running().count() > 1;
        if primary.has_slots() || has_replicas && self.stays(primary) && !primary.progress.has_keys {
            self.wanted.push(shard);
        } else if has_replicas {
            self.extra.push(shard);
        } else if primary.progress.has_keys || primary.progress.has_open_slots {
            self.strays.push(primary);
        } else if self.stays(primary) && !primary.progress.is_silent && !lacks_disk(primary) {
            self.spares.push(primary);
        }
    }

    /// Keeps the shards that need the fewest changes.
    /// A shard that has given up some slots ranks lower still, so the choice is stable.
    fn choose_wanted(&mut self) {
        let mut wanted = std::mem::take(&mut self.wanted);
        wanted.sort_by_cached_key(|shard| {
            let kept = shard.nodes().filter(|node| self.holds_membership(node) && self.stays(node)).count();
            let slots = shard.primary.slot_count();
            let members = if slots == 0 { shard.running().count() } else { 0 };
            (slots == 0, self.goal.members().saturating_sub(kept), Reverse(slots), Reverse(members))
        });
        self.extra.extend(wanted.split_off(self.goal.shards.min(wanted.len())));
        self.wanted = wanted;
        // Without replicas, a spare is a whole shard.
        while self.goal.replicas == 0
            && self.wanted.len() < self.goal.shards
            && let Some(primary) = self.next_primary()
        {
            self.spares.retain(|spare| spare.id != primary.id);
            self.wanted.push(Shard { primary, replicas: Vec::new() });
        }
    }
}

/// Such a node cannot save a new role, so its reports differ from the layout.
pub(super) fn lacks_disk(node: &Node) -> bool {
    node.progress.condition.is_some_and(|condition| !condition.has_disk)
}
