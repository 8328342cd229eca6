//! Single backups with the shortest `--keep`, as a timer would start them. The shipped retention decides what stays.

use super::source::{Snapshot, Source, Writes};
use shoal_backup::rehearsal::{Rehearsal, ShardSnapshot};
use shoal_replication::Lineage;
use shoal_source::tap::Contents;
use std::collections::BTreeMap;

/// The time between two backups, by the clock of the catalog.
const INTERVAL_MS: u64 = 3_600_000;

#[derive(Default)]
pub(super) struct Backups {
    rehearsal: Rehearsal,
    timelines: BTreeMap<u64, Writes>,
    time_ms: u64,
}

impl Backups {
    pub fn take(&mut self, source: &mut Source) -> Result<(), String> {
        let Ok(snapshots) = source.snapshots() else { return Ok(()) };
        self.store(source, snapshots)
    }

    /// The process can end before it removes anything.
    pub fn store(&mut self, source: &mut Source, snapshots: Vec<Snapshot>) -> Result<(), String> {
        self.time_ms += INTERVAL_MS;
        for snapshot in snapshots {
            let lineage = stored_lineage(&snapshot).ok_or("a lineage cannot be read")?;
            let shard = ShardSnapshot {
                address: format!("n{}", snapshot.node),
                replication_id: snapshot.id.to_string(),
                offset: snapshot.offset,
                slots: snapshot.slots,
                importing: snapshot.importing,
                contents: Some(Contents { keys: snapshot.keys, lineage, is_partial: false }),
            };
            self.timelines.insert(self.rehearsal.add(self.time_ms, shard), snapshot.writes);
        }
        if source.rng().chance(1, 5) {
            return Ok(());
        }
        let removed = self.rehearsal.remove_obsolete();
        source
            .cluster
            .record(|| format!("backup: removes {removed:?}, keeps {:?}", self.rehearsal.set_aside()));
        source.cluster.journal.count("removed timelines", removed.len() as u64);
        source.cluster.journal.count("backups that set data aside", self.complaint().is_some().into());
        let deleted = Writes::from_iter(removed.iter().filter_map(|id| self.timelines.remove(id)).flatten());
        let is_kept =
            |write: &u64| self.timelines.values().chain([&source.flushed]).any(|set| set.contains(write));
        match deleted.iter().find(|write| !is_kept(write)) {
            Some(write) => Err(format!("the backup deletes the last copy of the write {write}")),
            None => Ok(()),
        }
    }

    /// The reason for a state that is set aside.
    pub fn complaint(&self) -> Option<String> {
        self.rehearsal.set_aside().pop()
    }
}

/// The lineage as the file of a snapshot has it. INFO shows the present stream as ancestors, but a file has only its moves.
fn stored_lineage(snapshot: &Snapshot) -> Option<Lineage> {
    let present = format!("stream={}:", snapshot.id);
    let mut words = Vec::new();
    for word in snapshot.lineage.to_string().split(' ') {
        let fields = Vec::from_iter(word.strip_prefix(&present).unwrap_or_default().split(':'));
        match fields[..] {
            ["0", _, "0", _] => {}
            [first, _, "0", slots] => words.push(format!("move={first}:{slots}")),
            _ => words.push(word.to_owned()),
        }
    }
    Lineage::parse(words.join(" ").as_bytes())
}
