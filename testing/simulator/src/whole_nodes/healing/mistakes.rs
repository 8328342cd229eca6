//! The mistakes of an operator, and the odd machines. Each run ends with one of them, and with its correction.

use super::fleet::Fleet;
use super::plan::{Return, Victims};
use crate::addresses::address;
use crate::whole_nodes::clocks::OFFSETS_US;
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::operator::Operator;
use crate::whole_nodes::plan::{Durability, Fault, Values, pick};
use shoal_cluster::coordination::Size;
use shoal_state_machine::Rng;

/// The interval at which the rules are checked.
const LOOK_US: u64 = 200_000;
/// A cut of this length causes a failover.
const CUT_US: u64 = 3_000_000;
/// Members that were cut off together can still win an election within this time.
const RETURN_US: u64 = 1_500_000;
/// A fit node is promoted within this time after its return.
const PROMOTION_US: u64 = 6_000_000;
/// The links that an earlier fault has broken work again within this time.
const RECONNECTION_US: u64 = 1_500_000;
/// The time for which [`Mistake::Copies`] watches the cluster before the further deeds of its episode.
pub(super) const COPIES_US: u64 = RECONNECTION_US + PROMOTION_US;
const FLAPS: usize = 4;
const SLOW_SYNC_US: u64 = 300_000;
/// A primary with a slow disk must hand over within this time.
const REPLACEMENT_US: u64 = 30_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    /// Copies of directories start at other addresses, with the list of the originals or with their own.
    Copies {
        victims: Victims,
        has_own_list: bool,
        /// It hits a node that is not copied, at the moment at which the copies start.
        fault: Option<Fault>,
    },
    /// A zone is replaced by nodes without `durability`.
    NotDurable,
    /// A zone returns with a `maxmemory` below the data.
    Small,
    /// A zone returns with its ports for clients closed to the other nodes.
    ClosedPorts,
    Flapping,
    SlowDisk,
    /// The clocks of a zone jump, and stay wrong.
    WrongClock {
        offset_us: i64,
    },
}

/// The parts of the world that a mistake concerns.
pub(super) struct Scene<'a> {
    pub cluster: &'a mut Cluster,
    pub operator: &'a mut Operator,
    pub fleet: &'a mut Fleet,
    /// The running copies of nodes.
    pub copies: &'a mut Vec<usize>,
    pub size: Size,
}

impl Mistake {
    pub fn random(rng: &mut Rng, durability: Durability, size: Size) -> Self {
        let victims = pick(rng, &[Victims::One, Victims::Leader, Victims::Zone, Victims::All]);
        let copies = |has_own_list| Self::Copies { victims, has_own_list, fault: None };
        let offset_us = pick(rng, &OFFSETS_US);
        let mut mistakes = vec![copies(false), copies(true), Self::WrongClock { offset_us }];
        if size.replicas > 0 && size.shards > 2 {
            mistakes.extend([Self::Small, Self::ClosedPorts, Self::Flapping]);
        }
        if size.replicas > 1 && durability != Durability::Async {
            mistakes.extend([Self::NotDurable; 2]);
            mistakes.extend(
                (durability == Durability::Disk).then_some([Self::SlowDisk; 2]).into_iter().flatten(),
            );
        }
        pick(rng, &mistakes)
    }

    /// Whether a cluster without `durability` may lose writes by it.
    pub fn is_fault(self) -> bool {
        matches!(self, Self::Small | Self::ClosedPorts | Self::Flapping | Self::Copies { fault: Some(_), .. })
    }
}

impl Scene<'_> {
    pub fn play(&mut self, mistake: Mistake) -> Result<(), String> {
        let zone = self.fleet.choose(self.cluster, Victims::Zone);
        match mistake {
            Mistake::Copies { victims, has_own_list, fault } => {
                self.start_copies(victims, has_own_list, fault)
            }
            Mistake::NotDurable => self.replace_without_durability(&zone),
            Mistake::Small => self.shrink(&zone),
            Mistake::ClosedPorts => {
                self.cluster.network.closed_ports.extend(&zone);
                self.cut_and_watch(&zone, PROMOTION_US)?;
                self.cluster.network.closed_ports.clear();
                Ok(())
            }
            Mistake::Flapping => self.flap(&zone),
            Mistake::SlowDisk => self.slow_down(),
            Mistake::WrongClock { offset_us } => {
                self.cluster.network.clock_offsets_us.extend(zone.iter().map(|&node| (node, offset_us)));
                self.cluster.journal.count("wrong clocks", 1);
                self.cluster.run_for(PROMOTION_US)
            }
        }
    }

    /// Sends writes to the copies, which the checks of the keys would find, and stops the copies.
    pub fn end_copies(&mut self) -> Result<(), String> {
        if self.copies.is_empty() {
            return Ok(());
        }
        self.fooled_node().map_or(Ok(()), Err)?;
        let copies = std::mem::take(self.copies);
        let shards = self.cluster.settings.shards;
        for (&copy, shard) in copies.iter().zip((0..shards).cycle()) {
            let _ =
                self.operator.order(self.cluster, copy, &format!("SET {} copy", Key::probe(shards, shard)));
        }
        self.cluster.run_for(LOOK_US)?;
        copies.into_iter().for_each(|copy| self.cluster.remove(copy));
        Ok(())
    }

    /// The copies run until the end of the episode. No original may take one for its peer.
    fn start_copies(
        &mut self,
        victims: Victims,
        has_own_list: bool,
        fault: Option<Fault>,
    ) -> Result<(), String> {
        // While an original cannot be reached, its copy looks like the same node at a new address.
        self.cluster.run_for(RECONNECTION_US)?;
        let originals = self.fleet.choose(self.cluster, victims);
        *self.copies = self.fleet.copy(self.cluster, &originals, has_own_list);
        self.cluster.journal.count("copied nodes", self.copies.len() as u64);
        let bystander = self.fleet.nodes().into_iter().find(|node| !originals.contains(node));
        if let Some((fault, node)) = fault.zip(bystander) {
            self.cluster.schedule_fault(self.cluster.network.now_us(), fault, vec![node], CUT_US);
        }
        self.watch(PROMOTION_US, Self::fooled_node)
    }

    fn fooled_node(&self) -> Option<String> {
        let is_fooled = |node: &usize| {
            let Some(view) = self.cluster.view(*node) else { return false };
            let mut known =
                view.nodes.iter().filter(|facts| !facts.flags.has(shoal_cluster::NodeFlags::HANDSHAKE));
            known.any(|facts| self.copies.iter().any(|&copy| *address(copy) == *facts.host))
        };
        self.fleet
            .nodes()
            .into_iter()
            .find(is_fooled)
            .map(|node| format!("n{node} takes a copy for the original"))
    }

    fn replace_without_durability(&mut self, zone: &[usize]) -> Result<(), String> {
        self.fleet.reconfigure(self.cluster, zone, "durability async\n");
        let is_replaced = self.fleet.destroy(self.cluster, zone, Return::SameAddress, CUT_US);
        if is_replaced {
            self.cluster.run_for(CUT_US + LOOK_US)?;
            self.forbid_slots(zone, 2 * PROMOTION_US)?;
        }
        self.fleet.reconfigure(self.cluster, zone, "");
        for &node in zone.iter().filter(|_| is_replaced) {
            self.cluster.schedule_fault(self.cluster.network.now_us(), Fault::Terminate, vec![node], LOOK_US);
            self.cluster.run_for(CUT_US)?;
        }
        Ok(())
    }

    fn shrink(&mut self, zone: &[usize]) -> Result<(), String> {
        // There the limit is already close to the data, and a lower one would evict them.
        if self.cluster.settings.values == Values::NearLimit || !self.cut(zone)? {
            return Ok(());
        }
        let limit_bytes = self.cluster.used_memory_of(zone[0]) / 2;
        self.order_all(zone, &format!("CONFIG SET maxmemory {limit_bytes}"))?;
        self.forbid_slots(zone, PROMOTION_US)?;
        self.order_all(zone, "CONFIG SET maxmemory 0")?;
        // The goal counts as reached beside a small node, so waiting for it would not wait for the promotion.
        self.cluster.run_for(PROMOTION_US)
    }

    fn flap(&mut self, zone: &[usize]) -> Result<(), String> {
        let mut has_failed_over = true;
        for _ in 1..FLAPS {
            has_failed_over &= self.cut(zone)?;
            self.cluster.run_for(PROMOTION_US)?;
        }
        if has_failed_over { self.cut_and_watch(zone, PROMOTION_US) } else { Ok(()) }
    }

    fn slow_down(&mut self) -> Result<(), String> {
        let primary = self.fleet.choose(self.cluster, Victims::Leader);
        self.cluster.set_sync_time(primary[0], SLOW_SYNC_US);
        self.cluster.run_for(REPLACEMENT_US)?;
        self.forbid_slots(&primary, PROMOTION_US)?;
        self.cluster.set_sync_time(primary[0], 0);
        Ok(())
    }

    fn cut_and_watch(&mut self, zone: &[usize], time_us: u64) -> Result<(), String> {
        if self.cut(zone)? { self.forbid_slots(zone, time_us) } else { Ok(()) }
    }

    /// Cuts nodes off for a while. Returns whether most primaries have noticed that, and have replaced the others.
    fn cut(&mut self, zone: &[usize]) -> Result<bool, String> {
        let is_minority = 2 * self.owners_among(zone) < usize::from(self.size.shards);
        let fault = Fault::CutOff { clients: 0 };
        self.cluster.schedule_fault(self.cluster.network.now_us(), fault, zone.to_vec(), CUT_US);
        self.cluster.run_for(CUT_US + RETURN_US)?;
        Ok(is_minority && self.owners_among(zone) == 0)
    }

    fn forbid_slots(&mut self, nodes: &[usize], time_us: u64) -> Result<(), String> {
        self.cluster.journal.count("odd members", nodes.len() as u64);
        let mut has_lost_slots = false;
        self.watch(time_us, |scene| {
            let owns = scene.owners_among(nodes) > 0;
            has_lost_slots |= !owns;
            (owns && has_lost_slots).then(|| format!("one of the unfit nodes {nodes:?} was promoted"))
        })?;
        if has_lost_slots { Ok(()) } else { Err(format!("one of the unfit nodes {nodes:?} stays a primary")) }
    }

    /// The number of these nodes that own slots, in the view of another node.
    fn owners_among(&self, nodes: &[usize]) -> usize {
        let mut others = self.fleet.nodes().into_iter().filter(|node| !nodes.contains(node));
        let Some(view) = others.find_map(|node| self.cluster.view(node)) else { return nodes.len() };
        let owners = view.nodes.iter().filter(|facts| !facts.slots.is_empty());
        owners.filter(|facts| nodes.iter().any(|&node| *address(node) == *facts.host)).count()
    }

    /// Lets time pass, and fails as soon as `violation` returns a text.
    fn watch(
        &mut self,
        time_us: u64,
        mut violation: impl FnMut(&Self) -> Option<String>,
    ) -> Result<(), String> {
        (0..time_us / LOOK_US).try_for_each(|_| {
            self.cluster.run_for(LOOK_US)?;
            violation(self).map_or(Ok(()), Err)
        })
    }

    fn order_all(&mut self, nodes: &[usize], line: &str) -> Result<(), String> {
        let Self { cluster, operator, .. } = self;
        nodes.iter().try_for_each(|&node| operator.order_until_done(cluster, node, line).map(drop))
    }
}
