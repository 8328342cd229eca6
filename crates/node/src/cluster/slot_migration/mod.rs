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

mod export;
mod facts;
mod import;
mod invitations;
mod key_deletion;
mod spared;
#[cfg(test)]
mod tests;

pub(crate) use facts::JobFacts;
pub(crate) use import::EpochBounds;
pub(crate) use key_deletion::propagate_deletions;

use crate::base::{Base, Below, Hold};
use crate::dataset::ImportMark;
use crate::host::SnapshotReport;
use export::{ExportJob, input_after_grant};
use import::ImportJob;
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

    /// The figures of CLUSTER INFO, with the names of Redis. It calls the deletion of the keys of lost slots a trim.
    pub fn counters(&self, keys: &Keyspace) -> [(&'static str, u64); 7] {
        let (drops, left) = (self.drops.counters, self.drops.slots().map(|slot| keys.slot_len(slot) as u64));
        [
            ("active_tasks", self.running_count() as u64),
            ("active_trim_running", self.has_keys_to_drop().into()),
            ("active_trim_current_job_keys", drops.keys + left.sum::<u64>()),
            ("active_trim_current_job_trimmed", drops.keys),
            ("stats_active_trim_started", drops.begun_runs),
            ("stats_active_trim_completed", drops.completed_runs),
            ("stats_active_trim_cancelled", drops.cancelled_runs),
        ]
    }

    /// The size of the keys and changes that wait to be sent to targets.
    pub fn export_bytes(&self, base: &Base) -> u64 {
        self.exports.iter().map(|job| job.buffered_bytes(base)).sum()
    }

    /// Ends the export with the most waiting changes, unless its target has got the slots.
    pub fn end_largest_export(&mut self, base: &Base) {
        let exports = self.exports.iter_mut().filter(|job| job.can_be_cancelled());
        exports.max_by_key(|job| job.buffered_bytes(base)).into_iter().for_each(ExportJob::refuse_changes);
        self.is_urgent = true;
    }

    /// The memory of the links to sources.
    pub fn import_bytes(&self, base: &Base) -> u64 {
        self.imports.iter().filter_map(ImportJob::link).map(|handle| base.link_bytes(handle)).sum()
    }

    /// Whether [`Migrations::refuse_newest_import`] would free memory.
    pub fn has_imported_keys(&self, keys: &Keyspace) -> bool {
        self.imports.iter().any(|job| job.can_make_room(keys))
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

    pub fn is_exporting(&self, slot: u16) -> bool {
        self.exports.iter().any(|job| job.facts().set.contains(slot))
    }

    /// The slots that this node may grant, or has granted without a known result.
    pub fn leaving_slots(&self) -> SlotSet {
        let reclaiming = self.reclaiming.iter().flat_map(SlotRanges::iter).collect();
        self.exports.iter().fold(reclaiming, |slots: SlotSet, job| slots.union(&job.facts().set))
    }

    /// Whether an export has begun since the last call.
    #[inline]
    pub(super) fn take_new_export(&mut self) -> bool {
        std::mem::take(&mut self.has_new_export)
    }

    pub fn is_importing(&self, slot: u16) -> bool {
        self.imports.iter().any(|job| job.facts().set.contains(slot))
    }

    /// Whether the hidden keys of a foreign slot can still become this node's.
    pub fn may_get(&self, slot: u16) -> bool {
        self.is_importing(slot) || self.spared.slots().contains(slot)
    }

    /// Whether the keys of a foreign slot stay for a replica, which may still claim the slot.
    pub fn keeps(&self, slot: u16) -> bool {
        self.drops.is_kept(slot)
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

    /// See [`ExportJob::drains`].
    pub fn drains(&self, slot: u16) -> bool {
        self.exports.iter().any(|job| job.drains(slot))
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

    /// Records an acknowledgement of a replica. An import may have waited for it.
    pub fn record_acknowledged(&mut self) {
        self.is_urgent |= self.imports.iter().any(|job| job.next_deadline().is_some());
    }

    /// Records that data was sent to a client. An export may have waited for this.
    #[inline]
    pub fn record_sent(&mut self, base: &mut Base, handle: Handle, bytes: usize) {
        if let Some(job) = self.exports.iter().find(|job| job.has_link(handle)) {
            base.stats.slot_export_bytes += bytes as u64;
            self.is_urgent |= job.waits_for_output();
        }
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

    /// Whether the node can take more bytes of the keys.
    pub fn wants_snapshot_bytes(&self, base: &Base) -> bool {
        self.exports.iter().all(|job| !job.has_child() || job.wants_bytes(base))
    }

    /// Sends bytes of the keys to the target.
    pub fn snapshot_chunk(&mut self, below: &mut Below<'_>, bytes: &[u8]) {
        self.exports.iter_mut().filter(|job| job.has_child()).for_each(|job| job.send_chunk(below, bytes));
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

    /// The facts of the import whose source has this connection.
    pub fn import_of(&mut self, handle: Handle) -> Option<&mut JobFacts> {
        self.imports.iter_mut().find(|job| job.has_link(handle)).map(ImportJob::facts_mut)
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

    pub fn has_keys_to_drop(&self) -> bool {
        !self.drops.is_empty()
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

    /// Discards the list of slots, because this node is a replica now. Its primary deletes the keys.
    pub(super) fn forget_drops(&mut self, base: &mut Base) {
        self.drops.forget();
        self.spared = Spared::default();
        self.hide_slots(base);
    }

    /// Hides the keys of slots that belong to other nodes now.
    pub(super) fn keep_hidden(&mut self, base: &mut Base, slots: &SlotRanges) {
        invalidate_slots(base, slots);
        self.drops.keep(slots);
        self.hide_slots(base);
    }

    /// Deletes the keys of slots that belong to other nodes now. Slots that are being imported are skipped, because they were
    /// emptied before their first key arrived. So are those of a successor with `durability`, which can still copy this node's stream.
    pub(super) fn drop_slots(&mut self, base: &mut Base, slots: &SlotRanges) {
        let view = base.view().filter(|_| base.core.config.durability != Durability::Async);
        let shard = view.and_then(|view| Some(view.my_facts()?.shard_id));
        let is_successors = |slot| {
            view.and_then(|view| view.route(slot).owner).is_some_and(|owner| Some(owner.shard_id) == shard)
        };
        let slots = slots.iter().filter(|&slot| !self.may_get(slot) && !is_successors(slot)).collect();
        invalidate_slots(base, &slots);
        self.drops.add(&slots);
        self.hide_slots(base);
    }

    /// Deletes the keys of slots that belong to other nodes, after this replica was promoted. Its primary may have given slots
    /// away without deleting their keys on its replicas. Slots that are being imported manually stay.
    pub(super) fn drop_keys_of_others(&mut self, base: &mut Base) {
        let Some(view) = base.view() else { return };
        let is_anothers = |slot: &u16| {
            view.owners.get(*slot).is_some_and(|owner| owner != view.myself)
                && !view.importing.contains_key(slot)
        };
        let slots = (0..SLOT_COUNT).filter(|&slot| base.dataset.keys().slot_len(slot) > 0);
        self.drop_slots(base, &slots.filter(is_anothers).collect());
    }

    /// Hides the keys of foreign slots after the shard has elected this node, and deletes them when their owner is certain.
    /// The moves of the `open` slots are about to continue.
    pub(super) fn spare_keys_of_others(&mut self, below: &mut Below<'_>, open: &SlotSet) {
        let Some(view) = below.view() else { return };
        let has_keys = |slot| below.dataset.keys().slot_len(slot) > 0 || self.is_importing(slot);
        let slots = (0..SLOT_COUNT)
            .filter(|&slot| !view.owns(slot) && !view.importing.contains_key(&slot) && has_keys(slot));
        let slots = slots.filter(|slot| {
            self.imports.iter().all(|job| job.is_elsewhere() || !job.facts().set.contains(*slot))
        });
        self.spared = Spared::new(below, slots.filter(|slot| !open.contains(*slot)).collect());
        self.hide_slots(below);
    }

    /// Hides the keys that the replaced primary has imported, because it may have claimed their slots.
    pub(super) fn spare_imported_keys(&mut self, below: &mut Below<'_>) {
        let Some(view) = below.view().filter(|view| view.rivals().next().is_some()) else { return };
        let last =
            self.past.front().filter(|facts| facts.is_import && facts.state == Outcome::Success.word());
        let slots =
            self.imports.iter().map(ImportJob::facts).chain(last).flat_map(|facts| facts.slots.iter());
        let slots = slots.filter(|slot| !view.owns(*slot) && !view.importing.contains_key(slot));
        self.spared = Spared::new(below, slots.collect());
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

    fn decide_spared(&mut self, below: &mut Below<'_>) {
        let decided = self.spared.take_decided(below);
        let Some(view) = below.view().filter(|_| !decided.is_empty()).cloned() else { return };
        self.drops.add(&decided.iter().filter(|slot| !view.owns(*slot)).collect());
        self.show_to_imports(below, &view);
        self.finish_drops_of_own_slots(below, &view);
        self.hide_slots(below);
    }

    fn settle_spared(&mut self, below: &mut Below<'_>, slots: &SlotRanges) {
        let Some(view) = below.view().cloned().filter(|_| !slots.is_empty()) else { return };
        self.show_to_imports(below, &view);
        self.drop_at_once(below, &slots.iter().filter(|slot| !view.owns(*slot)).collect());
    }

    fn show_to_imports(&mut self, below: &mut Below<'_>, view: &ClusterView) {
        let spared = self.spared.slots().clone();
        let is_decided = |job: &ImportJob| {
            spared.is_empty() || !job.facts().slots.iter().any(|slot| spared.contains(slot))
        };
        self.each_import(below, is_decided, |job, below, drops| job.see_view(below, drops, view));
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

    fn drop_at_once(&mut self, below: &mut Below<'_>, slots: &SlotRanges) {
        self.drops.delete_now(below, slots);
        self.record_dropped(below);
    }

    /// Continues imports that have waited for the deletion of keys.
    fn record_dropped(&mut self, below: &mut Below<'_>) {
        self.each_import(below, |_| true, ImportJob::see_drops);
        self.hide_slots(below);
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

    #[inline(never)]
    fn pass_on_changes(&mut self, base: &mut Base) {
        for change in base.changes.exported.take() {
            if let Some(job) = self
                .exports
                .iter_mut()
                .find(|job| job.takes_changes() && job.facts().set.contains(change.slot))
            {
                self.is_urgent |= !job.send_change(base, change.database, &change.bytes);
            }
        }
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

    fn export_input(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&ExportJob) -> bool,
        input: &ExportInput,
    ) -> bool {
        self.each_export(below, is_meant, |job, below| job.input(below, input.clone()))
    }

    fn import_input(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&ImportJob) -> bool,
        input: &ImportInput,
    ) {
        self.each_import(below, is_meant, |job, below, drops| {
            job.input(below, drops, input.clone(), &mut None);
        });
    }

    /// Lets some exports act. They first get all earlier changes, which must precede their next messages. Returns false if no
    /// export was meant.
    fn each_export(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&ExportJob) -> bool,
        mut act: impl FnMut(&mut ExportJob, &mut Below<'_>),
    ) -> bool {
        self.pass_on_changes(below);
        let is_any =
            self.exports.iter_mut().filter(|job| is_meant(job)).map(|job| act(job, below)).count() > 0;
        if is_any {
            self.refresh(below);
        }
        is_any
    }

    /// Lets some imports act. Returns false if no import was meant.
    fn each_import(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&ImportJob) -> bool,
        mut act: impl FnMut(&mut ImportJob, &mut Below<'_>, &mut Drops),
    ) -> bool {
        let is_any = self
            .imports
            .iter_mut()
            .filter(|job| is_meant(job))
            .map(|job| act(job, below, &mut self.drops))
            .count()
            > 0;
        self.is_urgent |= self
            .imports
            .iter_mut()
            .map(ImportJob::take_urgency)
            .fold(false, |any, is_urgent| any | is_urgent);
        while let Some(index) = self.imports.iter().position(ImportJob::has_ended) {
            let job = self.imports.remove(index);
            self.remember(below, job.facts());
            self.hide_slots(below);
        }
        is_any
    }

    /// Removes the exports that have ended. Tells the change log and the pauses what the others need.
    fn refresh(&mut self, base: &mut Base) {
        self.reclaiming.extend(self.exports.iter_mut().filter_map(ExportJob::take_reclaimed));
        while let Some(index) = self.exports.iter().position(ExportJob::has_ended) {
            let job = self.exports.remove(index);
            self.remember(base, job.facts());
        }
        let slots_of = |is_meant: &dyn Fn(&ExportJob) -> bool, more: &[SlotRanges]| {
            let mut set = None::<Box<SlotSet>>;
            for slot in self
                .exports
                .iter()
                .filter(|job| is_meant(job))
                .map(|job| &job.facts().slots)
                .chain(more)
                .flat_map(SlotRanges::iter)
            {
                set.get_or_insert_default().insert(slot);
            }
            set
        };
        base.changes.exported.set_slots(slots_of(&ExportJob::takes_changes, &[]));
        let writes = slots_of(&|job| job.hold() == Some(Hold::Writes), &[]);
        base.pauses.hold_slots(writes, slots_of(&|job| job.hold() == Some(Hold::All), &self.reclaiming));
    }

    fn remember(&mut self, base: &Base, facts: &JobFacts) {
        self.past.push_front(facts.clone());
        let config = &base.core.config;
        let count =
            config.cluster_slot_migration_max_archived_tasks.max(config.cluster_slot_migration_log_max_len);
        self.past.truncate(count as usize);
    }

    /// Hides the keys of slots that do not belong to this node yet, or not any more. Lists the imports for snapshots.
    fn hide_slots(&self, base: &mut Base) {
        let mark = |facts: &JobFacts| (facts.name.to_string(), facts.slots.as_slice().to_vec());
        base.dataset.set_imports(self.imports.iter().map(ImportJob::facts).map(mark).collect());
        if base.is_cluster() {
            let imported = base.dataset.imports().iter().flat_map(|(_, ranges)| ranges).copied();
            let ranges: Vec<_> = imported
                .chain(self.drops.hidden().chain(self.spared.slots().iter()).map(|slot| (slot, slot)))
                .collect();
            base.dataset.hide_slots(&ranges);
        }
    }
}
