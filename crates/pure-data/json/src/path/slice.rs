//! The elements that `[start:end:step]` selects. Source: RFC 9535, section 2.3.4.

use std::ops::Range;

#[derive(Clone, Copy, Debug)]
pub struct Slice {
    pub start: Option<i64>,
    pub end: Option<i64>,
    /// A negative step goes backwards, and 0 selects no element.
    pub step: i64,
}

impl Slice {
    /// The distance between two selected elements. It is at least 1.
    pub fn distance(&self) -> usize {
        usize::try_from(self.step.unsigned_abs()).unwrap_or(usize::MAX).max(1)
    }

    /// The positions that have all selected elements. The range begins with the lowest of these.
    pub fn range(&self, length: usize) -> Range<usize> {
        let length = length as i64;
        // Going backwards, the start is the last position in the range, and the end is before the range.
        let shift = i64::from(self.step < 0);
        let bound = |at: i64| {
            let position = if at < 0 { at + length } else { at };
            position.saturating_add(shift).clamp(0, length) as usize
        };
        let [low, high] = if self.step < 0 { [self.end, self.start] } else { [self.start, self.end] };
        let low = low.map_or(0, bound);
        let high = high.map_or(length as usize, bound);
        match self.step {
            _ if low >= high => 0..0,
            0 => 0..0,
            ..0 => low + (high - 1 - low) % self.distance()..high,
            _ => low..high,
        }
    }
}
