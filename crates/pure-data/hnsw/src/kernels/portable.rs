//! The version for all processors. Other versions use it for the elements after their last whole register.

use super::{Pair, Version};

/// 2¹¹², the ratio between an `f16` and an `f32` with the same bits in exponent and fraction.
pub const F16_BIAS: f32 = f32::from_bits((127 + 112) << 23);
pub const F16_INFINITY: u32 = 0x7c00;

pub(super) const PORTABLE: Version = Version {
    is_available: || true,
    f32: Pair { products: sum_f32::<false>, squares: sum_f32::<true> },
    f64: Pair { products: sum_f64::<false>, squares: sum_f64::<true> },
    f16: Pair { products: sum_f16::<false>, squares: sum_f16::<true> },
    bf16: Pair { products: sum_bf16::<false>, squares: sum_bf16::<true> },
    i8: Pair { products: sum_i8::<false>, squares: sum_i8::<true> },
    u8: Pair { products: sum_u8::<false>, squares: sum_u8::<true> },
    q8: sum_i8::<false>,
    different_bits,
};

macro_rules! sum {
    ($name:ident, $wide:ty, $read:expr) => {
        #[inline(never)]
        pub(super) fn $name<const SQUARES: bool>(left: &[u8], right: &[u8]) -> f64 {
            let mut sum = <$wide>::default();
            for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
                let left = <$wide>::from($read(*left));
                let right = <$wide>::from($read(*right));
                sum += if SQUARES { (left - right) * (left - right) } else { left * right };
            }
            sum as f64
        }
    };
}

sum!(sum_f32, f64, f32::from_le_bytes);
sum!(sum_f64, f64, f64::from_le_bytes);
sum!(sum_f16, f64, read_f16);
sum!(sum_bf16, f64, read_bf16);
sum!(sum_i8, i64, i8::from_le_bytes);
sum!(sum_u8, i64, u8::from_le_bytes);

#[inline(always)]
pub(super) fn different_bits(left: &[u8], right: &[u8]) -> f64 {
    let mut count = 0;
    for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
        count += (u64::from_ne_bytes(*left) ^ u64::from_ne_bytes(*right)).count_ones();
    }
    count.into()
}

/// Reads a half-precision float. NaN becomes infinite.
pub fn read_f16(bytes: [u8; 2]) -> f32 {
    let bits = u32::from(u16::from_le_bytes(bytes));
    let finite = f32::from_bits(((bits & 0x8000) << 16) | ((bits & 0x7fff) << 13)) * F16_BIAS;
    if bits & F16_INFINITY == F16_INFINITY { f32::INFINITY } else { finite }
}

pub fn read_bf16(bytes: [u8; 2]) -> f32 {
    f32::from_le_bytes([0, 0, bytes[0], bytes[1]])
}
