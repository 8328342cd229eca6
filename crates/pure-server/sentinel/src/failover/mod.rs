//! The state of a failover, and the order of its phases. `phases.rs` has the work of each phase.
//!
//! ```text
//! None
//!  ─▶ WaitStart             collects votes
//!  ─▶ SelectReplica         chooses the best offset
//!  ─▶ SendPromotion         sends SLAVEOF NO ONE
//!  ─▶ WaitPromotion         waits until INFO shows a master
//!  ─▶ ReconfigureReplicas   sends SLAVEOF with the new master
//!  ─▶ UpdateConfig          records the new address
//!  ─▶ None
//! ```
//!
//! The failover can be given up until the replica has become a master.

mod handover;
mod phases;

use crate::common::Common;
use crate::interface::Address;
use shoal_state_machine::Monotonic;

/// The maximum random part of the delay between two failovers.
const DELAY_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    #[default]
    None,
    WaitStart,
    SelectReplica,
    SendPromotion,
    WaitPromotion,
    ReconfigureReplicas,
    UpdateConfig,
}

impl Phase {
    /// The name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::WaitStart => "wait_start",
            Self::SelectReplica => "select_slave",
            Self::SendPromotion => "send_slaveof_noone",
            Self::WaitPromotion => "wait_promotion",
            Self::ReconfigureReplicas => "reconf_slaves",
            Self::UpdateConfig => "update_config",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Failover {
    pub phase: Phase,
    pub epoch: u64,
    /// The last start, or the last vote for another Sentinel. The next start has to wait.
    started_at: Option<Monotonic>,
    /// The last attempt has lost its subject: the master was well again, or the selected replica has died.
    is_outlived: bool,
    /// The start of the current phase.
    pub changed_at: Monotonic,
    /// `SENTINEL FAILOVER` has started it. It needs no votes.
    pub is_forced: bool,
    pub chosen: Option<Address>,
    has_reported_delay: bool,
    has_reported_no_replica: bool,
    pub handover: Option<Handover>,
}

impl Failover {
    pub fn new(now: Monotonic) -> Self {
        Self { changed_at: now, ..Self::default() }
    }

    /// The replica that has become the master.
    pub fn promoted(&self) -> Option<&Address> {
        if self.phase >= Phase::ReconfigureReplicas { self.chosen.as_ref() } else { None }
    }

    /// Lets the next failover wait.
    pub fn delay(&mut self, common: &mut Common) {
        self.started_at = Some(common.now.monotonic.plus_ms(common.rng.below(DELAY_MS)));
        self.has_reported_delay = false;
        self.is_outlived = false;
    }

    fn enter(&mut self, now: Monotonic, phase: Phase) {
        self.phase = phase;
        self.changed_at = now;
    }

    fn give_up(&mut self, now: Monotonic) {
        self.enter(now, Phase::None);
        self.chosen = None;
        self.is_forced = false;
    }
}

/// The progress of replacing a living master. `handover.rs` has its steps.
#[derive(Debug)]
pub(crate) struct Handover {
    began_at: Monotonic,
    stop: Stop,
    /// The replication ID and the offset of the master after its last write.
    end: Option<(Option<String>, u64)>,
}

/// The way in which the master was made to stop writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Asked,
    Paused,
    /// It has refused the pause, and was made a replica instead.
    Demoted,
}
