//! A client that adds samples to a series, and compares them with their aggregates in another slot.

use super::pipeliner::{Fate, Pipeliner};
use super::scene::Scene;
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::Network;
use shoal_protocol::value::Value;

/// The scripts ignore errors, because a takeover can lose a key.
const LINK_SCRIPT: &str = "redis.pcall('TS.CREATE',KEYS[1])redis.pcall('TS.CREATE',KEYS[2])\
    redis.pcall('TS.CREATERULE',KEYS[1],KEYS[2],'AGGREGATION','sum',10)return(1)";
const AUDIT_SCRIPT: &str = "return(cjson.encode(redis.pcall('TS.RANGE',KEYS[1],'-','+','AGGREGATION','sum',10))\
    ==cjson.encode(redis.pcall('TS.RANGE',KEYS[2],'-','+','LATEST')))";

/// The numbers of the requests.
const LINK: usize = 0;
const SAMPLE: usize = 1;
const AUDIT: usize = 2;

#[derive(Default)]
pub(super) struct Meter {
    pipeliner: Pipeliner,
    is_linked: bool,
    time_ms: u64,
    /// The time of the first audit that has found a difference.
    differed_us: Option<u64>,
}

impl Meter {
    pub fn keys(scene: &Scene) -> Vec<String> {
        vec![scene.key(0, "samples"), scene.key(1, "sums")]
    }

    pub fn is_done(&self) -> bool {
        self.pipeliner.is_idle()
    }

    pub fn send(&mut self, scene: &Scene, network: &mut Network, journal: &mut Journal) {
        if !self.is_done() {
            return;
        }
        let keys = Self::keys(scene);
        let script = |text| format!("EVAL {text} 2 {}", keys.join(" "));
        self.time_ms += 5;
        let time_ms = self.time_ms + network.rng.below(20);
        let requests = if self.is_linked {
            vec![
                (SAMPLE, format!("TS.ADD {} {time_ms} 1 ON_DUPLICATE sum", keys[0])),
                (AUDIT, script(AUDIT_SCRIPT)),
            ]
        } else {
            vec![(LINK, script(LINK_SCRIPT))]
        };
        self.pipeliner.connect(scene, network, 0);
        self.pipeliner.send(requests, network, journal);
    }

    pub fn receive(&mut self, network: &mut Network, journal: &mut Journal) {
        while let Some(answer) = self.pipeliner.receive(network, journal) {
            let Fate::Applied { end_us } = answer.fate else { continue };
            self.is_linked = true;
            if answer.number == AUDIT {
                journal.count("audits of aggregates", 1);
                self.differed_us = self.differed_us.or((answer.reply != Value::Integer(1)).then_some(end_us));
            }
        }
    }

    /// Ends the round, and returns its verdict.
    pub fn close(&mut self, network: &mut Network) -> Result<(), String> {
        self.pipeliner.close(network);
        let describe =
            |at_us: u64| Err(format!("the sums differ from the samples at {:.6}", at_us as f64 / 1e6));
        std::mem::take(self).differed_us.map_or(Ok(()), describe)
    }
}
