//! Sets of slots. Most have a few single slots, and some have whole shards, so they are lists of ranges.

use shoal_protocol::slot::SLOT_COUNT;
use std::fmt;

/// The ranges are sorted, and do not touch each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Slots(Vec<(u16, u16)>);

impl Slots {
    pub fn all() -> Self {
        Self(vec![(0, SLOT_COUNT - 1)])
    }

    pub fn one(slot: u16) -> Self {
        Self(vec![(slot, slot)])
    }

    /// Reads the text of [`fmt::Display`].
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for range in str::from_utf8(text).ok()?.split_terminator(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let range: (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            let follows = ranges.last().is_none_or(|earlier| earlier.1 + 1 < range.0);
            (follows && range.0 <= range.1 && range.1 < SLOT_COUNT).then_some(())?;
            ranges.push(range);
        }
        Some(Self(ranges))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|&(first, last)| usize::from(last - first) + 1).sum()
    }

    pub fn first(&self) -> Option<u16> {
        self.0.first().map(|range| range.0)
    }

    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.0.iter().flat_map(|&(first, last)| first..=last)
    }

    pub fn contains(&self, slot: u16) -> bool {
        self.has_any_of(slot, slot)
    }

    pub fn intersects(&self, other: &Self) -> bool {
        other.0.iter().any(|&(first, last)| self.has_any_of(first, last))
    }

    pub fn insert(&mut self, slot: u16) {
        self.insert_range(slot, slot);
    }

    pub fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|&(first, last)| self.insert_range(first, last));
    }

    fn insert_range(&mut self, first: u16, last: u16) {
        let start = self.0.partition_point(|range| range.1 + 1 < first);
        let end = self.0.partition_point(|range| range.0 <= last + 1);
        let touched = &self.0[start..end];
        let first = touched.first().map_or(first, |range| range.0.min(first));
        let last = touched.last().map_or(last, |range| range.1.max(last));
        self.0.splice(start..end, [(first, last)]);
    }

    fn has_any_of(&self, first: u16, last: u16) -> bool {
        self.0.get(self.0.partition_point(|range| range.1 < first)).is_some_and(|range| range.0 <= last)
    }
}

impl Extend<u16> for Slots {
    fn extend<I: IntoIterator<Item = u16>>(&mut self, slots: I) {
        slots.into_iter().for_each(|slot| self.insert(slot));
    }
}

impl FromIterator<u16> for Slots {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        let mut all = Self::default();
        all.extend(slots);
        all
    }
}

/// For example `5,7-9`.
impl fmt::Display for Slots {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (first, last)) in self.0.iter().enumerate() {
            write!(formatter, "{}{first}", if index == 0 { "" } else { "," })?;
            if first != last {
                write!(formatter, "-{last}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_become_one_range() {
        let mut slots: Slots = [9, 5, 7, 16383, 0, 7].into_iter().collect();
        assert_eq!(slots.to_string(), "0,5,7,9,16383");
        slots.insert(8);
        assert_eq!(slots.to_string(), "0,5,7-9,16383");
        assert_eq!(Slots::parse(b"0,5,7-9,16383").as_ref(), Some(&slots));
        assert!(slots.contains(8) && !slots.contains(6) && slots.len() == 6);
        assert!(slots.intersects(&Slots::all()) && !slots.intersects(&Slots::one(10)));
        slots.add(&Slots::all());
        assert_eq!(slots, Slots::all());
    }

    #[test]
    fn wrong_texts_are_refused() {
        for text in ["16384", "5-4", "2,1", "1,2", "1,,3", "x", "1-", "65535,1"] {
            assert_eq!(Slots::parse(text.as_bytes()), None, "{text}");
        }
        assert_eq!(Slots::parse(b""), Some(Slots::default()));
    }
}
