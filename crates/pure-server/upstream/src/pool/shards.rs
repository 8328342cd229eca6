//! Primaries with replicas: groups of servers, or the nodes of a cluster.

use super::servers::{Data, Role, Servers};
use crate::layout::{Layout, ReadPolicy, ShardsConfig, Spread};
use crate::placement::hash_part;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_state_machine::Rng;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shard {
    /// The name of a group, or the id of a primary.
    pub name: String,
    pub primary: Option<usize>,
    pub replicas: Vec<usize>,
}

/// The slots of a cluster. Each has the index of its shard.
const NO_SHARD: u16 = u16::MAX;

pub struct ShardPool {
    /// The rule for the keys of groups. `None` for a cluster.
    spread: Option<Spread>,
    reading: ReadPolicy,
    shards: Vec<Shard>,
    /// Empty for groups.
    slots: Vec<u16>,
    /// Counts the changes of servers and slots.
    version: u64,
}

impl ShardPool {
    /// A pool whose servers are not known yet.
    pub fn new(config: &ShardsConfig) -> Self {
        let (spread, shards, slots) = match &config.layout {
            Layout::Groups { groups, spread, .. } => {
                let shard = |name: &String| Shard { name: name.clone(), ..Shard::default() };
                (Some(*spread), groups.iter().map(|group| shard(&group.name)).collect(), Vec::new())
            }
            Layout::Cluster { .. } => (None, Vec::new(), vec![NO_SHARD; usize::from(SLOT_COUNT)]),
        };
        Self { spread, reading: config.reading.clone(), shards, slots, version: 0 }
    }

    /// The number of changes so far. After a change, a later request could reach the new server before an
    /// earlier one.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version
    }

    #[inline]
    pub fn is_cluster(&self) -> bool {
        self.spread.is_none()
    }

    #[inline]
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// The index of the shard to which a server belongs.
    pub fn shard_with(&self, server: usize) -> Option<usize> {
        self.shards.iter().position(|shard| shard.primary == Some(server) || shard.replicas.contains(&server))
    }

    /// The name of the data centre of a server.
    pub fn centre_of(&self, address: &str) -> Option<&str> {
        let centres = self.reading.centres.as_ref()?;
        Some(&centres.centres[centres.of(address)?].name)
    }

    /// Replaces the servers of a group.
    pub fn set_shard(&mut self, shard: usize, primary: Option<usize>, replicas: Vec<usize>) {
        let Some(shard) = self.shards.get_mut(shard) else { return };
        self.version += u64::from(shard.primary != primary);
        shard.primary = primary;
        shard.replicas = replicas;
    }

    /// Replaces the shards of a cluster. Each range of slots has the index of its shard.
    pub fn set_slots(&mut self, shards: Vec<Shard>, ranges: &[(u16, u16, u16)]) {
        let mut slots = vec![NO_SHARD; usize::from(SLOT_COUNT)];
        for &(first, last, shard) in ranges {
            if let Some(slots) = slots.get_mut(usize::from(first)..=usize::from(last)) {
                slots.fill(shard);
            }
        }
        self.version += u64::from(shards != self.shards || slots != self.slots);
        self.shards = shards;
        self.slots = slots;
    }

    /// A server of the cluster has named the new primary of a slot.
    pub fn move_slot(&mut self, slot: u16, primary: usize, name: &str) {
        let known = self.shards.iter().position(|shard| shard.primary == Some(primary));
        let shard = known.unwrap_or_else(|| {
            self.shards.push(Shard { name: name.to_owned(), primary: Some(primary), replicas: Vec::new() });
            self.shards.len() - 1
        });
        if let Some(owner) = self.slots.get_mut(usize::from(slot)) {
            *owner = u16::try_from(shard).unwrap_or(NO_SHARD);
            self.version += 1;
        }
    }

    /// The home of a key: its slot, or its group.
    #[inline]
    pub fn home_of(&self, key: &[u8], rng: &mut Rng) -> usize {
        let Some(spread) = &self.spread else { return usize::from(key_slot(key)) };
        match self.shards.len() {
            1 => 0,
            count if spread.is_random => rng.index(count),
            count => (spread.hash.hash(hash_part(key, spread.hash_tag)) % count as u64) as usize,
        }
    }

    /// A home in this shard.
    pub fn home_in(&self, shard: usize) -> usize {
        if !self.is_cluster() {
            return shard;
        }
        self.slots.iter().position(|&other| usize::from(other) == shard).unwrap_or_default()
    }

    #[inline]
    fn shard_at(&self, home: usize) -> Option<&Shard> {
        let shard = if self.is_cluster() { usize::from(*self.slots.get(home)?) } else { home };
        self.shards.get(shard)
    }

    /// The server for a request to this home. It can be away if all are.
    #[inline]
    pub fn server_at(&self, home: usize, is_read: bool, servers: &Servers, rng: &mut Rng) -> Option<usize> {
        let shard = self.shard_at(home)?;
        if !is_read
            || (self.reading.primary > 0 && shard.replicas.is_empty() && self.reading.centres.is_none())
        {
            return shard.primary;
        }
        self.reader(shard, servers, rng)
    }

    /// The server that answers the next read of a shard.
    fn reader(&self, shard: &Shard, servers: &Servers, rng: &mut Rng) -> Option<usize> {
        let priority = |server: usize| match servers[server].role() {
            Role::Primary => self.reading.primary,
            Role::ListedReplica => self.reading.listed_replica,
            Role::FoundReplica => self.reading.found_replica,
            Role::Sentinel => 0,
        };
        let all =
            || shard.primary.iter().chain(&shard.replicas).copied().filter(|&server| priority(server) > 0);
        let mut live: Vec<usize> = all().filter(|&server| !servers[server].is_away()).collect();
        let data = |server: usize| {
            if shard.primary == Some(server) { Data::Current } else { servers[server].data() }
        };
        let best = live.iter().map(|&server| data(server)).max();
        if best.is_some_and(|best| best < Data::Old) {
            return shard.primary;
        }
        let has_others = live.extract_if(.., |server| Some(data(*server)) != best).count() > 0;
        if let Some(centres) = &self.reading.centres {
            let centre_of = |server: usize| centres.of(&servers[server].address().to_string());
            let present: Vec<usize> = live.iter().filter_map(|&server| centre_of(server)).collect();
            let is_present = |index: &usize| present.contains(index) && centres.centres[*index].priority > 0;
            let candidates: Vec<usize> = (0..centres.centres.len()).filter(is_present).collect();
            let Some(highest) = candidates.iter().map(|&index| centres.centres[index].priority).max() else {
                return if has_others { shard.primary } else { None };
            };
            let best = candidates.iter().filter(|&&index| centres.centres[index].priority == highest);
            let total: u64 = best.clone().map(|&index| u64::from(centres.centres[index].weight)).sum();
            let mut draw = rng.below(total.max(1));
            let chosen = best.copied().find(|&index| {
                let weight = u64::from(centres.centres[index].weight);
                let is_here = draw < weight;
                draw = draw.saturating_sub(weight);
                is_here
            });
            live.retain(|&server| centre_of(server) == chosen);
        }
        let highest = live.iter().map(|&server| priority(server)).max();
        live.retain(|&server| Some(priority(server)) == highest);
        let load = |server: &usize| servers[*server].open_requests();
        let least = live.iter().map(load).min();
        live.retain(|server| Some(load(server)) == least);
        // The caller reports that this one is away.
        rng.choose(&live).copied().or_else(|| all().next())
    }
}
