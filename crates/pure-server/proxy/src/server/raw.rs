//! Transactions in pools of `predixy.conf`. From WATCH or MULTI on, the client has a server connection to
//! itself, and all its commands are passed on as they are.

use super::ProxyServer;
use crate::commands::Route;
use shoal_protocol::{Command, CommandId, Request};
use shoal_server_core::{Handle, RequestStatus};
use shoal_state_machine::Now;
use shoal_upstream::{Call, Task};

const FORBIDDEN: &[u8] = b"-ERR forbid transaction in current server pool\r\n";

#[derive(Clone, Copy, Debug)]
pub(super) struct RawTransaction {
    link: usize,
    /// Whether MULTI has begun it.
    is_collecting: bool,
}

impl ProxyServer {
    /// Runs WATCH, MULTI, EXEC, DISCARD or UNWATCH outside of a transaction.
    pub(super) fn begin_raw(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { now, client, request, .. } = call;
        let is_multi = match call.id() {
            Some(CommandId::Multi) => true,
            Some(CommandId::Watch) => false,
            Some(CommandId::Unwatch) => return self.relay().answer_here(client, b"+OK\r\n"),
            _ => {
                let name = call.name().to_uppercase();
                return self.relay().answer_here(client, format!("-ERR {name} without MULTI\r\n").as_bytes());
            }
        };
        if !self.upstream.pool().has_one_home() {
            return self.relay().answer_here(client, FORBIDDEN);
        }
        let server = match self.upstream.reach(0, false) {
            Ok(server) => server,
            Err(error) => return self.relay().answer_here(client, &error),
        };
        let link = self.upstream.take_own_link(&self.core, client, server);
        self.clients[client.0 as usize].raw = Some(RawTransaction { link, is_collecting: is_multi });
        self.pass_raw(now, client, request, link);
        RequestStatus::Done
    }

    /// Runs a request in a transaction.
    pub(super) fn run_raw(&mut self, now: Now, client: Handle, request: Request<'_>) -> RequestStatus {
        let Some(RawTransaction { link, is_collecting }) = self.clients[client.0 as usize].raw else {
            return RequestStatus::Done;
        };
        let name = String::from_utf8_lossy(request.argument(0)).to_lowercase();
        let ends = match Command::lookup(name.as_bytes()).map(|command| command.id) {
            Some(CommandId::Select | CommandId::Subscribe | CommandId::Psubscribe) => {
                let text = format!("-ERR forbid command \"{name}\" in transaction\r\n");
                self.relay().reply(client, text.as_bytes());
                return self.relay().end_after_replies(client);
            }
            Some(CommandId::Quit) => {
                self.relay().reply(client, b"+OK\r\n");
                return self.relay().end_after_replies(client);
            }
            Some(CommandId::Exec | CommandId::Discard) => is_collecting,
            Some(CommandId::Unwatch) => !is_collecting,
            Some(CommandId::Multi) => {
                self.clients[client.0 as usize].raw = Some(RawTransaction { link, is_collecting: true });
                false
            }
            _ => false,
        };
        self.pass_raw(now, client, request, link);
        if ends {
            self.clients[client.0 as usize].raw = None;
            self.upstream.client_mut(client).wait_for_replies();
            self.upstream.free_own_link(&mut self.core, link);
        }
        RequestStatus::Done
    }

    fn pass_raw(&mut self, now: Now, client: Handle, request: Request<'_>, link: usize) {
        let call =
            Call { now, client, command: None, is_read: false, route: Route::Own, request, restriction: &[] };
        self.relay().forward(call, link, Task::Bound);
    }
}
