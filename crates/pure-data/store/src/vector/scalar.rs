//! Plain loops for every processor. They define the results of all versions.

use super::{Histogram, Version, portable};

pub(super) const SCALAR: Version = Version {
    is_available: || true,
    count_ones,
    run_length,
    combine: portable::combine,
    append_combined: portable::append_combined,
    raise_registers,
    pack_registers,
    histogram,
};

#[inline(always)]
pub(super) fn count_ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let in_words: u64 = words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones())).sum();
    let in_rest: u64 = rest.iter().map(|byte| u64::from(byte.count_ones())).sum();
    in_words + in_rest
}

pub(super) fn run_length(bytes: &[u8], byte: u8) -> usize {
    let skipped = bytes.as_chunks::<8>().0.iter().take_while(|word| **word == [byte; 8]).count() * 8;
    skipped + bytes[skipped..].iter().take_while(|other| **other == byte).count()
}

pub(super) fn raise_registers(registers: &mut [u8], packed: &[u8]) {
    for (group, &[low, middle, high]) in registers.as_chunks_mut::<4>().0.iter_mut().zip(packed.as_chunks().0)
    {
        let word = u32::from_le_bytes([low, middle, high, 0]);
        for (index, register) in group.iter_mut().enumerate() {
            *register = (*register).max((word >> (6 * index)) as u8 & 0x3f);
        }
    }
}

pub(super) fn pack_registers(registers: &[u8], packed: &mut [u8]) {
    for (&[a, b, c, d], bytes) in registers.as_chunks().0.iter().zip(packed.as_chunks_mut().0) {
        *bytes = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}

fn histogram(registers: &[u8]) -> Histogram {
    let mut histogram = [0; _];
    for register in registers {
        histogram[usize::from(register & 0x3f)] += 1;
    }
    histogram
}
