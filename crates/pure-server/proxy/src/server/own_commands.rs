//! Commands that the proxy carries out itself.

use super::{Client, ProxyServer, cluster_view, own_version};
use crate::commands::Rules;
use shoal_config::parse_version;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, CommandId, ErrorReply, errors};
use shoal_server_core::info::is_wanted;
use shoal_server_core::{ConnectionContext, Handle, RequestStatus, commands};
use shoal_upstream::{Call, PauseCause};

impl ProxyServer {
    /// Runs a command that needs no server.
    pub(super) fn run_here(&mut self, call: Call<'_>) -> RequestStatus {
        let client = call.client;
        if self.config.reported_redis_version.is_none() && shows_version(&call) {
            if self.upstream.renew_versions(&mut self.core, call.now) {
                return self.relay().pause(client, PauseCause::Versions);
            }
            if let Some([major, minor, patch]) =
                self.upstream.lowest_version().min(parse_version(own_version(&self.config).as_bytes()))
            {
                self.core.config.reported_redis_version = format!("{major}.{minor}.{patch}");
            }
        }
        match call.id() {
            Some(CommandId::Quit) => {
                if self.config.dialect.confirms_quit {
                    self.relay().reply(client, b"+OK\r\n");
                }
                return self.relay().end_after_replies(client);
            }
            Some(CommandId::Info) => self.ask_for_info(&call),
            _ if matches!(self.rules, Rules::Listed(_)) => self.run_listed_command(call),
            Some(CommandId::Reset) => {
                if self.upstream.clients().owes_replies(client) {
                    return self.relay().pause(client, PauseCause::Replies);
                }
                self.relay().forget(client);
                self.clients[client.0 as usize] = Client::default();
                self.run_connection_command(call);
            }
            _ => self.run_connection_command(call),
        }
        RequestStatus::Done
    }

    /// Runs a command that concerns only the connection. Its reply waits for those of earlier requests.
    fn run_connection_command(&mut self, call: Call<'_>) {
        let Call { now, client: handle, request, .. } = call;
        let Some(command) = call.command else { return };
        self.core.account(command, 0);
        let Some(mut session) = self.core.clients.take(handle) else { return };
        let mut waiting = std::mem::take(&mut session.output);
        let arguments = Arguments::of(command, request);
        let outcome = match (command.id, commands::handler(command.id)) {
            (CommandId::Select, _) => self.select(handle, request.argument(1)).map(|()| session.reply().ok()),
            (_, Some(handler)) => {
                let core = &mut self.core;
                handler(
                    &mut ConnectionContext { core, session: &mut session, handle, now, command },
                    arguments,
                )
            }
            (id, None) => {
                let address = session.identity.local_address.clone();
                cluster_view::reply(id, &request, &self.config.name, &address, &mut session.reply())
                    .ok_or_else(|| errors::unknown_command(command.name.as_bytes(), &[]))
            }
        };
        if let Err(error) = &outcome {
            session.reply().error(error);
        }
        let reply = std::mem::take(&mut session.output).to_vec();
        std::mem::swap(&mut session.output, &mut waiting);
        self.core.clients.put_back(handle, session);
        self.relay().reply(handle, &reply);
        if outcome.is_ok() && matches!(command.id, CommandId::Select | CommandId::Hello) {
            self.upstream.follow_session(&mut self.core, now, handle);
        }
    }

    pub(super) fn select(&mut self, client: Handle, database: &[u8]) -> Result<(), ErrorReply> {
        let database = parse_i64(database).ok_or(errors::NOT_AN_INTEGER)?;
        let database = i32::try_from(database).map_err(|_| errors::NOT_AN_INT32)?;
        let database = u32::try_from(database).ok().filter(|&database| database < self.config.databases);
        self.upstream.client_mut(client).select(database.ok_or(errors::DB_OUT_OF_RANGE)?);
        Ok(())
    }
}

fn shows_version(call: &Call<'_>) -> bool {
    match call.id() {
        Some(CommandId::Hello) => true,
        Some(CommandId::Info) => {
            let wanted: Vec<&[u8]> = call.request.iter().skip(1).collect();
            is_wanted(&wanted, "server", true) || is_wanted(&wanted, "proxy", true)
        }
        _ => false,
    }
}
