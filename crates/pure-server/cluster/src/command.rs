//! The CLUSTER commands that change state, and their error texts.
//!
//! The node parses the arguments. It answers invalid ones itself, for example with
//! `Invalid or out of range slot`, and uses the texts below. A command also contains facts that the state
//! machine cannot know, such as the number of keys in a slot.

use crate::slot_migration::EPOCH_IS_OLD;
use shoal_protocol::ErrorReply;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// A state-changing CLUSTER subcommand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterCommand {
    Meet {
        /// The address as given.
        host: Arc<str>,
        /// The client port as given.
        port: i64,
        /// The bus port. `None` means the client port plus 10000.
        bus_port: Option<i64>,
        /// The address of this node by which the client has reached it. Empty if there is none.
        reached_at: Arc<str>,
    },
    /// CLUSTER ADDSLOTS and ADDSLOTSRANGE. Ranges are already expanded, and the slots keep their order.
    AddSlots {
        /// The slots. A duplicate slot is an error.
        slots: Vec<u16>,
    },
    /// CLUSTER DELSLOTS and DELSLOTSRANGE.
    DeleteSlots {
        /// The slots. A duplicate slot is an error.
        slots: Vec<u16>,
    },
    FlushSlots {
        /// No database holds a key.
        database_is_empty: bool,
    },
    SetSlot {
        slot: u16,
        action: SetSlotAction,
        /// How many keys the slot holds here.
        keys_in_slot: u64,
    },
    /// Continues the moves of an earlier primary of this shard.
    ResumeMoves {
        moves: Vec<crate::KeyMove>,
    },
    Replicate {
        node: NodeName,
        /// No database holds a key.
        database_is_empty: bool,
    },
    /// CLUSTER REPLICATE NO ONE. A replica becomes a primary without slots and keys.
    LeaveShard,
    Forget {
        node: NodeName,
    },
    Reset {
        /// Hard or soft.
        kind: ResetKind,
        /// No database holds a key.
        database_is_empty: bool,
    },
    Failover {
        kind: FailoverKind,
    },
    /// This primary is about to shut down, and asks its best replica to take over.
    HandOver,
    SetConfigEpoch {
        epoch: i64,
    },
    /// A migration has copied the keys of these slots to this node. The node now claims the slots.
    TakeSlots {
        slots: crate::SlotRanges,
        /// The source node. It must still own all of these slots.
        from: crate::NodeId,
        /// The config epoch for the claim. A majority knows this epoch
        /// ([`crate::MachineMessage::EpochAgreed`]).
        epoch: u64,
        /// The greatest epoch with which they may be claimed.
        epoch_max: u64,
    },
    /// Another node is about to claim these slots of this node. From now on this node does not claim them,
    /// whatever its epoch, so that any other claim counts. [`crate::NodeMessage::Reclaim`] cancels this. The
    /// reply is the config epoch of this node, which is the greatest with which it has claimed the slots.
    GrantSlots {
        /// The slots. This node must own all of them.
        slots: crate::SlotRanges,
    },
    BumpEpoch,
    /// Takes an epoch above all that the lost members of a durable shard can win, because this node continues
    /// without them.
    OutrankLostMembers,
    SaveConfig,
    /// DEBUG CLUSTERLINK KILL, which closes links with a node. This node opens its own link again soon.
    CloseLinks {
        node: NodeName,
        /// Whether to close the link that this node opened.
        to: bool,
        /// Whether to close the link that the other node opened.
        from: bool,
    },
    /// Publishes a new view before the reply. CLUSTER NODES, INFO and LINKS need it for exact times and
    /// counts.
    Refresh,
}

/// The beginning of the error for a change that is in force, but not in nodes.conf yet.
/// The node saves and announces it later.
pub const NOT_SAVED: &str = "ERR The change is made, but the cluster node config cannot be saved";

/// A node name as a client gave it, valid or not.
pub type NodeName = Arc<[u8]>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetSlotAction {
    /// MIGRATING: the keys move to the named node.
    Migrating(NodeName),
    /// IMPORTING: the keys come from the named node.
    Importing(NodeName),
    Node(NodeName),
    /// STABLE: neither migrating nor importing.
    Stable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverKind {
    /// The primary stops writes first, so that no write is lost.
    Coordinated,
    /// The replica does not ask the primary. The other primaries vote.
    Force,
    /// The replica takes over without asking any node.
    Takeover,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetKind {
    /// Keeps name and epochs.
    Soft,
    /// New name, epochs zero.
    Hard,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandReply {
    Ok,
    /// A simple string, as BUMPEPOCH gives (`BUMPED 5`).
    Text(String),
}

impl CommandReply {
    /// Returns the number in the text, if the text is a number.
    pub fn number(&self) -> Option<u64> {
        match self {
            Self::Ok => None,
            Self::Text(text) => text.parse().ok(),
        }
    }
}

/// The reply to a command, or the reason why there is none.
pub type CommandResult = Result<CommandReply, CommandError>;

/// The reason why a command has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// The command has failed with this error line.
    Refused(Cow<'static, str>),
    /// The change is in force, but not in nodes.conf yet. The error line begins with [`NOT_SAVED`].
    NotSaved(String),
    /// A claim can be repeated with another epoch, because the node has reached a greater one.
    EpochIsOld,
    /// The cluster bus has not answered in time. The command may still run.
    NoAnswer,
}

impl CommandError {
    /// The error for a change that could not be saved for this reason.
    pub fn not_saved(reason: &str) -> Self {
        Self::NotSaved(format!("{NOT_SAVED}: {reason}"))
    }

    /// The error line for clients and logs.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Refused(text) => text,
            Self::NotSaved(text) => text,
            Self::EpochIsOld => EPOCH_IS_OLD,
            Self::NoAnswer => "CLUSTERDOWN The cluster bus does not answer",
        }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl From<&'static str> for CommandError {
    fn from(text: &'static str) -> Self {
        Self::Refused(text.into())
    }
}

impl From<String> for CommandError {
    fn from(text: String) -> Self {
        Self::Refused(text.into())
    }
}

impl From<CommandError> for String {
    fn from(error: CommandError) -> Self {
        error.to_string()
    }
}

impl From<CommandError> for ErrorReply {
    fn from(error: CommandError) -> Self {
        error.to_string().into()
    }
}

/// The error for an argument that is not a slot.
pub const INVALID_SLOT: &str = "ERR Invalid or out of range slot";
/// The error for cluster commands on a server without cluster support.
pub const CLUSTER_DISABLED: &str = "ERR This instance has cluster support disabled";
/// The error for SETSLOT with unknown words.
pub const INVALID_SETSLOT: &str =
    "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP";

/// Returns the error for a range whose start is greater than its end.
pub fn range_error(first: u16, last: u16) -> String {
    format!("ERR start slot number {first} is greater than end slot number {last}")
}

/// Returns the error for a name that no known node has (FORGET, REPLICATE, REPLICAS, COUNT-FAILURE-REPORTS,
/// SETSLOT NODE).
pub fn unknown_node(name: &[u8]) -> CommandError {
    format!("ERR Unknown node {}", String::from_utf8_lossy(name)).into()
}

/// The error for REPLICAS of a node that is itself a replica.
pub const NOT_A_PRIMARY: &str = "ERR The specified node is not a master";
