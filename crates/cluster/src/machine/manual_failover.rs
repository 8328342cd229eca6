//! CLUSTER FAILOVER: a replica takes over from a primary that is up.
//!
//! ```text
//!   replica                       primary                        its executor
//!     MFSTART  ------------------>  PauseWrites  ------------------>
//!                                                <------------------  Paused at offset
//!     <------ PING, paused, offset
//!   has reached that offset: election at once, with votes that need no failed primary
//! ```
//!
//! The offset is announced only after the executor has confirmed the pause. So no write can follow after that offset.

use super::ClusterMachine;
use crate::interface::{LogLevel, MachineMessage, Output};
use crate::messages::Header;
use crate::view::NodeKey;
use shoal_state_machine::Monotonic;

/// The timeout of a manual failover.
pub(super) const TIMEOUT_MS: u64 = 5000;
/// The maximum duration of the write pause, in multiples of `TIMEOUT_MS`. It applies if nothing ends the pause earlier.
const PAUSE_TIMEOUTS: u64 = 2;

/// How far a manual failover has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ManualFailover {
    /// No manual failover is running.
    None,
    Primary {
        /// The time at which the failover is given up.
        until: Monotonic,
        /// The replica that takes over.
        replica: NodeKey,
        ticket: u64,
        /// The executor has confirmed the pause.
        is_paused: bool,
    },
    /// This node is the replica that takes over.
    Replica {
        /// The time at which the failover is given up.
        until: Monotonic,
        /// The last offset of the primary, once it is known.
        primary_offset: Option<u64>,
        /// The election may begin.
        can_start: bool,
    },
}

impl ClusterMachine {
    /// Ends a manual failover on either side.
    pub(super) fn reset_manual_failover(&mut self) {
        if let ManualFailover::Primary { .. } = self.manual_failover {
            self.pending_checks.unpause = true;
        }
        self.manual_failover = ManualFailover::None;
    }

    /// Starts a manual failover on the replica. With `force`, the replica does not ask the primary.
    pub(super) fn begin_manual_failover(&mut self, force: bool) {
        self.reset_manual_failover();
        let until = self.monotonic().plus_ms(TIMEOUT_MS);
        self.manual_failover = ManualFailover::Replica { until, primary_offset: None, can_start: force };
        self.election = super::Election::Idle;
        self.pending_checks.election = true;
    }

    /// Begins to ask a replica to take over.
    pub(super) fn begin_hand_over(&mut self, replica: NodeKey) {
        self.hand_over = Some((replica, self.monotonic().plus_ms(TIMEOUT_MS)));
        self.send_ping(replica);
    }

    pub(super) fn asks_to_take_over(&self, target: Option<NodeKey>) -> bool {
        let now = self.monotonic();
        self.me().is_primary()
            && self.hand_over.is_some_and(|(replica, until)| Some(replica) == target && now < until)
    }

    /// Handles the request of a replica of this node to take over.
    pub(super) fn on_manual_failover_start(&mut self, sender: NodeKey) {
        let is_my_replica = self.table.get(sender).is_some_and(|node| node.primary == Some(self.myself));
        if !self.me().is_primary() || !is_my_replica {
            return;
        }
        self.reset_manual_failover();
        let until = self.monotonic().plus_ms(TIMEOUT_MS);
        self.next_ticket += 1;
        let ticket = self.next_ticket;
        self.manual_failover = ManualFailover::Primary { until, replica: sender, ticket, is_paused: false };
        self.pending_checks.unpause = false;
        let for_ms = TIMEOUT_MS * PAUSE_TIMEOUTS;
        self.outputs.push(Output::ToNode(MachineMessage::PauseWrites { ticket, for_ms }));
        if let Some(node) = self.table.get(sender) {
            let text = format!("Manual failover requested by replica {}.", node.id.as_str());
            self.log(LogLevel::Warning, text);
        }
    }

    /// Handles the confirmation of the executor that writes have stopped at `offset`.
    pub(super) fn on_paused(&mut self, confirmed: u64, offset: u64) {
        let ManualFailover::Primary { replica, ticket, is_paused, .. } = &mut self.manual_failover else {
            return;
        };
        if *ticket != confirmed {
            return;
        }
        *is_paused = true;
        let replica = *replica;
        self.status.replication_offset = offset;
        self.send_ping(replica);
    }

    /// Whether messages say that writes are paused. While slots are granted to other nodes, the replica must not start, because
    /// it would claim these slots.
    pub(super) fn is_paused_for_failover(&self) -> bool {
        matches!(self.manual_failover, ManualFailover::Primary { is_paused: true, .. })
            && !self.slots.has_grants()
    }

    /// Whether a replica is about to replace this node, or may have done so.
    pub(super) fn is_being_replaced(&self) -> bool {
        matches!(self.manual_failover, ManualFailover::Primary { .. }) || self.has_voted_against(self.me())
    }

    pub(super) fn is_manual_failover_of_replica(&self) -> bool {
        matches!(self.manual_failover, ManualFailover::Replica { .. })
    }

    /// Whether this replica may start an election although its primary is up.
    pub(super) fn may_start_manual_failover(&self) -> bool {
        matches!(self.manual_failover, ManualFailover::Replica { can_start: true, .. })
    }

    /// Records the offset that this replica must reach, from a message of its paused primary.
    pub(super) fn record_paused_primary(&mut self, sender: NodeKey, header: &Header) {
        if !header.paused || self.my_primary() != Some(sender) {
            return;
        }
        let ManualFailover::Replica { primary_offset: primary_offset @ None, .. } = &mut self.manual_failover
        else {
            return;
        };
        let reach = header.replication_offset;
        *primary_offset = Some(reach);
        self.log(
            LogLevel::Warning,
            format!("Received replication offset for paused master manual failover: {reach}"),
        );
        self.outputs.push(Output::ToNode(MachineMessage::ReportOffset { reach }));
        self.pending_checks.manual_failover = true;
    }

    /// Allows the election once this replica has received the whole replication stream of the primary.
    pub(super) fn run_manual_failover(&mut self) {
        // The offset of such a replica says nothing. A primary that has just started can be at offset 0, too.
        if self.status.is_without_data || self.never_synced && !self.status.has_keys_of_shard {
            return;
        }
        let reached = self.status.replication_offset;
        let ManualFailover::Replica { primary_offset: Some(offset), can_start, .. } =
            &mut self.manual_failover
        else {
            return;
        };
        if *can_start || reached < *offset {
            return;
        }
        *can_start = true;
        self.election = super::Election::Idle;
        self.log(
            LogLevel::Warning,
            "All master replication stream processed, manual failover can start.".to_owned(),
        );
    }

    /// Gives up a manual failover after its timeout. Until then, the primary regularly sends the offset.
    pub(super) fn manual_failover_cron(&mut self) {
        let now = self.monotonic();
        let until = match self.manual_failover {
            ManualFailover::None => return,
            ManualFailover::Primary { until, .. } | ManualFailover::Replica { until, .. } => until,
        };
        if until < now {
            self.log(LogLevel::Warning, "Manual failover timed out.".to_owned());
            self.reset_manual_failover();
            return;
        }
        match self.manual_failover {
            ManualFailover::Primary { replica, is_paused: true, .. } => self.send_ping(replica),
            ManualFailover::Replica { .. } => self.pending_checks.manual_failover = true,
            _ => {}
        }
    }

    /// Ends the manual failover if a removed node has requested it.
    pub(super) fn manual_failover_lost_node(&mut self, key: NodeKey) {
        if let ManualFailover::Primary { replica, .. } = self.manual_failover
            && replica == key
        {
            self.reset_manual_failover();
        }
    }
}
