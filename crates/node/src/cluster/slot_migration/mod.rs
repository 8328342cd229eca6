//! Atomic slot migration, the part for keys and clients. It carries out the outputs of the state machines in
//! [`shoal_cluster::slot_migration`].
//!
//! ```text
//!  export.rs        a child writes the keys of the slots ─▶ pipe ─▶ link     changes wait meanwhile, then follow
//!  import.rs        commands of the link run as those of a primary; the keys are hidden until this node owns the slots
//!  invitations.rs   a target asks the owner of slots to begin an export
//!  key_deletion.rs  the keys of lost slots and of failed imports are deleted piece by piece
//! ```
//!
//! Two commands in the stream tell replicas about an import. They are also in the append-only file. CLUSTER SYNCSLOTS
//! ESTABLISH begins the import, and CLUSTER SYNCSLOTS FINISH ends it. A snapshot lists the running imports. So a node that
//! is promoted or restarted during an import knows which keys it must delete.
//!
//! | node | recovery |
//! |---|---|
//! | promoted replica of the target | It deletes the keys of slots that it does not own. |
//! | restarted target | It deletes these keys before it serves clients. |
//! | restarted source | It forgets the migration; nodes.conf has its slots. It deletes the loaded keys of `givenSlots`. |
//! | elected replica | `givenSlots` names the slots of others. After a crash, the next start deletes their remaining keys. |

mod export_job;
mod exports;
mod facts;
mod import_job;
mod imports;
mod invitations;
mod key_deletion;
mod spared;
#[cfg(test)]
mod tests;

pub(crate) use facts::JobFacts;
pub(crate) use import_job::EpochBounds;
pub(crate) use key_deletion::propagate_deletions;

use crate::base::{Base, Below, Hold};
use crate::dataset::ImportMark;
use crate::host::SnapshotReport;
use export_job::{ExportJob, input_after_grant};
use import_job::ImportJob;
use invitations::Invitations;
use key_deletion::{Drops, invalidate_slots};
use shoal_cluster::slot_migration::{ExportInput, ImportInput, JobName, Outcome};
use shoal_cluster::{ClusterCommand, ClusterView, CommandResult, NodeId, SafeSlots, SlotRanges, SlotSet};
use shoal_config::Durability;
use shoal_protocol::slot::SLOT_COUNT;
use shoal_server_core::{ClientKind, Close, Handle, Identity, Session};
use shoal_state_machine::Monotonic;
use shoal_store::Keyspace;
use spared::Spared;
use std::collections::VecDeque;

/// The maximum number of running migrations on one node. Further migrations are refused.
pub const JOBS_MAX: usize = 16;

/// A job, by its name and whether it is an import.
pub(crate) type JobKey = (JobName, bool);

#[derive(Debug, Default)]
pub(crate) struct Migrations {
    exports: Vec<ExportJob>,
    imports: Vec<ImportJob>,
    invitations: Invitations,
    /// The finished migrations, the newest first.
    past: VecDeque<JobFacts>,
    /// Slots that were granted, but stay with this node. They are not served until the cluster state machine has claimed them
    /// again.
    reclaiming: Vec<SlotRanges>,
    drops: Drops,
    spared: Spared,
    /// [`Migrations::tick`] must run soon.
    is_urgent: bool,
    has_new_export: bool,
}

impl Migrations {
    /// All migrations. The order is running exports, running imports, and finished migrations. The newest ones come first in
    /// each group.
    fn facts(&mut self, keys: &Keyspace) -> impl Iterator<Item = &JobFacts> {
        self.imports.iter_mut().for_each(|job| job.count_keys(keys));
        self.exports
            .iter()
            .rev()
            .map(ExportJob::facts)
            .chain(self.imports.iter().rev().map(ImportJob::facts))
            .chain(self.invitations.facts().rev())
            .chain(&self.past)
    }

    /// Like [`Migrations::facts`], with at most `past_max` finished migrations.
    pub fn recent_facts(&mut self, keys: &Keyspace, past_max: u64) -> Vec<JobFacts> {
        let count = self.running_count().saturating_add(usize::try_from(past_max).unwrap_or(usize::MAX));
        self.facts(keys).take(count).cloned().collect()
    }

    /// Gives up an import, because the node would have to evict keys or refuse writes.
    pub fn refuse_newest_import(&mut self, below: &mut Below<'_>) {
        let newest = self.imports.iter().rfind(|job| job.can_make_room(below.dataset.keys()));
        let name = newest.map(|job| job.facts().name);
        self.each_import(below, |job| Some(job.facts().name) == name, ImportJob::refuse);
    }

    /// The newest migration with this name and direction.
    pub fn find(&mut self, keys: &Keyspace, (name, is_import): JobKey) -> Option<&JobFacts> {
        self.facts(keys).find(|facts| facts.name == name && facts.is_import == is_import)
    }

    /// Whether `count` more migrations can begin.
    pub fn has_room(&self, count: usize) -> bool {
        self.exports.len() + self.imports.len() + count <= JOBS_MAX
    }

    /// A running import or invitation for any of these slots.
    pub fn overlapping_import(&self, slots: &SlotSet) -> Option<&JobFacts> {
        let mut running = self.imports.iter().map(ImportJob::facts).chain(self.invitations.facts());
        running.find(|facts| facts.slots.iter().any(|slot| slots.contains(slot)))
    }

    pub fn has_room_to_invite(&self) -> bool {
        self.running_count() < JOBS_MAX
    }

    /// Asks the owner of slots to move them to this node. The caller has checked the arguments.
    pub fn invite(&mut self, below: &mut Below<'_>, name: JobName, slots: SlotRanges, source: NodeId) {
        self.with_invitations(below, |invitations, below| invitations.begin(below, name, slots, source));
    }

    /// Cancels the migration with this name, or all, unless their slots are granted. Returns their number.
    pub fn cancel(&mut self, below: &mut Below<'_>, name: Option<&[u8]>) -> usize {
        let is_meant = |facts: &JobFacts| name.is_none_or(|name| facts.name.as_bytes() == name);
        let is_export = |job: &ExportJob| is_meant(job.facts()) && job.can_be_cancelled();
        let is_import = |job: &ImportJob| is_meant(job.facts()) && job.can_be_cancelled();
        let count = self.exports.iter().filter(|job| is_export(job)).count()
            + self.imports.iter().filter(|job| is_import(job)).count();
        self.export_input(below, is_export, &ExportInput::Cancel);
        self.import_input(below, is_import, &ImportInput::Cancel);
        count + self.with_invitations(below, |invitations, below| invitations.cancel(below, is_meant))
    }

    /// The time at which [`Migrations::tick`] must run next.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let urgent = self.is_urgent.then_some(Monotonic(0));
        let exports = self.exports.iter().filter_map(ExportJob::next_deadline);
        let imports = self.imports.iter().filter_map(ImportJob::next_deadline);
        exports.chain(imports).chain(urgent).min()
    }

    /// Takes the changes of exported slots from the change log, and the imports of a snapshot that was loaded.
    #[inline]
    pub fn read_changes(&mut self, below: &mut Below<'_>) {
        if !below.changes.exported.is_empty() {
            self.pass_on_changes(below);
        }
        if let Some((marks, joins)) = below.dataset.take_loaded_imports() {
            self.follow_imports(below, marks, joins);
        }
    }

    /// Runs the tasks that are due. `has_acknowledged` tells whether all replicas have an offset.
    pub fn tick(&mut self, below: &mut Below<'_>, has_acknowledged: impl Fn(u64) -> bool) {
        self.is_urgent = false;
        self.decide_spared(below);
        self.with_invitations(below, Invitations::tick);
        self.each_export(below, |_| true, ExportJob::tick);
        self.each_import(below, |_| true, |job, below, drops| job.tick(below, drops, &has_acknowledged));
    }

    /// Aborts all migrations, because all keys were deleted.
    pub fn see_flush(&mut self, below: &mut Below<'_>) {
        const REASON: &str = "Data was flushed";
        self.abort_exports(below, REASON);
        self.import_input(below, |_| true, &ImportInput::Abort(REASON.to_owned()));
    }

    /// Handles the end of a link to a source or a target, whichever side has closed it.
    pub fn link_lost(&mut self, below: &mut Below<'_>, handle: Handle) {
        self.each_export(below, |job| job.has_link(handle), ExportJob::link_lost);
        self.each_import(below, |job| job.has_link(handle), ImportJob::link_lost);
        self.with_invitations(below, |invitations, below| invitations.link_lost(below, handle));
    }

    /// Begins to move slots to another primary. The caller has checked the arguments.
    pub fn begin_export(
        &mut self,
        below: &mut Below<'_>,
        view: &ClusterView,
        name: JobName,
        slots: SlotRanges,
        target: NodeId,
    ) {
        self.exports.push(ExportJob::begin(below, view, name, slots, target));
        self.has_new_export = true;
        self.refresh(below);
    }

    /// Ends the exports that have not granted their slots.
    pub fn abort_exports(&mut self, below: &mut Below<'_>, reason: &'static str) {
        self.export_input(below, |_| true, &ExportInput::Abort(reason));
    }

    /// Cancels all exports. Returns false if there are none.
    pub fn cancel_exports(&mut self, below: &mut Below<'_>) -> bool {
        self.export_input(below, |_| true, &ExportInput::Cancel)
    }

    /// Accepts the connection that [`Action::ConnectTarget`] asked for.
    pub fn target_connected(&mut self, below: &mut Below<'_>, ticket: u64, identity: Identity) -> Handle {
        let mut session = below.base.core.new_session(below.now, identity);
        (session.kind, session.is_authenticated, session.no_evict) = (ClientKind::Export, true, true);
        let handle = below.core.clients.insert(session);
        if !self.each_export(below, |job| job.has_ticket(ticket), |job, below| job.connected(below, handle))
            && !self.invitations.connected(below, ticket, handle)
        {
            below.core.close(handle, Close::Now);
        }
        handle
    }

    /// Handles a failed connection that [`Action::ConnectTarget`] asked for. `reason` is the error text of the system.
    pub fn target_unreachable(&mut self, below: &mut Below<'_>, ticket: u64, reason: &str) {
        self.export_input(below, |job| job.has_ticket(ticket), &ExportInput::Unreachable(reason.to_owned()));
        self.with_invitations(below, |invitations, below| invitations.unreachable(below, ticket, reason));
    }

    /// Handles bytes from the target of a migration. The target sends replies and commands.
    pub fn target_input(&mut self, below: &mut Below<'_>, handle: Handle, bytes: &[u8]) {
        self.is_urgent |=
            self.each_export(below, |job| job.has_link(handle), |job, below| job.receive(below, bytes));
        self.with_invitations(below, |invitations, below| invitations.receive(below, handle, bytes));
    }

    /// Handles the end of any snapshot. The next export may have waited for it.
    pub fn snapshot_ended(&mut self, below: &mut Below<'_>, result: &Result<SnapshotReport, String>) {
        self.each_export(below, ExportJob::has_child, |job, below| job.snapshot_ended(below, result));
        self.is_urgent = true;
    }

    /// Begins an import that its source has announced on this connection. The caller has checked the arguments.
    pub fn begin_import(
        &mut self,
        below: &mut Below<'_>,
        (handle, session): (Handle, &mut Session),
        (name, source): (JobName, NodeId),
        slots: SlotRanges,
    ) {
        // Existing keys in these slots are left over from earlier.
        self.drop_at_once(below, &slots);
        (session.kind, session.no_evict) = (ClientKind::Import, true);
        let mut job = ImportJob::begin(below, name, slots, Some((source, handle)));
        if let Some(invited) = self.invitations.accept(below, name) {
            job.facts_mut().created_ms = invited.created_ms;
        }
        self.imports.push(job);
        self.hide_slots(below);
    }

    /// Records an import that runs on this node's primary, or that a file describes.
    pub fn follow_import(&mut self, below: &mut Below<'_>, name: JobName, slots: SlotRanges) {
        if self.has_room(1) && self.imports.iter().all(|job| job.facts().name != name) {
            self.imports.push(ImportJob::begin(below, name, slots, None));
            self.hide_slots(below);
        }
    }

    /// The status of an import, as its source receives it.
    pub fn import_status(&self, name: JobName) -> &'static str {
        if let Some(job) = self.imports.iter().find(|job| job.facts().name == name) {
            // This node has restarted without the slots. It would wait for the source, and the source for it.
            let is_spared = job.facts().slots.iter().all(|slot| self.spared.slots().contains(slot));
            return if is_spared { "unknown" } else { job.status() };
        }
        let past = self.past.iter().find(|facts| facts.is_import && facts.name == name);
        match past {
            Some(facts) if facts.state == Outcome::Success.word() => "success",
            Some(_) => "failed",
            None => "unknown",
        }
    }

    /// Handles the end of an import on the primary.
    pub fn import_finished(
        &mut self,
        below: &mut Below<'_>,
        name: JobName,
        is_success: bool,
        message: String,
    ) {
        self.import_input(
            below,
            |job| job.facts().name == name,
            &ImportInput::Finished { is_success, message },
        );
    }

    /// Handles a message of a source. Returns false if this connection has no import.
    pub fn import_message(
        &mut self,
        below: &mut Below<'_>,
        (handle, session): (Handle, &mut Session),
        word: &[u8],
        bounds: Option<EpochBounds>,
    ) -> bool {
        let own = &mut Some((handle, session));
        self.each_import(
            below,
            |job| job.has_link(handle),
            |job, below, drops| job.receive(below, drops, own, word, bounds),
        )
    }

    /// Aborts the import of a source whose command has failed.
    pub fn abort_import(
        &mut self,
        below: &mut Below<'_>,
        (handle, session): (Handle, &mut Session),
        reason: &str,
    ) {
        let (own, input) = (&mut Some((handle, session)), ImportInput::Abort(reason.to_owned()));
        self.each_import(
            below,
            |job| job.has_link(handle),
            |job, below, drops| job.input(below, drops, input.clone(), own),
        );
    }

    /// Deletes some keys of lost slots. Must be called once in each turn of the event loop.
    pub fn drop_keys(&mut self, below: &mut Below<'_>) {
        if self.drops.is_empty() || below.pauses.is_script_running() {
            return;
        }
        if below.is_replica() {
            self.forget_drops(below);
        } else if self.drops.delete_some(below) {
            self.record_dropped(below);
        }
    }

    /// The next command that a job has for the cluster state machine. Its result goes to [`Migrations::command_ended`].
    #[inline]
    pub(super) fn take_command(
        &mut self,
        may_grant: impl Fn(&SlotSet, u64) -> bool,
    ) -> Option<(JobKey, ClusterCommand)> {
        let of_export = self
            .exports
            .iter_mut()
            .find_map(|job| Some(((job.facts().name, false), job.take_command(&may_grant)?)));
        of_export.or_else(|| {
            self.imports.iter_mut().find_map(|job| Some(((job.facts().name, true), job.take_command()?)))
        })
    }

    pub(super) fn command_ended(
        &mut self,
        below: &mut Below<'_>,
        (name, is_import): JobKey,
        result: CommandResult,
        safe: &SafeSlots,
    ) {
        if is_import {
            self.each_import(
                below,
                |job| job.facts().name == name,
                |job, below, drops| job.claimed(below, drops, &result),
            );
        } else {
            self.export_input(below, |job| job.facts().name == name, &input_after_grant(result, safe));
        }
    }

    /// Handles a requested epoch, after a majority of the primaries knows it.
    pub(super) fn epoch_agreed(&mut self, below: &mut Below<'_>, ticket: u64, epoch: u64) {
        self.import_input(below, |job| job.has_ticket(ticket), &ImportInput::EpochAgreed(epoch));
    }

    /// Serves slots again that were granted. The cluster state machine has claimed them again.
    pub(super) fn slots_reclaimed(&mut self, below: &mut Below<'_>, slots: &SlotRanges) {
        if let Some(index) = self.reclaiming.iter().position(|other| other == slots) {
            self.reclaiming.swap_remove(index);
            self.refresh(below);
            below.resume_deferred();
        }
    }

    pub(super) fn see_view(&mut self, below: &mut Below<'_>, view: &ClusterView) {
        self.each_export(below, |_| true, |job, below| job.see_view(below, view));
        if !below.dataset.is_loading() {
            self.decide_spared(below);
            self.show_to_imports(below, view);
        }
    }

    /// Handles imports that were running when the loaded data was saved. A primary deletes their keys immediately. A replica
    /// waits for its primary.
    pub(super) fn after_loading(&mut self, below: &mut Below<'_>) {
        if let Some(view) = below.view().cloned() {
            self.see_view(below, &view);
        }
        if !self.drops.is_empty() && !below.is_replica() {
            self.drop_at_once(below, &self.drops.slots().collect());
        }
    }

    /// Ends the imports of a predecessor, because a new one wants their slots.
    pub fn end_spared(&mut self, below: &mut Below<'_>, slots: &SlotSet) {
        let overlaps = |job: &&ImportJob| {
            job.is_elsewhere() && job.facts().slots.iter().any(|slot| slots.contains(slot))
        };
        let slots =
            self.imports.iter().filter(overlaps).fold(slots.clone(), |all, job| all.union(&job.facts().set));
        let unspared: SlotRanges = self.spared.slots().iter().filter(|slot| slots.contains(*slot)).collect();
        self.spared.remove(&slots);
        self.settle_spared(below, &unspared);
    }

    /// Deletes old keys of slots that have returned or are being imported manually. They must be deleted now, because the slots
    /// are used again.
    pub(super) fn finish_drops_of_own_slots(&mut self, below: &mut Below<'_>, view: &ClusterView) {
        let own: SlotRanges = self
            .drops
            .hidden()
            .filter(|slot| view.owns(*slot) || view.importing.contains_key(slot))
            .collect();
        if !own.is_empty() {
            self.drop_at_once(below, &own);
        }
    }

    /// Records the imports that a snapshot describes. If `joins` is false, they replace the recorded imports of the old dataset.
    #[inline(never)]
    fn follow_imports(&mut self, below: &mut Below<'_>, marks: Vec<ImportMark>, joins: bool) {
        self.imports.retain(|job| joins || !job.is_elsewhere());
        for (name, ranges) in marks {
            if let Some(name) = JobName::parse(name.as_bytes()) {
                self.follow_import(
                    below,
                    name,
                    ranges.into_iter().flat_map(|(first, last)| first..=last).collect(),
                );
            }
        }
        self.hide_slots(below);
    }

    pub fn running_count(&self) -> usize {
        self.exports.len() + self.imports.len() + self.invitations.facts().count()
    }

    fn with_invitations<R>(
        &mut self,
        below: &mut Below<'_>,
        act: impl FnOnce(&mut Invitations, &mut Below<'_>) -> R,
    ) -> R {
        let result = act(&mut self.invitations, below);
        self.invitations.take_ended().iter().for_each(|facts| self.remember(below, facts));
        result
    }

    fn remember(&mut self, base: &Base, facts: &JobFacts) {
        self.past.push_front(facts.clone());
        let config = &base.core.config;
        let count =
            config.cluster_slot_migration_max_archived_tasks.max(config.cluster_slot_migration_log_max_len);
        self.past.truncate(count as usize);
    }
}
