//! The versions for AVX2 and AVX-512.

use super::{Histogram, Logic, Version, portable, scalar};
use crate::table::prefetch;
use std::arch::x86_64::*;
use std::mem::transmute;

/// The distance at which long bitmaps are prefetched.
const AHEAD_BYTES: usize = 2048;

/// A version with the portable loops, compiled for these features.
/// Packing has only AVX2 code, because it takes less than a microsecond for a whole HyperLogLog.
macro_rules! version {
    ($count_ones:expr, $($feature:tt),*) => {{
        $(#[target_feature(enable = $feature)])*
        fn count_ones(bytes: &[u8]) -> u64 {
            $count_ones(bytes)
        }
        $(#[target_feature(enable = $feature)])*
        fn run_length(bytes: &[u8], byte: u8) -> usize {
            portable::run_length(bytes, byte)
        }
        $(#[target_feature(enable = $feature)])*
        fn combine(logic: Logic, left: &mut [u8], right: &[u8]) {
            portable::combine(logic, left, right);
        }
        $(#[target_feature(enable = $feature)])*
        fn append_combined(logic: Logic, left: &[u8], right: &[u8], result: &mut Vec<u8>) {
            portable::append_combined(logic, left, right, result);
        }
        $(#[target_feature(enable = $feature)])*
        fn histogram(registers: &[u8]) -> Histogram {
            portable::histogram(registers)
        }
        Version {
            is_available: || $(is_x86_feature_detected!($feature))&&*,
            count_ones,
            run_length,
            combine,
            append_combined,
            raise_registers,
            pack_registers,
            histogram,
        }
    }};
}

/// The compiler turns the scalar count into VPOPCNTQ. The first processors with AVX-512 lack this instruction
/// and use [`AVX2`]. They would also lower their clock rate for the wide vectors.
pub(super) const AVX512: Version =
    version!(scalar::count_ones, "avx2", "popcnt", "avx512f", "avx512bw", "avx512vpopcntdq");

pub(super) const AVX2: Version = version!(count_with_adders, "avx2", "popcnt");

/// Adds 16 vectors bit by bit, and counts only the bits of the last carry. Source: Muła, Kurz and Lemire,
/// "Faster population counts using AVX2 instructions" (2018), the method of Harley and Seal.
#[target_feature(enable = "avx2,popcnt")]
fn count_with_adders(bytes: &[u8]) -> u64 {
    let (steps, rest) = bytes.as_chunks::<{ 16 * 32 }>();
    if steps.is_empty() {
        return scalar::count_ones(rest);
    }
    let [mut ones, mut twos, mut fours, mut eights, mut total] = [_mm256_setzero_si256(); 5];
    for step in steps {
        // The processor does not prefetch across pages.
        (0..step.len()).step_by(64).for_each(|at| prefetch(step.as_ptr().wrapping_add(at + AHEAD_BYTES)));
        let vectors = step.as_chunks().0;
        let mut add_four = |at: usize| {
            let first = add(&mut ones, load(vectors[at]), load(vectors[at + 1]));
            let second = add(&mut ones, load(vectors[at + 2]), load(vectors[at + 3]));
            add(&mut twos, first, second)
        };
        let first = add(&mut fours, add_four(0), add_four(4));
        let second = add(&mut fours, add_four(8), add_four(12));
        total = _mm256_add_epi64(total, count_words(add(&mut eights, first, second)));
    }
    for digit in [eights, fours, twos, ones] {
        total = _mm256_add_epi64(_mm256_slli_epi64::<1>(total), count_words(digit));
    }
    let total: u64 = store(total).as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).sum();
    total + scalar::count_ones(rest)
}

/// Adds two bits to each bit of `sum`, and returns the carries.
#[inline]
#[target_feature(enable = "avx2")]
fn add(sum: &mut __m256i, first: __m256i, second: __m256i) -> __m256i {
    let odd = _mm256_xor_si256(first, second);
    let carry = _mm256_or_si256(_mm256_and_si256(first, second), _mm256_and_si256(odd, *sum));
    *sum = _mm256_xor_si256(*sum, odd);
    carry
}

/// Counts the set bits in each word of 64 bits.
#[inline]
#[target_feature(enable = "avx2")]
fn count_words(vector: __m256i) -> __m256i {
    let table = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    let count = |nibbles| _mm256_shuffle_epi8(table, _mm256_and_si256(nibbles, _mm256_set1_epi8(0xf)));
    let counts = _mm256_add_epi8(count(vector), count(_mm256_srli_epi16::<4>(vector)));
    _mm256_sad_epu8(counts, _mm256_setzero_si256())
}

#[target_feature(enable = "avx2")]
fn raise_registers(registers: &mut [u8], packed: &[u8]) {
    let (vectors, other_registers) = registers.as_chunks_mut::<32>();
    let (steps, other_bytes) = packed.as_chunks::<24>();
    // The halves of a vector get bytes 0 to 15 and 8 to 23.
    // The shuffle gives each two registers a word of 16 bits.
    let spread = _mm256_setr_m128i(
        _mm_setr_epi8(0, 1, 1, 2, 3, 4, 4, 5, 6, 7, 7, 8, 9, 10, 10, 11),
        _mm_setr_epi8(4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11, 12, 13, 14, 14, 15),
    );
    let masked = |words, mask| _mm256_and_si256(words, _mm256_set1_epi16(mask));
    for (vector, step) in vectors.iter_mut().zip(steps) {
        // SAFETY: both halves are inside the 24 bytes of the step. They need no alignment.
        let halves = unsafe { _mm256_loadu2_m128i(step[8..].as_ptr().cast(), step.as_ptr().cast()) };
        // The multiplication moves the registers of every word to its upper 12 bits.
        let pairs =
            _mm256_mullo_epi16(_mm256_shuffle_epi8(halves, spread), _mm256_set1_epi32(1 << 16 | 1 << 4));
        let values = _mm256_or_si256(
            masked(_mm256_srli_epi16::<4>(pairs), 0x3f),
            masked(_mm256_srli_epi16::<2>(pairs), 0x3f00),
        );
        *vector = store(_mm256_max_epu8(load(*vector), values));
    }
    scalar::raise_registers(other_registers, other_bytes);
}

#[target_feature(enable = "avx2")]
fn pack_registers(registers: &[u8], packed: &mut [u8]) {
    let (vectors, other_registers) = registers.as_chunks::<32>();
    let (steps, other_bytes) = packed.as_chunks_mut::<24>();
    let gather = _mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, -1, -1, -1, -1);
    for (vector, step) in vectors.iter().zip(steps) {
        // The multiplications join neighbours, first to 12 bits and then to 24 bits.
        let pairs = _mm256_maddubs_epi16(load(*vector), _mm256_set1_epi16(1 << 6 << 8 | 1));
        let words = _mm256_madd_epi16(pairs, _mm256_set1_epi32(1 << 12 << 16 | 1));
        let halves = _mm256_shuffle_epi8(words, _mm256_broadcastsi128_si256(gather));
        let joined = _mm256_permutevar8x32_epi32(halves, _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 3, 7));
        step.copy_from_slice(&store(joined)[..24]);
    }
    scalar::pack_registers(other_registers, other_bytes);
}

#[inline(always)]
fn load(bytes: [u8; 32]) -> __m256i {
    // SAFETY: both types have 32 bytes and allow all values.
    unsafe { transmute(bytes) }
}

#[inline(always)]
fn store(vector: __m256i) -> [u8; 32] {
    // SAFETY: both types have 32 bytes and allow all values.
    unsafe { transmute(vector) }
}
