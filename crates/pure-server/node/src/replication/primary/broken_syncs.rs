//! Remembers the replicas whose synchronisation has broken off.
//!
//! A primary lists only connected replicas. Between two attempts, a replica that never finishes would be
//! invisible.

use shoal_protocol::trouble::{Trouble, TroubleKind};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A replica that makes no new attempt within this time has probably been stopped.
const REMEMBERED_MS: u64 = 60_000;
const REPLICAS_MAX: usize = 64;

/// The time and the cause of the last failure, by the host and the port of the replica.
#[derive(Debug, Default)]
pub(crate) struct BrokenSyncs(BTreeMap<(String, u16), (Monotonic, Trouble)>);

impl BrokenSyncs {
    pub(super) fn record(&mut self, now: Monotonic, host: &str, port: u16, is_over_limit: bool) {
        self.0.retain(|_, (at, _)| now.ms_since(*at) < REMEMBERED_MS);
        let address = (host.to_owned(), port);
        if self.0.len() < REPLICAS_MAX || self.0.contains_key(&address) {
            let trouble = if is_over_limit {
                Trouble::new(
                    TroubleKind::OutputLimit,
                    "the writes that waited for it have exceeded their limit",
                )
            } else {
                Trouble::new(
                    TroubleKind::Interrupted,
                    "the connection has ended before it had loaded the data",
                )
            };
            self.0.insert(address, (now, trouble));
        }
    }

    /// Forgets a replica that has loaded the data.
    pub(super) fn forget(&mut self, host: &str, port: u16) {
        self.0.retain(|(other_host, other_port), _| *other_port != port || other_host != host);
    }

    pub fn info(&self, now: Monotonic, text: &mut String) {
        let recent = self.0.iter().filter(|(_, (at, _))| now.ms_since(*at) < REMEMBERED_MS);
        for (index, ((host, port), (at, trouble))) in recent.enumerate() {
            let age_s = now.ms_since(*at) / 1000;
            let _ =
                write!(text, "broken_sync{index}:ip={host},port={port},seconds_ago={age_s},{trouble}\r\n");
        }
    }
}
