//! The command `--cluster info`. It shows the keys, slots and replicas of each primary.

use crate::check::node_json;
use crate::client::{Cluster, LinkedNode};
use crate::error::Outcome;
use crate::operator::{log, out};
use serde_json::{Value as Json, json};
use shoal_protocol::ErrorCode;
use shoal_protocol::slot::SLOT_COUNT;

/// Length of the beginning of an id that is shown.
const SHORT_ID_LENGTH: usize = 8;

/// The number of keys of each primary, with the index of the primary.
pub(crate) struct KeyCounts(Vec<(usize, i64)>);

impl KeyCounts {
    /// Asks every primary.
    pub(crate) fn collect(cluster: &mut Cluster) -> Outcome<Self> {
        let counts =
            cluster.primaries().into_iter().map(|index| Ok((index, key_count(&mut cluster.members[index])?)));
        counts.collect::<Outcome<_>>().map(Self)
    }

    fn total(&self) -> i64 {
        self.0.iter().map(|(_, keys)| keys).sum()
    }

    fn per_slot(&self) -> f64 {
        self.total() as f64 / f64::from(SLOT_COUNT)
    }

    /// Prints a line per primary and a summary.
    pub(crate) fn print(&self, cluster: &Cluster) {
        for (index, keys) in &self.0 {
            let node = &cluster.members[*index].node;
            out!(
                cluster.operator,
                "{} ({}...) -> {keys} keys | {} slots | {} slaves.\n",
                node.address(),
                node.id.get(..SHORT_ID_LENGTH).unwrap_or(&node.id),
                node.slots.len(),
                node.replica_count
            );
        }
        log!(cluster.operator, Success, "[OK] {} keys in {} masters.\n", self.total(), self.0.len());
        out!(cluster.operator, "{:.2} keys per slot on average.\n", self.per_slot());
    }

    /// The same figures as JSON.
    pub(crate) fn to_json(&self, cluster: &Cluster) -> Json {
        let describe = |(index, keys): &(usize, i64)| {
            let mut primary = node_json(cluster.node(*index));
            primary["keys"] = json!(keys);
            primary
        };
        let primaries: Vec<_> = self.0.iter().map(describe).collect();
        json!({"primaries": primaries, "keys": self.total(), "keys_per_slot": self.per_slot()})
    }
}

/// DBSIZE shows whether the node serves its keys. A durable primary without a majority refuses it.
/// INFO has the numbers, so the check can continue and name the fault.
fn key_count(primary: &mut LinkedNode) -> Outcome<i64> {
    match primary.call(&["DBSIZE"]) {
        Ok(_) => primary.size_in_info(),
        Err(error) if error.code() == Some(ErrorCode::NoReplicas) => primary.size_in_info(),
        Err(error) if error.code() == Some(ErrorCode::Loading) => primary.size(),
        Err(error) => Err(primary.complain(&error)),
    }
}
