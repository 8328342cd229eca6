//! Tells the checkers which writes must survive, and which nodes may serve a slot. Only runs with migrations need this.

use crate::keys::{Keys, Writes};
use crate::migrations::{Revoked, has};
use crate::world::World;
use shoal_cluster::slot_migration::JobName;
use shoal_cluster::view::ViewRole;
use shoal_cluster::{ClusterView, NodeId, SlotSet};
use std::collections::BTreeSet;
use std::sync::Arc;

impl World {
    /// Reports a new view of an executor to the checkers. `is_awake` marks the first view of a primary after its start.
    /// `replaced` is the former primary if the node was promoted.
    pub(crate) fn notify_checkers(
        &mut self,
        node: usize,
        view: &ClusterView,
        is_awake: bool,
        replaced: Option<NodeId>,
    ) {
        self.checkers.on_view(node, view);
        if is_awake {
            // The node was down and does not know which slots other nodes have taken.
            let own = (0..16384).filter(|&slot| view.owns(slot));
            let taken: SlotSet = own.filter(|&slot| self.has_newer_owner(node, view, slot)).collect();
            self.checkers.one_server.on_unheard(node, &taken);
        }
        if let Some(replaced) = replaced {
            // The replaced node may report another shard. A nodes.conf of Redis 7.0 contains no shard ID. A node that starts
            // with it chooses a random ID, and keeps it while it is cut off.
            let mut shard = self.shard_of(view);
            shard.extend(self.ids.get(&replaced));
            self.checkers.on_elected(node, &shard, view);
        }
    }

    /// A majority has declared the targets failed, and has agreed that the slots belong to the source again. A target may serve
    /// the slots until it learns about this. Slots that got another owner in the meantime were not taken back.
    pub(crate) fn notify_revoked(&mut self, view: &ClusterView, revoked: Vec<Revoked>) {
        for Revoked { slots, target, epoch_max } in revoked {
            let own: SlotSet = slots.iter().filter(|&slot| view.owns(slot)).collect();
            if let Some(&target) = self.ids.get(&target).filter(|_| !own.is_empty()) {
                self.checkers.one_server.on_revoked(target, own, epoch_max);
            }
        }
    }

    /// Removes the safe writes that a replica of the new owner lacks. The new owner waits only for replicas that receive its
    /// stream.
    pub(crate) fn restrict_safe_writes(&mut self, node: usize, name: JobName) {
        let Some(model) = self.model_mut(node) else { return };
        let Some(slots) = model.migrations.slots_of_import(name) else { return };
        let followers = self.followers_of(node);
        for slot in self.safe_writes.slots().into_iter().filter(|&slot| has(&slots, slot)) {
            let held: Vec<Option<Writes>> =
                followers.iter().map(|&follower| self.held_by(follower, slot)).collect();
            self.safe_writes.restrict(slot, &held);
        }
    }

    fn held_by(&self, node: usize, slot: u16) -> Option<Writes> {
        self.keys_of(node).and_then(|keys| keys.get(slot).cloned())
    }

    /// A primary has a new replica. Writes that this replica lacks are not safe until it receives them. This applies only with
    /// `cluster-replica-validity-factor 0`, because replicas may then be elected with any data. The replica may not know all
    /// slots of its primary yet. Later it can replace the primary for these slots too.
    pub(crate) fn restrict_to_new_replica(&mut self, view: &ClusterView, primary: NodeId, keys: &Keys) {
        if self.scenario.config.replica_validity_factor != 0 {
            return;
        }
        let Some(key) = view.node_by_name(primary.as_bytes()).map(|node| node.key) else { return };
        let primary_view = self.ids.get(&primary).and_then(|&node| self.last_view_of(node)).cloned();
        let is_its_primarys = |slot: u16| {
            view.owners.get(slot) == Some(key) || primary_view.as_ref().is_some_and(|view| view.owns(slot))
        };
        for slot in self.safe_writes.slots().into_iter().filter(|&slot| is_its_primarys(slot)) {
            self.safe_writes.restrict(slot, &[keys.get(slot).cloned()]);
        }
    }

    /// Handles a log line of a machine that may concern a forced failover.
    pub(crate) fn record_force(&mut self, node: usize, text: &str) {
        if text.starts_with("Forced failover") {
            self.forced.insert(node);
        } else if text.starts_with("Manual failover timed out") {
            self.forced.remove(&node);
        } else if text.starts_with("Failover election won") && self.forced.remove(&node) {
            self.restrict_to_forced(node);
        }
    }

    /// Handles a forced failover. The node replaces its primary with any data that it has, as in Redis. All writes that it
    /// lacks are lost.
    fn restrict_to_forced(&mut self, node: usize) {
        let Some(view) = self.last_view_of(node) else { return };
        let owner_of =
            |slot: u16| view.owners.get(slot).and_then(|owner| view.node(owner)).map(|owner| owner.id);
        let primary = match view.role {
            ViewRole::Replica(Some(primary)) => view.node(primary).map(|primary| primary.id),
            _ => self.id(node),
        };
        let followed = self.followed_by(node);
        let is_affected = |slot: &u16| {
            let owner = owner_of(*slot);
            owner.is_some() && (owner == primary || owner == followed)
        };
        let slots: Vec<u16> = self.safe_writes.slots().into_iter().filter(is_affected).collect();
        for slot in slots {
            let held = self.held_by(node, slot);
            self.safe_writes.restrict(slot, &[held]);
        }
    }

    /// Returns the nodes that may be elected in the place of a node, whether they are running or not. These are its replicas in
    /// its own view, and nodes that follow it without its knowledge.
    pub(crate) fn followers_of(&self, node: usize) -> BTreeSet<usize> {
        let Some(me) = self.id(node) else { return BTreeSet::new() };
        let view = self.model(node).and_then(|model| model.view.as_ref());
        let replicas = view.into_iter().flat_map(|view| {
            let key = view.node_by_name(me.as_bytes()).map(|node| node.key);
            key.into_iter()
                .flat_map(|key| view.replicas_of(key))
                .filter_map(|replica| self.ids.get(&replica.id).copied())
        });
        let follows = |other: &usize| self.followed_by(*other) == Some(me);
        replicas.chain((0..self.node_count()).filter(follows)).filter(|&other| other != node).collect()
    }

    /// Records the writes that must survive. All replicas of the shard must hold them, as after a WAIT for all replicas. A
    /// majority of the primaries must also know the node as the owner of the slot. Otherwise the node may be cut off together
    /// with its replicas just after its claim. It then continues for some time, as every primary of Redis does, and the source
    /// may take the slots back.
    pub(crate) fn record_safe_writes(&mut self, node: usize) {
        let Some(model) = self.model(node) else { return };
        let Some(view) = model.view.clone().filter(|_| model.following.is_none()) else { return };
        let is_new = |slot: u16, writes: &Writes| {
            view.owns(slot) && !model.migrations.holds(slot) && self.safe_writes.is_new(slot, writes)
        };
        let own: Vec<(u16, Writes)> = model
            .keys
            .iter()
            .filter(|(slot, writes)| is_new(*slot, writes))
            .map(|(slot, writes)| (slot, writes.clone()))
            .collect();
        if own.is_empty() {
            return;
        }
        let followers = self.followers_of(node);
        // Some nodes may follow a replica, because they do not know that it is not a primary any more.
        let is_follower = |id: NodeId| self.ids.get(&id).is_some_and(|other| followers.contains(other));
        let followers_of_replicas: Vec<usize> = (0..self.node_count())
            .filter(|&other| self.followed_by(other).is_some_and(is_follower))
            .collect();
        for (slot, writes) in own {
            let siblings =
                (0..self.node_count()).filter(|&other| self.may_be_elected_unaware(other, &view, slot));
            let all = followers.iter().copied().chain(siblings).chain(followers_of_replicas.iter().copied());
            let all: BTreeSet<usize> = all.filter(|&other| other != node).collect();
            let is_everywhere = all.iter().all(|&follower| {
                let held = self.keys_of(follower).and_then(|keys| keys.get(slot));
                held.is_some_and(|held| Arc::ptr_eq(held, &writes))
            });
            let is_owner = || !self.has_newer_owner(node, &view, slot) && self.is_known_as_owner(node, slot);
            if is_everywhere && is_owner() {
                self.record(|| format!("n{node} slot {slot}: {all:?} have all up to {:?}", writes.last()));
                self.safe_writes.record(slot, &writes);
            }
        }
    }

    /// Returns the nodes that report the same shard as this view.
    fn shard_of(&self, view: &ClusterView) -> Vec<usize> {
        let shard = |view: &ClusterView| view.node(view.myself).map(|me| me.shard_id);
        let is_in =
            |other: &usize| self.last_view_of(*other).is_some_and(|theirs| shard(theirs) == shard(view));
        (0..self.node_count()).filter(is_in).collect()
    }

    /// Whether a node of the shard considers itself a replica of an earlier owner of a slot. If this node lacks a write, no
    /// WAIT for all replicas of the shard has confirmed the write. A nodes.conf of Redis 7.0 does not contain the shard of a
    /// node.
    fn may_be_elected_unaware(&self, other: usize, view: &ClusterView, slot: u16) -> bool {
        let knows_no_shard = self.scenario.config.nodes_conf_without_auxiliary;
        let shard = |view: &ClusterView| view.node(view.myself).map(|me| me.shard_id);
        self.last_view_of(other).is_some_and(|theirs| {
            let ViewRole::Replica(Some(primary)) = theirs.role else { return false };
            theirs.owners.get(slot) == Some(primary) && (knows_no_shard || shard(theirs) == shard(view))
        })
    }

    /// Whether a majority of the primaries considers a node the owner of a slot.
    fn is_known_as_owner(&self, node: usize, slot: u16) -> bool {
        let Some(me) = self.id(node) else { return false };
        let knows = |view: &ClusterView| {
            view.owners.get(slot).and_then(|owner| view.node(owner)).is_some_and(|owner| owner.id == me)
        };
        let (known, all) = self
            .voters()
            .iter()
            .fold((0, 0), |(known, all), view| (known + usize::from(knows(view)), all + 1));
        known > all / 2
    }

    /// Returns the views of all primaries with slots, whether they are running or not. Some primaries do not know that they
    /// were replaced or have lost their slots. They are excluded, because no node asks them for votes or depends on their view.
    fn voters(&self) -> Vec<&ClusterView> {
        let views = (0..self.node_count()).filter_map(|node| self.last_view_of(node));
        let mut primaries: Vec<_> = views
            .filter(|view| view.role == ViewRole::Primary)
            .filter_map(|view| Some((view, view.node(view.myself)?)))
            .collect();
        primaries.sort_by_key(|(_, me)| std::cmp::Reverse(me.config_epoch));
        let mut taken = SlotSet::empty();
        primaries.retain(|(_, me)| {
            let left = me.slots.minus(&taken);
            taken = taken.union(&me.slots);
            !left.is_empty()
        });
        primaries.into_iter().map(|(view, _)| view).collect()
    }

    /// Whether another node owns a slot with a greater epoch. This node may be down.
    fn has_newer_owner(&self, node: usize, view: &ClusterView, slot: u16) -> bool {
        let epoch = |view: &ClusterView| view.node(view.myself).map_or(0, |me| me.config_epoch);
        let mine = epoch(view);
        let is_newer = |other: usize| {
            let view = self.last_view_of(other);
            view.is_some_and(|view| view.role == ViewRole::Primary && view.owns(slot) && epoch(view) > mine)
        };
        (0..self.node_count()).any(|other| other != node && is_newer(other))
    }

    /// Waits after the faults until all migrations have ended. Then checks that all keys are on the right nodes.
    pub(crate) fn finish_migrations(&mut self, within_ms: u64) -> Result<(), String> {
        if !self.is_moving() {
            return Ok(());
        }
        let deadline_us = self.now_us + within_ms * 1000;
        let is_idle = |world: &Self, node| world.model(node).is_some_and(|model| model.migrations.is_idle());
        while let Some(busy) = (0..self.node_count()).find(|&node| !is_idle(self, node)) {
            if self.now_us > deadline_us {
                let what = self.model(busy).map(|model| model.migrations.describe());
                return Err(format!("a migration at n{busy} does not end: {}", what.unwrap_or_default()));
            }
            self.run_until(self.now_us + 100_000)?;
        }
        self.run_until_healed(within_ms)?;
        // Keys of lost slots stay until all replicas know about the loss.
        let hides = |world: &Self, node| world.model(node).is_some_and(|model| !model.hidden.is_empty());
        while let Some(node) = (0..self.node_count()).find(|&node| hides(self, node)) {
            if self.now_us > deadline_us {
                return Err(format!("n{node} keeps keys of slots that it has given away"));
            }
            self.run_until(self.now_us + 100_000)?;
        }
        // The last lost keys are still being deleted.
        self.run_until(self.now_us + 500_000)?;
        self.check_keys()
    }

    fn check_keys(&self) -> Result<(), String> {
        let views: Vec<(usize, Arc<ClusterView>)> = (0..self.node_count())
            .filter_map(|node| Some((node, self.model(node)?.view.clone()?)))
            .filter(|(_, view)| view.role == ViewRole::Primary)
            .collect();
        let owns: Vec<Box<dyn Fn(u16) -> bool>> = views
            .iter()
            .map(|(_, view)| Box::new(move |slot| view.owns(slot)) as Box<dyn Fn(u16) -> bool>)
            .collect();
        let primaries: Vec<_> = views
            .iter()
            .zip(&owns)
            .filter_map(|((node, _), owns)| Some((*node, self.keys_of(*node)?, &**owns)))
            .collect();
        self.safe_writes.check(&primaries)
    }
}
