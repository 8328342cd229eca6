//! The commands of pools in `proxy.toml`. The command table of Redis decides: it names the keys of each command.

use super::Route;
use shoal_protocol::command::{COMMANDS, Flags, KeyFlags};
use shoal_protocol::{Command, CommandId, ErrorReply, Request};
use shoal_upstream::replies::JoinKind;

/// The route of each command, or `None` if the pool refuses it.
#[derive(Debug)]
pub struct FullRules(pub(super) Vec<Option<Route>>);

impl Default for FullRules {
    fn default() -> Self {
        Self(COMMANDS.iter().map(route).collect())
    }
}

impl FullRules {
    /// In a cluster, a shard channel belongs to a slot.
    pub fn for_cluster() -> Self {
        let mut rules = Self::default();
        rules.0[CommandId::Spublish as usize] = Some(Route::Key(1));
        rules.0[CommandId::PubsubShardchannels as usize] = Some(Route::All(JoinKind::Lists));
        rules.0[CommandId::PubsubShardnumsub as usize] = Some(Route::All(JoinKind::Counts));
        rules
    }

    /// The route of a request for this command. A pool with only one server accepts more.
    ///
    /// # Errors
    /// The reply to a command that the pool refuses.
    pub fn find(
        &self,
        command: &Command,
        request: &Request<'_>,
        has_one_server: bool,
    ) -> Result<Route, ErrorReply> {
        let has_option = |option: &[u8]| request.iter().any(|word| word.eq_ignore_ascii_case(option));
        if matches!(command.id, CommandId::Xread | CommandId::Xreadgroup) && has_option(b"block") {
            return Ok(Route::Waiting);
        }
        let only = if has_one_server { route_to_only_server(command) } else { None };
        only.or(self.0[command.id as usize]).ok_or_else(|| {
            let reason = match command.id {
                CommandId::Wait | CommandId::Waitaof | CommandId::ClientReply | CommandId::ClientUnblock => {
                    "Clients of a proxy share connections"
                }
                _ => "Send it to a server, not to the proxy",
            };
            format!("ERR unsupported command '{}'. {reason}", command.name).into()
        })
    }
}

/// The route of a command that only a pool with one server accepts, or that concerns this server there.
pub(super) fn route_to_only_server(command: &Command) -> Option<Route> {
    use CommandId as Id;
    match command.id {
        // The server remembers something about the connection, or sends more than replies.
        Id::Monitor | Id::Sync | Id::Psync | Id::Replconf => Some(Route::Tunnel),
        // A direct connection would show the state of the server.
        Id::Info | Id::Ping | Id::Echo | Id::SlowlogGet | Id::SlowlogLen | Id::SlowlogReset => {
            Some(Route::Any)
        }
        // They would change the connection that all clients share.
        Id::ClientReply | Id::ScriptDebug => None,
        // They need the ids or the writes of a direct connection.
        Id::ClientUnblock | Id::Wait | Id::Waitaof => None,
        _ if route(command).is_none() => Some(Route::Any),
        _ => None,
    }
}

fn route(command: &Command) -> Option<Route> {
    use CommandId as Id;
    Some(match command.id {
        Id::Ping | Id::Echo | Id::Auth | Id::Quit | Id::Select | Id::Hello | Id::Reset | Id::Info => {
            Route::Here
        }
        Id::ClientId
        | Id::ClientGetname
        | Id::ClientSetname
        | Id::ClientSetinfo
        | Id::ClientInfo
        | Id::ClientList
        | Id::ClientKill
        | Id::ClientNoEvict
        | Id::ClientNoTouch
        | Id::ClientHelp => Route::Here,
        Id::ClientTracking | Id::ClientCaching | Id::ClientGetredir | Id::ClientTrackinginfo => {
            Route::Tracking
        }
        Id::SlowlogGet | Id::SlowlogLen | Id::SlowlogReset | Id::SlowlogHelp => Route::Here,
        Id::ClusterSlots | Id::ClusterShards | Id::ClusterNodes | Id::ClusterMyid | Id::ClusterInfo => {
            Route::Here
        }
        Id::ClusterKeyslot | Id::Readonly | Id::Readwrite | Id::Asking => Route::Here,
        Id::Time | Id::Lolwut | Id::ConfigGet => Route::Any,
        Id::Del | Id::Unlink | Id::Exists | Id::Touch => Route::Split(JoinKind::Sum),
        Id::Mget => Route::Split(JoinKind::Values),
        Id::Mset => Route::Split(JoinKind::Status),
        Id::Dbsize => Route::All(JoinKind::Sum),
        Id::Keys => Route::All(JoinKind::Lists),
        Id::Flushall | Id::Flushdb | Id::ScriptFlush | Id::FunctionFlush | Id::FunctionDelete => {
            Route::All(JoinKind::Status)
        }
        Id::ScriptLoad | Id::FunctionLoad => Route::All(JoinKind::Equal),
        Id::ScriptExists => Route::All(JoinKind::Every),
        Id::Randomkey => Route::All(JoinKind::First),
        Id::Scan => Route::Scan,
        _ if command.parent == Some(Id::Command) || command.id == Id::Command => Route::Any,
        Id::Watch | Id::Unwatch | Id::Multi | Id::Exec | Id::Discard => Route::Own,
        Id::Subscribe
        | Id::Psubscribe
        | Id::Ssubscribe
        | Id::Unsubscribe
        | Id::Punsubscribe
        | Id::Sunsubscribe => Route::Subscription,
        Id::Publish | Id::Spublish => Route::Channels,
        _ if command.parent == Some(Id::Pubsub) => Route::Channels,
        Id::Migrate => return None,
        Id::Xread | Id::Xreadgroup => Route::Keys,
        _ if command.flags.contains(Flags::ADMIN) => return None,
        _ if command.key_specs.iter().any(|spec| !spec.flags.contains(KeyFlags::NOT_KEY)) => {
            if command.flags.contains(Flags::BLOCKING) { Route::Waiting } else { Route::Keys }
        }
        _ => return None,
    })
}
