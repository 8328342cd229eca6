//! The places for administrators when `maxclients` clients are connected (`maxclients-admin-reserve`).
//!
//! Every client from this machine can get such a place, because it has not logged in yet. It keeps the place as long as it only manages
//! the server. With any other command, or without one, it gets the error that it would otherwise have got at once, and the connection
//! ends.

use crate::client_core::ClientCore;
use crate::clients::Handle;
use crate::session::{Close, Identity, Session};
use shoal_protocol::command::{Categories, Flags};
use shoal_protocol::{Command, CommandId, ErrorReply, Outcome};
use shoal_state_machine::Now;

/// The time in which a client must use its place.
const UNUSED_MS: u64 = 1000;

pub(crate) const TOO_MANY_CLIENTS: ErrorReply = ErrorReply::new("ERR max number of clients reached");

impl ClientCore {
    /// Whether as many clients are connected as `maxclients` allows, or more.
    pub(crate) fn is_full(&self) -> bool {
        self.clients.count() >= self.config.maxclients as usize
    }

    /// Whether a new client can have one of the places.
    pub(crate) fn has_reserved_place(&self, identity: &Identity) -> bool {
        let places = u64::from(self.config.maxclients) + u64::from(self.config.maxclients_admin_reserve);
        identity.is_local && (self.clients.count() as u64) < places
    }

    /// Disconnects the clients that have a reserved place, and have not sent a command in time.
    pub(crate) fn free_unused_places(&mut self, now: Now) {
        if self.clients.count() <= self.config.maxclients as usize {
            return;
        }
        let is_unused = |session: &Session| {
            session.is_in_reserve
                && session.traffic.commands == 0
                && session.close == Close::No
                && now.monotonic.ms_since(session.created_at.monotonic) >= UNUSED_MS
        };
        let unused = self.clients.iter().filter(|(_, session)| is_unused(session));
        for handle in unused.map(|(handle, _)| handle).collect::<Vec<Handle>>() {
            if let Some(session) = self.clients.session_mut(handle) {
                session.reply().error(&TOO_MANY_CLIENTS);
            }
            self.stats.rejected_connections += 1;
            self.close(handle, Close::AfterReply);
        }
    }

    /// Refuses a command that needs an ordinary place, if the client has none. The connection then ends.
    ///
    /// # Errors
    /// The error for the client.
    #[inline]
    pub fn check_place(&mut self, session: &mut Session, command: &Command) -> Outcome {
        if !session.is_in_reserve {
            return Ok(());
        }
        if self.clients.count() <= self.config.maxclients as usize {
            // Others have left, so this is an ordinary client now.
            session.is_in_reserve = false;
            return Ok(());
        }
        if manages(command) {
            return Ok(());
        }
        self.stats.rejected_connections += 1;
        session.close = Close::AfterReply;
        Err(TOO_MANY_CLIENTS)
    }
}

/// Whether administrators need a command.
fn manages(command: &Command) -> bool {
    let id = command.parent.unwrap_or(command.id);
    command.flags.contains(Flags::NO_AUTH)
        || command.categories.0 & (Categories::ADMIN.0 | Categories::DANGEROUS.0) != 0
        || matches!(id, CommandId::Ping | CommandId::Client | CommandId::Command)
}
