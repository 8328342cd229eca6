//! Chooses the servers that get a command. The command table decides, because it names the keys.

use shoal_protocol::command::{COMMANDS, Flags, KeyFlags};
use shoal_protocol::join::{JoinKind, Targets};
use shoal_protocol::{Command, CommandId, Request};

/// The way of a request through a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The owner answers it.
    Here,
    /// Any server.
    Any,
    /// The server of the key at this index.
    Key(usize),
    /// The server of all keys. They are found through the command table.
    Keys,
    /// Each key goes to its server with the words that belong to it.
    Split(JoinKind),
    /// All servers.
    All(JoinKind),
    /// One server after the other, as the cursor says.
    Scan,
    /// It begins or ends a transaction, which needs a connection of its own.
    Own,
    /// It begins or ends subscriptions.
    Subscription,
    /// The server that has the channels of the pool.
    Channels,
    /// Like `Keys`, but the command waits for data, so it needs a connection of its own.
    Waiting,
    /// It concerns client-side caching.
    Tracking,
    /// From now on, the client has a connection to the only server of the pool for itself.
    Tunnel,
}

impl Route {
    /// The route of a command among independent servers. `None` if it concerns only one of them.
    pub fn of(command: &Command) -> Option<Self> {
        use CommandId as Id;
        Some(match command.id {
            Id::Ping | Id::Echo | Id::Auth | Id::Quit | Id::Select | Id::Hello | Id::Reset | Id::Info => {
                Self::Here
            }
            Id::ClientId
            | Id::ClientGetname
            | Id::ClientSetname
            | Id::ClientSetinfo
            | Id::ClientCapa
            | Id::ClientInfo
            | Id::ClientList
            | Id::ClientKill
            | Id::ClientNoEvict
            | Id::ClientNoTouch
            | Id::ClientHelp => Self::Here,
            Id::ClientTracking | Id::ClientCaching | Id::ClientGetredir | Id::ClientTrackinginfo => {
                Self::Tracking
            }
            Id::SlowlogGet | Id::SlowlogLen | Id::SlowlogReset | Id::SlowlogHelp => Self::Here,
            Id::ClusterSlots | Id::ClusterShards | Id::ClusterNodes | Id::ClusterMyid | Id::ClusterInfo => {
                Self::Here
            }
            Id::ClusterKeyslot | Id::Readonly | Id::Readwrite | Id::Asking => Self::Here,
            Id::Time | Id::Lolwut | Id::ConfigGet => Self::Any,
            _ if command.parent == Some(Id::Command) || command.id == Id::Command => Self::Any,
            Id::Watch | Id::Unwatch | Id::Multi | Id::Exec | Id::Discard => Self::Own,
            Id::Subscribe
            | Id::Psubscribe
            | Id::Ssubscribe
            | Id::Unsubscribe
            | Id::Punsubscribe
            | Id::Sunsubscribe => Self::Subscription,
            Id::Publish | Id::Spublish => Self::Channels,
            _ if command.parent == Some(Id::Pubsub) => Self::Channels,
            _ if let Some(route) = Self::to_several(command) => route,
            Id::Migrate => return None,
            Id::Xread | Id::Xreadgroup | Id::TsRead => Self::Keys,
            _ if command.flags.contains(Flags::ADMIN) => return None,
            _ if command.key_specs.iter().any(|spec| !spec.flags.contains(KeyFlags::NOT_KEY)) => {
                if command.flags.contains(Flags::BLOCKING) { Self::Waiting } else { Self::Keys }
            }
            _ => return None,
        })
    }

    /// The route that the row names, if the command needs several shards.
    fn to_several(command: &Command) -> Option<Self> {
        match command.targets {
            Targets::Keys(join) => Some(Self::Split(join)),
            Targets::Database(join) | Targets::Shards(join) => Some(Self::All(join)),
            Targets::Cursor => Some(Self::Scan),
            Targets::One | Targets::Nodes(_) | Targets::Pool(_) => None,
        }
    }

    /// Whether the client needs a connection that no other client uses.
    pub fn needs_own_link(self) -> bool {
        matches!(self, Self::Own | Self::Waiting | Self::Subscription | Self::Tunnel)
    }
}

/// The results of [`Route::of`], by the ids of the commands.
#[derive(Debug)]
pub struct Routes(Vec<Option<Route>>);

impl Routes {
    /// In a cluster, a shard channel belongs to a slot, and so does a cursor of CLUSTERSCAN.
    pub fn new(is_cluster: bool) -> Self {
        let mut routes: Vec<Option<Route>> = COMMANDS.iter().map(Route::of).collect();
        if is_cluster {
            routes[CommandId::Spublish as usize] = Some(Route::Key(1));
            routes[CommandId::Clusterscan as usize] = Some(Route::Key(1));
            for command in CommandId::Pubsub.row().subcommands() {
                routes[command.id as usize] = Route::to_several(command).or(Some(Route::Channels));
            }
        }
        Self(routes)
    }

    pub fn set(&mut self, command: CommandId, route: Option<Route>) {
        self.0[command as usize] = route;
    }

    /// The route of a request for this command.
    #[inline]
    pub fn find(&self, command: &Command, request: &Request<'_>) -> Option<Route> {
        let waits = matches!(command.id, CommandId::Xread | CommandId::Xreadgroup | CommandId::TsRead)
            && request.iter().any(|word| word.eq_ignore_ascii_case(b"block"));
        if waits { Some(Route::Waiting) } else { self.0[command.id as usize] }
    }
}
