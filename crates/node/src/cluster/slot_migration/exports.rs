//! The migrations that move slots away from this node.

use super::*;

impl Migrations {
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
    pub fn take_new_export(&mut self) -> bool {
        std::mem::take(&mut self.has_new_export)
    }

    /// See [`ExportJob::drains`].
    pub fn drains(&self, slot: u16) -> bool {
        self.exports.iter().any(|job| job.drains(slot))
    }

    /// Records that data was sent to a client. An export may have waited for this.
    #[inline]
    pub fn record_sent(&mut self, base: &mut Base, handle: Handle, bytes: usize) {
        if let Some(job) = self.exports.iter().find(|job| job.has_link(handle)) {
            base.stats.slot_export_bytes += bytes as u64;
            self.is_urgent |= job.waits_for_output();
        }
    }

    /// Whether the node can take more bytes of the keys.
    pub fn wants_snapshot_bytes(&self, base: &Base) -> bool {
        self.exports.iter().all(|job| !job.has_child() || job.wants_bytes(base))
    }

    /// Sends bytes of the keys to the target.
    pub fn snapshot_chunk(&mut self, below: &mut Below<'_>, bytes: &[u8]) {
        self.exports.iter_mut().filter(|job| job.has_child()).for_each(|job| job.send_chunk(below, bytes));
    }

    #[inline(never)]
    pub(super) fn pass_on_changes(&mut self, base: &mut Base) {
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

    pub(super) fn export_input(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&ExportJob) -> bool,
        input: &ExportInput,
    ) -> bool {
        self.each_export(below, is_meant, |job, below| job.input(below, input.clone()))
    }

    /// Lets some exports act. They first get all earlier changes, which must precede their next messages. Returns false if no
    /// export was meant.
    pub(super) fn each_export(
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

    /// Removes the exports that have ended. Tells the change log and the pauses what the others need.
    pub(super) fn refresh(&mut self, base: &mut Base) {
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
}
