//! Hands out the lowest free id. The memory depends on the number of gaps, and not on their length.

use super::Tree;

#[derive(Clone, Debug, Default)]
pub struct Ids {
    /// The start and the end of each run of free ids. A used id follows each run.
    gaps: Tree<(u32, u32)>,
    /// All used ids are lower than this one.
    pub end: u32,
    pub used: usize,
}

impl Ids {
    pub fn size_bytes(&self) -> usize {
        self.gaps.size_bytes()
    }

    pub fn acquire(&mut self) -> u32 {
        self.used += 1;
        let Some(&((start, end), ())) = self.gaps.first(|_| false) else {
            self.end += 1;
            return self.end - 1;
        };
        let rest = (start + 1 < end).then_some(((start + 1, end), ()));
        self.gaps.change(&|gap| gap.1.cmp(&end), rest);
        start
    }

    /// The id must be in use.
    pub fn release(&mut self, id: u32) {
        self.used -= 1;
        let mut start = id;
        let mut end = id + 1;
        while let Some(&(neighbour, ())) = self.gaps.first(|gap| gap.1 < start)
            && neighbour.0 <= end
        {
            self.gaps.remove(neighbour);
            start = start.min(neighbour.0);
            end = end.max(neighbour.1);
        }
        if end == self.end {
            self.end = start;
        } else {
            self.gaps.insert((start, end), ());
        }
    }
}
