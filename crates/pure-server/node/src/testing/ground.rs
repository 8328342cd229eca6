//! The lower parts of a node and a host, for tests of one subsystem.

use super::{TestHost, configuration};
use crate::base::{Base, Below};
use crate::snapshots::RunningSnapshot;
use shoal_server_core::{ClientCore, ServerIdentity};
use shoal_state_machine::Rng;
use shoal_store::Hasher;

pub(crate) struct Ground {
    pub base: Base,
    pub host: TestHost,
}

impl Ground {
    /// `lines` are those of a configuration file.
    pub fn new(lines: &str) -> Self {
        let host = TestHost::default();
        let core =
            ClientCore::new(configuration(lines), ServerIdentity::default(), |_| true, host.clock).unwrap();
        Self { base: Base::new(core, Rng::new(1), Hasher::new(1, 2)), host }
    }

    pub fn below(&mut self) -> Below<'_> {
        self.base.below(self.host.clock, &mut self.host)
    }

    pub fn pass_ms(&mut self, time_ms: u64) {
        self.host.clock = self.host.clock.plus_us(time_ms * 1000);
    }

    pub fn end_snapshot(&mut self) -> RunningSnapshot {
        self.below().end_snapshot().unwrap()
    }
}
