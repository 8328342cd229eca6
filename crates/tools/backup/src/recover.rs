//! The side of `shoal recover` that reads a backup. It restores the last time before a loss into local files,
//! and lets `shoal-loss` compare them with the first snapshots after the loss.
//!
//! The object `recoveries/ID` records that a loss was recovered. A repetition would otherwise bring back the
//! keys that clients have deleted since.

use crate::archive::{self, Archive};
use crate::catalog::{Catalog, Snapshot as StoredSnapshot, Timeline};
use crate::losses::{self, PresentLoss};
use crate::restore::stage::{self, Selection, Staged};
use crate::{Storage, bridges, periods};
use shoal_formats::mark::STEP_MS;
use shoal_formats::rdb::{LINEAGE_AUX, RdbEvent, RdbReader};
use shoal_loss::{KeyListHead, LaterSnapshot, Progress, Recovery, Snapshot, Tally, recover_from_snapshots};
use shoal_manager::Operator;
use shoal_protocol::SlotRanges;
use shoal_protocol::loss::{Loss, LossId};
use shoal_replication::{CHANGED_KEYS_AUX, ChangedKeys, Lineage, LineageRecord, ReplicationId, Start};
use shoal_source::scratch::Scratch;
use shoal_source::{ErrorKind, Outcome, fail};
use shoal_state_machine::record_situation;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FOLDER: &str = "recoveries";
const PIECE_BYTES: usize = 256 * 1024;
/// The newest time of a backup lags behind. After this many steps, it has passed the moment before the first.
const FOLLOWER_STEPS: usize = 3;
/// A backup that takes no step within two seconds does not follow.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(250);
const FOLLOWER_PAUSES_MAX: usize = 8;
const INTERRUPTED: &str = "The recovery was interrupted. It is safe to repeat it.";

/// The losses of a storage location.
pub struct BackupLosses<'a> {
    storage: &'a Storage,
    catalog: Catalog,
    present: Vec<PresentLoss>,
}

/// The auxiliary fields of a stored snapshot.
#[derive(Default)]
struct Head {
    lineage: Lineage,
    changed_keys: Option<ChangedKeys>,
}

/// The files with the last state before a loss.
struct LostData<'a> {
    files: Vec<Box<dyn Snapshot + 'a>>,
    /// The slots whose keys are all in these files.
    slots: SlotRanges,
    /// Each file has its stream at least up to this offset.
    offset: u64,
    /// Clients may have changed keys between these files and the loss.
    is_earlier: bool,
}

struct StagedFile(PathBuf);

struct StoredFile<'a> {
    storage: &'a Storage,
    snapshot: &'a StoredSnapshot,
}

impl<'a> BackupLosses<'a> {
    /// # Errors
    /// The storage location has no backup, or cannot be read.
    pub fn open(storage: &'a Storage) -> Outcome<Self> {
        let Archive { mut catalog, .. } = Archive::open_existing(storage)?;
        bridges::build(&mut catalog);
        let present = losses::present(&catalog, &storage.location());
        Ok(Self { storage, catalog, present })
    }

    /// The oldest comes first.
    pub fn list(&self) -> Vec<Loss> {
        self.present.iter().map(|loss| loss.record.clone()).collect()
    }

    /// # Errors
    /// The storage location cannot be read.
    pub fn progress(&self, id: LossId) -> Outcome<Progress> {
        progress(self.storage, id)
    }

    /// # Errors
    /// The storage location cannot be written.
    pub fn record_progress(&self, id: LossId, progress: Progress) -> Outcome {
        self.storage.replace(&format!("{FOLDER}/{id}"), progress.word().as_bytes())
    }

    /// Whether the backup has read the stream with this replication ID.
    pub fn knows_stream(&self, id: ReplicationId) -> bool {
        self.catalog.timelines.values().any(|timeline| timeline.stream_id() == Some(id))
    }

    /// Waits until a backup that follows the servers has their present data. Otherwise a crash could lose the
    /// recovered keys again, and no list would show that. It returns soon if no backup is running.
    ///
    /// # Errors
    /// The storage location cannot be read.
    pub fn await_follower(&self) -> Outcome {
        let newest_ms =
            || Archive::open_existing(self.storage).map(|archive| periods::newest_ms(&archive.catalog));
        let mut last_ms = newest_ms()?;
        for _ in 0..FOLLOWER_STEPS {
            let mut pauses = 0;
            while newest_ms()? == last_ms {
                if pauses == FOLLOWER_PAUSES_MAX {
                    return Ok(());
                }
                pauses += 1;
                std::thread::sleep(FOLLOWER_PAUSE);
            }
            last_ms = newest_ms()?;
        }
        Ok(())
    }

    /// The position of the last copy in its history. Its last moments can be among those that cannot be
    /// restored.
    ///
    /// # Errors
    /// The backup lacks this loss, or cannot be read.
    pub fn head_of(&self, id: LossId) -> Outcome<KeyListHead> {
        let (loss, timeline) = self.find(id)?;
        Ok(KeyListHead {
            is_compared: false,
            slots: loss.record.slots.clone(),
            lineage: Some(self.lineage_of(timeline)?),
            last_change: timeline.end_point().and_then(|point| Some((point.id?, point.changed))),
        })
    }

    /// `may_evict` says that the servers of the backup can evict keys.
    ///
    /// # Errors
    /// The backup or a server has failed. Some keys may be recovered already, and a repetition is safe.
    pub fn recover(
        &self,
        operator: &Operator,
        id: LossId,
        may_evict: bool,
        recovery: Recovery<'_>,
    ) -> Outcome<Tally> {
        let scratch = Scratch::create(&self.storage.scratch(), INTERRUPTED)?;
        self.recover_in(scratch.path(), operator, id, may_evict, recovery)
    }

    /// Does the work of [`BackupLosses::recover`] with its temporary files in the directory `scratch`.
    pub(crate) fn recover_in(
        &self,
        scratch: &Path,
        operator: &Operator,
        id: LossId,
        may_evict: bool,
        recovery: Recovery<'_>,
    ) -> Outcome<Tally> {
        let Self { storage, catalog, .. } = self;
        let (loss, timeline) = self.find(id)?;
        let lost = self.lost_data(scratch, operator, loss, timeline)?;
        // The comparison takes each key that the files lack for one that a lost write has deleted.
        let slots = &lost.slots.intersection(&loss.record.slots);
        if slots.is_empty() {
            fail!(Missing: "{storage} cannot restore the slots of the loss {id}.");
        }
        let lineage = self.lineage_of(timeline)?;
        // Earlier data prove nothing, so each difference is a conflict.
        let later = if lost.is_earlier { None } else { loss.later.as_ref() };
        let later = later.into_iter().flatten().filter_map(|id| catalog.timelines.get(id));
        let mut files = Vec::new();
        for later in later {
            let Some(snapshot) = own_snapshot(later) else { continue };
            let own = later.owned.first().map(|first| first.slots.clone()).unwrap_or_default();
            // Another shard has got the slots without their keys, so its own start says nothing about them.
            if own.minus(&slots_of(timeline)).is_empty() {
                let later_writes =
                    self.later_writes(later, &own.intersection(slots), &lineage, lost.offset)?;
                files.push((own, StoredFile { storage, snapshot }, later_writes));
            }
        }
        let later = Vec::from_iter(files.iter().map(|(slots, file, later_writes)| LaterSnapshot {
            slots: slots.clone(),
            file,
            later_writes: later_writes.clone(),
            may_evict,
        }));
        let is_earlier = lost.is_earlier;
        let lost = Vec::from_iter(lost.files.iter().map(AsRef::as_ref));
        // Without the state after the loss, a restart from an old file looks like an empty start.
        let lineage = (loss.later.is_some() && !is_earlier).then_some(lineage);
        let head = KeyListHead { slots: slots.clone(), lineage, ..KeyListHead::default() };
        recover_from_snapshots(&lost, &head, &later, recovery).map_err(|text| ErrorKind::Server.error(text))
    }

    fn find(&self, id: LossId) -> Outcome<(&PresentLoss, &Timeline)> {
        let Self { storage, catalog, present } = self;
        let Some(loss) = present.iter().find(|loss| loss.record.id == id) else {
            fail!(Missing: "{storage} no longer has the loss {id}.")
        };
        let Some(timeline) = catalog.timelines.get(&loss.timeline) else {
            fail!(Missing: "{storage} no longer has the data of the loss {id}.")
        };
        Ok((loss, timeline))
    }

    /// Restores the last time before a loss. If the timeline begins too late for that, its snapshot counts.
    fn lost_data<'t>(
        &'t self,
        scratch: &Path,
        operator: &Operator,
        loss: &PresentLoss,
        timeline: &'t Timeline,
    ) -> Outcome<LostData<'t>> {
        let Self { storage, catalog, .. } = self;
        // The changes during an outage of the backup have no time. If the slots have left during it, the
        // stream can have the deletions of their keys too, so only the time before the outage counts.
        let has_left = !timeline.ends_with_any(&loss.record.slots);
        let outage = timeline
            .undated_ms
            .iter()
            .find(|(after, before)| *after < loss.time_ms && loss.time_ms < *before);
        let earlier_ms = if has_left { outage.map(|(after, _)| after / STEP_MS * STEP_MS) } else { None };
        let time_ms = earlier_ms.unwrap_or(loss.time_ms);
        let is_earlier = earlier_ms.is_some();
        if timeline.usable_ms().is_none_or(|(first_ms, _)| time_ms < first_ms)
            && let Some(snapshot) = own_snapshot(timeline)
        {
            record_situation("a recovery reads a timeline that is too short for a restore", || true);
            let slots = timeline.owned.first().map(|first| first.slots.clone()).unwrap_or_default();
            let file = Box::new(StoredFile { storage, snapshot });
            return Ok(LostData { files: vec![file], slots, offset: timeline.origin, is_earlier });
        }
        let stage_from = |catalog: &Catalog, is_partial| {
            let selection = Selection { is_partial, ..Selection::default() };
            stage::at(operator, storage, catalog, time_ms, selection, scratch)
        };
        let stage_alone = || {
            let mut alone = catalog.clone();
            alone.timelines.retain(|id, _| *id == loss.timeline);
            alone.timelines.values_mut().for_each(|timeline| timeline.undated_ms.clear());
            stage_from(&alone, true)
        };
        record_situation("a loss has happened during an outage of the backup", || outage.is_some());
        let mut shards =
            if outage.is_some() { stage_alone()? } else { stage_from(catalog, loss.is_partial)? };
        // A restore gives a slot to its new owner, but that one can be the node that lacks the keys.
        let is_of_other =
            |shard: &Staged| shard.timeline != loss.timeline && shard.slots.intersects(&loss.record.slots);
        if shards.iter().any(is_of_other) {
            shards = stage_alone()?;
        }
        let mut lost =
            LostData { files: Vec::new(), slots: SlotRanges::default(), offset: u64::MAX, is_earlier };
        for shard in shards {
            if shard.slots.intersects(&loss.record.slots) {
                lost.files.push(Box::new(StagedFile(shard.path)));
                lost.slots.add(&shard.slots);
                lost.offset = lost.offset.min(shard.offset);
            }
        }
        Ok(lost)
    }

    /// The catalog has only the ancestors that still await a proof, but the snapshot has all.
    fn lineage_of(&self, timeline: &Timeline) -> Outcome<Lineage> {
        let mut lineage = timeline.lineage.clone().unwrap_or_default();
        timeline.stream_id().into_iter().for_each(|id| lineage.end_stream(id, timeline.end));
        lineage.apply(&LineageRecord::Inherited(self.head(timeline)?.lineage));
        Ok(lineage)
    }

    /// The keys that have changed before the snapshot of `later`, if all others are older than the lost
    /// ones, which end at `lost_offset`.
    fn later_writes(
        &self,
        later: &Timeline,
        slots: &SlotRanges,
        lost: &Lineage,
        lost_offset: u64,
    ) -> Outcome<Option<ChangedKeys>> {
        let Head { lineage, changed_keys } = self.head(later)?;
        let is_evidence = |changed: &ChangedKeys| {
            // The last moments of a timeline cannot be restored, and the later data can have their writes.
            let is_newer = matches!(changed.start(), Start::Place(_, offset) if lost_offset < offset);
            !is_newer && changed.precedes(lost, &lineage, slots)
        };
        Ok(changed_keys.filter(is_evidence))
    }

    fn head(&self, timeline: &Timeline) -> Outcome<Head> {
        let mut head = Head::default();
        let Some(snapshot) = own_snapshot(timeline) else {
            return Ok(head);
        };
        let mut reader = RdbReader::new(false);
        self.storage.read_pieces(&snapshot.name, |piece| {
            reader.feed(piece);
            loop {
                match reader.next() {
                    Ok(Some(RdbEvent::Aux { name, value })) if name == LINEAGE_AUX.as_bytes() => {
                        head.lineage = Lineage::parse(value).unwrap_or_default();
                    }
                    Ok(Some(RdbEvent::Aux { name, value })) if name == CHANGED_KEYS_AUX.as_bytes() => {
                        head.changed_keys = ChangedKeys::decode(value);
                    }
                    Ok(Some(RdbEvent::Begin { .. } | RdbEvent::Aux { .. })) => {}
                    Ok(None) => return Ok(ControlFlow::Continue(())),
                    // The comparison reads the whole file, and reports damage.
                    Ok(Some(_)) | Err(_) => return Ok(ControlFlow::Break(())),
                }
            }
        })?;
        Ok(head)
    }
}

/// Returns those of `ids` that the user has recovered or dismissed.
pub(crate) fn resolved_among(storage: &Storage, ids: &[LossId]) -> Outcome<BTreeSet<String>> {
    let mut resolved = BTreeSet::new();
    for &id in ids {
        if progress(storage, id)? == Progress::Resolved {
            resolved.insert(id.to_string());
        }
    }
    Ok(resolved)
}

fn progress(storage: &Storage, id: LossId) -> Outcome<Progress> {
    match storage.read(&format!("{FOLDER}/{id}")) {
        // A record that this release does not understand must not let a recovery overwrite keys.
        Ok(word) => Ok(Progress::parse(&word).unwrap_or(Progress::Conflicts)),
        Err(error) if error.kind == ErrorKind::Missing => Ok(Progress::Open),
        Err(error) => Err(error),
    }
}

/// A bridged timeline names the snapshot of an earlier one.
fn own_snapshot(timeline: &Timeline) -> Option<&StoredSnapshot> {
    if timeline.is_bridged { None } else { timeline.snapshot.as_ref() }
}

/// All slots that a timeline has had.
fn slots_of(timeline: &Timeline) -> SlotRanges {
    let mut slots = SlotRanges::default();
    timeline.owned.iter().for_each(|dated| slots.add(&dated.slots));
    slots
}

impl Snapshot for StagedFile {
    fn read(&self, take: &mut dyn FnMut(&[u8]) -> Result<(), String>) -> Result<(), String> {
        let failed = |error| format!("Cannot read {}: {error}", self.0.display());
        let mut file = File::open(&self.0).map_err(failed)?;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match file.read(&mut piece).map_err(failed)? {
                0 => return Ok(()),
                count => take(&piece[..count])?,
            }
        }
    }
}

impl Snapshot for StoredFile<'_> {
    fn read(&self, take: &mut dyn FnMut(&[u8]) -> Result<(), String>) -> Result<(), String> {
        let take = |piece: &[u8]| take(piece).map_err(|text| ErrorKind::Server.error(text));
        archive::read_snapshot(self.storage, self.snapshot, take).map_err(|error| error.to_string())
    }
}
