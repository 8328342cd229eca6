//! Reads segments in the order of their files, and finds the entries of their records.

use super::Rule;
use super::disk::Transfer;
use super::record::{Extent, Owner, Record};
use super::segment::Segment;
use crate::database::{Database, Found};
use crate::entry::Entry;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::{Arc, Weak};

/// The number of blocks that are read at a time.
const READS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Scan {
    /// A scan does not keep a segment that compaction has freed.
    segments: VecDeque<Weak<Segment>>,
    /// The number of the next block of the first segment.
    next_block: usize,
    reads: VecDeque<(Weak<Segment>, Extent, Arc<Transfer>)>,
}

/// A record whose key still has it.
pub(super) struct Live<'a> {
    pub segment: &'a Segment,
    pub record: Record<'a>,
    pub database: usize,
    pub found: Found,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The scan has passed a block of this size.
    Block(u64),
    AwaitsDisk,
    End,
}

impl Scan {
    pub fn new<'a>(segments: impl IntoIterator<Item = &'a Arc<Segment>>) -> Self {
        Self {
            segments: segments.into_iter().map(Arc::downgrade).collect(),
            next_block: 0,
            reads: VecDeque::new(),
        }
    }

    /// The read for which the next step would wait.
    pub fn running_read(&self) -> Option<(Arc<Segment>, &Arc<Transfer>)> {
        let (segment, _, read) = self.reads.front().filter(|(_, _, read)| !read.has_ended())?;
        Some((segment.upgrade()?, read))
    }

    /// The memory of the blocks that have arrived.
    pub fn memory_bytes(&self) -> u64 {
        self.reads.iter().filter_map(|(_, _, read)| read.bytes()).map(|bytes| bytes.len() as u64).sum()
    }

    /// Passes the live records of the next block to `visit`. The caller submits the queued reads.
    pub fn step(
        &mut self,
        databases: &mut [Database],
        mut visit: impl FnMut(&mut [Database], Live<'_>),
    ) -> Step {
        self.queue_reads();
        if self.running_read().is_some() {
            return Step::AwaitsDisk;
        }
        let Some((segment, block, read)) = self.reads.pop_front() else { return Step::End };
        if let Some(segment) = segment.upgrade() {
            visit_block(databases, &segment, block, Some(&read), |databases, extent, record| {
                if let Some(live) = Live::find(databases, &segment, extent, record) {
                    visit(databases, live);
                }
            });
        }
        Step::Block(block.length.into())
    }

    fn queue_reads(&mut self) {
        while self.reads.len() < READS_MAX
            && let Some(first) = self.segments.front()
        {
            let segment = first.upgrade().filter(|segment| segment.live_bytes() > 0);
            match segment.and_then(|segment| Some((segment.block(self.next_block)?, segment))) {
                Some((block, segment)) => {
                    self.reads.push_back((Weak::clone(first), block, segment.begin_read(block)));
                    self.next_block += 1;
                }
                None => {
                    self.segments.pop_front();
                    self.next_block = 0;
                }
            }
        }
    }
}

impl<'a> Live<'a> {
    pub fn find(
        databases: &[Database],
        segment: &'a Segment,
        extent: Extent,
        record: Record<'a>,
    ) -> Option<Self> {
        let (database, found) = find_entry(databases, record.owner, segment.number, extent)?;
        Some(Self { segment, record, database, found })
    }

    pub fn to_plain(&self, databases: &[Database]) -> Entry {
        self.segment.to_plain(&databases[self.database].entry(self.found), self.record)
    }
}

/// The database and the place of the entry that points to a record.
pub(super) fn find_entry(
    databases: &[Database],
    owner: Owner,
    segment: u64,
    extent: Extent,
) -> Option<(usize, Found)> {
    let has_number =
        |database: &Database| database.residents().is_some_and(|own| own.number == owner.database);
    let usual = Some(owner.database as usize).filter(|index| databases.get(*index).is_some_and(has_number));
    let index = usual.or_else(|| databases.iter().position(has_number))?;
    let points_there = |entry: &Entry| {
        entry.cold().is_some_and(|cold| {
            cold.segment.number == segment && cold.extent == extent || !Rule::SameRecord.applies()
        })
    };
    Some((index, databases[index].find_near(owner.handle, points_there)?))
}

/// Like a [`Scan`], for keys that do not change. It waits for each block, and needs no other thread.
pub(super) fn visit_all(databases: &[Database], segment: &Segment, mut visit: impl FnMut(Live<'_>)) {
    for block in (0..).map_while(|number| segment.block(number)) {
        visit_block(databases, segment, block, None, |databases, extent, record| {
            Live::find(databases, segment, extent, record).into_iter().for_each(&mut visit);
        });
    }
}

/// Passes the intact records of a block to `visit`. Damage ends the process only if it has hit the value of a
/// key.
fn visit_block<D: Deref<Target = [Database]>>(
    mut databases: D,
    segment: &Segment,
    block: Extent,
    read: Option<&Transfer>,
    mut visit: impl FnMut(&mut D, Extent, Record<'_>),
) {
    let outcome = segment.with_records(block, read, |records| {
        records.iter().for_each(|&(extent, record)| visit(&mut databases, extent, record));
    });
    let Err(reason) = outcome else { return };
    let bytes = segment.read(block).unwrap_or_default();
    let records = Record::salvage(segment.number, block, &bytes);
    let is_lost = |extent: Extent| {
        (block.offset..block.offset + block.length).contains(&extent.offset)
            && records.iter().all(|(intact, _)| *intact != extent)
    };
    for database in databases.iter() {
        database.for_each(|entry| {
            if entry.cold().is_some_and(|cold| cold.segment.number == segment.number && is_lost(cold.extent))
            {
                segment.file.give_up(&reason);
            }
        });
    }
    records.into_iter().for_each(|(extent, record)| visit(&mut databases, extent, record));
}
