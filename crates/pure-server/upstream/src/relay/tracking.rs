//! Client-side caching.
//!
//! The client gets an invalidation after the replies to its earlier requests.
//! So it cannot keep a value that has changed since.

use super::pauses::{Attempt, PauseCause};
use super::sender::{Call, Sender};
use crate::encoded::encoded;
use crate::expected::Task;
use crate::link_choice;
use crate::replies::{bulk, elements};
use shoal_protocol::{CommandId, ErrorReply};
use shoal_server_core::Handle;

/// The servers do not know the ids that clients of the proxy have.
const NO_REDIRECT: ErrorReply = ErrorReply::new(
    "ERR REDIRECT does not work across servers. Use HELLO 3 to get the messages on this connection",
);

/// Runs CLIENT TRACKING and similar commands.
pub(super) fn run(sender: &mut Sender<'_>, call: Call<'_>, server: usize) -> Attempt {
    let Call { client, request, .. } = call;
    let has_option = |option: &[u8]| request.iter().any(|word| word.eq_ignore_ascii_case(option));
    if has_option(b"redirect") {
        sender.refuse(client, &NO_REDIRECT);
        return Ok(());
    }
    match call.id() {
        // The client gets new connections.
        Some(CommandId::ClientTracking) if sender.state.clients().owes_replies(client) => {
            return Err(PauseCause::Replies);
        }
        Some(CommandId::ClientTracking) => {
            let link = link_choice::begin_tracking(
                sender.state,
                sender.core,
                client,
                server,
                encoded(&request),
                has_option(b"bcast"),
            );
            sender.forward(call, link, Task::Usual);
            link_choice::track_everywhere(sender.state, sender.core, client);
        }
        Some(CommandId::ClientCaching) if sender.state.clients().is_tracking(client) => {
            sender.state.client_mut(client).own_links_mut().replace_caching(encoded(&request));
            sender.reply(client, b"+OK\r\n");
        }
        _ => {
            let link = link_choice::choose(sender.state, sender.core, server, client);
            sender.forward(call, link, Task::Usual);
        }
    }
    Ok(())
}

/// Passes on a push message. The server does not know the user, so a broadcast can name keys that the user
/// may not read.
pub(super) fn pass_invalidation(sender: &mut Sender<'_>, client: Handle, message: &[u8]) {
    let is_broadcast = sender.state.client(client).own_links().has_broadcast();
    let session = sender
        .core
        .clients
        .session(client)
        .filter(|session| is_broadcast && !sender.core.is_unrestricted(session));
    let named = session.and_then(|session| Some((session, elements(elements(message)?.get(1)?)?)));
    let Some((session, mut keys)) = named.filter(|(_, keys)| !keys.is_empty()) else {
        return sender.reply(client, message);
    };
    keys.retain(|key| bulk(key).is_some_and(|key| sender.core.may_read(session, key)));
    if !keys.is_empty() {
        let start = format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n", keys.len());
        sender.reply(client, &[start.into_bytes(), keys.concat()].concat());
    }
}
