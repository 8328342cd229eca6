//! Large and uneven values that no client changes. They share one slot, and fit into the memory limit of
//! any node.

use super::cluster::Cluster;
use super::keys::Key;
use super::operator::Operator;
use super::plan::Values;
use shoal_node::testing::show;

const UNEVEN_COUNT: usize = 4;
const UNEVEN_MAX_BYTES: usize = 64 * 1024;
const LARGE_BYTES: usize = 2 * 1024 * 1024;
/// The memory limit leaves room for all other keys, clients and the backlog, but not for a copy of the large
/// value.
pub(super) const LIMIT_BYTES: usize = LARGE_BYTES * 7 / 4;

#[derive(Default)]
pub(super) struct Ballast {
    pub slot: u16,
    values: Vec<(String, Vec<u8>)>,
}

impl Ballast {
    /// Writes the values to the slot of a key.
    pub fn write(
        operator: &mut Operator,
        cluster: &mut Cluster,
        node: usize,
        key: Key,
    ) -> Result<Self, String> {
        let mut values = Vec::new();
        operator.database = 0;
        for index in
            (0..UNEVEN_COUNT).filter(|_| cluster.settings.values != Values::Small).collect::<Vec<_>>()
        {
            let rng = &mut cluster.network.rng;
            let length = 1 + rng.index(UNEVEN_MAX_BYTES >> (3 * index));
            let text: String = (0..length).map(|_| char::from(b'a' + rng.below(26) as u8)).collect();
            operator.ask(cluster, node, &format!("SET {key}-{index} {text}"))?;
            values.push((format!("{key}-{index}"), text.into_bytes()));
        }
        if cluster.settings.values == Values::NearLimit {
            let text = "x".repeat(LARGE_BYTES);
            operator.ask(cluster, node, &format!("SET {key}-large {text}"))?;
            values.push((format!("{key}-large"), text.into_bytes()));
            if cluster.used_memory_of(node) < LARGE_BYTES as u64 {
                return Err("the memory is not measured: the program needs CountingAllocator".to_owned());
            }
        }
        Ok(Self { slot: key.slot, values })
    }

    pub fn names(&self) -> impl Iterator<Item = String> {
        self.values.iter().map(|(name, _)| name.clone())
    }

    /// Checks that this owner of the slot has the values. Returns their number.
    pub fn check(
        &self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        node: usize,
    ) -> Result<usize, String> {
        let mut count = 0;
        operator.database = 0;
        for (key, value) in &self.values {
            match operator.ask(cluster, node, &format!("GET {key}"))?.as_bytes() {
                Some(found) if found == value => count += 1,
                Some(_) => return Err(format!("a damaged value is served: {key} at n{node}")),
                None if cluster.clients.history.may_lose_keys(self.slot) => {}
                None => return Err(format!("a confirmed write is lost: {key} at n{node}")),
            }
        }
        Ok(count)
    }
}

/// Checks that no node that answers has evicted a key.
pub(super) fn check_evictions(operator: &mut Operator, cluster: &mut Cluster) -> Result<(), String> {
    if cluster.settings.values != Values::NearLimit {
        return Ok(());
    }
    for node in cluster.nodes().collect::<Vec<_>>() {
        let reply = operator.ask(cluster, node, "INFO stats");
        if reply.is_ok_and(|reply| !show(&reply).contains("evicted_keys:0")) {
            return Err(format!("data that fit are evicted at n{node}"));
        }
    }
    Ok(())
}
