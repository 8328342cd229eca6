//! Protects a server from web pages.
//!
//! A page can make the browser send a request to any local port. The server would refuse the lines of its
//! head, and then run the lines of its body as commands. But `POST` or `Host:` comes before each body, so the
//! connection ends there.

use crate::client_core::ClientCore;
use crate::clients::Handle;
use crate::host::{CoreHost, LogLevel};
use crate::session::Close;
use shoal_protocol::Request;
use shoal_state_machine::Now;

/// The shortest time between two lines in the log.
const LOG_INTERVAL_MS: u64 = 60_000;

impl ClientCore {
    /// Closes a connection without further output if the request is a line of HTTP.
    /// Returns true in this case. The caller must then run no request of this client.
    #[inline(always)]
    pub fn refuse_web_request(
        &mut self,
        now: Now,
        host: &mut (impl CoreHost + ?Sized),
        handle: Handle,
        request: &Request<'_>,
    ) -> bool {
        request.has_name_of(b"post".len()..=b"host:".len())
            && self.refuse_by_name(now, host, handle, request.argument(0))
    }

    #[inline(never)]
    fn refuse_by_name(
        &mut self,
        now: Now,
        host: &mut (impl CoreHost + ?Sized),
        handle: Handle,
        name: &[u8],
    ) -> bool {
        // `rename-command` can give a command such a name.
        let is_http = (name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:"))
            && self.names.lookup(name).is_none();
        if is_http {
            self.close_web_client(now, host, handle);
        }
        is_http
    }

    #[cold]
    fn close_web_client(&mut self, now: Now, host: &mut (impl CoreHost + ?Sized), handle: Handle) {
        self.close(handle, Close::Now);
        let is_due =
            self.web_request_logged_at.is_none_or(|at| now.monotonic.ms_since(at) >= LOG_INTERVAL_MS);
        if is_due && let Some(session) = self.clients.session(handle) {
            self.web_request_logged_at = Some(now.monotonic);
            let text = format!(
                "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands to Redis. \
                 This is likely due to an attacker attempting to use Cross Protocol Scripting to compromise your Redis \
                 instance. Connection from {} aborted.",
                session.identity.address
            );
            host.log(LogLevel::Warning, &text);
        }
    }
}
