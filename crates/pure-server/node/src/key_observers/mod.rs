//! The clients that want to know about changed keys. They watch keys, wait for them, or cache them.
//! Others subscribe to keyspace events.

mod blocking;
mod keyspace_events;
mod remote_waiters;
mod tracking;
mod watch;

pub(crate) use blocking::{BlockedCommand, Blocking, Waiter};
pub(crate) use keyspace_events::publish_events;
pub(crate) use remote_waiters::RemoteWaiters;
pub(crate) use tracking::{Redirect, Tracking, TrackingOptions};
pub(crate) use watch::{Watchers, databases_to_be_emptied};

use crate::clients::{Own, session_of};
use crate::dataset::Dataset;
use shoal_server_core::{ClientCore, Handle, Session};
use shoal_state_machine::Rng;
use shoal_store::Hasher;

#[derive(Debug)]
pub(crate) struct KeyObservers {
    pub watchers: Watchers,
    pub blocking: Blocking,
    pub tracking: Tracking,
    pub remote_waiters: RemoteWaiters,
}

/// The clients and the keys, as observers need them.
pub(crate) struct Audience<'a> {
    pub core: &'a mut ClientCore,
    pub own: Own<'a>,
    pub dataset: &'a mut Dataset,
    pub rng: &'a mut Rng,
}

impl Audience<'_> {
    fn session(&mut self, handle: Handle) -> Option<&mut Session> {
        session_of(self.core, &mut self.own, handle)
    }
}

impl KeyObservers {
    pub fn new(hasher: Hasher) -> Self {
        Self {
            watchers: Watchers::default(),
            blocking: Blocking::default(),
            tracking: Tracking::new(hasher),
            remote_waiters: RemoteWaiters::default(),
        }
    }

    /// Whether no client needs the names of changed keys.
    #[inline]
    pub fn is_idle(&self) -> bool {
        let Self { watchers, blocking, tracking, remote_waiters } = self;
        watchers.is_empty() && blocking.is_empty() && tracking.is_empty() && remote_waiters.is_empty()
    }

    /// Whether a waiting client may be served.
    #[inline]
    pub fn has_ready(&self) -> bool {
        self.blocking.has_ready() || self.remote_waiters.has_ready()
    }

    /// Removes a client that has disconnected.
    pub fn forget(&mut self, dataset: &mut Dataset, handle: Handle, session: &mut Session) {
        self.watchers.forget(handle, session);
        self.tracking.forget(dataset, handle, session.id);
        self.blocking.remove(handle);
        self.remote_waiters.remove(handle);
    }
}
