//! Sums over the elements of two vectors, with the vector instructions that the processor has.
//!
//! Each [`Version`] is a table of the same functions for one instruction set.
//! Sums of integers are equal in all versions. Sums of floats can differ in their last bits.
//!
//! The `unsafe` code relies on two rules. The functions of a version run only if its `is_available` has
//! returned true. A step of `kernel!` reads at most the stated number of bytes from each pointer, and needs
//! no alignment.

#![allow(unsafe_code, reason = "calls instructions that only some processors have")]

/// Builds a [`Sum`] from a step that adds `$bytes` bytes of both vectors to a register.
/// Four registers hide the latency of the additions. `$rest` takes the bytes after the last whole step.
#[cfg(any(target_arch = "x86_64", all(target_arch = "aarch64", target_endian = "little")))]
macro_rules! kernel {
    ($features:literal, $bytes:expr, $add:ident, $total:ident, $rest:expr, |$sum:ident, $left:ident, $right:ident| $step:expr) => {{
        #[target_feature(enable = $features)]
        fn run(left: &[u8], right: &[u8]) -> f64 {
            let length = left.len().min(right.len());
            let mut at = 0;
            if length < $bytes {
                return $rest(left, right);
            }
            // SAFETY: the loops take a step only if both slices have its bytes.
            // Zero bits are a valid register.
            let total = unsafe {
                let step = |$sum, at: usize| {
                    let $left = left.as_ptr().add(at);
                    let $right = right.as_ptr().add(at);
                    $step
                };
                let [mut a, mut b, mut c, mut d] = std::mem::zeroed::<[_; 4]>();
                while at + 4 * $bytes <= length {
                    a = step(a, at);
                    b = step(b, at + $bytes);
                    c = step(c, at + 2 * $bytes);
                    d = step(d, at + 3 * $bytes);
                    at += 4 * $bytes;
                }
                while at + $bytes <= length {
                    a = step(a, at);
                    at += $bytes;
                }
                $total($add($add(a, b), $add(c, d)))
            };
            if at == length { total } else { total + $rest(&left[at..], &right[at..]) }
        }
        run
    }};
}

/// Builds a [`Pair`] from a load that widens elements, and the arithmetic of the wide type.
#[cfg(any(target_arch = "x86_64", all(target_arch = "aarch64", target_endian = "little")))]
macro_rules! pair {
    ($features:literal, $bytes:expr, [$add:ident, $subtract:ident, $multiply_add:ident, $total:ident], $rest:ident, |$at:ident| $load:expr) => {
        super::Pair {
            products: kernel!(
                $features,
                $bytes,
                $add,
                $total,
                super::portable::$rest::<false>,
                |sum, left, right| {
                    let load = |$at: *const u8| $load;
                    $multiply_add(load(left), load(right), sum)
                }
            ),
            squares: kernel!(
                $features,
                $bytes,
                $add,
                $total,
                super::portable::$rest::<true>,
                |sum, left, right| {
                    let load = |$at: *const u8| $load;
                    let difference = $subtract(load(left), load(right));
                    $multiply_add(difference, difference, sum)
                }
            ),
        }
    };
}

#[cfg(all(target_arch = "aarch64", target_endian = "little"))]
mod neon;
pub mod portable;
#[cfg(target_arch = "x86_64")]
mod x86;

use crate::{Element, Metric};

/// The versions for this architecture, from the fastest to the slowest.
const VERSIONS: &[Version] = &[
    #[cfg(target_arch = "x86_64")]
    x86::AVX512,
    #[cfg(target_arch = "x86_64")]
    x86::AVX2,
    #[cfg(all(target_arch = "aarch64", target_endian = "little"))]
    neon::NEON,
];

/// A sum that this processor can run.
#[derive(Clone, Copy, Debug)]
pub struct Kernel(Sum);

impl Kernel {
    pub fn new(element: Element, metric: Metric) -> Self {
        let best = VERSIONS.iter().find(|version| (version.is_available)());
        Self(best.unwrap_or(&portable::PORTABLE).sum(element, metric))
    }

    /// A slow sum that computes with 64 bits.
    pub fn wide(element: Element, metric: Metric) -> Self {
        Self(portable::PORTABLE.sum(element, metric))
    }

    #[inline(always)]
    pub fn run(self, left: &[u8], right: &[u8]) -> f64 {
        // SAFETY: the version of this sum is available.
        unsafe { self.0(left, right) }
    }
}

type Sum = unsafe fn(&[u8], &[u8]) -> f64;

/// The sum of the products, and that of the squared differences.
struct Pair {
    products: Sum,
    squares: Sum,
}

struct Version {
    is_available: fn() -> bool,
    f32: Pair,
    f64: Pair,
    f16: Pair,
    bf16: Pair,
    i8: Pair,
    u8: Pair,
    /// The products of signed bytes above -128.
    q8: Sum,
    different_bits: Sum,
}

impl Version {
    fn sum(&self, element: Element, metric: Metric) -> Sum {
        let pair = match element {
            Element::F32 => &self.f32,
            Element::F64 => &self.f64,
            Element::F16 => &self.f16,
            Element::BF16 => &self.bf16,
            Element::I8 => &self.i8,
            Element::U8 => &self.u8,
            Element::Q8 => return self.q8,
            Element::Bin => return self.different_bits,
        };
        if metric == Metric::L2 { pair.squares } else { pair.products }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Element::*;
    use crate::{DIMENSION_MAX, Space};

    fn compare(element: Element, left: &[u8], right: &[u8]) {
        for version in VERSIONS.iter().filter(|version| (version.is_available)()) {
            for metric in [Metric::L2, Metric::InnerProduct] {
                let run = |version: &Version| Kernel(version.sum(element, metric)).run(left, right);
                assert_eq!(run(version), run(&portable::PORTABLE), "{element:?} {metric:?} {}", left.len());
            }
        }
    }

    #[test]
    fn all_versions_agree_on_whole_numbers() {
        let mut rng = fastrand::Rng::with_seed(1);
        for element in [F32, F64, F16, BF16, I8, U8, Q8, Bin] {
            for dimension in [1, 7, 8, 33, 64, 131, 357] {
                let space = Space::new(element, Metric::L2, dimension).unwrap();
                let low = if element == U8 { 0.0 } else { -128.0 };
                let [left, right] = [(); 2].map(|()| {
                    let numbers: Vec<f64> = (0..dimension).map(|_| low + f64::from(rng.u8(..))).collect();
                    let vector = space.from_numbers(&numbers).unwrap();
                    assert!(matches!(element, Q8 | Bin) || space.to_numbers(&vector) == numbers);
                    space.to_bytes(&vector)
                });
                compare(element, &left, &right);
            }
        }
    }

    #[test]
    fn the_largest_integer_sums_do_not_overflow() {
        for (element, left, right) in [(U8, 255, 255), (I8, 128, 127), (Q8, 129, 127)] {
            compare(element, &vec![left; DIMENSION_MAX], &vec![right; DIMENSION_MAX]);
        }
    }
}
