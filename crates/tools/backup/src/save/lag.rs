//! Measures how far a stream without marks is behind its server. A silent stream can be idle, or cut off.

use super::placing::Probe;
use std::collections::VecDeque;

/// The accepted error of a time. It leaves room for two late probes.
pub(super) const LAG_MAX_MS: u64 = 1500;
/// Further probes are dropped. This is the number of about an hour.
const WAITING_MAX: usize = 8192;

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The probes whose offsets the stream has not reached.
    waiting: VecDeque<Probe>,
    /// The stream has all changes before this time.
    complete_ms: Option<u64>,
}

impl Lag {
    pub fn see_probe(&mut self, probe: Probe) {
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back(probe);
        }
    }

    /// Takes the offset of the stream. Returns the times of the probes that have found the server exactly
    /// there.
    pub fn reach(&mut self, offset: u64) -> Vec<u64> {
        let mut times_ms = Vec::new();
        while let Some(probe) = self.waiting.pop_front_if(|probe| probe.offset <= offset) {
            self.complete_ms = Some(probe.at_ms);
            times_ms.extend((probe.offset == offset).then_some(probe.at_ms));
        }
        times_ms
    }

    /// Whether the present time can serve as that of the stream.
    pub fn is_small(&self, now_ms: u64) -> bool {
        self.complete_ms.is_some_and(|complete_ms| now_ms <= complete_ms + LAG_MAX_MS)
    }
}
