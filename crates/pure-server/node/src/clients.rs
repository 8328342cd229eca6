//! Access to sessions that also works for the client whose command is running.
//! Its session is not in the table of clients.

use shoal_server_core::{ClientCore, ClientKind, Handle, Session};

/// The client whose command is running or about to run.
pub(crate) type Own<'a> = Option<(Handle, &'a mut Session)>;

/// The handle of a caller without a connection: a file, or a client that has disconnected.
pub(crate) const NOBODY: Handle = Handle(u32::MAX);

pub(crate) fn reborrow<'a>(own: &'a mut Own<'_>) -> Own<'a> {
    own.as_mut().map(|(handle, session)| (*handle, &mut **session))
}

pub(crate) fn session_of<'a>(
    core: &'a mut ClientCore,
    own: &'a mut Own<'_>,
    handle: Handle,
) -> Option<&'a mut Session> {
    match own {
        Some((own, session)) if *own == handle => Some(session),
        _ => core.clients.session_mut(handle),
    }
}

/// Whether the commands of a session have succeeded on another server or in an earlier process.
/// They must succeed here too.
pub(crate) fn is_obeyed(session: &Session) -> bool {
    session.kind != ClientKind::Normal || session.is_internal
}

/// ASKING holds for one command, or for one transaction.
pub(crate) fn end_asking(session: &mut Session) {
    session.is_asking &= session.transaction.is_some();
}
