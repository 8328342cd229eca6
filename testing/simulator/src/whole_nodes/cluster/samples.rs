//! Reads the state of a node without a request.

use super::{Cluster, Member, Program};
use crate::verdicts::{REFUSED, Sample};

const TIMEOUT: &str = "Timeout";

impl Cluster {
    /// The sample of a node, or the error that `shoal status` would get from it.
    pub fn sample(&mut self, node: usize, keys: &[String]) -> Result<Sample, String> {
        let now_us = self.network.now_us();
        let now = self.network.now(node);
        let Member { files, process, crowded_until_us, .. } = &mut self.members[node];
        let process = process.as_mut().ok_or(REFUSED)?;
        if *crowded_until_us > now_us {
            return Err("ERR max number of clients reached".to_owned());
        }
        match &mut process.executor {
            Some(Program::Node(executor)) if process.executor_sleeps_until_us <= now_us => {
                Ok(executor.sample(now, &mut files.host, keys).ok_or(TIMEOUT)?)
            }
            _ => Err(TIMEOUT.to_owned()),
        }
    }
}
