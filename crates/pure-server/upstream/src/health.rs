//! Keeps requests away from a server that fails often, and lets it return.

use crate::dialect::FailureText;
use crate::pool::{LinkEnd, Role};
use crate::questions;
use crate::settings::Settings;
use crate::state::State;
use shoal_protocol::ErrorCode;
use shoal_server_core::ClientCore;
use shoal_state_machine::Now;

/// The reasons of failures, in the words of twemproxy.
pub(crate) const BAD_REPLY: &str = "Invalid argument";
pub(crate) const TIMED_OUT: &str = "Connection timed out";
pub(crate) const HUNG_UP: &str = "unknown";

/// Records that a connection to a server has failed.
pub(crate) fn record_failure(state: &mut State, now: Now, server: usize, reason: &str) {
    let Settings { failure_limit, retry_ms, .. } = *state.settings();
    state.server_mut(server).record_end(LinkEnd::Failed);
    state.doubt_view();
    if !state.pool_mut().record_failure(now, server, failure_limit, retry_ms) {
        return;
    }
    state.counters_mut().record_ejection();
    if state.pool().is_ring() {
        state.notice(server, &format!("is ejected for {retry_ms} ms: {reason}"));
    } else {
        state.notice(server, &format!("gets no more requests until it answers: {reason}"));
    }
}

/// Records a reply. Returns true if it has brought the server back into the pool.
#[inline]
pub(crate) fn record_reply(state: &mut State, server: usize, bytes: usize) -> bool {
    state.server_mut(server).record_reply(bytes);
    let has_returned = state.server(server).is_away() && !state.pool().is_ring();
    if has_returned {
        state.pool_mut().readmit(server);
        state.notice(server, "answers again");
    }
    has_returned
}

/// Takes the reply to the test of a failed server. An ejected server gets its keys again if it can serve
/// them. The other servers keep these keys meanwhile, whereas the server of a shard returns with any reply,
/// because its requests can only wait for it.
pub(crate) fn take_test(state: &mut State, server: usize, reply: &[u8]) {
    // This server runs, but serves no keys yet. Other errors, such as a missing permission, concern only
    // PING.
    let is_unready = matches!(
        ErrorCode::of_reply(reply),
        Some(ErrorCode::Loading | ErrorCode::Busy | ErrorCode::MasterDown)
    );
    if state.server(server).is_away() && !is_unready {
        state.pool_mut().readmit(server);
        state.notice(server, "returns to the pool");
    }
}

/// Tries the failed servers whose time has come.
pub(crate) fn try_failed_servers(state: &mut State, core: &mut ClientCore, now: Now) {
    let retry_ms = state.settings().retry_ms;
    for server in state.pool_mut().take_due(now.monotonic, retry_ms) {
        if state.server(server).role() == Role::Sentinel {
            state.server_mut(server).forgive();
        } else {
            questions::ping(state, core, now, server);
        }
    }
}

/// The error for the clients of a failed connection. Old files keep the texts of the old programs.
pub(crate) fn error_text(state: &State, server: Option<usize>, reason: &str) -> String {
    match state.settings().dialect.failure_text {
        FailureText::Reason => return reason.to_owned(),
        FailureText::Fixed(text) => return text.to_owned(),
        FailureText::Explained => {}
    }
    let reason = match reason {
        BAD_REPLY => "does not speak the protocol of Redis",
        HUNG_UP => "has closed the connection before its reply",
        TIMED_OUT => "has not replied in time",
        system => system,
    };
    let name = server.map_or("a removed server", |server| state.server(server).name());
    format!("{name}: {reason}")
}

#[cfg(test)]
mod tests {
    use crate::Event;
    use crate::fixture::Fixture;

    #[test]
    fn a_failed_server_gets_no_requests_until_it_answers() {
        let mut fixture = Fixture::new();
        fixture.ask("INCR k2");
        fixture.hang_up(1);
        assert_eq!(
            fixture.upstream.reach(0, false),
            Err(b"-ERR host:1: the proxy cannot connect to this server\r\n".to_vec())
        );
        assert_eq!(fixture.upstream.counters().ejections(), 1);
        fixture.wait_ms(1000);
        assert_eq!(fixture.output(1), "PING");
        fixture.answer(1, "+PONG\r\n");
        assert_eq!(fixture.upstream.reach(0, false), Ok(0));
        assert_eq!(fixture.events.last(), Some(&Event::Notice("server host:1 answers again".to_owned())));
    }
}
