//! Loops that the compiler turns into vector instructions.
//! They are always inlined, so they use the instruction set of their caller.

use super::{Histogram, Logic, scalar};

/// The number of bytes in one step of a loop. They fill at least two vectors of every instruction set.
const STEP_BYTES: usize = 128;

/// Calls `$function` with the arguments and a closure for the operation. So each operation gets its own loop.
macro_rules! with_operation {
    ($logic:expr, $function:ident($($argument:expr),*)) => {
        match $logic {
            Logic::And => $function($($argument),*, |left, right| left & right),
            Logic::Or => $function($($argument),*, |left, right| left | right),
            Logic::Xor => $function($($argument),*, |left, right| left ^ right),
            Logic::Nor => $function($($argument),*, |left, right| !(left | right)),
            Logic::LeftOnly => $function($($argument),*, |left, right| left & !right),
            Logic::RightOnly => $function($($argument),*, |left, right| !left & right),
        }
    };
}

#[inline(always)]
pub(super) fn combine(logic: Logic, left: &mut [u8], right: &[u8]) {
    #[inline(always)]
    fn each(left: &mut [u8], right: &[u8], operation: impl Fn(u8, u8) -> u8) {
        for (left, right) in left.iter_mut().zip(right) {
            *left = operation(*left, *right);
        }
    }
    with_operation!(logic, each(left, right));
}

#[inline(always)]
pub(super) fn append_combined(logic: Logic, left: &[u8], right: &[u8], result: &mut Vec<u8>) {
    #[inline(always)]
    fn each(left: &[u8], right: &[u8], result: &mut Vec<u8>, operation: impl Fn(u8, u8) -> u8) {
        // `Vec::extend` would be safe, but its loop is not always inlined.
        let length = left.len().min(right.len());
        result.reserve(length);
        for ((byte, left), right) in result.spare_capacity_mut().iter_mut().zip(left).zip(right) {
            byte.write(operation(*left, *right));
        }
        // SAFETY: the spare capacity and both operands have at least `length` bytes.
        // So the loop has written this many.
        unsafe { result.set_len(result.len() + length) };
    }
    with_operation!(logic, each(left, right, result));
}

#[inline(always)]
pub(super) fn run_length(bytes: &[u8], byte: u8) -> usize {
    let mut skipped = 0;
    for step in bytes.as_chunks::<{ 2 * STEP_BYTES }>().0 {
        let mut difference = 0;
        for other in step {
            difference |= other ^ byte;
        }
        if difference != 0 {
            break;
        }
        skipped += step.len();
    }
    skipped + scalar::run_length(&bytes[skipped..], byte)
}

/// Reads all registers once for each value, until all are counted.
/// The registers of a HyperLogLog have about 20 values.
#[inline(always)]
pub(super) fn histogram(registers: &[u8]) -> Histogram {
    let mut histogram: Histogram = [0; _];
    let mut lowest = u8::MAX;
    for register in registers {
        lowest = lowest.min(*register);
    }
    let mut left = registers.len() as u32;
    for (value, count) in (0..).zip(&mut histogram).skip(usize::from(lowest)) {
        *count = count_equal(registers, value);
        left -= *count;
        if left == 0 {
            break;
        }
    }
    histogram
}

#[inline(always)]
fn count_equal(bytes: &[u8], byte: u8) -> u32 {
    let (steps, rest) = bytes.as_chunks::<STEP_BYTES>();
    let mut total = rest.iter().filter(|other| **other == byte).count() as u32;
    // A counter of one byte can count 255 steps.
    for steps in steps.chunks(usize::from(u8::MAX)) {
        let mut counters = [0_u8; STEP_BYTES];
        for step in steps {
            for index in 0..STEP_BYTES {
                counters[index] += u8::from(step[index] == byte);
            }
        }
        for counter in counters {
            total += u32::from(counter);
        }
    }
    total
}
