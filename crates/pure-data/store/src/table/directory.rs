//! The directory of a table: finds the segment that owns a hash in one step.
//!
//! The directory doubles when the table grows, and is halved when the table shrinks. From [`AHEAD_MIN`]
//! entries on, the next directory is built in small steps while the old one is in use. So no insertion and no
//! removal waits for the complete copy.

use super::segment::{Shortcut, prefetch};
use crate::mover::Mover;

/// Smaller directories are doubled or halved at once, which takes microseconds.
const AHEAD_MIN: usize = 4096;
/// The number of entries to copy in one step. Each growth of a segment runs one step. About every segment
/// grows once between the start of the copy and the time when the next directory is needed. So one entry per
/// step would be enough.
const AHEAD_STEP: usize = 64;
/// The maximum number of entries per segment. A directory with more entries is too large.
const SPARSE_ENTRIES: usize = 4;

/// The upper bits of a hash select the segment.
#[derive(Clone, Debug)]
pub struct Directory {
    ranges: Ranges,
}

/// Most tables have one segment. Its place is in the directory itself, which saves memory and a step in each
/// look-up.
#[derive(Clone, Debug)]
enum Ranges {
    None,
    One { place: u32, shortcut: Shortcut },
    Many(Box<Many>),
}

/// The `2^depth` entries of a directory. The depth is at least 1.
#[derive(Clone, Debug)]
struct Many {
    depth: u32,
    entries: Entries,
    next: Option<Next>,
}

/// The next directory, as far as it is built.
#[derive(Clone, Debug)]
enum Next {
    /// A directory of twice the size.
    Doubled(Entries),
    /// A directory of half the size.
    Halved(Entries),
}

#[derive(Clone, Debug)]
struct Entries {
    /// The segment that owns each range of hashes.
    places: Vec<u32>,
    /// The shortcut to the segment that owns each range of hashes.
    shortcuts: Vec<Shortcut>,
}

impl Entries {
    const fn new() -> Self {
        Self { places: Vec::new(), shortcuts: Vec::new() }
    }

    fn with_capacity(entries: usize) -> Self {
        Self { places: Vec::with_capacity(entries), shortcuts: Vec::with_capacity(entries) }
    }

    fn fill(&mut self, first: usize, end: usize, place: u32, shortcut: Shortcut) {
        let end = end.min(self.places.len());
        let first = first.min(end);
        self.places[first..end].fill(place);
        self.shortcuts[first..end].fill(shortcut);
    }

    /// Copies entries from a directory of half the size, each of them twice.
    fn double(&mut self, from: &Self, count: usize) {
        let first = self.places.len() / 2;
        let end = (first + count).min(from.places.len());
        self.places.extend(from.places[first..end].iter().flat_map(|&place| [place; 2]));
        self.shortcuts.extend(from.shortcuts[first..end].iter().flat_map(|&shortcut| [shortcut; 2]));
    }

    /// Copies entries from a directory of twice the size, one for each pair.
    /// Returns false if the entries of a pair differ, because the larger directory is still needed.
    fn halve(&mut self, from: &Self, count: usize) -> bool {
        let first = self.places.len() * 2;
        let end = (first + count).min(from.places.len());
        let (places, _) = from.places[first..end].as_chunks::<2>();
        let (shortcuts, _) = from.shortcuts[first..end].as_chunks::<2>();
        for (places, shortcuts) in places.iter().zip(shortcuts) {
            if places[0] != places[1] {
                return false;
            }
            self.places.push(places[0]);
            self.shortcuts.push(shortcuts[0]);
        }
        true
    }

    fn size_bytes(&self) -> usize {
        self.places.capacity() * size_of::<u32>() + self.shortcuts.capacity() * size_of::<Shortcut>()
    }
}

impl Directory {
    /// A directory without entries.
    pub const fn new() -> Self {
        Self { ranges: Ranges::None }
    }

    /// A directory of `2^depth` entries. Each entry has a place and a shortcut.
    pub fn of(depth: u32, entries: impl Iterator<Item = (u32, Shortcut)>) -> Self {
        let (places, shortcuts): (Vec<_>, Vec<_>) = entries.unzip();
        assert!(places.len() == 1 << depth, "a directory has an entry for each range");
        let mut directory = Self::new();
        directory.put(depth, Entries { places, shortcuts });
        directory
    }

    /// Replaces all entries.
    fn put(&mut self, depth: u32, entries: Entries) {
        self.ranges = match (&*entries.places, &*entries.shortcuts) {
            (&[place], &[shortcut]) => Ranges::One { place, shortcut },
            _ => Ranges::Many(Box::new(Many { depth, entries, next: None })),
        };
    }

    pub fn is_empty(&self) -> bool {
        matches!(self.ranges, Ranges::None)
    }

    #[inline]
    pub fn depth(&self) -> u32 {
        match &self.ranges {
            Ranges::None | Ranges::One { .. } => 0,
            Ranges::Many(many) => many.depth,
        }
    }

    pub fn size_bytes(&self) -> usize {
        match &self.ranges {
            Ranges::None | Ranges::One { .. } => 0,
            Ranges::Many(many) => size_of::<Many>() + many.size_bytes(),
        }
    }

    /// The segment that owns a hash.
    #[inline]
    pub fn place(&self, hash: u64) -> Option<u32> {
        match &self.ranges {
            Ranges::None => None,
            Ranges::One { place, .. } => Some(*place),
            Ranges::Many(many) => many.entries.places.get(many.index_of(hash)).copied(),
        }
    }

    /// The shortcut to the segment that owns a hash.
    #[inline]
    pub fn shortcut(&self, hash: u64) -> Option<Shortcut> {
        match &self.ranges {
            Ranges::None => None,
            Ranges::One { shortcut, .. } => Some(*shortcut),
            Ranges::Many(many) => many.entries.shortcuts.get(many.index_of(hash)).copied(),
        }
    }

    /// Prefetches the entry of a hash.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        if let Ranges::Many(many) = &self.ranges {
            let index = many.index_of(hash);
            prefetch(many.entries.shortcuts.as_ptr().wrapping_add(index).cast());
            prefetch(many.entries.places.as_ptr().wrapping_add(index).cast());
        }
    }

    /// Sets the segment for all hashes that share the first `depth` bits with `hash`.
    pub fn set(&mut self, hash: u64, depth: u32, place: u32, shortcut: Shortcut) {
        match &mut self.ranges {
            Ranges::None | Ranges::One { .. } => self.ranges = Ranges::One { place, shortcut },
            Ranges::Many(many) => many.set(hash, depth, place, shortcut),
        }
    }

    pub fn double(&mut self) {
        match &mut self.ranges {
            Ranges::None => {}
            Ranges::One { place, shortcut } => {
                let entries = Entries { places: vec![*place; 2], shortcuts: vec![*shortcut; 2] };
                self.put(1, entries);
            }
            Ranges::Many(many) => many.double(),
        }
    }

    /// Continues to build the directory of twice the size.
    /// Starts to build it only if `is_expected` says that it will be needed soon.
    pub fn prepare(&mut self, is_expected: bool) {
        if let Ranges::Many(many) = &mut self.ranges {
            many.prepare(is_expected);
        }
    }

    /// Halves the directory, or continues to build the directory of half the size. Does nothing if the size
    /// is right for `segments` segments, or if a segment needs all bits of the directory.
    pub fn fit(&mut self, segments: usize) {
        if let Ranges::Many(many) = &mut self.ranges {
            many.fit(segments);
            if many.depth == 0 {
                let entries = std::mem::replace(&mut many.entries, Entries::new());
                self.put(0, entries);
            }
        }
    }

    pub fn move_blocks(&mut self, mover: &mut Mover<'_>) {
        if let Ranges::Many(many) = &mut self.ranges {
            mover.boxed(many);
            mover.vector(&mut many.entries.places);
            mover.vector(&mut many.entries.shortcuts);
        }
    }
}

impl Many {
    fn size_bytes(&self) -> usize {
        let next = match &self.next {
            Some(Next::Doubled(next) | Next::Halved(next)) => next.size_bytes(),
            None => 0,
        };
        self.entries.size_bytes() + next
    }

    #[inline]
    fn index_of(&self, hash: u64) -> usize {
        (hash >> (64 - self.depth)) as usize
    }

    fn set(&mut self, hash: u64, depth: u32, place: u32, shortcut: Shortcut) {
        let width = 1usize << (self.depth - depth);
        let first = self.index_of(hash) & !(width - 1);
        self.entries.fill(first, first + width, place, shortcut);
        match &mut self.next {
            Some(Next::Doubled(next)) => next.fill(2 * first, 2 * (first + width), place, shortcut),
            Some(Next::Halved(next)) if width > 1 => {
                next.fill(first / 2, (first + width) / 2, place, shortcut);
            }
            Some(Next::Halved(_)) => self.next = None,
            None => {}
        }
    }

    fn double(&mut self) {
        let entries = self.entries.places.len();
        let mut doubled = match self.next.take() {
            Some(Next::Doubled(next)) => next,
            Some(Next::Halved(_)) | None => Entries::with_capacity(2 * entries),
        };
        doubled.double(&self.entries, entries);
        self.entries = doubled;
        self.depth += 1;
    }

    fn prepare(&mut self, is_expected: bool) {
        let entries = self.entries.places.len();
        match &mut self.next {
            Some(Next::Doubled(next)) => next.double(&self.entries, AHEAD_STEP),
            Some(Next::Halved(_)) | None if is_expected && entries >= AHEAD_MIN => {
                self.next = Some(Next::Doubled(Entries::with_capacity(2 * entries)));
            }
            Some(Next::Halved(_)) | None => {}
        }
    }

    fn fit(&mut self, segments: usize) {
        while self.is_sparse(segments) {
            let entries = self.entries.places.len();
            let mut halved = match self.next.take() {
                Some(Next::Halved(next)) => next,
                Some(Next::Doubled(_)) | None => Entries::with_capacity(entries / 2),
            };
            let step = if entries < AHEAD_MIN { entries } else { AHEAD_STEP };
            if !halved.halve(&self.entries, step) {
                return;
            }
            if halved.places.len() < entries / 2 {
                self.next = Some(Next::Halved(halved));
                return;
            }
            self.entries = halved;
            self.depth -= 1;
        }
    }

    fn is_sparse(&self, segments: usize) -> bool {
        let entries = self.entries.places.len();
        entries > SPARSE_ENTRIES * segments || (segments == 1 && entries > 1)
    }
}

#[cfg(test)]
mod tests {
    use super::super::segment::Segment;
    use super::super::tests::Boxed;
    use super::*;

    const DEPTH: u32 = AHEAD_MIN.trailing_zeros();

    impl Directory {
        fn next(&self) -> Option<&Next> {
            match &self.ranges {
                Ranges::Many(many) => many.next.as_ref(),
                Ranges::None | Ranges::One { .. } => None,
            }
        }

        /// The number of entries already copied to the directory of twice the size.
        /// `None` if no copy was started.
        pub fn prepared(&self) -> Option<usize> {
            match self.next() {
                Some(Next::Doubled(next)) => Some(next.places.len() / 2),
                _ => None,
            }
        }

        /// Whether the entries built so far equal a copy made now.
        pub fn is_prepared_well(&self) -> bool {
            let Ranges::Many(many) = &self.ranges else { return true };
            let mut expected = Entries::new();
            let next = match &many.next {
                Some(Next::Doubled(next)) => {
                    expected.double(&many.entries, next.places.len() / 2);
                    next
                }
                Some(Next::Halved(next)) => {
                    assert!(expected.halve(&many.entries, next.places.len() * 2));
                    next
                }
                None => return true,
            };
            expected.places == next.places && expected.shortcuts == next.shortcuts
        }
    }

    /// A directory, four possible segments, and the expected content: the place of each range of `DEPTH + 1`
    /// bits.
    struct Told {
        directory: Directory,
        segments: Vec<Segment<Boxed>>,
        expected: Vec<u32>,
        random: u64,
    }

    impl Told {
        fn new() -> Self {
            let segments: Vec<_> = (0..4).map(|_| Segment::new()).collect();
            let directory = Directory::of(DEPTH, (0..AHEAD_MIN).map(|_| (0, segments[0].shortcut())));
            Self { directory, segments, expected: vec![0; 2 * AHEAD_MIN], random: 1 }
        }

        /// Assigns a range of `depth` bits to another segment.
        fn set(&mut self, depth: u32) {
            self.random = self.random.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
            let hash = self.random;
            let place = (self.random >> 8) as u32 % 4;
            self.directory.set(hash, depth, place, self.segments[place as usize].shortcut());
            let width = (2 * AHEAD_MIN) >> depth;
            let first = (hash >> (64 - depth)) as usize * width;
            self.expected[first..first + width].fill(place);
            self.check();
        }

        fn check(&self) {
            assert!(self.directory.is_prepared_well());
            for (index, place) in self.expected.iter().enumerate().step_by(if cfg!(miri) { 997 } else { 1 }) {
                let hash = (index as u64) << (63 - DEPTH);
                assert_eq!(self.directory.place(hash), Some(*place));
                assert_eq!(self.directory.shortcut(hash), Some(self.segments[*place as usize].shortcut()));
            }
        }
    }

    #[test]
    fn the_prepared_directory_follows_every_change() {
        let mut told = Told::new();
        told.directory.prepare(false);
        assert_eq!(told.directory.prepared(), None);
        for turn in 0..AHEAD_MIN / AHEAD_STEP {
            told.set(DEPTH - turn as u32 % 4);
            told.directory.prepare(turn == 0);
            assert_eq!(told.directory.prepared(), Some(turn * AHEAD_STEP));
        }
        told.directory.double();
        assert_eq!((told.directory.depth(), told.directory.prepared()), (DEPTH + 1, None));
        told.set(DEPTH + 1);
    }

    #[test]
    fn the_directory_is_halved_a_little_at_a_time() {
        let mut told = Told::new();
        told.directory.double();
        told.directory.fit(AHEAD_MIN);
        assert!(told.directory.next().is_none(), "its size fits this number of segments");
        for turn in 1..2 * AHEAD_MIN / AHEAD_STEP {
            told.set(DEPTH - turn as u32 % 4);
            told.directory.fit(AHEAD_MIN / 4);
            assert!(told.directory.next().is_some());
            assert_eq!(told.directory.depth(), DEPTH + 1, "in turn {turn}");
        }
        told.directory.fit(AHEAD_MIN / 4);
        assert_eq!(told.directory.depth(), DEPTH);
        told.check();
    }

    #[test]
    fn a_directory_stays_while_its_bits_are_needed() {
        let mut told = Told::new();
        told.directory.double();
        told.directory.fit(AHEAD_MIN / 4);
        assert!(told.directory.next().is_some());
        told.set(DEPTH + 1);
        assert!(told.directory.next().is_none());
        let has_deep = |told: &Told| told.expected.as_chunks().0.iter().any(|[low, high]| low != high);
        while !has_deep(&told) {
            told.set(DEPTH + 1);
        }
        for _ in 0..3 * AHEAD_MIN / AHEAD_STEP {
            told.directory.fit(AHEAD_MIN / 4);
        }
        assert_eq!(told.directory.depth(), DEPTH + 1);
        told.check();
    }

    #[test]
    fn one_segment_needs_one_entry() {
        let mut told = Told::new();
        told.directory.set(0, 0, 3, told.segments[3].shortcut());
        told.expected.fill(3);
        for _ in 0..AHEAD_MIN / AHEAD_STEP {
            told.directory.fit(1);
        }
        assert!(matches!(told.directory.ranges, Ranges::One { .. }));
        assert_eq!(told.directory.depth(), 0);
        told.check();
    }
}
