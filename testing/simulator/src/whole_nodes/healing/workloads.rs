//! The data beside the keys of the clients: ballast, documents, banks and keys that expire. They begin after the founding.

use super::goal::Shards;
use crate::whole_nodes::ballast::Ballast;
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::expiry::ExpiringKeys;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::operator::Operator;
use crate::whole_nodes::search::Audit;
use crate::whole_nodes::spans::{self, Spans};

#[derive(Default)]
pub(super) struct Workloads {
    ballast: Ballast,
    search: Audit,
    spans: Spans,
    expiring: ExpiringKeys,
}

impl Workloads {
    /// Writes the data that last for the whole run.
    pub fn fill(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        shards: &Shards,
    ) -> Result<(), String> {
        let layout = shards.layout(cluster);
        let key = Key::all(cluster.settings.shards)[0];
        let owner = shards.owner(key.slot)?;
        operator.ask_for_backup_marks(cluster, &layout)?;
        self.ballast = Ballast::write(operator, cluster, owner, key)?;
        if cluster.settings.contents.has_modules {
            self.ballast.add_modules(operator, cluster, owner, key)?;
            self.search = Audit::begin(operator, cluster, &layout)?;
        }
        Ok(())
    }

    pub fn begin_episode(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        shards: &Shards,
    ) -> Result<(), String> {
        let layout = shards.layout(cluster);
        if cluster.settings.has_banks {
            spans::open_bank(cluster, &layout, None);
        }
        self.expiring.write(operator, cluster, &layout)
    }

    /// Ends an episode at the goal. `lossy_since_us` is the time from which its faults may have lost writes.
    pub fn end_episode(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        shards: &Shards,
        lossy_since_us: Option<u64>,
    ) -> Result<(), String> {
        let layout = shards.layout(cluster);
        if cluster.settings.has_banks {
            spans::close_bank(operator, cluster)?;
        }
        if let Some(since_us) = lossy_since_us {
            self.spans.excuse(cluster);
            self.search.excuse(operator, cluster, &layout, since_us)?;
        }
        self.expiring.check(operator, cluster, &layout)
    }

    /// Judges all data at the end of the run. Returns the number of their keys.
    pub fn conclude(
        &self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        shards: &Shards,
    ) -> Result<usize, String> {
        let layout = shards.layout(cluster);
        let ballast_count = self.ballast.check(operator, cluster, shards.owner(self.ballast.slot)?)?;
        for &node in layout.shards.iter().flatten() {
            self.ballast.check_query(operator, cluster, node)?;
        }
        self.spans.check(cluster, &layout)?;
        self.search.conclude(operator, cluster, &layout)?;
        let mut keys = spans::bank_keys(cluster);
        keys.extend(self.search.keys().chain(self.expiring.lasting_keys()));
        let mut counts = vec![0; layout.shards.len()];
        spans::count_keys(operator, cluster, &layout, &keys, &mut counts)?;
        Ok(ballast_count + counts.iter().sum::<usize>())
    }
}
