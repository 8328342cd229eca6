//! Gives nodes their links, by a search or from saved lists.
//!
//! A full node drops a link only if a short detour exists. So new nodes never split a level.
//!
//! Nodes with equal vectors (*twins*) would fill each other's lists. Only the first one gets normal links.
//! The others form a chain on level 0 that begins at the first.

use super::walk::{Ranked, Target, Walk};
use super::{Graph, LEVEL_MAX, NodeId, Predicate, State, WAITING};

/// The approximate time of a step without distances.
const STEP_NS: usize = 500;
/// The number of a full node's longest links that it may drop, if the detour has two links or three.
const SHORT_DETOUR_TRIES: usize = 16;
const LONG_DETOUR_TRIES: usize = 2;
/// The most neighbours through which a detour of three links is sought.
const DETOUR_STARTS_MAX: usize = 32;
/// The most lists of level 0 that one step allocates for other nodes.
const OPENED_ROWS_MAX: u32 = 1024;
/// A restored node gets new links if it has lost more than this part (1/16) of them.
/// Small losses add up over restarts.
const LOST_LINKS_SHARE: usize = 16;

impl Graph {
    /// Takes one step towards a graph without unlinked nodes. Most steps link one node.
    /// Returns the approximate nanoseconds of work, or `None` if all nodes were linked already.
    pub fn link_next(&mut self) -> Option<usize> {
        let entry = self.entry.filter(|entry| self.state(*entry) != State::Linked);
        let node = entry.or_else(|| WAITING.iter().find_map(|state| self.last_in(*state)))?;
        let opened_limit = self.links.rows[0].len() + OPENED_ROWS_MAX;
        if node > opened_limit {
            self.links.open(opened_limit, 0);
            return Some(OPENED_ROWS_MAX as usize * 8 * self.m());
        }
        let distances =
            if self.state(node) == State::Unlinked { self.link_new(node) } else { self.settle(node) };
        self.set_state(node, State::Linked);
        self.offer_entry(node);
        Some(STEP_NS + distances * self.space.distance_ns())
    }

    /// Gives an unlinked node the neighbours that [`Graph::links`] has shown, without computing distances.
    /// Returns false and does nothing if the node is not unlinked, or if `levels` is empty.
    ///
    /// The lists are not trusted. Pass `NodeId::MAX` for a neighbour that is missing. A link appears when the
    /// second of its nodes is restored, so only the ids of earlier nodes must be known. Nodes can be added
    /// and removed between the calls.
    ///
    /// After the last call, and not earlier, call [`Graph::link_next`] until it returns `None`.
    /// It computes distances only for nodes that are cut off or have lost neighbours.
    pub fn restore_links(&mut self, node: NodeId, levels: &[impl AsRef<[NodeId]>]) -> bool {
        if levels.is_empty() || !self.contains(node) || self.state(node) != State::Unlinked {
            return false;
        }
        let top = (levels.len() - 1).min(LEVEL_MAX);
        self.open(node, top);
        self.slots.item_mut(node).saved_links = levels[0].as_ref().len().min(self.links.capacity(0)) as u16;
        for (level, neighbours) in levels[..=top].iter().enumerate() {
            for &neighbour in neighbours.as_ref() {
                if level < self.level_count(neighbour) {
                    self.links.try_connect(node, neighbour, level);
                }
            }
        }
        self.set_state(node, State::Restored);
        if self.unlinked_len() == self.len() {
            self.offer_entry(node);
        }
        true
    }

    /// Frees a place in the list of a node, if it has none. Only a link longer than `above` is dropped.
    /// Returns whether there is room.
    pub(super) fn make_room(&mut self, node: NodeId, level: usize, above: f32) -> bool {
        if self.links.room(node, level) > 0 {
            return true;
        }
        let ranked = self.ranked_links(node, level);
        let links = &self.links;
        let longer = ranked.iter().rev().take_while(|link| link.distance() > above).map(|link| link.node());
        let spare = longer.filter(|other| links.of(*other, level).len() > links.capacity(level) / 4);
        let has_short_detour = |other: &NodeId| links.share_neighbour(*other, node, node, level);
        let has_long_detour = |other: &NodeId| {
            let mut starts = links.of(*other, level).iter().take(DETOUR_STARTS_MAX);
            starts.any(|start| *start != node && links.share_neighbour(*start, node, *other, level))
        };
        let dropped = spare.clone().take(SHORT_DETOUR_TRIES).find(has_short_detour);
        let dropped = dropped.or_else(|| spare.take(LONG_DETOUR_TRIES).find(has_long_detour));
        dropped.inspect(|other| self.links.disconnect(node, *other, level)).is_some()
    }

    /// Links a node with a host that can be full.
    /// Then the node goes into the middle of the host's longest link.
    pub(super) fn force_link(&mut self, node: NodeId, host: NodeId, level: usize) -> bool {
        if self.links.of(node, level).contains(&host) {
            return true;
        }
        if !self.make_room(node, level, f32::MIN) {
            return false;
        }
        if self.make_room(host, level, f32::MIN) {
            return self.links.try_connect(node, host, level);
        }
        let Some(farthest) = self.ranked_links(host, level).pop() else { return false };
        if self.links.room(node, level) < 2 {
            return false;
        }
        self.splice(node, host, farthest.node(), level);
        true
    }

    pub(super) fn open(&mut self, node: NodeId, top: usize) {
        self.slots.item_mut(node).level = top as u8;
        self.links.open(node, top);
    }

    /// Gives a node the levels up to `top` that it lacks.
    pub(super) fn raise(&mut self, node: NodeId, top: usize) {
        if top > self.level(node) {
            self.links.raise(node, self.level(node), top);
            self.slots.item_mut(node).level = top as u8;
        }
    }

    fn offer_entry(&mut self, node: NodeId) {
        if self.entry.is_none() || self.level(node) > self.top_level() {
            self.entry = Some(node);
        }
    }

    /// Returns the number of distances.
    fn link_new(&mut self, node: NodeId) -> usize {
        let lacks_direction = self.space.lacks_direction(self.vectors.row(node));
        let top = if lacks_direction { 0 } else { self.level(node) };
        let (levels, distances) = self.candidates(node, top, None);
        let own_distance = self.gap(node, node);
        let mut nearest = levels.iter().take(1).flatten();
        let twin =
            nearest.find(|other| other.distance() == own_distance && self.are_twins(node, other.node()));
        // A search cannot approach a zero vector, so their chain begins at the entry.
        let entry = if lacks_direction { self.entry } else { None };
        if let Some(host) = entry.or(twin.map(|twin| twin.node())) {
            // The tests of client libraries expect that many equal vectors also give several levels.
            if self.entry == Some(host) {
                self.raise(host, top);
            }
            self.open(node, 0);
            match self.links.of(host, 0).iter().find(|other| self.are_twins(node, **other)) {
                Some(&next) => self.splice(node, host, next, 0),
                None => _ = self.force_link(node, host, 0),
            }
        } else {
            self.open(node, top);
            levels.iter().enumerate().for_each(|(level, candidates)| self.choose(node, level, candidates));
        }
        distances
    }

    /// Accepts the saved links of a node, and adds more if they are not enough.
    /// Returns the number of distances.
    fn settle(&mut self, node: NodeId) -> usize {
        let slot = self.slots.item(node);
        let neighbours = self.links.of(node, 0).to_vec();
        for &neighbour in &neighbours {
            if self.state(neighbour) == State::Restored {
                self.set_state(neighbour, State::Reached);
            }
        }
        let lost_links = usize::from(slot.saved_links).saturating_sub(neighbours.len());
        let is_sound =
            slot.state == State::Reached && lost_links * LOST_LINKS_SHARE <= slot.saved_links.into();
        if is_sound || self.entry == Some(node) {
            return 0;
        }
        let is_useful =
            |other| other != node && self.state(other) != State::Restored && !neighbours.contains(&other);
        let (levels, distances) = self.candidates(node, 0, Some(&is_useful));
        levels.iter().for_each(|candidates| self.choose(node, 0, candidates));
        distances
    }

    /// Returns the nearest nodes on each level up to `top` that exists, and the number of distances.
    fn candidates(&self, node: NodeId, top: usize, predicate: Predicate<'_>) -> (Vec<Vec<Ranked>>, usize) {
        let Some(entry) = self.entry else { return (Vec::new(), 0) };
        let target = Target::Node(self.vectors.row(node));
        let top = top.min(self.top_level());
        let mut levels = vec![Vec::new(); top + 1];
        let mut distances = 0;
        let mut start = self.descend(target, entry, top);
        for level in (0..=top).rev() {
            let mut walk = Walk::new(self, target, self.ef_construction.max(self.m()), 0, predicate);
            walk.begin([start, entry]);
            while let Some(count) = walk.step(level) {
                distances += count;
            }
            levels[level] = walk.finish();
            start = levels[level].first().map_or(start, |nearest| nearest.node());
        }
        (levels, distances)
    }

    /// Links a node with near candidates in different directions.
    /// A candidate is skipped if a chosen one is nearer to it.
    fn choose(&mut self, node: NodeId, level: usize, candidates: &[Ranked]) {
        let wanted = self.m().min(self.links.room(node, level));
        // A long vector has small gaps in all directions, and is often full.
        // So unequal lengths need milder rules.
        let has_unequal_lengths = candidates
            .iter()
            .take(wanted)
            .any(|other| self.space.favours_longer(self.vectors.row(node), self.vectors.row(other.node())));
        let mut chosen = Vec::with_capacity(wanted);
        for candidate in candidates {
            if chosen.len() == wanted {
                break;
            }
            let other = candidate.node();
            let distance = candidate.distance();
            let above = if chosen.len() < wanted / 4 { f32::MIN } else { distance };
            let cosine = |from| self.space.cosine(self.vectors.row(from), self.vectors.row(other));
            let hides = |near: &NodeId| {
                self.gap(other, *near) < distance && (!has_unequal_lengths || cosine(*near) > cosine(node))
            };
            if !chosen.iter().any(hides)
                && self.make_room(other, level, above)
                && self.links.try_connect(node, other, level)
            {
                chosen.push(other);
            }
        }
        let (tries, links_min) =
            if has_unequal_lengths { (candidates.len(), wanted) } else { (wanted, wanted / 2) };
        for candidate in candidates.iter().take(tries) {
            if chosen.len() < links_min && self.links.try_connect(node, candidate.node(), level) {
                chosen.push(candidate.node());
            }
        }
        if chosen.is_empty()
            && let Some(nearest) = candidates.first()
        {
            self.force_link(node, nearest.node(), level);
        }
    }

    /// Replaces a link with a path through `node`, which has room for two links.
    fn splice(&mut self, node: NodeId, left: NodeId, right: NodeId, level: usize) {
        self.links.disconnect(left, right, level);
        self.links.try_connect(node, left, level);
        self.links.try_connect(node, right, level);
    }

    /// The neighbours of a node, from the nearest.
    pub(super) fn ranked_links(&self, node: NodeId, level: usize) -> Vec<Ranked> {
        let neighbours = self.links.of(node, level);
        let mut distances = Vec::new();
        self.measure(Target::Node(self.vectors.row(node)), neighbours, &mut distances);
        let mut ranked: Vec<_> =
            neighbours.iter().zip(distances).map(|(other, distance)| Ranked::new(distance, *other)).collect();
        ranked.sort_unstable();
        ranked
    }
}
