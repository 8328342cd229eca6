//! The Redis versions of the servers. Clients choose their commands by the version that a proxy reports.

use crate::expected::Task;
use crate::pool::Role;
use crate::questions;
use crate::state::State;
use shoal_server_core::ClientCore;
use shoal_state_machine::{Monotonic, Now};

/// The longest time that clients wait for the servers to answer.
const WAIT_MS: u64 = 500;
/// The time for which the answers are used.
const VALID_MS: u64 = 5000;

/// The round of questions. Only a client that asks for the version begins one.
#[derive(Debug, Default)]
pub(crate) struct VersionRound {
    deadline: Option<Monotonic>,
    /// A pool with Sentinels may not know its servers at the begin of the round.
    has_asked: bool,
    next_at: Monotonic,
}

impl VersionRound {
    /// The end of the running round.
    pub fn deadline(&self) -> Option<Monotonic> {
        self.deadline
    }

    /// Asks the servers for their versions, unless these are recent.
    pub fn renew(&mut self, state: &mut State, core: &mut ClientCore, now: Now) {
        if self.next_at <= now.monotonic {
            let deadline = Some(now.monotonic.plus_ms(WAIT_MS));
            *self = Self { deadline, has_asked: false, next_at: now.monotonic.plus_ms(VALID_MS) };
            self.work(state, core, now);
        }
    }

    pub fn work(&mut self, state: &mut State, core: &mut ClientCore, now: Now) {
        let Some(deadline) = self.deadline else { return };
        if !self.has_asked {
            let servers =
                state.pool().servers_that(|server| server.role() != Role::Sentinel && !server.is_away());
            self.has_asked = !servers.is_empty();
            for server in servers {
                let link = questions::connect_shared(state, server);
                if !state.link(link).awaits(Task::Version) {
                    questions::ask(
                        state,
                        core,
                        now,
                        link,
                        Task::Version,
                        b"*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n",
                    );
                }
            }
        }
        let is_complete = self.has_asked && !state.links().iter().any(|link| link.awaits(Task::Version));
        if is_complete || deadline <= now.monotonic {
            self.deadline = None;
        }
    }
}

/// Takes the reply of a server to INFO.
pub(crate) fn take_answer(state: &mut State, server: usize, info: &[u8]) {
    let info = String::from_utf8_lossy(info);
    let text = info.lines().find_map(|line| line.strip_prefix("redis_version:")).unwrap_or_default();
    let numbers: Option<Vec<u8>> = text.split('.').map(|number| number.parse().ok()).collect();
    // A busy server answers with an error.
    if let Some(version) = numbers.and_then(|numbers| numbers.try_into().ok()) {
        state.server_mut(server).set_version(version);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn a_round_ends_without_a_silent_server() {
        let mut fixture = Fixture::new();
        assert!(fixture.upstream.renew_versions(&mut fixture.core, fixture.now));
        fixture.wait_ms(0);
        fixture.answer(1, "$21\r\nredis_version:7.2.4\r\n\r\n");
        assert!(fixture.upstream.awaits_versions());
        fixture.wait_ms(WAIT_MS);
        assert!(!fixture.upstream.renew_versions(&mut fixture.core, fixture.now), "the answers are recent");
        assert_eq!(fixture.upstream.lowest_version(), Some([7, 2, 4]));
    }
}
