//! The difference of a value to an exemplar.
//!
//! ```text
//! ┌ number of copies ┬ jump, length … ┬ length of the literals before each copy … ┬ literals … ┐
//! ```
//!
//! A *copy* takes bytes from the exemplar, and its *jump* is the distance from the end of the previous copy
//! there. All numbers are LEB128, and jumps are zigzag-coded. The values of one template have the same
//! copies, so the dictionary of zstd learns that whole part.
//!
//! zstd could use an exemplar as its prefix, but then not the trained dictionary. It would also index the
//! exemplar for each value, which takes several times as long as this search.

use crate::features::{PIECE_BYTES, hash_of};

/// The distance between the indexed pieces of an exemplar.
const STEP_BYTES: usize = 4;
/// The dictionary serves shorter runs better.
const COPY_MIN_BYTES: usize = 24;
/// A copy can take over this many bytes of earlier copies, which have matched at a worse place.
const TAKEOVER_MAX_BYTES: usize = 512;

/// The buffers of the search.
#[derive(Default)]
pub(crate) struct Differ {
    /// The positions of an exemplar's pieces, by their hashes.
    positions: Vec<u32>,
    /// The number of that exemplar.
    indexed: Option<u64>,
    copies: Vec<Copy>,
}

#[derive(Default)]
pub(crate) struct Delta {
    pub bytes: Vec<u8>,
    literals_at: usize,
}

#[derive(Clone, Copy)]
struct Copy {
    /// The start in the value, and that in the exemplar.
    target: usize,
    source: usize,
    length: usize,
}

impl Differ {
    /// Replaces `delta`. Each exemplar must have its own `number`.
    pub fn compare(&mut self, number: u64, exemplar: &[u8], value: &[u8], delta: &mut Delta) {
        if self.indexed.replace(number) != Some(number) {
            self.index(exemplar);
        }
        self.copies.clear();
        let mut target = 0;
        while let Some(piece) = value[target..].first_chunk() {
            let source = self.positions[self.place_of(piece)] as usize;
            if exemplar[source..].first_chunk() == Some(piece) {
                let length = common_length(&exemplar[source..], &value[target..]);
                if self.add(exemplar, value, Copy { target, source, length }) {
                    target += length;
                    continue;
                }
            }
            target += 1;
        }
        delta.write(&self.copies, value);
    }

    pub fn size_bytes(&self) -> usize {
        self.positions.capacity() * size_of::<u32>() + self.copies.capacity() * size_of::<Copy>()
    }

    fn index(&mut self, exemplar: &[u8]) {
        self.positions.clear();
        self.positions.resize((2 * exemplar.len() / STEP_BYTES).next_power_of_two(), 0);
        // The first of equal pieces wins, because it allows the longest copy.
        for (position, piece) in exemplar.array_windows().enumerate().step_by(STEP_BYTES).rev() {
            let place = self.place_of(piece);
            self.positions[place] = position as u32;
        }
    }

    #[inline]
    fn place_of(&self, piece: &[u8; PIECE_BYTES]) -> usize {
        (hash_of(piece) >> 24) as usize & (self.positions.len() - 1)
    }

    /// Extends a copy backwards, and keeps it unless it is too short.
    fn add(&mut self, exemplar: &[u8], value: &[u8], copy: Copy) -> bool {
        let covered = self.copies.last().map_or(0, |last| last.target + last.length);
        let earlier = value[covered.saturating_sub(TAKEOVER_MAX_BYTES)..copy.target].iter().rev();
        let pairs = earlier.zip(exemplar[..copy.source].iter().rev());
        let back = pairs.take_while(|(own, other)| own == other).count();
        let copy =
            Copy { target: copy.target - back, source: copy.source - back, length: copy.length + back };
        if copy.length < COPY_MIN_BYTES {
            return false;
        }
        while let Some(last) = self.copies.last_mut() {
            last.length = last.length.min(copy.target.saturating_sub(last.target));
            if last.length >= COPY_MIN_BYTES {
                break;
            }
            self.copies.pop();
        }
        self.copies.push(copy);
        true
    }
}

impl Delta {
    /// The bytes of the value that the exemplar lacks.
    pub fn literals(&self) -> &[u8] {
        &self.bytes[self.literals_at..]
    }

    fn write(&mut self, copies: &[Copy], value: &[u8]) {
        self.bytes.clear();
        push_number(&mut self.bytes, copies.len());
        let mut source_end = 0;
        for copy in copies {
            let jump = copy.source.wrapping_sub(source_end).cast_signed();
            push_number(&mut self.bytes, ((jump << 1) ^ (jump >> (isize::BITS - 1))).cast_unsigned());
            push_number(&mut self.bytes, copy.length);
            source_end = copy.source + copy.length;
        }
        let ends = std::iter::once(0).chain(copies.iter().map(|copy| copy.target + copy.length));
        let starts = copies.iter().map(|copy| copy.target).chain([value.len()]);
        let gaps = ends.zip(starts).map(|(end, start)| &value[end..start]);
        gaps.clone().take(copies.len()).for_each(|gap| push_number(&mut self.bytes, gap.len()));
        self.literals_at = self.bytes.len();
        gaps.for_each(|gap| self.bytes.extend_from_slice(gap));
    }
}

/// Returns the value of a delta that [`Differ::compare`] has made with this exemplar.
pub(crate) fn apply(exemplar: &[u8], mut delta: &[u8], length: usize) -> Vec<u8> {
    let count = take_number(&mut delta);
    let mut copies = delta;
    (0..2 * count).for_each(|_| _ = take_number(&mut delta));
    let mut gaps = delta;
    (0..count).for_each(|_| _ = take_number(&mut delta));
    let mut value = Vec::with_capacity(length);
    let mut source_end: usize = 0;
    for _ in 0..count {
        let (gap, rest) = delta.split_at(take_number(&mut gaps));
        value.extend_from_slice(gap);
        delta = rest;
        let jump = take_number(&mut copies);
        let source = source_end.wrapping_add((jump >> 1) ^ (jump & 1).wrapping_neg());
        source_end = source + take_number(&mut copies);
        value.extend_from_slice(&exemplar[source..source_end]);
    }
    value.extend_from_slice(delta);
    value
}

fn common_length(one: &[u8], other: &[u8]) -> usize {
    let chunks = one.as_chunks::<PIECE_BYTES>().0.iter().zip(other.as_chunks::<PIECE_BYTES>().0);
    let whole = chunks.take_while(|(own, other)| own == other).count() * PIECE_BYTES;
    whole + one[whole..].iter().zip(&other[whole..]).take_while(|(own, other)| own == other).count()
}

fn push_number(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> usize {
    let mut number = 0;
    let mut shift = 0;
    while let Some(byte) = bytes.split_off_first() {
        number |= usize::from(byte & 0x7f) << shift;
        shift += 7;
        if *byte < 0x80 {
            break;
        }
    }
    number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_returns_from_its_delta() {
        let mut differ = Differ::default();
        let mut delta = Delta::default();
        for seed in 0..400 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let letters = rng.u8(1..40);
            let exemplar = Vec::from_iter((0..rng.usize(..3000)).map(|_| rng.u8(..letters)));
            let mut value = Vec::new();
            for _ in 0..rng.usize(..12) {
                let start = rng.usize(..=exemplar.len());
                value.extend(&exemplar[start..rng.usize(start..=exemplar.len())]);
                value.extend((0..rng.usize(..4).pow(3)).map(|_| rng.u8(..letters)));
            }
            differ.compare(seed, &exemplar, &value, &mut delta);
            assert_eq!(apply(&exemplar, &delta.bytes, value.len()), value, "seed {seed}");
            assert!(delta.literals().len() <= 12 * (27 + 2 * COPY_MIN_BYTES) || letters < 4, "seed {seed}");
        }
    }
}
