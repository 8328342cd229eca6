//! A catalog without a target, so that the simulator can run the decisions of `--keep` with the lineages of whole nodes.

use crate::catalog::{Catalog, Chunk, Point, Snapshot, Timeline};
use crate::save::retention::{self, Keep};
use crate::succession;
use shoal_protocol::SlotRanges;
use shoal_source::slots::Holding;
use shoal_source::tap::Contents;

/// The time that one backup covers.
const DURATION_MS: u64 = 10;

#[derive(Default)]
pub struct Rehearsal {
    catalog: Catalog,
}

/// The snapshot of one primary.
pub struct ShardSnapshot {
    pub address: String,
    pub replication_id: String,
    pub offset: u64,
    pub slots: SlotRanges,
    pub importing: SlotRanges,
    /// `None` if it cannot be parsed.
    pub contents: Option<Contents>,
}

impl Rehearsal {
    /// Adds the timeline of one snapshot, and returns its number. The shards of one backup have the same time.
    pub fn add(&mut self, time_ms: u64, shard: ShardSnapshot) -> u64 {
        let ShardSnapshot { address, replication_id, offset, slots, importing, contents } = shard;
        let id = self.catalog.next_timeline;
        self.catalog.next_timeline += 1;
        let timeline = Timeline {
            address,
            replication_id: replication_id.clone(),
            origin: offset,
            end: offset,
            ..Timeline::default()
        };
        self.catalog.timelines.insert(id, timeline);
        succession::record_contents(&mut self.catalog, id, contents);
        let holding = Some(Holding { own: slots, importing, ..Holding::default() });
        let points = vec![
            Point { time_ms, offset, holding, ..Point::default() },
            Point { time_ms: time_ms + DURATION_MS, offset, ..Point::default() },
        ];
        self.catalog.apply(0, &Chunk { timeline: id, replication_id, points, ..Chunk::default() });
        if let Some(timeline) = self.catalog.timelines.get_mut(&id) {
            timeline.snapshot = Some(Snapshot { name: String::new(), bytes: 0, checksum: 0 });
        }
        id
    }

    /// Does the work of `--keep 0` without a bound for the states that are set aside. Returns the removed timelines.
    pub fn remove_obsolete(&mut self) -> Vec<u64> {
        let plan = retention::plan(&self.catalog, Keep { time_ms: 0, states_max: usize::MAX }, |_| false);
        self.catalog.set_aside = plan.set_aside;
        retention::remove(&mut self.catalog, &plan.obsolete);
        plan.obsolete.into_keys().collect()
    }

    /// The reasons for the states that are set aside.
    pub fn set_aside(&self) -> Vec<String> {
        self.catalog.set_aside.iter().map(|state| state.reason()).collect()
    }
}
