//! The Redis versions of the servers. Clients choose their commands by the version that a proxy reports.

use crate::links::Task;
use crate::pool::servers::{Role, Server};
use crate::upstream::Upstream;
use shoal_server_core::ClientCore;
use shoal_state_machine::{Monotonic, Now};

/// The longest time that clients wait for the servers to answer.
const WAIT_MS: u64 = 500;
/// The time for which the answers are used.
const VALID_MS: u64 = 5000;

/// The round of questions. Only a client that asks for the version begins one.
#[derive(Debug, Default)]
pub(crate) struct VersionRound {
    /// The end of the running round.
    pub deadline: Option<Monotonic>,
    /// A pool with Sentinels may not know its servers at the begin of the round.
    has_asked: bool,
    next_at: Monotonic,
}

impl Upstream {
    /// The lowest version that a server has reported.
    pub fn lowest_version(&self) -> Option<[u8; 3]> {
        self.pool.servers.iter().filter_map(|(_, server)| server.version).min()
    }

    /// Asks the servers for their versions, unless these are recent. Returns whether answers are missing.
    pub fn renew_versions(&mut self, core: &mut ClientCore, now: Now) -> bool {
        if self.versions.next_at <= now.monotonic {
            let deadline = Some(now.monotonic.plus_ms(WAIT_MS));
            self.versions =
                VersionRound { deadline, has_asked: false, next_at: now.monotonic.plus_ms(VALID_MS) };
            self.continue_versions(core, now);
        }
        self.versions.deadline.is_some()
    }

    pub(crate) fn continue_versions(&mut self, core: &mut ClientCore, now: Now) {
        let Some(deadline) = self.versions.deadline else { return };
        if !self.versions.has_asked {
            let has_keys =
                |(_, server): &(usize, &Server)| server.role != Role::Sentinel && !server.is_away();
            let servers: Vec<usize> =
                self.pool.servers.iter().filter(has_keys).map(|(index, _)| index).collect();
            self.versions.has_asked = !servers.is_empty();
            for server in servers {
                let link = self.connect_shared(server);
                if !self.awaits_version(link) {
                    self.send_question(
                        core,
                        now,
                        link,
                        Task::Version,
                        b"*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n",
                        false,
                    );
                }
            }
        }
        let is_complete =
            self.versions.has_asked && !(0..self.links.len()).any(|link| self.awaits_version(link));
        if is_complete || deadline <= now.monotonic {
            self.versions.deadline = None;
        }
    }

    pub(crate) fn take_version(&mut self, server: usize, info: &[u8]) {
        let info = String::from_utf8_lossy(info);
        let text = info.lines().find_map(|line| line.strip_prefix("redis_version:")).unwrap_or_default();
        let numbers: Option<Vec<u8>> = text.split('.').map(|number| number.parse().ok()).collect();
        // A busy server answers with an error.
        if let Some(version) = numbers.and_then(|numbers| numbers.try_into().ok()) {
            self.pool.servers[server].version = Some(version);
        }
    }

    fn awaits_version(&self, link: usize) -> bool {
        self.links[link].requests().iter().any(|expected| expected.task == Task::Version)
    }
}
