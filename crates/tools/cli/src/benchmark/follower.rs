//! Finds the new primary after a failover, once for all connections.

use super::load::Target;
use super::options::Options;
use shoal_client::Address;
use shoal_routing::{FailureSeries, RETRY_LIMIT_MS};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The pause before a search. The Sentinels may still name the old primary.
const PAUSE: Duration = Duration::from_millis(50);

/// Where the requests go.
pub(super) struct Follower<'a> {
    options: &'a Options,
    began: Instant,
    state: Mutex<Found>,
}

struct Found {
    target: Option<Target>,
    at: Instant,
    /// The number of finished requests at the last search.
    finished: u64,
    failures: FailureSeries,
}

impl<'a> Follower<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        let now = Instant::now();
        let found = Found { target: None, at: now, finished: 0, failures: FailureSeries::default() };
        Self { options, began: now, state: Mutex::new(found) }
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
            found.failures.see_success();
        }
        if !found.failures.see_failure(self.began.elapsed().as_millis() as u64, RETRY_LIMIT_MS) {
            return None;
        }
        std::thread::sleep(PAUSE);
        let (host, port) = self.options.server.group.wait_for_primary(&self.options.server.login)?;
        found.target = Target::resolve(&Address::Tcp { host, port }).ok();
        found.at = Instant::now();
        found.target.clone()
    }
}
