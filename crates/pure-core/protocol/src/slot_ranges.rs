//! A set of slots as a list of ranges. It is small for a few single slots, and also for whole shards.

use crate::SlotSet;
use crate::slot::SLOT_COUNT;

/// The ranges are sorted, and do not touch each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SlotRanges(Vec<(u16, u16)>);

impl SlotRanges {
    pub fn all() -> Self {
        Self(vec![(0, SLOT_COUNT - 1)])
    }

    pub fn one(slot: u16) -> Self {
        Self(vec![(slot, slot)])
    }

    /// Reads the text of [`SlotRanges::with_commas`].
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let first = take_number(&mut rest)?;
            let last = if take_byte(&mut rest, b'-') { take_number(&mut rest)? } else { first };
            (take_byte(&mut rest, b',') || rest.is_empty()).then_some(())?;
            let range = (first, last);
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

    #[inline]
    pub fn insert(&mut self, slot: u16) {
        self.insert_range(slot, slot);
    }

    pub fn add(&mut self, other: &Self) {
        if self.is_empty() {
            return self.0.clone_from(&other.0);
        }
        other.0.iter().for_each(|&(first, last)| self.insert_range(first, last));
    }

    /// The slots that `other` lacks.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for &(first, last) in &self.0 {
            let mut next = first;
            let touched = &other.0[other.0.partition_point(|range| range.1 < first)..];
            for &(start, end) in touched.iter().take_while(|range| range.0 <= last) {
                if next < start {
                    rest.0.push((next, start - 1));
                }
                next = end + 1;
            }
            if next <= last {
                rest.0.push((next, last));
            }
        }
        rest
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.minus(&self.minus(other))
    }

    /// The first and the last slot of each range.
    pub fn as_slice(&self) -> &[(u16, u16)] {
        &self.0
    }

    pub fn to_set(&self) -> SlotSet {
        let mut set = SlotSet::empty();
        self.0.iter().for_each(|&(first, last)| set.insert_range(first, last));
        set
    }

    /// The text in the records of spans and in backups, such as `5,7-9`.
    pub fn with_commas(&self) -> String {
        let mut text = String::with_capacity(self.0.len() * "16383,".len());
        for &(first, last) in &self.0 {
            text.push_str(itoa::Buffer::new().format(first));
            if first != last {
                text.push('-');
                text.push_str(itoa::Buffer::new().format(last));
            }
            text.push(',');
        }
        text.pop();
        text
    }

    /// The text of CLUSTER NODES, such as `5 7-9`.
    pub fn with_spaces(&self) -> String {
        self.with_commas().replace(',', " ")
    }

    /// A text for each range.
    pub fn texts(&self) -> Vec<String> {
        self.with_commas().split_terminator(',').map(str::to_owned).collect()
    }

    #[inline]
    pub(crate) fn insert_range(&mut self, first: u16, last: u16) {
        match self.0.last_mut() {
            Some((_, end)) if u32::from(*end) + 1 == u32::from(first) => *end = last,
            Some((_, end)) if *end >= first => self.merge(first, last),
            _ => self.0.push((first, last)),
        }
    }

    fn merge(&mut self, first: u16, last: u16) {
        let start = self.0.partition_point(|range| range.1.saturating_add(1) < first);
        let end = self.0.partition_point(|range| range.0 <= last.saturating_add(1));
        let touched = &self.0[start..end];
        let first = touched.first().map_or(first, |range| range.0.min(first));
        let last = touched.last().map_or(last, |range| range.1.max(last));
        self.0.splice(start..end, [(first, last)]);
    }

    fn has_any_of(&self, first: u16, last: u16) -> bool {
        self.0.get(self.0.partition_point(|range| range.1 < first)).is_some_and(|range| range.0 <= last)
    }
}

impl Extend<u16> for SlotRanges {
    fn extend<I: IntoIterator<Item = u16>>(&mut self, slots: I) {
        slots.into_iter().for_each(|slot| self.insert(slot));
    }
}

impl FromIterator<u16> for SlotRanges {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        let mut all = Self::default();
        all.extend(slots);
        all
    }
}

fn take_number(text: &mut &[u8]) -> Option<u16> {
    let mut number = None;
    while let [digit @ b'0'..=b'9', rest @ ..] = text {
        number = Some(number.unwrap_or(0u16).checked_mul(10)?.checked_add(u16::from(digit - b'0'))?);
        *text = rest;
    }
    number
}

fn take_byte(text: &mut &[u8], byte: u8) -> bool {
    text.strip_prefix(&[byte]).map(|rest| *text = rest).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_become_one_range() {
        let mut slots: SlotRanges = [9, 5, 7, 16383, 0, 7].into_iter().collect();
        assert_eq!(slots.with_commas(), "0,5,7,9,16383");
        slots.insert(8);
        assert_eq!(slots.with_commas(), "0,5,7-9,16383");
        assert_eq!(SlotRanges::parse(b"0,5,7-9,16383").as_ref(), Some(&slots));
        assert!(slots.contains(8) && !slots.contains(6) && slots.len() == 6);
        assert!(slots.intersects(&SlotRanges::all()) && !slots.intersects(&SlotRanges::one(10)));
        slots.add(&SlotRanges::all());
        assert_eq!(slots, SlotRanges::all());
    }

    #[test]
    fn wrong_texts_are_refused() {
        for text in ["16384", "5-4", "2,1", "1,2", "1,,3", "x", "1-", "65535,1", "65536", "1-2-3", "1x"] {
            assert_eq!(SlotRanges::parse(text.as_bytes()), None, "{text}");
        }
        assert_eq!(SlotRanges::parse(b""), Some(SlotRanges::default()));
    }
}
