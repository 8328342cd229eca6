//! Redis Cluster: bus messages, node table, gossip, failure votes, elections, slots.
//!
//! ```text
//!             commands, status                typed messages
//!   executor  ---------------->  ClusterMachine  <---------->  wire codec  <-->  bus sockets
//!   (node)    <----------------   (this crate)                                  of the shell
//!             views, actions            |
//!                                      v  Persist / Persisted
//!                                  nodes.conf
//! ```
//!
//! [`ClusterMachine`] is the cluster state machine. It runs on its own thread, beside the executor that holds
//! the keys. The two exchange the messages of [`interface`]. The node routes requests with an immutable
//! [`ClusterView`], which is always replaced as a whole. [`wire`] converts between bytes and [`messages`].
//! [`nodes_conf`] reads and writes the file that survives a crash.
//!
//! The state machine keeps these invariants, and the simulator checks them:
//! - A node saves a change of its own state, and its executor knows the change, before the node announces it
//!   on the bus.
//! - One vote per epoch, saved before it is sent.
//! - Epochs only grow.
//! - A primary that loses its role or slots informs its executor before any other node.

pub mod client_address;
pub mod command;
pub mod config;
pub mod coordination;
mod digests;
pub mod failure_reports;
pub mod flags;
pub mod host_address;
pub mod interface;
mod key_move;
pub mod link_id;
pub mod machine;
pub mod messages;
mod name_index;
pub mod node_id;
pub mod nodes_conf;
pub mod safe_slots;
pub mod sharing;
pub mod slot_migration;
mod tables;
pub mod view;
pub mod wire;

pub use client_address::{ClientAddress, ClientNetwork};
pub use command::{ClusterCommand, CommandError, CommandReply, CommandResult, FailoverKind, ResetKind};
pub use config::{ClusterConfig, EndpointKind};
pub use digests::join_digest;
pub use failure_reports::FailureReports;
pub use flags::NodeFlags;
pub use host_address::HostAddress;
pub use interface::{
    Contact, Input, LogLevel, MachineMessage, NodeMessage, NodeStatus, Output, PrimaryLink, SafeSlotsStatus,
    ViewAction,
};
pub use key_move::{KeyMove, MoveSide};
pub use link_id::LinkId;
pub use machine::ClusterMachine;
pub use messages::Message;
pub use node_id::NodeId;
pub use safe_slots::SafeSlots;
pub use shoal_protocol::{SlotRanges, SlotSet};
pub use view::ClusterView;
