//! The effects of faults on processes, disks and the network.

use super::{Cluster, Event, Member, Program};
use crate::circumstances::Circumstance;
use crate::whole_nodes::bus::Bus;
use crate::whole_nodes::clients::Clients;
use crate::whole_nodes::network::Actor;
use crate::whole_nodes::plan::{Durability, Fault, SLOW_RATE};
use shoal_cluster::view::ViewRole;

/// The time after which a process that has ended by itself starts again.
pub(super) const RESTART_US: u64 = 500_000;
/// The longest time for which a node runs with a damaged disk tier.
const DAMAGED_MAX_US: u64 = 30_000;
/// The longest time after which an unrelated server starts at the address of a stopped node.
const DISPLACEMENT_MAX_US: u64 = 3_000_000;
/// No run lasts this long.
const FOR_GOOD_US: u64 = 24 * 3600 * 1_000_000;

impl Cluster {
    /// Copies the directories of the nodes, for [`Fault::OldDirectory`]. Some nodes keep an older copy.
    pub fn back_up(&mut self) {
        for member in self.members.iter_mut().filter(|member| member.is_present) {
            member.files.back_up(self.network.rng.chance(1, 2));
        }
    }

    /// Handles a node that refuses to start. The operator deletes damaged files, except those of a durable
    /// member, which must repair itself. A spare has no other members, and neither has a node that has lost its disk.
    pub(super) fn handle_refusal(&mut self, node: usize, text: &str) {
        self.record(|| format!("n{node} cannot start: {text}"));
        self.end_process(node, RESTART_US);
        let files = &mut self.members[node].files;
        if files.is_damaged && (self.settings.durability == Durability::Async || !files.has_other_members()) {
            files.lose_keys();
        } else if files.has_lost_keys && !files.has_other_members() && text.contains("lost confirmed writes")
        {
            // The error gives this advice. The checks of the history find writes that are lost in this way.
            files.lose_disk();
        } else if files.check_space().is_ok() {
            self.fail(node, text);
        }
    }

    pub(super) fn cause(&mut self, fault: Fault, nodes: &[usize], for_us: u64) {
        let until_us = self.network.now_us() + for_us;
        self.journal.record_event(fault.circumstance());
        // The watch of the holdings would read the damaged values too.
        let may_damage_tier = self.settings.has_disk_tier() && self.holdings.is_none();
        match fault {
            Fault::Kill if may_damage_tier && self.network.rng.chance(1, 2) => {
                nodes.iter().for_each(|&node| self.damage_tier(node, for_us));
            }
            Fault::Kill
            | Fault::PowerCut
            | Fault::LoseKeys
            | Fault::LoseDisk
            | Fault::FlipBit
            | Fault::ShortFile
            | Fault::OldDirectory => {
                nodes.iter().for_each(|&node| self.crash(node, fault, for_us));
            }
            Fault::Terminate | Fault::Pause | Fault::Hang => {
                nodes.iter().for_each(|&node| self.signal(node, fault, for_us));
            }
            Fault::CutOff { clients } => self.cut_off(nodes, clients, until_us),
            Fault::Silence => {
                let Some((&from, others)) = nodes.split_first() else { return };
                others.iter().for_each(|&to| self.network.partitions.block(from, to, until_us));
            }
            Fault::Separate => {
                let Some((&one, others)) = nodes.split_first() else { return };
                others.iter().for_each(|&other| self.network.partitions.separate(one, other, until_us));
            }
            Fault::FullDisk => {
                for &node in nodes {
                    self.members[node].files.fillers += 1;
                    self.journal.count("full disks", 1);
                    self.schedule(until_us, Event::DiskRecovers(node));
                }
            }
            Fault::Crowd => nodes.iter().for_each(|&node| self.members[node].crowded_until_us = until_us),
            Fault::BreakConnections => nodes.iter().for_each(|&node| self.network.break_connections(node)),
            Fault::Slow => {
                self.network.quality.max_delay_us = 80_000;
                self.schedule(until_us, Event::NetworkRecovers);
            }
            Fault::BreakLink => _ = self.break_link(nodes),
            Fault::BreakSynchronisation => self.break_synchronisation(nodes),
            Fault::SlowLink => {
                if let Some(link) = self.network.choose_link(nodes) {
                    self.network.limit_rate(link, SLOW_RATE);
                }
            }
            Fault::SlowDisk => {
                nodes.iter().for_each(|&node| self.members[node].files.slow_until_us = until_us);
            }
            Fault::KillSnapshot => {
                nodes.iter().for_each(|&node| self.members[node].files.kills_snapshot = true);
            }
            Fault::WrongClock { offset_us } => self.set_clocks(nodes.iter().copied(), offset_us),
            Fault::ExchangeAddresses => self.exchange_addresses(nodes[0], nodes[1], for_us),
            Fault::UnrelatedServer => self.displace(nodes[0], for_us),
        }
        // Input may wait for the end of the fault.
        for node in 0..self.members.len() {
            self.network.wake(Actor::Bus(node), until_us);
            self.network.wake(Actor::Executor(node), until_us);
        }
    }

    /// Gives the wall clocks of these nodes a permanent error.
    pub fn set_clocks(&mut self, nodes: impl Iterator<Item = usize>, offset_us: i64) {
        self.network.clock_offsets_us.extend(nodes.map(|node| (node, offset_us)));
        self.journal.count("wrong clocks", 1);
    }

    /// Cuts the power of a node, which later starts with an empty directory.
    pub fn wipe(&mut self, node: usize, down_us: u64) {
        self.record(|| format!("n{node} is wiped"));
        self.journal.record_event(Circumstance::LostMachine);
        self.crash(node, Fault::PowerCut, down_us);
        self.members[node].files.wipe();
    }

    /// Cuts the power of a node permanently.
    pub fn unplug(&mut self, node: usize) {
        self.record(|| format!("n{node} is lost"));
        self.journal.record_event(Circumstance::LostMachine);
        self.members[node].is_present = false;
        self.network.cut_power(node, self.network.now_us() + FOR_GOOD_US);
        self.end_process(node, 0);
    }

    pub(super) fn crash(&mut self, node: usize, fault: Fault, down_us: u64) {
        let Member { files, process: Some(process), .. } = &mut self.members[node] else { return };
        let is_primary =
            process.bus.as_ref().and_then(Bus::view).is_some_and(|view| view.role == ViewRole::Primary);
        if is_primary && self.settings.storage.loses_writes(fault) {
            self.takeovers.insert(node);
        }
        let now_us = self.network.now_us();
        if fault == Fault::PowerCut {
            files.cut_power(now_us, &mut self.network.rng);
            self.network.cut_power(node, now_us + down_us);
        }
        self.end_process(node, down_us);
        let files = &mut self.members[node].files;
        let rng = &mut self.network.rng;
        match fault {
            Fault::LoseKeys => files.lose_keys(),
            Fault::LoseDisk => files.lose_disk(),
            Fault::FlipBit => {
                let bit = 1 << rng.index(8);
                files.damage(rng, |file, position| file[position] ^= bit);
            }
            Fault::ShortFile => files.damage(rng, Vec::truncate),
            Fault::OldDirectory => files.restore_backup(),
            _ => return,
        }
        self.journal.count("damaged directories", 1);
    }

    pub(super) fn has_damaged_tier(&self) -> bool {
        self.members
            .iter()
            .flat_map(|member| &member.process)
            .any(|process| process.damaged_until_us.is_some())
    }

    /// Handles a node that has ended by itself in this life, because it could not read a cold value.
    pub(super) fn handle_unreadable_value(&mut self, node: usize, life: u64, reason: &str) {
        self.record(|| format!("n{node} cannot read a cold value: {reason}"));
        self.journal.count("ends at damaged tiers", 1);
        if self.members[node].life == life && !self.end_damaged(node) {
            self.journal.fail(format!("n{node} ends although its tier is intact: {reason}"));
            self.crash(node, Fault::Kill, RESTART_US);
        }
    }

    /// Returns false if the node has no process with a damaged disk tier.
    pub(super) fn end_damaged(&mut self, node: usize) -> bool {
        let Some(until_us) = self.members[node].process.as_ref().and_then(|own| own.damaged_until_us) else {
            return false;
        };
        self.crash(node, Fault::Kill, until_us.saturating_sub(self.network.now_us()));
        true
    }

    /// Takes the place of a kill, because the node must end as soon as it reads a cold value.
    fn damage_tier(&mut self, node: usize, down_us: u64) {
        let now_us = self.network.now_us();
        let Some(process) = &mut self.members[node].process else { return };
        let Some(Program::Node(executor)) = &mut process.executor else {
            return self.crash(node, Fault::Kill, down_us);
        };
        executor.damage_tier();
        process.damaged_until_us.get_or_insert(now_us + down_us);
        self.schedule(now_us + down_us.min(DAMAGED_MAX_US), Event::EndDamaged(node));
    }

    fn cut_off(&mut self, nodes: &[usize], clients: usize, until_us: u64) {
        let clients_in = |range: std::ops::Range<usize>| range.map(|client| Actor::Client(client).machine());
        let inside: Vec<usize> = nodes.iter().copied().chain(clients_in(0..clients)).collect();
        let others = (0..self.members.len()).filter(|node| !nodes.contains(node));
        for outside in others.chain(clients_in(clients..Clients::COUNT)) {
            inside.iter().for_each(|&one| self.network.partitions.separate(one, outside, until_us));
        }
    }

    /// Returns false if these nodes have no link.
    fn break_link(&mut self, nodes: &[usize]) -> bool {
        let Some(link) = self.network.choose_link(nodes) else { return false };
        self.network.break_connection(link);
        true
    }

    fn break_synchronisation(&mut self, nodes: &[usize]) {
        let mut nodes = nodes.to_vec();
        nodes.retain(|&node| self.facts(node).is_some_and(|facts| facts.is_synchronising));
        if self.break_link(&nodes) {
            self.journal.count("broken syncs", 1);
        }
    }

    /// The index of a node is its address. So the files move instead.
    fn exchange_addresses(&mut self, one: usize, other: usize, down_us: u64) {
        self.crash(one, Fault::Kill, down_us);
        self.crash(other, Fault::Kill, down_us);
        if let Ok([one, other]) = self.members.get_disjoint_mut([one, other]) {
            std::mem::swap(&mut one.files, &mut other.files);
        }
    }

    /// No process starts at the address of the unrelated server, so the files of the node wait there.
    fn displace(&mut self, node: usize, for_us: u64) {
        let unrelated = self.settings.unrelated_server();
        let down_us = self.network.rng.below(for_us.min(DISPLACEMENT_MAX_US));
        self.exchange_addresses(node, unrelated, down_us);
        let end_us = self.network.now_us() + for_us;
        self.schedule_fault(end_us, Fault::ExchangeAddresses, vec![node, unrelated], 0);
    }

    fn signal(&mut self, node: usize, fault: Fault, for_us: u64) {
        let Some(process) = &mut self.members[node].process else { return };
        let until_us = self.network.now_us() + for_us;
        if fault == Fault::Terminate {
            (process.has_signal, process.terminated_for_us) = (true, Some(for_us));
            return self.network.wake(Actor::Executor(node), 0);
        }
        process.executor_sleeps_until_us = process.executor_sleeps_until_us.max(until_us);
        if fault == Fault::Pause {
            process.bus_sleeps_until_us = process.bus_sleeps_until_us.max(until_us);
        }
    }
}
