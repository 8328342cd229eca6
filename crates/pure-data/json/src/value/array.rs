//! A large array: a list of runs, each with the number of its first element.
//!
//! The numbers count from that of the first run. After a change of the length, only the shorter side of the
//! list gets new numbers. So changes at both ends are cheap.

use super::block::{Block, Slot};
use super::defragment::Cursor;
use super::{Trash, Value, insert_exact, packed, part_bytes, slice_bytes};
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

const RUN_ELEMENTS_MAX: usize = 128;
const RUN_MAX_BYTES: usize = 2048;

#[derive(Clone, Debug, Default)]
pub struct Array {
    runs: Vec<Run>,
    length: usize,
    /// The memory of all runs.
    parts_bytes: usize,
    /// The numbers of runs before and after those whose length has changed, until [`Array::settle`].
    unchanged: Option<(u32, u32)>,
}

#[derive(Clone, Debug, Default)]
pub struct Run {
    first: i64,
    count: usize,
    block: Part<Block>,
}

impl Run {
    pub fn block(&self) -> &Block {
        &self.block
    }

    fn size_bytes(&self) -> usize {
        part_bytes::<Block>() + self.block.size_bytes()
    }
}

impl Array {
    pub fn len(&self) -> usize {
        self.length
    }

    pub fn size_bytes(&self) -> usize {
        self.clone_bytes() + self.parts_bytes
    }

    pub fn blocks(&self) -> impl Iterator<Item = &Block> {
        self.runs.iter().map(Run::block)
    }

    /// The block and the offset of an element, and the runs after it.
    pub fn seek(&self, position: usize) -> (&Block, usize, &[Run]) {
        let (at, start) = self.locate(position);
        (&self.runs[at].block, start, &self.runs[at + 1..])
    }

    pub fn slot(&mut self, position: usize) -> Slot<'_> {
        let (at, start) = self.locate(position);
        self.runs[at].block.edit().slot(start)
    }

    pub fn push(&mut self, value: Value) {
        let is_full = |run: &Run| run.count >= RUN_ELEMENTS_MAX || run.block.bytes().len() >= RUN_MAX_BYTES;
        if self.runs.last().is_none_or(is_full) {
            let first = self.runs.last().map_or(0, |run| run.first + run.count as i64);
            self.add_run(self.runs.len(), Run { first, ..Run::default() });
        }
        self.change(self.runs.len() - 1, |run| {
            let end = run.block.bytes().len();
            run.block.edit().replace(end..end, &[], value);
            run.count += 1;
        });
    }

    /// Inserts a value before an element.
    pub fn insert(&mut self, position: usize, value: Value) {
        let (at, start) = self.locate(position);
        self.change(at, |run| {
            run.block.edit().replace(start..start, &[], value);
            run.count += 1;
        });
        self.mark_changed(at);
        self.split_if_long(at);
    }

    /// Changes an element. It is removed if it becomes absent.
    pub fn edit(&mut self, position: usize, edit: &mut dyn FnMut(&mut Value)) {
        let (at, start) = self.locate(position);
        let length = self.length;
        self.change(at, |run| {
            let block = run.block.edit();
            let (mut value, end) = block.take(start);
            edit(&mut value);
            run.count -= usize::from(value.is_absent());
            block.replace(start..end, &[], value);
        });
        if self.length == length { self.split_if_long(at) } else { self.mark_changed(at) }
    }

    pub fn remove(&mut self, mut range: Range<usize>, trash: &mut Trash) {
        while !range.is_empty() {
            let (at, skipped) = self.run_of(range.end - 1);
            let count = self.runs[at].count;
            if skipped + 1 == count && count <= range.len() {
                self.change(at, |run| {
                    trash.add_block(std::mem::take(&mut run.block));
                    run.count = 0;
                });
                self.mark_changed(at);
                range.end -= count;
            } else {
                range.end -= 1;
                self.edit(range.end, &mut |value| trash.take(value));
            }
        }
    }

    /// Joins short runs, and corrects the numbers of the runs.
    pub fn settle(&mut self) {
        let Some((before, after)) = self.unchanged.take() else { return };
        // The neighbours of the changed runs can be joined with them.
        let [before, after] = [before, after].map(|count| count.saturating_sub(1) as usize);
        let end = self.runs.len() - after;
        let mut last = before;
        for next in before + 1..end {
            if !self.join(last, next) {
                last += 1;
                self.runs.swap(last, next);
            }
        }
        self.parts_bytes -= self.runs.drain(last + 1..end).map(|run| run.size_bytes()).sum::<usize>();
        self.runs.shrink_to_fit();
        if before < after {
            let mut first = self.runs[last + 1].first;
            for run in self.runs[..=last].iter_mut().rev() {
                first -= run.count as i64;
                run.first = first;
            }
        } else {
            let mut first = self.runs[before].first;
            for run in &mut self.runs[before..] {
                run.first = first;
                first += run.count as i64;
            }
        }
    }

    /// See [`Value::move_blocks`].
    pub fn move_blocks(&mut self, cursor: Cursor, mover: &mut Mover<'_>) -> u64 {
        if cursor.is_at_start() {
            mover.vector(&mut self.runs);
        }
        cursor.divide(self.runs.len(), |at, cursor| {
            cursor.enter(&mut self.runs[at].block, mover, Block::move_blocks)
        })
    }

    /// The run of an element, and the number of its elements before it.
    fn run_of(&self, position: usize) -> (usize, usize) {
        let number = self.runs[0].first + position as i64;
        let at = self.runs.partition_point(|run| run.first <= number) - 1;
        (at, (number - self.runs[at].first) as usize)
    }

    /// The run of an element, and its offset.
    fn locate(&self, position: usize) -> (usize, usize) {
        let (at, skipped) = self.run_of(position);
        (at, packed::skip(self.runs[at].block.bytes(), 0, skipped))
    }

    fn change(&mut self, at: usize, change: impl FnOnce(&mut Run)) {
        let run = &mut self.runs[at];
        self.parts_bytes -= run.size_bytes();
        self.length -= run.count;
        change(run);
        self.parts_bytes += run.size_bytes();
        self.length += run.count;
    }

    fn add_run(&mut self, at: usize, run: Run) {
        self.parts_bytes += run.size_bytes();
        self.length += run.count;
        insert_exact(&mut self.runs, at, run);
    }

    fn mark_changed(&mut self, at: usize) {
        let (before, after) = self.unchanged.unwrap_or((u32::MAX, u32::MAX));
        self.unchanged = Some((before.min(at as u32), after.min((self.runs.len() - 1 - at) as u32)));
    }

    fn split_if_long(&mut self, at: usize) {
        let Run { first, count, ref block } = self.runs[at];
        // A run that `push` has filled can exceed the usual size by one value.
        if count <= RUN_ELEMENTS_MAX && block.bytes().len() <= RUN_MAX_BYTES * 3 / 2 {
            return;
        }
        let kept = count / 2;
        let mut second = Run { first: first + kept as i64, count: count - kept, block: Part::default() };
        self.change(at, |run| {
            let start = packed::skip(run.block.bytes(), 0, kept);
            run.block.edit().move_elements(start, second.block.edit());
            run.count = kept;
        });
        self.add_run(at + 1, second);
    }

    /// Moves all elements of a run to an earlier one, if one of them is empty or both are short.
    fn join(&mut self, at: usize, later: usize) -> bool {
        let Ok([run, next]) = self.runs.get_disjoint_mut([at, later]) else { return false };
        let bytes = run.block.bytes().len() + next.block.bytes().len();
        if run.count == 0 {
            std::mem::swap(&mut run.block, &mut next.block);
        } else if next.count > 0 {
            if run.count + next.count > RUN_ELEMENTS_MAX * 3 / 4 || bytes > RUN_MAX_BYTES {
                return false;
            }
            self.parts_bytes -= run.size_bytes() + next.size_bytes();
            next.block.edit().move_elements(0, run.block.edit());
            self.parts_bytes += run.size_bytes() + next.size_bytes();
        }
        run.count += std::mem::take(&mut next.count);
        true
    }
}

impl Contents for Array {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.runs)
    }
}
