//! The commands of pools in `proxy.toml`. The command table of Redis decides: it names the keys of each
//! command.

use super::Route;
use shoal_protocol::command::{COMMANDS, Properties};
use shoal_protocol::join::Targets;
use shoal_protocol::{Command, CommandId, ErrorReply, Request};
use shoal_upstream::Routes;

#[derive(Debug)]
pub struct FullRules(pub(super) Routes);

impl FullRules {
    pub fn new(is_cluster: bool) -> Self {
        let mut routes = Routes::new(is_cluster);
        for (command, route) in
            COMMANDS.iter().filter_map(|command| Some((command.id, route_of_survey(command)?)))
        {
            routes.set(command, Some(route));
        }
        // Its fieldset belongs to one connection.
        routes.set(CommandId::HimportSet, None);
        // Each node of a cluster asks the other shards itself.
        if is_cluster {
            for command in COMMANDS.iter() {
                if command.has(Properties::LABELLED) || command.id == CommandId::FtList {
                    routes.set(command.id, Some(Route::Any));
                } else if command.has(Properties::INDEXED) {
                    // The name of the index chooses the node, so a cursor is read where it was made.
                    routes.set(command.id, Some(Route::Key(1 + usize::from(command.parent.is_some()))));
                }
            }
        }
        Self(routes)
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
        let only = if has_one_server { route_to_only_server(command) } else { None };
        only.or(self.0.find(command, request)).ok_or_else(|| {
            let reason = match command.id {
                CommandId::Wait | CommandId::Waitaof | CommandId::ClientReply | CommandId::ClientUnblock => {
                    "Clients of a proxy share connections"
                }
                _ if command.parent == Some(CommandId::Himport) => {
                    "Clients of a proxy share connections. Use HSET, or a forwarding port"
                }
                _ => "Send it to a server, not to the proxy",
            };
            format!("ERR unsupported command '{}'. {reason}", command.name).into()
        })
    }
}

/// The route of a command that looks for the cause of load on all servers.
pub(super) fn route_of_survey(command: &Command) -> Option<Route> {
    match (command.targets, command.id) {
        (Targets::Pool(join), _) => Some(Route::All(join)),
        (_, CommandId::CommandlogHelp | CommandId::HotkeysHelp) => Some(Route::Any),
        _ => None,
    }
}

/// The route of a command that only a pool with one server accepts, or that concerns this server there.
pub(super) fn route_to_only_server(command: &Command) -> Option<Route> {
    use CommandId as Id;
    match command.id {
        // The server remembers something about the connection, or sends more than replies.
        Id::Monitor | Id::Sync | Id::Psync | Id::Replconf => Some(Route::Tunnel),
        _ if command.parent == Some(Id::Himport) => Some(Route::Tunnel),
        // A direct connection would show the state of the server.
        Id::Info | Id::Ping | Id::Echo | Id::SlowlogGet | Id::SlowlogLen | Id::SlowlogReset => {
            Some(Route::Any)
        }
        // They would change the connection that all clients share.
        Id::ClientReply | Id::ClientImportSource | Id::ScriptDebug | Id::Restrict => None,
        // They need the ids or the writes of a direct connection.
        Id::ClientUnblock | Id::Wait | Id::Waitaof => None,
        _ if Route::of(command).is_none() => Some(Route::Any),
        _ => None,
    }
}
