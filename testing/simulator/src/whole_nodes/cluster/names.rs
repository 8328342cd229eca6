//! The name server, for `cluster-join`.

use crate::addresses::address;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

#[derive(Default)]
pub(in crate::whole_nodes) struct Names {
    /// The nodes behind each name.
    pub records: BTreeMap<String, Vec<usize>>,
    /// Pairs of nodes. The first one gets answers without the second one.
    pub omitted: BTreeSet<(usize, usize)>,
}

impl Names {
    pub fn answer(&self, asker: usize, name: &str) -> Vec<IpAddr> {
        let nodes = self.records.get(name).into_iter().flatten();
        let shown = nodes.filter(|&&node| !self.omitted.contains(&(asker, node)));
        shown.filter_map(|&node| address(node).parse().ok()).collect()
    }
}
