//! Finds the new primary after a failover, once for all connections.

use super::load::Target;
use super::options::Options;
use shoal_client::Address;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The run ends if no request succeeds for this time.
const PATIENCE: Duration = Duration::from_secs(60);
/// The pause before a search. The Sentinels may still name the old primary.
const PAUSE: Duration = Duration::from_millis(50);

/// Where the requests go.
pub(super) struct Follower<'a> {
    options: &'a Options,
    state: Mutex<Found>,
}

struct Found {
    target: Option<Target>,
    at: Instant,
    /// The number of finished requests at the last search that followed a success, and the time of that
    /// search.
    finished: u64,
    finished_at: Instant,
}

impl<'a> Follower<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        let now = Instant::now();
        Self { options, state: Mutex::new(Found { target: None, at: now, finished: 0, finished_at: now }) }
    }

    /// The result of the last search.
    pub(super) fn found(&self) -> Option<Target> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).target.clone()
    }

    /// Returns the primary that replaces a lost connection. If this connection is older than the last search,
    /// its result is still valid. Returns `None` if no request has succeeded for a long time.
    pub(super) fn find(&self, opened_at: Instant, finished: u64) -> Option<Target> {
        let mut found = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if found.at > opened_at && found.target.is_some() {
            return found.target.clone();
        }
        if finished > found.finished {
            found.finished = finished;
            found.finished_at = Instant::now();
        } else if found.finished_at.elapsed() > PATIENCE {
            return None;
        }
        std::thread::sleep(PAUSE);
        let (host, port) = self.options.server.group.wait_for_primary(&self.options.server.login)?;
        found.target = Target::resolve(&Address::Tcp { host, port }).ok();
        found.at = Instant::now();
        found.target.clone()
    }
}
