//! Loops over the bytes of bitmaps and HyperLogLogs, with the vector instructions that the processor has.
//!
//! Each [`Version`] is a table of the same functions for one instruction set.
//! All versions return the same results.
//!
//! - `scalar` has plain loops. Other versions use them for the bytes after their last whole vector.
//! - `portable` has loops that the compiler turns into vector instructions. Each version compiles them again.
//! - `x86` and `neon` have the loops that need instructions chosen by hand.
//!
//! The `unsafe` code relies on one rule. The functions of a version run only if its `is_available` has
//! returned true.

#![allow(unsafe_code, reason = "calls instructions that only some processors have")]

#[cfg(all(target_arch = "aarch64", target_endian = "little"))]
mod neon;
mod portable;
mod scalar;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::sync::LazyLock;

/// The number of registers with each value of six bits.
pub type Histogram = [u32; 64];

/// A logical operation on a left and a right operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logic {
    And,
    Or,
    Xor,
    Nor,
    /// The bits that only the left operand has.
    LeftOnly,
    /// The bits that only the right operand has.
    RightOnly,
}

/// Counts the set bits.
pub fn count_ones(bytes: &[u8]) -> u64 {
    // SAFETY: the best version is available.
    unsafe { (BEST.count_ones)(bytes) }
}

/// The number of bytes at the start that are equal to `byte`.
pub fn run_length(bytes: &[u8], byte: u8) -> usize {
    // SAFETY: the best version is available.
    unsafe { (BEST.run_length)(bytes, byte) }
}

/// Replaces `left` with the result of the operation, up to the end of the shorter operand.
pub fn combine(logic: Logic, left: &mut [u8], right: &[u8]) {
    // SAFETY: the best version is available.
    unsafe { (BEST.combine)(logic, left, right) }
}

/// Appends the result of the operation, which is as long as the shorter operand.
pub fn append_combined(logic: Logic, left: &[u8], right: &[u8], result: &mut Vec<u8>) {
    // SAFETY: the best version is available.
    unsafe { (BEST.append_combined)(logic, left, right, result) }
}

/// Increases each register to its value in `packed`. There, three bytes hold four registers, from the lowest
/// bits on. Both slices must have the same number of registers.
pub fn raise_registers(registers: &mut [u8], packed: &[u8]) {
    // SAFETY: the best version is available.
    unsafe { (BEST.raise_registers)(registers, packed) }
}

/// Writes registers in the form that [`raise_registers`] reads. Their values must be below 64.
pub fn pack_registers(registers: &[u8], packed: &mut [u8]) {
    // SAFETY: the best version is available.
    unsafe { (BEST.pack_registers)(registers, packed) }
}

/// Counts the registers with each value. Their values must be below 64.
pub fn histogram(registers: &[u8]) -> Histogram {
    // SAFETY: the best version is available.
    unsafe { (BEST.histogram)(registers) }
}

/// The functions of this module for one instruction set.
#[derive(Clone, Copy)]
struct Version {
    is_available: fn() -> bool,
    count_ones: unsafe fn(&[u8]) -> u64,
    run_length: unsafe fn(&[u8], u8) -> usize,
    combine: unsafe fn(Logic, &mut [u8], &[u8]),
    append_combined: unsafe fn(Logic, &[u8], &[u8], &mut Vec<u8>),
    raise_registers: unsafe fn(&mut [u8], &[u8]),
    pack_registers: unsafe fn(&[u8], &mut [u8]),
    histogram: unsafe fn(&[u8]) -> Histogram,
}

/// All versions for this architecture, the fastest first.
const VERSIONS: &[Version] = &[
    #[cfg(target_arch = "x86_64")]
    x86::AVX512,
    #[cfg(target_arch = "x86_64")]
    x86::AVX2,
    #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
    neon::NEON,
    scalar::SCALAR,
];

static BEST: LazyLock<Version> = LazyLock::new(|| available().next().unwrap_or(scalar::SCALAR));

fn available() -> impl Iterator<Item = Version> {
    VERSIONS.iter().copied().filter(|version| (version.is_available)())
}

#[cfg(test)]
mod tests;
