//! Gives the crate `coordinator` its view of the base and the host.

use super::{Base, Below, Cause, may_change_catalogue};
use crate::dataset::{Conditions, run_privately};
use crate::host::{Action as NodeAction, Host, LogLevel};
use shoal_cluster::{ClusterView, NodeMessage};
use shoal_coordinator::{Action, Stats};
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, ReplyRoom, Request};
use shoal_script_store::{Libraries, ScriptCache};
use shoal_search::upkeep;
use shoal_server_core::{ClientCore, CoreHost};
use shoal_spanning::{Recovery, SlotCommand};
use shoal_state_machine::{Now, Rng};
use shoal_store::context::Keys;
use shoal_store::long_read::Job;
use shoal_store::{Access, Effects, Keyspace, StoreOptions};
use std::sync::Arc;

impl Below<'_> {
    /// Forwarding knows the type of the base, so that its hot path makes no dynamic call.
    #[inline]
    pub fn for_forwarding(&mut self) -> shoal_coordinator::Below<'_, Base> {
        shoal_coordinator::Below { base: self.base, host: &mut self.host, now: self.now }
    }

    pub fn for_spanning(&mut self) -> shoal_coordinator::Below<'_> {
        shoal_coordinator::Below { base: self.base, host: &mut self.host, now: self.now }
    }
}

impl shoal_coordinator::Base for Base {
    #[inline]
    fn core(&self) -> &ClientCore {
        Base::core(self)
    }

    #[inline]
    fn core_mut(&mut self) -> &mut ClientCore {
        Base::core_mut(self)
    }

    #[inline]
    fn view(&self) -> Option<&Arc<ClusterView>> {
        Base::view(self)
    }

    fn stats(&self) -> &Stats {
        &self.stats.coordinator
    }

    #[inline]
    fn stats_mut(&mut self) -> &mut Stats {
        &mut self.stats.coordinator
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    fn new_ticket(&mut self) -> u64 {
        Base::new_ticket(self)
    }

    fn ask(&mut self, action: Action) {
        self.actions.push(match action {
            Action::Resume(handle) => NodeAction::Resume(handle),
            Action::ConnectPeer { link, host, port } => NodeAction::ConnectPeer { link, host, port },
            Action::DisconnectPeer(link) => NodeAction::DisconnectPeer(link),
            Action::ConnectSpan { ticket, host, port } => NodeAction::ConnectSpan { ticket, host, port },
            Action::DisconnectSpan(ticket) => NodeAction::DisconnectSpan(ticket),
        });
    }

    fn is_replica(&self) -> bool {
        Base::is_replica(self)
    }

    #[inline]
    fn is_loading(&self) -> bool {
        Base::is_loading(self)
    }

    #[inline]
    fn is_durable(&self) -> bool {
        Base::is_durable(self)
    }

    fn is_script_running(&self) -> bool {
        Base::is_script_running(self)
    }

    fn has_all_keys(&self) -> bool {
        Base::has_all_keys(self)
    }

    fn has_log_readers(&self) -> bool {
        self.changes.has_consumers()
    }

    fn log_positions(&self) -> (u64, u64) {
        self.changes.positions()
    }

    fn has_locks(&self) -> bool {
        Base::has_locks(self)
    }

    fn orphans(&self) -> Box<dyn Iterator<Item = Recovery> + '_> {
        Box::new(self.dataset.spans.orphans())
    }

    fn scripts(&self) -> &ScriptCache {
        &self.dataset.scripts
    }

    fn scripts_mut(&mut self) -> &mut ScriptCache {
        &mut self.dataset.scripts
    }

    fn libraries(&self) -> &Libraries {
        &self.dataset.libraries
    }

    fn flags_of(&self, command: &Command, request: &Request<'_>) -> Flags {
        self.dataset.flags_of(command, request)
    }

    fn keys(&self) -> &Keyspace {
        self.dataset.keys()
    }

    fn options(&self) -> &StoreOptions {
        self.dataset.options()
    }

    fn keys_and_options(&mut self) -> (Keys<'_>, &StoreOptions) {
        self.dataset.keys_and_options()
    }

    fn may_change_catalogue(&self) -> bool {
        may_change_catalogue(self)
    }

    fn forget_catalogue(&mut self, now: Now, database: usize) {
        self.change(now, Cause::Server, None, |keys| upkeep::forget(keys, database));
    }

    fn copied_reply_room(&self) -> ReplyRoom {
        Self::copied_reply_room(self)
    }

    fn run_privately(
        &mut self,
        keys: &mut Keyspace,
        now: Now,
        access: Access,
        effects: &mut Effects,
        command: &'static Command,
        step: &SlotCommand,
    ) -> Vec<u8> {
        let conditions = Conditions { now, options: self.dataset.options(), rng: &mut self.rng, access };
        run_privately(keys, conditions, effects, command, step)
    }
}

// Rust cannot turn one trait object into an unrelated one.
// So the reference implements the coordinator's trait.
impl shoal_coordinator::Host for &mut (dyn Host + '_) {
    fn notify(&mut self, message: NodeMessage) {
        self.cluster_bus().notify(message);
    }

    fn run_aside(&mut self, job: Job) {
        self.process().run_aside(job);
    }
}

impl CoreHost for &mut (dyn Host + '_) {
    fn stopwatch_us(&mut self) -> u64 {
        (**self).stopwatch_us()
    }

    fn now(&mut self) -> Now {
        (**self).now()
    }

    fn log(&mut self, level: LogLevel, text: &str) {
        (**self).log(level, text);
    }
}
