//! The keys of slots that this node does not own: those that arrive, and those that wait for their deletion.

use super::*;

impl Migrations {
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

    /// The memory of the links to sources.
    pub fn import_bytes(&self, base: &Base) -> u64 {
        self.imports.iter().filter_map(ImportJob::link).map(|handle| base.link_bytes(handle)).sum()
    }

    /// Whether [`Migrations::refuse_newest_import`] would free memory.
    pub fn has_imported_keys(&self, keys: &Keyspace) -> bool {
        self.imports.iter().any(|job| job.can_make_room(keys))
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

    /// Records an acknowledgement of a replica. An import may have waited for it.
    pub fn record_acknowledged(&mut self) {
        self.is_urgent |= self.imports.iter().any(|job| job.next_deadline().is_some());
    }

    /// The facts of the import whose source has this connection.
    pub fn import_of(&mut self, handle: Handle) -> Option<&mut JobFacts> {
        self.imports.iter_mut().find(|job| job.has_link(handle)).map(ImportJob::facts_mut)
    }

    pub fn has_keys_to_drop(&self) -> bool {
        !self.drops.is_empty()
    }

    /// Discards the list of slots, because this node is a replica now. Its primary deletes the keys.
    pub fn forget_drops(&mut self, base: &mut Base) {
        self.drops.forget();
        self.spared = Spared::default();
        self.hide_slots(base);
    }

    /// Hides the keys of slots that belong to other nodes now.
    pub fn keep_hidden(&mut self, base: &mut Base, slots: &SlotRanges) {
        invalidate_slots(base, slots);
        self.drops.keep(slots);
        self.hide_slots(base);
    }

    /// Deletes the keys of slots that belong to other nodes now. Slots that are being imported are skipped, because they were
    /// emptied before their first key arrived. So are those of a successor with `durability`, which can still copy this node's stream.
    pub fn drop_slots(&mut self, base: &mut Base, slots: &SlotRanges) {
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
    pub fn drop_keys_of_others(&mut self, base: &mut Base) {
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
    pub fn spare_keys_of_others(&mut self, below: &mut Below<'_>, open: &SlotSet) {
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
    pub fn spare_imported_keys(&mut self, below: &mut Below<'_>) {
        let Some(view) = below.view().filter(|view| view.rivals().next().is_some()) else { return };
        let last =
            self.past.front().filter(|facts| facts.is_import && facts.state == Outcome::Success.word());
        let slots =
            self.imports.iter().map(ImportJob::facts).chain(last).flat_map(|facts| facts.slots.iter());
        let slots = slots.filter(|slot| !view.owns(*slot) && !view.importing.contains_key(slot));
        self.spared = Spared::new(below, slots.collect());
    }

    pub(super) fn decide_spared(&mut self, below: &mut Below<'_>) {
        let decided = self.spared.take_decided(below);
        let Some(view) = below.view().filter(|_| !decided.is_empty()).cloned() else { return };
        self.drops.add(&decided.iter().filter(|slot| !view.owns(*slot)).collect());
        self.show_to_imports(below, &view);
        self.finish_drops_of_own_slots(below, &view);
        self.hide_slots(below);
    }

    pub(super) fn settle_spared(&mut self, below: &mut Below<'_>, slots: &SlotRanges) {
        let Some(view) = below.view().cloned().filter(|_| !slots.is_empty()) else { return };
        self.show_to_imports(below, &view);
        self.drop_at_once(below, &slots.iter().filter(|slot| !view.owns(*slot)).collect());
    }

    pub(super) fn show_to_imports(&mut self, below: &mut Below<'_>, view: &ClusterView) {
        let spared = self.spared.slots().clone();
        let is_decided = |job: &ImportJob| {
            spared.is_empty() || !job.facts().slots.iter().any(|slot| spared.contains(slot))
        };
        self.each_import(below, is_decided, |job, below, drops| job.see_view(below, drops, view));
    }

    pub(super) fn drop_at_once(&mut self, below: &mut Below<'_>, slots: &SlotRanges) {
        self.drops.delete_now(below, slots);
        self.record_dropped(below);
    }

    /// Continues imports that have waited for the deletion of keys.
    pub(super) fn record_dropped(&mut self, below: &mut Below<'_>) {
        self.each_import(below, |_| true, ImportJob::see_drops);
        self.hide_slots(below);
    }

    pub(super) fn import_input(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&ImportJob) -> bool,
        input: &ImportInput,
    ) {
        self.each_import(below, is_meant, |job, below, drops| {
            job.input(below, drops, input.clone(), &mut None);
        });
    }

    /// Lets some imports act. Returns false if no import was meant.
    pub(super) fn each_import(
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

    /// Hides the keys of slots that do not belong to this node yet, or not any more. Lists the imports for snapshots.
    pub(super) fn hide_slots(&self, base: &mut Base) {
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
