//! The FAILOVER command. A primary hands its role over to one of its replicas.
//!
//! ```text
//! AwaitSync ── a replica has acknowledged everything ──▶ InProgress ── it answers PSYNC … FAILOVER ──▶ over
//!     │  └──── time is up and FORCE ───────────────────────▲ │
//!     └─ time is up, ABORT ─▶ over: a primary as before      └─ refused, ABORT ─▶ over: a primary again
//! ```
//!
//! Writes are paused during the whole failover. In the phase `InProgress` this node is already a replica, so
//! there are never two primaries.

use super::primary::{Primary, Replica};
use crate::base::{Base, Below, PauseKind, PauseReason};
use shoal_protocol::ErrorReply;
use shoal_state_machine::Monotonic;

const ON_REPLICA: ErrorReply = ErrorReply::new("ERR FAILOVER is not valid when server is a replica.");

const NO_REPLICAS: ErrorReply = ErrorReply::new("ERR FAILOVER requires connected replicas.");

const FORCE_WITHOUT_LIMITS: ErrorReply =
    ErrorReply::new("ERR FAILOVER with force option requires both a timeout and target HOST and IP.");

const UNKNOWN_TARGET: ErrorReply = ErrorReply::new("ERR FAILOVER target HOST and PORT is not a replica.");

const TARGET_NOT_ONLINE: ErrorReply = ErrorReply::new("ERR FAILOVER target replica is not online.");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Writes are paused until a replica has received all data.
    AwaitSync,
    /// This node follows the target and asks it to become the primary.
    InProgress,
}

#[derive(Clone, Debug)]
pub(crate) struct Failover {
    target: Option<(String, u16)>,
    deadline: Option<Monotonic>,
    is_forced: bool,
    phase: Phase,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FailoverOptions {
    /// `TO`: the replica that takes over. `None` allows any replica.
    pub target: Option<(String, u16)>,
    /// `TIMEOUT`: the time limit for the replica to catch up, in milliseconds.
    pub timeout_ms: Option<u64>,
    /// `FORCE`: the target takes over after the timeout, even if it has not caught up.
    pub is_forced: bool,
}

impl Failover {
    /// Pauses writes. The pause has no deadline; it ends with the failover.
    ///
    /// # Errors
    /// Returns an error if a failover is not possible now, or not to this target.
    pub fn begin(
        below: &mut Below<'_>,
        primary: &Primary,
        options: FailoverOptions,
    ) -> Result<Self, ErrorReply> {
        let FailoverOptions { target, timeout_ms, is_forced } = options;
        let deadline = timeout_ms.map(|timeout_ms| below.now.monotonic.plus_ms(timeout_ms));
        let failover = Self { target, deadline, is_forced, phase: Phase::AwaitSync };
        if below.is_replica() {
            return Err(ON_REPLICA);
        }
        if primary.replicas.count() == 0 {
            return Err(NO_REPLICAS);
        }
        if is_forced && (deadline.is_none() || failover.target.is_none()) {
            return Err(FORCE_WITHOUT_LIMITS);
        }
        if failover.target.is_some()
            && !failover.candidates(below, primary).next().ok_or(UNKNOWN_TARGET)?.1.is_online()
        {
            return Err(TARGET_NOT_ONLINE);
        }
        below.notice(&format!("FAILOVER requested to {}.", failover.goal()));
        below.begin_pause(PauseReason::Failover, PauseKind::Writes, Monotonic(u64::MAX));
        Ok(failover)
    }

    /// The state, as INFO shows it.
    pub fn state(&self) -> &'static str {
        if self.is_in_progress() { "failover-in-progress" } else { "waiting-for-sync" }
    }

    /// Whether the next PSYNC asks the target to become a primary.
    pub fn is_in_progress(&self) -> bool {
        self.phase == Phase::InProgress
    }

    /// The target, for the log.
    pub fn goal(&self) -> String {
        self.target
            .as_ref()
            .map_or_else(|| "any replica".to_owned(), |(address, port)| format!("{address}:{port}"))
    }

    /// Ends the wait if a replica has caught up, or if the timeout has expired.
    /// Returns the server to follow, or the reason to abort.
    pub fn advance(
        &mut self,
        below: &mut Below<'_>,
        primary: &Primary,
    ) -> Option<Result<(String, u16), &'static str>> {
        if self.is_in_progress() {
            return None;
        }
        if self.deadline.is_none_or(|deadline| deadline > below.now.monotonic) {
            let is_synced =
                |replica: &Replica| replica.is_online() && replica.ack_offset == below.stream().offset();
            let (address, replica) =
                self.candidates(below, primary).find(|(_, replica)| is_synced(replica))?;
            self.target = Some((address.to_owned(), replica.port));
            below.notice(&format!("Failover target {} is synced, failing over.", self.goal()));
        } else if self.is_forced {
            below.notice(&format!("FAILOVER to {} time out exceeded, failing over.", self.goal()));
        } else {
            return Some(Err("Replica never caught up before timeout"));
        }
        self.phase = Phase::InProgress;
        self.target.clone().map(Ok)
    }

    /// The replicas that may take over, with their addresses.
    /// If the user has named a target, only the target counts.
    fn candidates<'a>(
        &'a self,
        base: &'a Base,
        primary: &'a Primary,
    ) -> impl Iterator<Item = (&'a str, &'a Replica)> {
        let all =
            primary.replicas.iter().map(|(handle, replica)| (replica.address(base.session(handle)), replica));
        all.filter(|(address, replica)| {
            self.target
                .as_ref()
                .is_none_or(|(name, port)| replica.port == *port && address.eq_ignore_ascii_case(name))
        })
    }
}
