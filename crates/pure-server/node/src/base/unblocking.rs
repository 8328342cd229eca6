//! Ends the wait of a blocked client without a result.

use super::Below;
use crate::clients::end_asking;
use crate::host::Action;
use crate::key_observers::Waiter;
use shoal_protocol::ErrorReply;
use shoal_server_core::Handle;

/// The reply to waiting clients when the role of this node changes.
pub(crate) const ROLE_CHANGED: ErrorReply = ErrorReply::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// The reply to a waiting client after `CLIENT UNBLOCK … ERROR`.
pub(crate) const UNBLOCKED_BY_CLIENT: ErrorReply =
    ErrorReply::new("UNBLOCKED client unblocked via CLIENT UNBLOCK");

/// Unblocks a client that waits for a key. Without an error, it receives the reply for a timeout.
/// Returns false if the client does not wait for a key.
pub(crate) fn end_blocking(below: &mut Below<'_>, handle: Handle, error: Option<ErrorReply>) -> bool {
    let Below { base, host, now } = below;
    let Some(Waiter { command, request, spent_us, on_timeout, .. }) = base.observers.blocking.remove(handle)
    else {
        return false;
    };
    let Some(mut session) = base.core.clients.take(handle) else { return true };
    let mark = session.output.mark();
    session.is_blocked = false;
    match &error {
        Some(error) => {
            session.reply().error(error);
            base.core.stats.count_error(&error.code());
            base.core.stats.command(command.id).failed_calls += 1;
        }
        None => on_timeout.write(&mut session.reply()),
    }
    base.core.account(command, spent_us);
    base.core.record_duration(*now, &session, command, &request.as_request(), spent_us);
    base.observers.tracking.end_client_caching(handle, &session, Some(command));
    end_asking(&mut session);
    base.ask(Action::Resume(handle));
    base.core.put_back(*now, *host, handle, session, mark);
    true
}
