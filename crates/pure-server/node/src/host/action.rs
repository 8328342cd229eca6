//! The actions that a node requests from the shell after the current input.

use shoal_server_core::{Handle, ShutdownRequest};
use shoal_upstream::LinkId;

/// A connection to another server, with the ticket of the action that asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeLink {
    Primary(u64),
    /// The second connection to the primary, for a snapshot.
    SnapshotChannel(u64),
    /// A node that slots are moved to.
    Target(u64),
    /// The connection on which a replica reports to its primary as a member.
    Member(u64),
    /// A node that gets forwarded requests.
    Peer(LinkId),
    /// A participant of transactions across shards.
    Span(u64),
}

/// An action that the shell performs after the call to the node has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Continue with the input of a client that was blocked or deferred.
    Resume(Handle),
    /// Connect to the primary. The link is [`NodeLink::Primary`].
    ConnectPrimary {
        /// The number of the attempt. A later attempt can replace this one before it succeeds or fails.
        ticket: u64,
        host: String,
        port: u16,
    },
    /// Open a second connection to the primary, for the snapshot only.
    /// The link is [`NodeLink::SnapshotChannel`].
    ConnectSnapshotChannel { ticket: u64, host: String, port: u16 },
    /// Connect to a node that receives slots from this node. The link is [`NodeLink::Target`].
    ConnectTarget { ticket: u64, host: String, port: u16 },
    /// Connect to the primary as a member, and give up earlier attempts. The link is [`NodeLink::Member`].
    ConnectMember { ticket: u64, host: String, port: u16 },
    /// Connect to a node for forwarded requests. The link is [`NodeLink::Peer`].
    ConnectPeer { link: LinkId, host: String, port: u16 },
    /// Close such a connection, even if it is not open yet. The shell does not report its end.
    DisconnectPeer(LinkId),
    /// Connect to a node for transactions across shards. The link is [`NodeLink::Span`].
    ConnectSpan { ticket: u64, host: String, port: u16 },
    /// Close that connection, even if it is not open yet.
    DisconnectSpan(u64),
    /// Let the system join small packets to a replica.
    DelaySmallPackets(Handle),
    /// Close all connections to the primary, also those that are not established yet.
    /// The node has already forgotten them, so the shell does not report their end.
    DisconnectPrimary,
    /// Send the current snapshot file to a replica. The shell opens the file immediately. It passes the bytes
    /// to [`crate::Node::file_chunk`] while the replica has little pending output. Then it calls
    /// [`crate::Node::file_sent`].
    SendSnapshotFile(Handle),
    /// End the process. The node has finished the shutdown, and has saved the data if necessary.
    Shutdown(ShutdownRequest),
    /// A shutdown was cancelled or has failed. The server continues to run.
    ShutdownAborted,
}
