//! The promises that a group of Sentinels keeps at any time.

use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::watcher::GROUP;
use shoal_sentinel::Address;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The elected Sentinel of each epoch.
    leaders: BTreeMap<u64, usize>,
    /// The primary of each configuration epoch.
    primaries: BTreeMap<u64, Address>,
    /// The number of elections before the last turn.
    elections: u64,
}

impl Promises {
    /// Must follow each turn of a Sentinel.
    pub fn check(&mut self, cluster: &Cluster, node: usize) -> Result<(), String> {
        let elections = cluster.journal.number("elections");
        let is_elected = std::mem::replace(&mut self.elections, elections) < elections;
        let Some(sentinel) = cluster.sentinel(node) else { return Ok(()) };
        if is_elected && let Some((_, epoch)) = sentinel.failover(GROUP) {
            self.elected(node, epoch)?;
        }
        match (sentinel.config_epoch(GROUP), sentinel.master_address(GROUP)) {
            (Some(epoch), Some(primary)) => self.named(epoch, &primary),
            _ => Ok(()),
        }
    }

    /// There is at most one leader in an epoch.
    fn elected(&mut self, node: usize, epoch: u64) -> Result<(), String> {
        let leader = *self.leaders.entry(epoch).or_insert(node);
        if leader == node {
            return Ok(());
        }
        Err(format!("both it and n{leader} lead epoch {epoch}"))
    }

    /// All Sentinels with the same configuration epoch name the same primary.
    fn named(&mut self, epoch: u64, primary: &Address) -> Result<(), String> {
        let first = self.primaries.entry(epoch).or_insert_with(|| primary.clone());
        if first == primary {
            return Ok(());
        }
        Err(format!("it names {} in epoch {epoch}, but others name {}", primary.host, first.host))
    }
}
