//! What a group of Sentinels promises at any time.

use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The elected Sentinel of each epoch.
    leaders: BTreeMap<u64, usize>,
    /// The master of each configuration epoch, by its port.
    masters: BTreeMap<u64, u16>,
}

impl Promises {
    /// There is at most one leader in an epoch.
    pub fn elected(&mut self, sentinel: usize, epoch: u64) -> Result<(), String> {
        let leader = *self.leaders.entry(epoch).or_insert(sentinel);
        if leader == sentinel {
            return Ok(());
        }
        Err(format!("both {leader} and {sentinel} lead epoch {epoch}"))
    }

    /// All Sentinels with the same configuration epoch name the same master.
    pub fn named(&mut self, sentinel: usize, epoch: u64, port: u16) -> Result<(), String> {
        let master = *self.masters.entry(epoch).or_insert(port);
        if master == port {
            return Ok(());
        }
        Err(format!("{sentinel} names {port} in epoch {epoch}, but others name {master}"))
    }
}
