//! The nodes that an operator runs, with their zones, names and command lines.

use super::plan::{Plan, Return, Victims};
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::plan::Durability;
use shoal_cluster::coordination::Size;
use shoal_cluster::view::NodeFacts;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const ZONES: usize = 3;
const COMMON_NAME: &str = "nodes.test";
const NAME_OF_COPIES: &str = "copies.test";
const DIRECTIVES: &str = "cluster-secret a-secret-of-20-bytes\ncluster-replace-after 2\ncluster-forget-after 4\ncluster-blacklist-ttl 5\n";

pub(super) struct Fleet {
    seats: Vec<Seat>,
    line: Size,
    /// The number of seats that `cluster-join` names. With none, it has the common name.
    named_seats: usize,
    /// The nodes that were destroyed when no other node knew that they had founded the cluster.
    pub destroyed_founders: u64,
    /// The number of shards in the present goal.
    pub wanted_shards: u16,
}

/// A place with a name and a zone. It keeps both when its node is replaced.
#[derive(Clone, Copy)]
struct Seat {
    node: usize,
    zone: usize,
    name: usize,
}

impl Fleet {
    pub fn new(plan: &Plan) -> Self {
        let named_seats = if plan.has_one_name { 0 } else { plan.size.nodes().min(ZONES) };
        Self {
            seats: Vec::new(),
            line: plan.size,
            named_seats,
            destroyed_founders: 0,
            wanted_shards: plan.size.shards,
        }
    }

    pub fn nodes(&self) -> Vec<usize> {
        self.seats.iter().map(|seat| seat.node).collect()
    }

    pub fn zone_of(&self, node: usize) -> Option<usize> {
        self.seats.iter().find(|seat| seat.node == node).map(|seat| seat.zone)
    }

    pub fn grow(&mut self, cluster: &mut Cluster) {
        let name = self.seats.iter().map(|seat| seat.name + 1).max().unwrap_or(0);
        self.add_seat(cluster, self.seats.len() % ZONES, name, 0);
    }

    /// Starts a node that inherits the zone and the name of another one. Returns the other one.
    pub fn add_successor(&mut self, cluster: &mut Cluster) -> usize {
        let old = self.seats[cluster.network.rng.index(self.seats.len())];
        self.add_seat(cluster, old.zone, old.name, 0);
        old.node
    }

    /// Stops nodes permanently.
    pub fn retire(&mut self, cluster: &mut Cluster, nodes: &[usize]) {
        nodes.iter().for_each(|&node| cluster.remove(node));
        self.seats.retain(|seat| !nodes.contains(&seat.node));
        self.publish(cluster);
    }

    /// Changes the numbers with which the nodes start from now on.
    pub fn change_line(&mut self, cluster: &mut Cluster, line: Size) {
        self.line = line;
        self.reconfigure(cluster, &self.nodes(), "");
    }

    /// Gives nodes the usual configuration and these further lines, for their next start.
    pub fn reconfigure(&self, cluster: &mut Cluster, nodes: &[usize], lines: &str) {
        for seat in self.seats.iter().filter(|seat| nodes.contains(&seat.node)) {
            cluster.configure(seat.node, self.configuration(cluster, seat.zone, seat.name) + lines);
        }
    }

    /// Starts copies of nodes, which do not belong to the fleet. Returns their indexes.
    pub fn copy(&self, cluster: &mut Cluster, nodes: &[usize], has_own_list: bool) -> Vec<usize> {
        let list = if has_own_list { format!("cluster-join {NAME_OF_COPIES}\n") } else { String::new() };
        let copy = |seat: &Seat| {
            cluster.add_copy(seat.node, self.configuration(cluster, seat.zone, seat.name) + &list)
        };
        let copies: Vec<usize> =
            self.seats.iter().filter(|seat| nodes.contains(&seat.node)).map(copy).collect();
        cluster.names.records.insert(NAME_OF_COPIES.to_owned(), copies.clone());
        copies
    }

    pub fn choose(&self, cluster: &mut Cluster, victims: Victims) -> Vec<usize> {
        let mut seats = self.seats.clone();
        cluster.network.rng.shuffle(&mut seats);
        match victims {
            Victims::One => seats.truncate(1),
            Victims::Leader => {
                let rank = |facts: NodeFacts| facts.slots.is_empty().then_some(facts.id);
                seats.sort_by_key(|seat| {
                    own_facts(cluster, seat.node).map_or((1, None), |facts| (0, rank(facts)))
                });
                seats.truncate(1);
            }
            Victims::Zone => {
                let zone = seats[0].zone;
                seats.retain(|seat| seat.zone == zone);
            }
            Victims::Half => seats.truncate(seats.len().div_ceil(2)),
            Victims::All => {}
        }
        seats.iter().map(|seat| seat.node).collect()
    }

    /// Replaces nodes by empty ones, unless no cluster can survive that. Returns whether it has done so.
    pub fn destroy(
        &mut self,
        cluster: &mut Cluster,
        nodes: &[usize],
        return_kind: Return,
        for_us: u64,
    ) -> bool {
        let is_founded = cluster.journal.number("foundings") > self.destroyed_founders;
        let is_secret = is_founded && self.hides_founding(cluster, nodes);
        if is_founded && !is_secret && !self.survives(cluster, nodes)
            || self.line.replicas == 0 && !is_founded
        {
            cluster.record(|| format!("the cluster cannot lose {nodes:?} now"));
            return false;
        }
        self.destroyed_founders += u64::from(is_secret);
        cluster.journal.count("destroyed nodes", nodes.len() as u64);
        cluster.journal.count("lost zones", u64::from(nodes.len() > 1));
        let lost: Vec<Seat> = self.seats.iter().copied().filter(|seat| nodes.contains(&seat.node)).collect();
        for seat in lost {
            if return_kind == Return::SameAddress {
                cluster.wipe(seat.node, for_us);
            } else {
                cluster.unplug(seat.node);
                self.seats.retain(|other| other.node != seat.node);
                self.add_seat(cluster, seat.zone, seat.name, for_us);
            }
        }
        true
    }

    /// Lets each node see about half of the addresses, or only those of its half of the nodes.
    pub fn omit_addresses(&self, cluster: &mut Cluster) {
        let count = cluster.node_count() + self.line.nodes() + ZONES;
        let rng = &mut cluster.network.rng;
        let is_split = rng.chance(1, 2);
        let pairs = (0..count).flat_map(|asker| (0..count).map(move |node| (asker, node)));
        cluster.names.omitted = pairs
            .filter(|(asker, node)| if is_split { asker % 2 != node % 2 } else { rng.chance(1, 2) })
            .collect();
    }

    pub fn complete_answers(&self, cluster: &mut Cluster) {
        cluster.names.omitted.clear();
        self.publish(cluster);
    }

    /// Whether only these nodes can know of the founding, and their shard has other members.
    fn hides_founding(&self, cluster: &Cluster, nodes: &[usize]) -> bool {
        let knows_no_owner = |node| {
            cluster.view(node).is_some_and(|view| view.nodes.iter().all(|facts| facts.slots.is_empty()))
        };
        let mut others = self.nodes().into_iter().filter(|node| !nodes.contains(node));
        self.line.replicas > 0
            && cluster.journal.number("confirmed writes") == 0
            && others.all(knows_no_owner)
    }

    /// Whether each shard keeps its data, and a majority of the primaries or of its members can replace its primary.
    pub fn survives(&self, cluster: &Cluster, nodes: &[usize]) -> bool {
        let view_of = |node| Some((node, cluster.view(node)?));
        let Some(views) = self.nodes().into_iter().map(view_of).collect::<Option<BTreeMap<_, _>>>() else {
            return false;
        };
        let id_of = |node: usize| own_facts(cluster, node).map(|facts| facts.id);
        let lost: BTreeSet<_> = nodes.iter().filter_map(|&node| id_of(node)).collect();
        // A member that has just joined may have no data yet.
        let synchronized: BTreeSet<_> =
            views.keys().copied().filter(|&node| cluster.is_synchronized(node)).filter_map(id_of).collect();
        let is_durable = cluster.settings.durability != Durability::Async;
        views.values().all(|view| {
            let owners = || view.nodes.iter().filter(|facts| !facts.slots.is_empty());
            // A shrinking cluster can lose a voter before any node has noticed the failure. It then is in the state
            // of a cluster that has shrunk a moment earlier, and two primaries cannot replace one of them.
            let voters = owners().count().min(self.wanted_shards.into());
            let has_voters = 2 * owners().filter(|owner| lost.contains(&owner.id)).count() < voters;
            owners().all(|owner| {
                let is_member = |facts: &&NodeFacts| facts.id == owner.id || facts.primary == Some(owner.key);
                let members = view.nodes.iter().filter(is_member).map(|facts| facts.id);
                let (gone, kept): (Vec<_>, Vec<_>) = members.partition(|id| lost.contains(id));
                let copies = kept.iter().filter(|id| synchronized.contains(id)).count();
                let is_half_of_pair = (copies, kept.len(), gone.len()) == (1, 1, 1);
                gone.is_empty()
                    || copies > gone.len() && (has_voters || is_durable)
                    || is_half_of_pair && has_voters
            })
        })
    }

    fn add_seat(&mut self, cluster: &mut Cluster, zone: usize, name: usize, delay_us: u64) {
        let node = cluster.add_empty(self.configuration(cluster, zone, name), delay_us);
        self.seats.push(Seat { node, zone, name });
        self.publish(cluster);
    }

    fn publish(&self, cluster: &mut Cluster) {
        let records = &mut cluster.names.records;
        records.clear();
        for seat in &self.seats {
            for name in [COMMON_NAME.to_owned(), host_name(seat.name)] {
                records.entry(name).or_default().push(seat.node);
            }
        }
        cluster.clients.use_nodes(self.nodes());
    }

    fn configuration(&self, cluster: &Cluster, zone: usize, name: usize) -> String {
        let names: Vec<String> = (0..self.named_seats).map(host_name).collect();
        let join = if names.is_empty() { COMMON_NAME.to_owned() } else { names.join(",") };
        let Size { shards, replicas } = self.line;
        format!(
            "{}{DIRECTIVES}cluster-join {join}\ncluster-shards {shards}\ncluster-replicas {replicas}\n\
             availability-zone zone-{zone}\ncluster-announce-hostname {}\n",
            cluster.settings.configuration(),
            host_name(name),
        )
    }
}

fn host_name(seat: usize) -> String {
    format!("seat-{seat}.test")
}

fn own_facts(cluster: &Cluster, node: usize) -> Option<NodeFacts> {
    cluster.view(node)?.my_facts().cloned()
}
