//! Reads the state of a node without a request.

use super::{Cluster, Member, Program};
use crate::verdicts::{REFUSED, Sample};
use crate::whole_nodes::facts::Facts;
use shoal_protocol::value::Value;
use shoal_store::data_digest::keyspace_digest;
use shoal_store::digest::Digest;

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

    /// The reply that a node would give to a command that only reads. `None` unless the node serves.
    pub fn peek(&mut self, node: usize, words: &[&str]) -> Option<Value> {
        let Member { files, process, .. } = &mut self.members[node];
        let Program::Node(executor) = process.as_mut()?.executor.as_mut()? else { return None };
        executor.peek(self.network.now(node), &mut files.host, words)
    }

    pub fn facts(&mut self, node: usize) -> Option<Facts> {
        Facts::read(&self.peek(node, &["INFO", "replication"])?)
    }

    pub fn digest(&self, node: usize) -> Option<Digest> {
        self.executor(node)?.keyspace().map(keyspace_digest)
    }
}
