//! The work on a storage location that can take long, and needs no order among the batches and catalogs.

use crate::archive::{BATCHES, CATALOGS, SNAPSHOTS};
use crate::audit::{Audit, Findings};
use crate::batches::{self, Merged};
use crate::catalog::{Catalog, CountedLoss, TimelineId};
use crate::lost_keys::Count;
use crate::{Storage, recover};
use shoal_protocol::loss::LossId;
use shoal_source::{Error, Outcome};
use std::collections::BTreeSet;
use std::ops::Range;

/// The number of catalogs that stay. An older one serves if the newest is damaged.
const CATALOGS_KEPT: u64 = 3;

pub(super) enum Upkeep {
    Clean(Needed),
    Audit(Audit),
    Merge(Range<u64>),
    Count(Box<Count>),
    /// Finds out which of these losses the user has resolved.
    ReadRecoveries(Vec<LossId>),
}

/// The parts that a catalog needs.
pub(super) struct Needed {
    pub catalog: u64,
    pub batches: Vec<Range<u64>>,
    pub timelines: BTreeSet<TimelineId>,
    /// Timelines from this one on are newer than the catalog.
    pub next_timeline: TimelineId,
}

pub(super) enum Upkept {
    Cleaned(Outcome),
    Audited(Outcome<Findings>),
    /// The second result is that of deleting the single batches.
    Merged(Outcome<Merged>, Outcome),
    Counted(TimelineId, Outcome<CountedLoss>),
    Resolved(Outcome<BTreeSet<String>>),
}

impl Upkeep {
    pub fn run(&self, storage: &Storage) -> Upkept {
        match self {
            Self::Clean(needed) => Upkept::Cleaned(needed.clean(storage)),
            Self::Audit(audit) => Upkept::Audited(audit.run(storage)),
            Self::Count(count) => Upkept::Counted(count.id, count.run(storage)),
            Self::ReadRecoveries(ids) => Upkept::Resolved(recover::resolved_among(storage, ids)),
            Self::Merge(numbers) => {
                let merged = batches::merge(storage, numbers.clone());
                let singles = numbers.start..merged.as_ref().map_or(0, |merged| merged.end);
                Upkept::Merged(
                    merged,
                    storage.delete(&Vec::from_iter(singles.map(|number| BATCHES.name(number)))),
                )
            }
        }
    }
}

impl Upkept {
    /// The subject of the work, and its error.
    pub fn fault(&self) -> (&'static str, Option<&Error>) {
        match self {
            Self::Cleaned(cleaned) => ("cleaning", cleaned.as_ref().err()),
            Self::Audited(findings) => ("audit", findings.as_ref().err()),
            Self::Counted(_, counted) => ("counting", counted.as_ref().err()),
            Self::Resolved(ids) => ("recoveries", ids.as_ref().err()),
            Self::Merged(merged, deleted) => ("merging", merged.as_ref().err().or(deleted.as_ref().err())),
        }
    }
}

impl Needed {
    /// Checks that no part is deleted that a restore from this catalog reads.
    pub fn assert_keeps(&self, catalog: &Catalog) {
        let is_kept = |numbers: &Range<u64>| {
            self.batches.iter().any(|kept| kept.start <= numbers.start && numbers.end <= kept.end)
        };
        assert!(catalog.needed_batches().iter().all(is_kept), "cleaning keeps the batches of the catalog");
        assert!(
            catalog.timelines.keys().all(|id| self.timelines.contains(id)),
            "cleaning keeps its snapshots"
        );
    }

    /// Deletes all other parts.
    fn clean(&self, storage: &Storage) -> Outcome {
        let is_needed = |numbers: &Range<u64>| {
            self.batches.iter().any(|needed| needed.start < numbers.end && numbers.start < needed.end)
        };
        let packs = batches::packs(storage, 0)?;
        let is_merged = |number: u64| {
            packs
                .get(packs.partition_point(|pack| pack.end <= number))
                .is_some_and(|pack| pack.contains(&number))
        };
        let folders: [(_, &dyn Fn(u64) -> bool); 3] = [
            (CATALOGS, &|number| number + CATALOGS_KEPT <= self.catalog),
            (SNAPSHOTS, &|timeline| timeline < self.next_timeline && !self.timelines.contains(&timeline)),
            (BATCHES, &|number| !is_needed(&(number..number + 1)) || is_merged(number)),
        ];
        for (folder, is_old) in folders {
            let old = folder.list(storage, 0)?.into_iter().filter(|(number, _)| is_old(*number));
            storage.delete(&old.map(|(_, name)| name).collect::<Vec<_>>())?;
        }
        storage
            .delete(&packs.iter().filter(|pack| !is_needed(pack)).map(batches::pack_name).collect::<Vec<_>>())
    }
}
