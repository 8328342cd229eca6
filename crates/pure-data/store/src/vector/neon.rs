//! The version for 64-bit Arm. The compiler uses NEON for the portable loops by default.

use super::{Version, portable, scalar};
use std::arch::aarch64::*;

pub(super) const NEON: Version = Version {
    is_available: || std::arch::is_aarch64_feature_detected!("neon"),
    count_ones,
    run_length: portable::run_length,
    combine: portable::combine,
    append_combined: portable::append_combined,
    raise_registers,
    pack_registers,
    histogram: portable::histogram,
};

#[target_feature(enable = "neon")]
fn count_ones(bytes: &[u8]) -> u64 {
    /// A step adds at most 64 to a counter of 16 bits.
    const STEPS_MAX: usize = u16::MAX as usize / 64;
    let (steps, rest) = bytes.as_chunks::<64>();
    let mut total = scalar::count_ones(rest);
    for steps in steps.chunks(STEPS_MAX) {
        let mut counters = vdupq_n_u16(0);
        for step in steps {
            // SAFETY: the step has the 64 bytes that the instruction reads.
            let uint8x16x4_t(a, b, c, d) = unsafe { vld1q_u8_x4(step.as_ptr()) };
            let counts = vaddq_u8(vaddq_u8(vcntq_u8(a), vcntq_u8(b)), vaddq_u8(vcntq_u8(c), vcntq_u8(d)));
            counters = vpadalq_u8(counters, counts);
        }
        total += u64::from(vaddlvq_u16(counters));
    }
    total
}

#[target_feature(enable = "neon")]
fn raise_registers(registers: &mut [u8], packed: &[u8]) {
    let (groups, other_registers) = registers.as_chunks_mut::<64>();
    let (steps, other_bytes) = packed.as_chunks::<48>();
    let raised = |old, bits| vmaxq_u8(old, vandq_u8(bits, vdupq_n_u8(0x3f)));
    for (group, step) in groups.iter_mut().zip(steps) {
        // SAFETY: the step has the 48 bytes and the group the 64 bytes that the instructions read.
        let (uint8x16x3_t(low, middle, high), old) =
            unsafe { (vld3q_u8(step.as_ptr()), vld4q_u8(group.as_ptr())) };
        let new = uint8x16x4_t(
            raised(old.0, low),
            raised(old.1, vsliq_n_u8::<2>(vshrq_n_u8::<6>(low), middle)),
            raised(old.2, vsliq_n_u8::<4>(vshrq_n_u8::<4>(middle), high)),
            raised(old.3, vshrq_n_u8::<2>(high)),
        );
        // SAFETY: the group has the 64 bytes that the instruction writes.
        unsafe { vst4q_u8(group.as_mut_ptr(), new) };
    }
    scalar::raise_registers(other_registers, other_bytes);
}

#[target_feature(enable = "neon")]
fn pack_registers(registers: &[u8], packed: &mut [u8]) {
    let (groups, other_registers) = registers.as_chunks::<64>();
    let (steps, other_bytes) = packed.as_chunks_mut::<48>();
    for (group, step) in groups.iter().zip(steps) {
        // SAFETY: the group has the 64 bytes that the instruction reads.
        let uint8x16x4_t(a, b, c, d) = unsafe { vld4q_u8(group.as_ptr()) };
        let bytes = uint8x16x3_t(
            vsliq_n_u8::<6>(a, b),
            vsliq_n_u8::<4>(vshrq_n_u8::<2>(b), c),
            vsliq_n_u8::<2>(vshrq_n_u8::<4>(c), d),
        );
        // SAFETY: the step has the 48 bytes that the instruction writes.
        unsafe { vst3q_u8(step.as_mut_ptr(), bytes) };
    }
    scalar::pack_registers(other_registers, other_bytes);
}
