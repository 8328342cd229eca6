//! Decides whether a snapshot of the primary may replace the dataset. Without a proof or the user's consent,
//! the data are saved first. A primary that has lost its data, for example after a start without its files,
//! would otherwise delete the last copy.
//!
//! The two histories have *branched* after their last common offset. The *tail* is the part of this node's
//! stream after that offset.

use super::discarded::Tail;
use super::guard::{Guard, Release, Standing};
use super::install::cancel_snapshot_for_load;
use super::snapshot_receive::NewData;
use crate::base::Below;
use crate::persistence::{
    Class, ComparisonPlan, Endangered, Persistence, Risk, Saving, Selection, dataset_fingerprint,
};
use shoal_loss::KeyListHead;
use shoal_protocol::SlotRanges;
use shoal_protocol::loss::{LastCopy, Loss, LossId};
use shoal_protocol::slot::key_slot;
use shoal_replication::{
    DataPoint, Permit, ReplicationId, Start, Successor, Verdict, compare, has_lost_most_keys,
    has_lost_nearly_all_keys,
};

/// The parts that protect the old dataset while a new one replaces it, and that record the change.
pub(crate) struct Keeper<'a> {
    pub persistence: &'a mut Persistence,
    pub guard: &'a mut Guard,
}

/// The state of one snapshot at the gate.
#[derive(Debug)]
pub(super) enum Passage {
    Waiting(Box<Waiting>),
    Cleared(Clearance),
}

/// The dataset is being saved.
#[derive(Debug)]
pub(super) struct Waiting {
    fingerprint: u64,
    reason: String,
    risk: Risk,
    /// The permit if the save fails.
    fallback: Option<Permit>,
    /// `set-aside-files 0` would let the synchronisation continue.
    can_be_given_up: bool,
    comparison: Option<ComparisonPlan>,
}

#[derive(Debug)]
pub(super) struct Clearance {
    pub permit: Permit,
    /// The loss to compare with the new data, as soon as these are loaded.
    pub comparison: Option<Box<(LossId, ComparisonPlan)>>,
}

/// The relation of the dataset to a snapshot.
struct Assessment {
    slots: SlotRanges,
    verdict: Verdict,
    /// The first offset of the tail. `None` if the histories have nothing in common.
    branch: Option<u64>,
    tail: Option<Tail>,
    /// A durable shard may have confirmed writes of the tail, for example before a forced promotion.
    /// Neither the user's consent nor `set-aside-files 0` gives these up.
    is_vital: bool,
}

impl Keeper<'_> {
    /// Judges a complete snapshot, and begins to save the dataset if that is necessary.
    pub(super) fn enter(&mut self, below: &mut Below<'_>, new: NewData) -> Passage {
        let is_unrelated =
            || new.lineage.slots_unrelated_to(&below.stream().recorded_lineage()) == SlotRanges::all();
        if self.guard.release() == Some(Release::ByUser) && is_unrelated() {
            self.persistence.set_aside.list.record_other_dataset(below);
        }
        if let Some(permit) = Permit::if_empty(usize::from(!below.dataset().is_empty())) {
            return Passage::Cleared(Clearance { permit, comparison: None });
        }
        let mut assessment = Assessment::of(below, self.guard, &new);
        let is_doubted = !self.guard.is_trusted() || assessment.is_vital;
        let is_own_tail = (below.stream().has_own_tail() || below.is_durable()) && is_doubted;
        if is_own_tail
            && let Some(tail) = &assessment.tail
            && self.guard.record_saved_tail(dataset_fingerprint(below))
        {
            tail.save(below);
        }
        let keys = below.keys().len() as u64;
        let is_suspicious =
            has_lost_nearly_all_keys(keys, new.keys) || below.stream().lineage.has_own_writes();
        let is_given_up = below.config().set_aside_files_max == 0;
        let (risk, fallback) = match assessment.take_permit(below, self.guard) {
            Some(permit) if !is_suspicious || is_given_up => {
                return Passage::Cleared(Clearance { permit, comparison: None });
            }
            Some(permit) => (Risk::None, Some(permit)),
            None => (assessment.risk(below), assessment.fallback(below, self.guard)),
        };
        let sizes = format!("The primary has {} keys, and this replica had {keys}.", new.keys);
        let reason = match assessment.doubt(below, risk) {
            Some(doubt) => format!("{doubt} {sizes}"),
            None => sizes,
        };
        let needs_only_tail = is_own_tail && !is_suspicious && !assessment.is_vital;
        let can_be_given_up = !assessment.is_vital;
        let (data, comparison) = assessment.into_request(below, new, risk, needs_only_tail, reason.clone());
        let fingerprint = data.fingerprint;
        if matches!(
            self.persistence.set_aside.poll(below, fingerprint),
            Saving::Unrequested | Saving::Failed(_)
        ) {
            self.persistence.set_aside.cancel(below);
            cancel_snapshot_for_load(below);
            self.persistence.set_aside.request(below, data);
        }
        Passage::Waiting(Box::new(Waiting {
            fingerprint,
            reason,
            risk,
            fallback,
            can_be_given_up,
            comparison,
        }))
    }

    /// Continues to wait for the file.
    ///
    /// # Errors
    /// The dataset cannot be saved, so it must stay.
    pub(super) fn review(&mut self, below: &mut Below<'_>, waiting: Box<Waiting>) -> Result<Passage, String> {
        let error = match self.persistence.set_aside.poll(below, waiting.fingerprint) {
            Saving::Running => return Ok(Passage::Waiting(waiting)),
            Saving::Saved(saved) => {
                let advice = if waiting.risk == Risk::None {
                    ""
                } else {
                    " 'shoal recover' brings back what is lost."
                };
                below.warn(&format!("{} They are kept in the file {}.{advice}", waiting.reason, saved.name));
                let comparison = waiting.comparison.map(|plan| Box::new((saved.id, plan)));
                if comparison.is_some() {
                    self.persistence.set_aside.expect_comparison(saved.id);
                }
                return Ok(Passage::Cleared(Clearance { permit: saved.permit, comparison }));
            }
            Saving::Failed(error) => error,
            Saving::Unrequested => "other data are being set aside".to_owned(),
        };
        let Waiting { fingerprint, reason, risk, fallback, can_be_given_up, .. } = *waiting;
        let Some(permit) = fallback else {
            let remedy = if can_be_given_up { ". 'set-aside-files 0' gives them up" } else { "" };
            return Err(format!("{reason} They stay until they can be saved: {error}{remedy}"));
        };
        let reason = format!("{reason} They cannot be saved: {error}");
        below.warn(&reason);
        // A replica that has neither persistence nor a usable disk counts as a cache.
        if risk != Risk::None && below.config().has_persistence() {
            let loss = Loss {
                id: LossId::new(fingerprint),
                since_unix_s: below.now.unix_s(),
                is_certain: risk == Risk::Certain,
                keys: below.keys().len() as u64,
                slots: compared_slots(below),
                last_copy: LastCopy::None,
                reason,
            };
            self.persistence.set_aside.list.report(below, loss);
        }
        Ok(Passage::Cleared(Clearance { permit, comparison: None }))
    }
}

impl Assessment {
    fn of(below: &Below<'_>, guard: &Guard, new: &NewData) -> Self {
        let stream = below.stream();
        let slots = compared_slots(below);
        // A slot from another shard has ancestors with the offsets of that shard.
        let is_of_shard = |id: ReplicationId| {
            id.descending_from(stream.id()) == id
                || stream.second_id().is_some_and(|(second, _)| second == id)
        };
        let common = stream.recorded_lineage().last_common_offset(&new.lineage, &slots);
        let common = common.filter(|(id, _)| is_of_shard(*id));
        let branch = common.map(|(_, offset)| offset.saturating_add(1)).or(guard.common_end());
        let tail = branch.and_then(|from| Tail::read(stream, from));
        let mut point =
            DataPoint::at(stream.has_backlog().then(|| stream.id()), stream.offset(), slots.clone());
        point.changed = stream.last_change();
        if let Some((id, offset)) = common
            && (point.changed <= offset || tail.as_ref().is_some_and(Tail::has_no_writes))
        {
            // No client has changed the data since the branch, so they are those of that place.
            point = DataPoint::at(Some(id), offset, slots.clone());
        }
        let verdict = compare(&[point], &[Successor { slots: &slots, lineage: &new.lineage }]);
        let is_vital = guard.has_vouched_from(branch) && guard.has_keys_of_shard(below, Some(Standing::Down));
        Self { slots, verdict, branch, tail, is_vital }
    }

    /// The permit that needs no file.
    fn take_permit(&mut self, below: &Below<'_>, guard: &Guard) -> Option<Permit> {
        match std::mem::replace(&mut self.verdict, Verdict::Unknown(SlotRanges::default())) {
            Verdict::Contains(proof) => return Some(Permit::contained(proof)),
            verdict => self.verdict = verdict,
        }
        match (guard.release(), self.branch) {
            (Some(Release::OriginalStays), None) => Some(Permit::duplicate()),
            _ if self.is_vital => None,
            _ if below.config().set_aside_files_max == 0 => Some(Permit::given_up("set-aside-files 0")),
            // With this directive, only confirmed writes count.
            (_, Some(_)) if below.is_durable() => Some(Permit::given_up("durability")),
            (Some(Release::ByUser), None) => Some(Permit::given_up("REPLICAOF or CLUSTER REPLICATE")),
            _ => None,
        }
    }

    fn risk(&self, below: &Below<'_>) -> Risk {
        let risk = if matches!(self.verdict, Verdict::Lacks(_)) { Risk::Certain } else { Risk::Unknown };
        if self.is_vital { risk } else { risk.unless_cache(below.config()) }
    }

    /// The permit if the dataset cannot be saved.
    fn fallback(&self, below: &Below<'_>, guard: &Guard) -> Option<Permit> {
        if self.is_vital {
            None
        } else if guard.release() == Some(Release::ByUser) {
            Some(Permit::given_up("REPLICAOF or CLUSTER REPLICATE"))
        } else {
            (!below.config().has_persistence()).then(|| Permit::given_up("save '' and appendonly no"))
        }
    }

    fn doubt(&self, below: &Below<'_>, risk: Risk) -> Option<&'static str> {
        match risk {
            Risk::None if below.stream().lineage.has_own_writes() => {
                Some("Clients have written to this replica.")
            }
            Risk::None => None,
            _ if self.is_vital => Some("This member has no proof that its primary has all confirmed writes."),
            Risk::Certain => Some("This replica had writes that its primary lacks."),
            Risk::Unknown => Some("Nothing shows that the primary has all writes of this replica."),
        }
    }

    fn into_request(
        self,
        below: &Below<'_>,
        new: NewData,
        risk: Risk,
        needs_only_tail: bool,
        reason: String,
    ) -> (Endangered, Option<ComparisonPlan>) {
        let stream = below.stream();
        let lineage = stream.recorded_lineage();
        let is_as_stream = !lineage.has_own_writes();
        let lost_writes = if is_as_stream { self.tail.and_then(Tail::into_keys) } else { None };
        // The keys of another shard cannot be compared with the new data.
        let shard_slots =
            below.view().map_or_else(SlotRanges::all, |view| view.shard_slots().iter().collect());
        let is_comparable = risk != Risk::None && self.slots.minus(&shard_slots).is_empty();
        // A lost write can have deleted the last key of a slot. Without the tail, that can be any slot
        // whose history both datasets share.
        let emptied_slots: SlotRanges = match (&lost_writes, &new.changed_keys) {
            (Some(keys), _) => keys.iter().map(|key| key_slot(key)).collect(),
            (None, Some(changed)) if is_comparable && changed.start() != Start::Empty => {
                changed.preceded_slots(&lineage, &new.lineage).minus(lineage.released())
            }
            (None, _) => SlotRanges::default(),
        };
        let mut slots = self.slots;
        slots.add(&emptied_slots.intersection(&shard_slots));
        let later_writes =
            new.changed_keys.filter(|changed| changed.precedes(&lineage, &new.lineage, &slots));
        let last_change = (stream.has_backlog() && is_as_stream).then(|| (stream.id(), stream.last_change()));
        let head = KeyListHead { is_compared: false, slots, lineage: Some(lineage), last_change };
        let (selection, class) = match &lost_writes {
            Some(keys) if needs_only_tail && is_comparable => (Selection::Keys(keys.clone()), Class::Writes),
            _ => (Selection::All, Class::Counted),
        };
        let since_unix_s = later_writes.as_ref().map_or(below.now.unix_s(), |changed| changed.since_unix_s());
        let has_definitions = class != Class::Writes && below.dataset().has_definitions();
        let may_have_flush = lost_writes.is_none() && has_lost_most_keys(new.keys, below.keys().len() as u64);
        let plan =
            ComparisonPlan { head: head.clone(), lost_writes, later_writes, has_definitions, may_have_flush };
        let data = Endangered {
            fingerprint: dataset_fingerprint(below),
            selection,
            class,
            risk,
            since_unix_s,
            head,
            reason,
        };
        (data, is_comparable.then_some(plan))
    }
}

/// The slots with keys that the new dataset must contain. A primary that continues this stream protects the
/// keys of foreign slots itself. So these count only if no other slot can show that it continues the stream.
fn compared_slots(below: &Below<'_>) -> SlotRanges {
    let Some(view) = below.view() else { return SlotRanges::all() };
    let unreleased = SlotRanges::all().minus(below.stream().lineage.released());
    let own = view.shard_slots();
    let has_keys = |slot: &u16| below.keys().slot_len(*slot) > 0;
    let is_own = |slot: &u16| own.contains(*slot) || view.owners.get(*slot).is_none();
    let slots: SlotRanges = SlotRanges::all().iter().filter(is_own).filter(has_keys).collect();
    if !slots.is_empty() {
        return slots;
    }
    // The source of an atomic migration still has all keys.
    let is_copy = |slot: u16| {
        let mut ranges = below.dataset().imports().iter().flat_map(|(_, ranges)| ranges);
        ranges.any(|&(first, last)| (first..=last).contains(&slot))
    };
    unreleased.iter().filter(has_keys).filter(|slot| !is_copy(*slot)).collect()
}
