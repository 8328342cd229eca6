//! The interface between the event loop and a program with clients.

use crate::client_core::ClientCore;
use crate::clients::Handle;
use crate::host::CoreHost;
use crate::session::{Close, Identity, Session};
use crate::turn::Service;
use shoal_protocol::request::ProtocolError;
use shoal_protocol::trouble::TroubleKind;
use shoal_protocol::{Request, RequestReader};
use shoal_state_machine::Now;
use std::io::IoSlice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestStatus {
    /// The request is finished. The next request can follow.
    Done,
    /// The command waits. The event loop must not read further requests of this client before it is resumed.
    Blocked,
    /// The command has not started. The event loop must send the request again after the client is resumed.
    Deferred,
}

/// The options of SHUTDOWN, or of a signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShutdownRequest {
    /// Save even if no save points are configured.
    pub save: bool,
    /// Do not save even if they are.
    pub no_save: bool,
    /// Do not wait for replicas.
    pub now: bool,
    /// Stop even if saving fails.
    pub force: bool,
    /// A primary with slots does not stop, except with `force`.
    pub safe: bool,
    /// A primary of a cluster asks a replica to take over first.
    pub failover: bool,
    /// Like `failover`, unless `now` or `cluster-handover-on-shutdown` prevents it.
    pub hand_over: bool,
}

/// The reason why a connection to another server could not be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkFailure {
    /// The error text of the system.
    pub reason: String,
    /// The other host has answered that no process listens on this port.
    pub is_refused: bool,
    pub kind: TroubleKind,
}

impl LinkFailure {
    /// A failure of the network, without TLS or names.
    pub fn of_network(reason: &str, is_refused: bool) -> Self {
        let kind = if is_refused { TroubleKind::ConnectionRefused } else { TroubleKind::Network };
        Self { reason: reason.to_owned(), is_refused, kind }
    }
}

/// A program that serves clients, and connects to other servers itself. A connection to another server has a
/// session too. The output of this session is sent, but its input goes to [`ClientService::link_input`].
pub trait ClientService: Service<Host: CoreHost> {
    /// The purpose of a connection to another server.
    type Link: Copy;

    /// The number of requests that [`ClientService::prefetch`] looks at.
    const PREFETCHED_REQUESTS: usize = usize::MAX;

    fn core(&self) -> &ClientCore;

    fn core_mut(&mut self) -> &mut ClientCore;

    /// Handles new input of a client. `buffered_bytes` is the size of the input that is not parsed yet.
    #[inline]
    fn input_arrived(
        &mut self,
        now: Now,
        handle: Handle,
        count: usize,
        buffered_bytes: usize,
        free_bytes: usize,
    ) {
        self.core_mut().input_arrived(now, handle, count, buffered_bytes, free_bytes);
    }

    /// Requests of one client follow, until [`ClientService::requests_end`].
    #[inline]
    fn requests_begin(&mut self, _now: Now, _host: &mut Self::Host, _handle: Handle) {}

    #[inline]
    fn requests_end(&mut self, _host: &mut Self::Host) {}

    /// Prepares the memory for the next requests of a client.
    #[inline]
    fn prefetch(&mut self, _handle: Handle, _reader: &mut RequestReader) {}

    /// Prepares the memory for the first requests of several clients.
    #[inline]
    fn prefetch_group<'a>(&mut self, _clients: impl Iterator<Item = (Handle, &'a RequestReader)>) {}

    /// Follows a request that is deferred, before the reader takes it back. The service can prepare for the
    /// requests behind it.
    fn request_deferred(&mut self, _now: Now, _handle: Handle, _reader: &RequestReader) {}

    /// Carries out a client's request. Replies go to the session's output.
    fn execute(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        handle: Handle,
        request: Request<'_>,
    ) -> RequestStatus;

    /// Whether other servers take the source of a connection for the address of this one.
    fn is_known_by_source(&self) -> bool {
        true
    }

    /// The stopwatch at the end of the last request, if the service has looked at it.
    #[inline]
    fn request_ended_us(&self) -> Option<u64> {
        None
    }

    /// Handles input that breaks the protocol. The client gets the error, and the connection ends.
    fn protocol_error(&mut self, handle: Handle, error: ProtocolError) {
        self.core_mut().protocol_error(handle, error);
    }

    /// Whether further requests of a client must wait.
    fn is_waiting(&self, handle: Handle) -> bool {
        let session = self.core().clients.session(handle);
        session.is_none_or(|session| session.is_blocked || session.is_deferred || session.close != Close::No)
    }

    /// Whether the next request of a client has arrived, but runs only after the client is resumed.
    /// Then its connection stays, even if it sends no more input.
    fn has_deferred_request(&self, _handle: Handle) -> bool {
        false
    }

    /// Records that a client has closed its side.
    /// Returns true if a request that has arrived before must still run.
    fn see_hang_up(&mut self, handle: Handle) -> bool {
        self.core_mut().clients.session_mut(handle).into_iter().for_each(|own| own.has_ended_input = true);
        self.has_deferred_request(handle)
    }

    /// A client sends no more input. Returns true if it still has to get replies.
    /// The service then closes the connection itself.
    fn input_ended(&mut self, _handle: Handle) -> bool {
        false
    }

    /// Whether nothing but the requests of a client causes output for it, and it can send the next one now.
    fn only_answers(&self, handle: Handle) -> bool {
        !self.is_waiting(handle) && self.core().clients.session(handle).is_some_and(Session::only_answers)
    }

    /// Handles the end of a connection, whichever side closed it.
    fn disconnected(&mut self, now: Now, host: &mut Self::Host, handle: Handle);

    /// Returns the connections that have new output or must be closed, since the last call.
    fn take_pending(&mut self, handles: &mut Vec<Handle>) {
        self.core_mut().clients.take_pending(handles);
    }

    /// Whether output is waiting for a connection.
    fn has_output(&self, handle: Handle) -> bool {
        self.core().clients.session(handle).is_some_and(|session| !session.output.is_empty())
    }

    /// Returns the waiting output of a connection as at most `limit` slices, for one vectored write.
    fn output_slices(&self, handle: Handle, limit: usize) -> Vec<IoSlice<'_>> {
        let session = self.core().clients.session(handle);
        session.map(|session| session.output.slices(limit)).unwrap_or_default()
    }

    /// Records that the first `count` bytes of [`ClientService::output_slices`] were sent.
    fn output_sent(&mut self, handle: Handle, count: usize) {
        self.core_mut().output_sent(handle, count);
    }

    /// A connection to another server is open. Returns its session, or `None` if the connection is not needed
    /// any more.
    fn link_opened(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        link: Self::Link,
        identity: Identity,
    ) -> Option<Handle>;

    /// A connection to another server could not be opened.
    fn link_failed(&mut self, now: Now, host: &mut Self::Host, link: Self::Link, failure: &LinkFailure);

    /// Whether a connection to another server uses TLS.
    fn uses_tls(&self, _link: Self::Link) -> bool {
        false
    }

    /// Whether requests or a move of slots would fail if this connection ended now.
    fn is_link_busy(&self, _link: Self::Link) -> bool {
        false
    }

    /// Whether the input of a connection to another server can be read now.
    fn wants_link_input(&self, _link: Self::Link, _handle: Handle) -> bool {
        true
    }

    /// If the next bytes of a link continue a large value, lets `read` append at most the given number of
    /// them to its block. That saves a copy. [`ClientService::link_input`] follows if any bytes have arrived.
    fn receive_large_value(
        &mut self,
        _now: Now,
        _host: &mut Self::Host,
        _link: Self::Link,
        _handle: Handle,
        _read: impl FnOnce(&mut Vec<u8>, usize),
    ) {
    }

    /// Handles bytes from another server.
    fn link_input(&mut self, now: Now, host: &mut Self::Host, link: Self::Link, handle: Handle, bytes: &[u8]);
}
