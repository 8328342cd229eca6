//! Sets keys aside before this node deletes them, if no migration has brought them to the owner of their
//! slot.
//!
//! An operator can give a slot to another shard without its keys, or abandon an import. The keys here are
//! then the last copy. They may be deleted only after the lineage has *released* their slot, which an export
//! or a file causes. The lineage reaches the replicas and the files, so that also holds after a failover or a
//! restart. Keys that cannot be saved stay hidden.
//!
//! A loop of commands can take many slots, one after the other. So the keys also stay hidden while
//! `set-aside-files` is reached, instead of displacing an earlier file. The list of losses shows them.

use super::slot_lineages::record;
use super::slot_migration::Migrations;
use crate::base::Below;
use crate::persistence::{
    Class, Endangered, Persistence, Risk, Saved, Saving, Selection, dataset_fingerprint,
};
use shoal_cluster::{ClusterView, SlotRanges};
use shoal_formats::crc64::crc64;
use shoal_loss::KeyListHead;
use shoal_protocol::loss::{LastCopy, Loss, LossId};
use shoal_replication::{Lineage, LineageRecord, Permit};
use shoal_state_machine::{Monotonic, record_situation};

/// The time between two attempts to save the keys.
const RETRY_MS: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct TakenSlots {
    /// `None` unless keys wait for their file.
    unsaved: Option<Unsaved>,
}

#[derive(Debug)]
struct Unsaved {
    slots: SlotRanges,
    /// The lineage when the first of them was taken.
    lineage: Lineage,
    since_unix_s: u64,
    attempt: Attempt,
    /// The last warning about these keys. The log gets it only once.
    warning: String,
}

#[derive(Debug)]
enum Attempt {
    DueAt(Monotonic),
    /// The file gets these slots. Others that are taken meanwhile wait for the next one.
    Running {
        fingerprint: u64,
        slots: SlotRanges,
    },
}

impl TakenSlots {
    /// Must run before a primary deletes the keys of foreign slots among these.
    /// It holds back those that may be the last copy, until they are saved.
    pub fn protect(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        slots: &SlotRanges,
    ) {
        if self.hold(below, migrations, slots) {
            self.tick(below, persistence, migrations);
        }
    }

    /// Must run before an import of these slots begins. Returns false if their old keys must stay.
    pub fn protect_from_import(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        slots: &SlotRanges,
    ) -> bool {
        !self.hold(below, migrations, slots) || self.save_now(below, persistence, migrations)
    }

    /// Must run before this view applies. Keys cannot wait any longer if the node uses their slot again.
    pub fn protect_from_view(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        view: &ClusterView,
    ) {
        let Some(unsaved) = &self.unsaved else { return };
        let is_used = |slot: &u16| view.owns(*slot) || view.importing.contains_key(slot);
        let used = unsaved.slots.iter().filter(is_used).collect();
        let used = with_last_copy(below, migrations, &used);
        if used.is_empty() {
            return;
        }
        let loss = unsaved.loss(below, &used, LastCopy::None);
        if !self.save_now(below, persistence, migrations) {
            let id = LossId::new(dataset_fingerprint(below));
            persistence.set_aside.list.report(below, Loss { id, ..loss });
        }
    }

    /// Takes the result of the running attempt, and begins the next one when it is due.
    pub fn tick(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
    ) {
        let Some(unsaved) = &mut self.unsaved else { return };
        if below.is_script_running() {
            return;
        }
        let taken = with_last_copy(below, migrations, &SlotRanges::all());
        let is_dismissed = persistence.set_aside.list.take_dismissal_of_hidden();
        if let Some(permit) = Permit::if_empty(taken.len()) {
            return self.release(below, persistence, migrations, &taken, permit);
        }
        if is_dismissed || below.config().set_aside_files_max == 0 {
            let permit = Permit::given_up("LOSS DISMISS or set-aside-files 0");
            return self.release(below, persistence, migrations, &taken, permit);
        }
        match &unsaved.attempt {
            Attempt::DueAt(at) if below.now.monotonic < *at && !is_list_stale(persistence, &taken) => {}
            Attempt::DueAt(_) if !persistence.set_aside.list.has_room(below) => {
                let files_max = below.config().set_aside_files_max;
                let error =
                    format!("'set-aside-files' is {files_max}, so resolve an earlier loss, or raise it");
                unsaved.postpone(below, persistence, &taken, &error);
            }
            Attempt::DueAt(_) => {
                let data = unsaved.endangered(below, &taken, Class::Counted);
                unsaved.attempt = Attempt::Running { fingerprint: data.fingerprint, slots: taken };
                persistence.set_aside.request(below, data);
            }
            Attempt::Running { fingerprint, slots } => {
                match persistence.set_aside.poll(below, *fingerprint) {
                    Saving::Running => {}
                    Saving::Saved(saved) => {
                        let slots = slots.intersection(&taken);
                        self.finish(below, persistence, migrations, &slots, saved);
                    }
                    Saving::Failed(error) => unsaved.postpone(below, persistence, &taken, &error),
                    Saving::Unrequested => unsaved.attempt = Attempt::DueAt(below.now.monotonic),
                }
            }
        }
    }

    /// Returns whether some of these slots have keys that must be saved.
    fn hold(&mut self, below: &mut Below<'_>, migrations: &mut Migrations, slots: &SlotRanges) -> bool {
        let taken = with_last_copy(below, migrations, slots);
        if taken.is_empty() {
            return false;
        }
        record_situation("a primary has keys of a slot that has left without them", || true);
        let unsaved = self.unsaved.get_or_insert_with(|| Unsaved {
            slots: SlotRanges::default(),
            lineage: below.stream().recorded_lineage(),
            since_unix_s: below.now.unix_s(),
            attempt: Attempt::DueAt(below.now.monotonic),
            warning: String::new(),
        });
        unsaved.slots.add(&taken);
        record(below, &LineageRecord::Taken { offset: below.stream().offset(), slots: taken.clone() });
        migrations.imports.hold(&taken);
        true
    }

    /// Saves all unsaved keys while the server waits. Returns false if that fails.
    fn save_now(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
    ) -> bool {
        let Some(unsaved) = &mut self.unsaved else { return true };
        let taken = with_last_copy(below, migrations, &SlotRanges::all());
        if below.config().set_aside_files_max == 0 {
            self.release(below, persistence, migrations, &taken, Permit::given_up("set-aside-files 0"));
            return true;
        }
        let class = if persistence.set_aside.list.has_room(below) { Class::Counted } else { Class::Extra };
        let data = unsaved.endangered(below, &taken, class);
        match persistence.set_aside.save_now(below, &data) {
            Ok(saved) => self.finish(below, persistence, migrations, &taken, saved),
            Err(error) => unsaved.postpone(below, persistence, &taken, &error),
        }
        self.unsaved.is_none()
    }

    fn finish(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        slots: &SlotRanges,
        saved: Saved,
    ) {
        let reason = reason(below, slots);
        below
            .warn(&format!("{reason} The file {} keeps them. 'shoal recover' brings them back.", saved.name));
        self.release(below, persistence, migrations, slots, saved.permit);
    }

    /// Lets the keys of these slots be deleted.
    fn release(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        migrations: &mut Migrations,
        slots: &SlotRanges,
        permit: Permit,
    ) {
        if !slots.is_empty() {
            record(below, &LineageRecord::Released { offset: below.stream().offset(), slots: slots.clone() });
        }
        persistence.set_aside.list.set_hidden(None);
        let left = with_last_copy(below, migrations, &SlotRanges::all());
        migrations.imports.release_all_but(below, &left, permit);
        let Some(unsaved) = self.unsaved.take() else { return };
        if !left.is_empty() {
            self.unsaved =
                Some(Unsaved { slots: left, attempt: Attempt::DueAt(below.now.monotonic), ..unsaved });
        } else if let Attempt::Running { fingerprint, .. } = unsaved.attempt
            && persistence.set_aside.is_saving(fingerprint)
        {
            persistence.set_aside.cancel(below);
        }
    }
}

impl Unsaved {
    fn postpone(
        &mut self,
        below: &mut Below<'_>,
        persistence: &mut Persistence,
        taken: &SlotRanges,
        error: &str,
    ) {
        let mut loss = self.loss(below, taken, LastCopy::Memory);
        loss.reason = format!("{} They stay hidden until they can be saved: {error}.", loss.reason);
        let warning = format!("{} 'set-aside-files 0' gives them up.", loss.reason);
        if warning != self.warning {
            below.warn(&warning);
            self.warning = warning;
        }
        persistence.set_aside.list.set_hidden(Some(loss));
        self.attempt = Attempt::DueAt(below.now.monotonic.plus_ms(RETRY_MS));
    }

    /// The ID changes with the slots, so that a user dismisses only the keys that the list has shown.
    fn loss(&self, below: &Below<'_>, slots: &SlotRanges, last_copy: LastCopy) -> Loss {
        Loss {
            id: LossId::new(crc64(format!("{} {}", self.since_unix_s, slots.with_commas()).as_bytes())),
            since_unix_s: self.since_unix_s,
            is_certain: false,
            keys: count_keys(below, slots),
            slots: slots.clone(),
            last_copy,
            reason: reason(below, slots),
        }
    }

    fn endangered(&self, below: &Below<'_>, slots: &SlotRanges, class: Class) -> Endangered {
        let lineage = Some(self.lineage.clone());
        Endangered {
            fingerprint: dataset_fingerprint(below) ^ crc64(slots.with_commas().as_bytes()),
            selection: Selection::Slots(slots.clone()),
            class,
            risk: Risk::Unknown.unless_cache(below.config()),
            since_unix_s: self.since_unix_s,
            head: KeyListHead { is_compared: false, slots: slots.clone(), lineage, last_change: None },
            reason: reason(below, slots),
        }
    }
}

/// Whether the list lacks slots that were taken after the last attempt.
fn is_list_stale(persistence: &Persistence, taken: &SlotRanges) -> bool {
    persistence.set_aside.list.hidden().is_some_and(|loss| loss.slots != *taken)
}

fn count_keys(below: &Below<'_>, slots: &SlotRanges) -> u64 {
    slots.iter().map(|slot| below.keys().slot_len(slot) as u64).sum()
}

fn reason(below: &Below<'_>, slots: &SlotRanges) -> String {
    format!(
        "Nothing shows that other shards have the {} keys that this node had in the slots {}.",
        count_keys(below, slots),
        slots.with_spaces()
    )
}

/// The slots of other shards whose keys may exist only here.
/// A successor in the same shard has the keys as a replica.
fn with_last_copy(below: &Below<'_>, migrations: &Migrations, slots: &SlotRanges) -> SlotRanges {
    let Some(view) = below.view() else { return SlotRanges::default() };
    if below.is_replica() {
        return SlotRanges::default();
    }
    let shard = view.my_facts().map(|myself| myself.shard_id);
    let is_endangered = |slot: &u16| {
        view.route(*slot).owner.is_some_and(|owner| Some(owner.shard_id) != shard)
            && below.keys().slot_len(*slot) > 0
            && !view.importing.contains_key(slot)
            && !migrations.imports.contains(*slot)
            && !migrations.imports.is_dropping(*slot)
    };
    slots.minus(below.stream().lineage.released()).iter().filter(is_endangered).collect()
}
