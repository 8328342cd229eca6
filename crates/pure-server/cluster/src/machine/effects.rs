//! The ways in which a part asks for work that it cannot do alone.
//!
//! | kind | the state machine does the work |
//! |---|---|
//! | [`Effect`] | at once, because the part returns it |
//! | [`Check`] | at the end of the input, in a fixed order |
//! | [`Action`] | when the changes so far are saved and in force |
//! | [`Timer`] | at a given time |

use crate::messages::Body;
use crate::view::NodeKey;
use crate::{CommandReply, CommandResult, LinkId, LogLevel, SlotRanges};
use std::sync::Arc;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Send PING over the link that this node opened.
    Ping(NodeKey),
    Pong(LinkId),
    /// Send a message without gossip over the link that this node opened.
    Send(NodeKey, Body),
    Broadcast(Body),
    /// Inform `receiver` about the slots that `about` claims.
    Update {
        receiver: NodeKey,
        about: NodeKey,
        /// Slots that this node does not claim, but that do not belong to the receiver either.
        granted: Vec<u16>,
    },
    /// Ask these voters, or all nodes, for their votes in an election.
    RequestVotes {
        epoch: u64,
        voters: Option<Vec<NodeKey>>,
    },
    /// Ask which node has this host and bus port.
    Probe(Arc<str>, u16),
    /// Answer a probe, or tell a twin the address of its original.
    Answer(LinkId, Option<Arc<str>>),
    Close(LinkId),
    Suspect(NodeKey),
    Remove(NodeKey),
    /// Make this node a replica of that one.
    Follow(NodeKey),
    /// This node has won an election, and replaces its primary.
    Promote,
    /// Ask the best replica to take over, if there is one.
    HandOver,
    /// A log line that must follow the effects before it.
    Log(LogLevel, String),
    /// The answer to the command with this ticket.
    Reply(u64, CommandResult),
}

/// The checks, in the order in which they run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Check {
    /// A manual failover may be able to continue.
    ManualFailover,
    /// An election may be able to continue.
    Election,
    /// The state of the cluster may have changed.
    Health,
    /// The next view differs from the last.
    View,
    /// The executor may resume writes, after it has received the current slot owners.
    Unpause,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Send the state of this node to all nodes.
    BroadcastPong,
    /// Inform the executor that this node claims slots again.
    TellReclaimed { slots: SlotRanges },
    /// Ask all primaries for their votes on claims of slots.
    AskPrimaries,
    /// Ask all shards to ratify this primary.
    AskShards,
    /// Ask for votes in the election of this epoch.
    RequestVotes { epoch: u64 },
    /// Give the vote of this epoch to a replica or a claimant.
    Vote { replica: NodeKey, epoch: u64 },
    /// Answer a command.
    Reply { ticket: u64, reply: CommandReply, save: Save },
}

/// The relation of a command to nodes.conf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Save {
    /// The command does not change the saved state, so its reply waits for no save.
    NotNeeded,
    Awaited,
    /// The command is CLUSTER SAVECONFIG, which saves also without a change.
    Requested,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The next step of an election is due.
    Election,
    /// A view for the executor, which was delayed to collect more changes, is due.
    View,
    /// The primaries are asked again for their votes on claims.
    SlotClaims,
    /// Suspicions, which were delayed to collect more of them, are due.
    Suspicions,
    /// The regular work.
    Cron,
}
