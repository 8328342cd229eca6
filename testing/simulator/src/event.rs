//! What happens in the simulated world.

use crate::faults::Fault;
use crate::network::End;
use crate::peers::PeerMessage;
use shoal_cluster::slot_migration::JobName;
use shoal_cluster::{Input, MachineMessage};

/// An event at a point in time. An event for a node is dropped if the node has crashed since.
#[derive(Debug)]
pub(crate) enum Event {
    /// A timer of a machine expires.
    Timer {
        node: usize,
        incarnation: u32,
        at_us: u64,
    },
    /// An input reaches a machine.
    Input {
        node: usize,
        incarnation: u32,
        input: Input,
    },
    /// A connection attempt reaches its target.
    Connecting {
        from: End,
        target: usize,
    },
    /// A message of the machine reaches its executor.
    ToNode {
        node: usize,
        incarnation: u32,
        message: MachineMessage,
    },
    Written {
        node: usize,
        incarnation: u32,
        ticket: u64,
    },
    /// The cron of an executor.
    Tick {
        node: usize,
        incarnation: u32,
    },
    /// A message from another executor arrives at an executor.
    Peer {
        link: u64,
        to_target: bool,
        message: PeerMessage,
    },
    /// The child process that writes the keys of a migration has ended.
    SnapshotSent {
        node: usize,
        incarnation: u32,
        name: JobName,
    },
    /// The machine has answered a command. An executor may wait for the answer.
    Answered {
        node: usize,
        incarnation: u32,
    },
    CrashInMigration {
        node: usize,
        incarnation: u32,
        down_us: u64,
    },
    /// Clients try to write.
    Write,
    Fault(Fault),
    /// A node starts again.
    Restart {
        node: usize,
    },
    PartitionEnds(Fault),
    StormEnds,
    /// `World::run_until` has reached its time.
    Stop,
}
