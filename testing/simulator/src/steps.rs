//! Faults at exact steps of the slot migration protocol.

use crate::event::Event;
use crate::faults::Fault;
use crate::world::World;
use shoal_cluster::slot_migration::{JobName, LinkMessage};
use shoal_cluster::{FailoverKind, NodeId};

/// A step of a migration. One side has just sent a message or completed an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The source announces the migration.
    Establish,
    /// The source has received the reply, and is ready to send the keys.
    Ack,
    /// The child process of the source starts to write the keys.
    Snapshot,
    /// The source has sent the keys.
    SnapshotEof,
    /// The target requests a pause of writes. A majority knows its epoch.
    RequestPause,
    /// The source has paused writes.
    Paused,
    /// The target requests the slots.
    RequestFailover,
    /// The source grants the slots.
    Granted,
    /// The target has claimed the slots. The claim is not saved yet.
    Claim,
    /// The claim is saved and announced.
    Claimed,
}

impl Step {
    pub const ALL: [Self; 10] = [
        Self::Establish,
        Self::Ack,
        Self::Snapshot,
        Self::SnapshotEof,
        Self::RequestPause,
        Self::Paused,
        Self::RequestFailover,
        Self::Granted,
        Self::Claim,
        Self::Claimed,
    ];

    pub(crate) fn of_message(message: LinkMessage) -> Option<Self> {
        match message {
            LinkMessage::Ack => Some(Self::Ack),
            LinkMessage::SnapshotEof => Some(Self::SnapshotEof),
            LinkMessage::RequestPause => Some(Self::RequestPause),
            LinkMessage::Paused => Some(Self::Paused),
            LinkMessage::RequestFailover => Some(Self::RequestFailover),
            LinkMessage::FailoverGranted { .. } => Some(Self::Granted),
            LinkMessage::GaveUp => None,
        }
    }
}

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    Source,
    Target,
    SourceReplica,
    TargetReplica,
}

impl Victim {
    pub const ALL: [Self; 4] = [Self::Source, Self::Target, Self::SourceReplica, Self::TargetReplica];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepFaultKind {
    /// The node crashes, and starts again when all faults end.
    Crash,
    /// The node crashes, and starts again before other nodes declare it failed.
    Restart,
    /// The node is cut off from all other nodes for longer than the node timeout.
    CutOff,
    /// The node is cut off together with its replica or its primary, for the same time.
    CutOffTogether,
    /// A forced failover between the node and its replica or primary.
    Failover,
}

impl StepFaultKind {
    pub const ALL: [Self; 5] =
        [Self::Crash, Self::Restart, Self::CutOff, Self::CutOffTogether, Self::Failover];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepFault {
    pub step: Step,
    /// The affected node.
    pub victim: Victim,
    pub kind: StepFaultKind,
}

/// The duration of a cut, in units of the node timeout.
const CUT_OFF_TIMEOUTS: u64 = 3;

impl World {
    /// A migration has reached a step. The fault that waits for this step happens once.
    pub(crate) fn come_to_step(&mut self, name: JobName, step: Step, ends: (Option<NodeId>, Option<NodeId>)) {
        let Some(fault) = self.step_fault.filter(|fault| fault.step == step) else { return };
        let index = |id: Option<NodeId>| id.and_then(|id| self.ids.get(&id).copied());
        let (Some(source), Some(target)) = (index(ends.0), index(ends.1)) else { return };
        let replica_of = |node: usize| self.followers_of(node).first().copied();
        let (victim, other) = match fault.victim {
            Victim::Source => (Some(source), replica_of(source)),
            Victim::Target => (Some(target), replica_of(target)),
            Victim::SourceReplica => (replica_of(source), Some(source)),
            Victim::TargetReplica => (replica_of(target), Some(target)),
        };
        let (Some(victim), Some(other)) = (victim, other) else { return };
        self.step_fault = None;
        let for_ms = self.scenario.config.node_timeout_ms * CUT_OFF_TIMEOUTS;
        let cut_off = |group| Fault::Partition { group, others: None, one_way: false, for_ms };
        let replica = if matches!(fault.victim, Victim::Source | Victim::Target) { other } else { victim };
        let fault = match fault.kind {
            StepFaultKind::Crash => Fault::Crash { node: victim, down_ms: None, noticed: true },
            StepFaultKind::Restart => Fault::Crash { node: victim, down_ms: Some(50), noticed: true },
            StepFaultKind::CutOff => cut_off([victim].into()),
            StepFaultKind::CutOffTogether => cut_off([victim, other].into()),
            StepFaultKind::Failover => Fault::ManualFailover { node: replica, kind: FailoverKind::Force },
        };
        self.record(|| format!("job {name:?} has come to {step:?}"));
        self.queue.schedule(self.now_us, Event::Fault(fault));
    }
}
