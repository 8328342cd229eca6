//! Client-side caching.
//!
//! The client gets an invalidation after the replies to its earlier requests. So it cannot keep a value that has changed since.

use super::requests::encoded;
use super::{Call, PauseCause, RelayContext};
use crate::links::Task;
use crate::replies::{bulk, elements};
use shoal_protocol::{CommandId, ErrorReply};
use shoal_server_core::{Handle, RequestStatus};

/// The servers do not know the ids that clients of the proxy have.
const NO_REDIRECT: ErrorReply = ErrorReply::new(
    "ERR REDIRECT does not work across servers. Use HELLO 3 to get the messages on this connection",
);

impl RelayContext<'_> {
    /// Runs CLIENT TRACKING and similar commands.
    pub(super) fn run_tracking(&mut self, call: Call<'_>, server: usize) -> RequestStatus {
        let Call { client, request, .. } = call;
        let has_option = |option: &[u8]| request.iter().any(|word| word.eq_ignore_ascii_case(option));
        if has_option(b"redirect") {
            return self.refuse(client, &NO_REDIRECT);
        }
        match call.id() {
            // The client gets new connections.
            Some(CommandId::ClientTracking) if self.upstream.owes_replies(client) => {
                return self.pause(client, PauseCause::Replies);
            }
            Some(CommandId::ClientTracking) => {
                let link = self.upstream.begin_tracking(
                    self.core,
                    client,
                    server,
                    encoded(&request),
                    has_option(b"bcast"),
                );
                self.forward(call, link, Task::Usual);
                self.upstream.track_everywhere(self.core, client);
            }
            Some(CommandId::ClientCaching) if self.upstream.set_caching(client, encoded(&request)) => {
                self.reply(client, b"+OK\r\n");
            }
            _ => {
                let link = self.upstream.choose_link(self.core, server, client);
                self.forward(call, link, Task::Usual);
            }
        }
        RequestStatus::Done
    }

    /// Passes on a push message. The server does not know the user, so a broadcast can name keys that the user may not read.
    pub(super) fn pass_invalidation(&mut self, client: Handle, message: &[u8]) {
        let is_broadcast = self.upstream.has_broadcast(client);
        let session = self
            .core
            .clients
            .session(client)
            .filter(|session| is_broadcast && !self.core.is_unrestricted(session));
        let named = session.and_then(|session| Some((session, elements(elements(message)?.get(1)?)?)));
        let Some((session, mut keys)) = named.filter(|(_, keys)| !keys.is_empty()) else {
            return self.reply(client, message);
        };
        keys.retain(|key| bulk(key).is_some_and(|key| self.core.may_read(session, key)));
        if !keys.is_empty() {
            let start = format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n", keys.len());
            self.reply(client, &[start.into_bytes(), keys.concat()].concat());
        }
    }
}
