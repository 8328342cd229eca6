//! Blocks of postings, ordered by id.
//!
//! A posting is twice the distance from the id before it. An odd number means that a frequency and fields
//! follow. Otherwise both are 1. The first fields share one number with the frequency. If their bits are all
//! 0, the whole mask follows.

use super::varint;

const SHORT_MASK_BITS: u32 = 3;
const SHORT_MASK_MAX: u64 = (1 << SHORT_MASK_BITS) - 1;

/// One bit for each TEXT field.
pub type FieldMask = u128;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Posting {
    pub id: u32,
    pub frequency: u32,
    pub fields: FieldMask,
}

impl Posting {
    pub fn new(id: u32, frequency: u32) -> Self {
        Self { id, frequency, fields: 1 }
    }

    #[inline(always)]
    pub(super) fn take(bytes: &mut &[u8], previous: u32) -> Option<Self> {
        let head = varint::take(bytes)?;
        let id = previous + (head >> 1) as u32;
        if head & 1 == 0 {
            return Some(Self::new(id, 1));
        }
        let details = varint::take(bytes)?;
        let fields = match details & SHORT_MASK_MAX {
            0 => varint::take_wide(bytes)?,
            short => short.into(),
        };
        Some(Self { id, frequency: (details >> SHORT_MASK_BITS) as u32, fields })
    }

    fn push(self, bytes: &mut Vec<u8>, previous: &mut u32) {
        let has_details = (self.frequency, self.fields) != (1, 1);
        varint::push(bytes, u64::from(self.id - *previous) << 1 | u64::from(has_details));
        if has_details {
            let short_mask = if self.fields <= SHORT_MASK_MAX.into() { self.fields as u64 } else { 0 };
            varint::push(bytes, u64::from(self.frequency) << SHORT_MASK_BITS | short_mask);
            if short_mask == 0 {
                varint::push(bytes, self.fields);
            }
        }
        *previous = self.id;
    }
}

pub fn decode(mut block: &[u8]) -> impl Iterator<Item = Posting> {
    let mut previous = 0;
    std::iter::from_fn(move || Posting::take(&mut block, previous).inspect(|posting| previous = posting.id))
}

pub fn encode(postings: impl Iterator<Item = Posting>) -> Vec<u8> {
    let mut block = Vec::new();
    let mut previous = 0;
    postings.for_each(|posting| posting.push(&mut block, &mut previous));
    block
}

/// Returns the block with this posting, and whether it had the id before. The frequency 0 removes the id.
pub fn with_posting(block: &[u8], new: Posting) -> (Vec<u8>, bool) {
    let mut rest = block;
    let mut previous = 0;
    let mut kept = 0;
    let mut next = Posting::take(&mut rest, previous);
    while let Some(posting) = next.filter(|posting| posting.id < new.id) {
        previous = posting.id;
        kept = block.len() - rest.len();
        next = Posting::take(&mut rest, previous);
    }
    let was_present = next.is_some_and(|posting| posting.id == new.id);
    if was_present {
        next = Posting::take(&mut rest, new.id);
    }
    let mut changed = Vec::with_capacity(block.len() + size_of::<Posting>());
    changed.extend_from_slice(&block[..kept]);
    for posting in (new.frequency > 0).then_some(new).into_iter().chain(next) {
        posting.push(&mut changed, &mut previous);
    }
    changed.extend_from_slice(rest);
    (changed, was_present)
}
