//! The access of subsystems to the parts of [`Base`].
//!
//! Only `base` changes the pauses, the budget, the snapshot, the view and the hot keys. The
//! other parts protect their own state, so subsystems can borrow them for changes.

use super::{Base, Budget, NodeStats, Pauses};
use crate::dataset::Dataset;
use crate::hot_keys::HotKeys;
use crate::key_observers::KeyObservers;
use crate::snapshots::Snapshots;
use shoal_change_log::{ChangeLog, StreamLog};
use shoal_cluster::ClusterView;
use shoal_config::Config;
use shoal_server_core::{ClientCore, Handle, Session};
use shoal_state_machine::Rng;
use shoal_store::{Effects, Keyspace};
use std::sync::Arc;

impl Base {
    #[inline]
    pub fn core(&self) -> &ClientCore {
        &self.core
    }

    #[inline]
    pub fn core_mut(&mut self) -> &mut ClientCore {
        &mut self.core
    }

    #[inline]
    pub fn config(&self) -> &Config {
        &self.core.config
    }

    #[inline]
    pub fn session(&self, handle: Handle) -> Option<&Session> {
        self.core.clients.session(handle)
    }

    #[inline]
    pub fn session_mut(&mut self, handle: Handle) -> Option<&mut Session> {
        self.core.clients.session_mut(handle)
    }

    pub fn dataset(&self) -> &Dataset {
        &self.dataset
    }

    pub fn dataset_mut(&mut self) -> &mut Dataset {
        &mut self.dataset
    }

    pub fn keys(&self) -> &Keyspace {
        self.dataset.keys()
    }

    pub fn is_loading(&self) -> bool {
        self.dataset.is_loading()
    }

    /// For commands that run outside the keyspace of the node.
    pub fn dataset_and_rng(&mut self) -> (&mut Dataset, &mut Rng) {
        (&mut self.dataset, &mut self.rng)
    }

    pub fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    #[inline]
    pub fn changes(&self) -> &ChangeLog {
        &self.changes
    }

    #[inline]
    pub fn changes_mut(&mut self) -> &mut ChangeLog {
        &mut self.changes
    }

    #[inline]
    pub fn stream(&self) -> &StreamLog {
        &self.changes.stream
    }

    #[inline]
    pub fn stream_mut(&mut self) -> &mut StreamLog {
        &mut self.changes.stream
    }

    pub fn observers(&self) -> &KeyObservers {
        &self.observers
    }

    pub fn observers_mut(&mut self) -> &mut KeyObservers {
        &mut self.observers
    }

    #[inline]
    pub fn effects(&self) -> &Effects {
        &self.effects
    }

    #[inline]
    pub fn effects_mut(&mut self) -> &mut Effects {
        &mut self.effects
    }

    pub fn stats(&self) -> &NodeStats {
        &self.stats
    }

    pub fn stats_mut(&mut self) -> &mut NodeStats {
        &mut self.stats
    }

    pub fn pauses(&self) -> &Pauses {
        &self.pauses
    }

    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    pub fn hot_keys(&self) -> Option<&HotKeys> {
        self.hot_keys.as_deref()
    }

    /// The running snapshot. Only the methods of [`super::Below`] begin, continue and end it.
    #[inline]
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    #[inline]
    pub fn view(&self) -> Option<&Arc<ClusterView>> {
        self.view.as_ref()
    }
}
