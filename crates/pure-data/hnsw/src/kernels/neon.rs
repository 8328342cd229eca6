//! The version for Arm. All loads read bytes, because the rows have no alignment.

use super::{Version, portable};
use std::arch::aarch64::*;

macro_rules! singles {
    ($bytes:expr, $($rest:tt)*) => {
        pair!("neon", $bytes, [vaddq_f32, vsubq_f32, multiply_add_f32, total_f32], $($rest)*)
    };
}

macro_rules! integers {
    ($($rest:tt)*) => {
        pair!("neon", 8, [vaddq_s32, vsubq_s16, multiply_add_i16, total_i32], $($rest)*)
    };
}

pub(super) const NEON: Version = Version {
    is_available: || std::arch::is_aarch64_feature_detected!("neon"),
    f32: singles!(16, sum_f32, |at| vreinterpretq_f32_u8(vld1q_u8(at))),
    f64: pair!("neon", 16, [vaddq_f64, vsubq_f64, multiply_add_f64, vaddvq_f64], sum_f64, |at| {
        vreinterpretq_f64_u8(vld1q_u8(at))
    }),
    // The shift fills the top four bits with the sign, and the mask clears three of them.
    f16: singles!(8, sum_f16, |at| {
        let bits = vandq_s32(vshll_n_s16::<13>(vreinterpret_s16_u8(vld1_u8(at))), vdupq_n_s32(!0x7000_0000));
        vmulq_n_f32(vreinterpretq_f32_s32(bits), portable::F16_BIAS)
    }),
    bf16: singles!(8, sum_bf16, |at| vreinterpretq_f32_u32(vshll_n_u16::<16>(vreinterpret_u16_u8(vld1_u8(
        at
    ))))),
    i8: integers!(sum_i8, |at| vmovl_s8(vld1_s8(at.cast()))),
    u8: integers!(sum_u8, |at| vreinterpretq_s16_u16(vmovl_u8(vld1_u8(at)))),
    q8: kernel!("neon", 16, vaddq_s32, total_i32, portable::sum_i8::<false>, |sum, left, right| {
        let left = vld1q_s8(left.cast());
        let right = vld1q_s8(right.cast());
        vpadalq_s16(sum, vmlal_high_s8(vmull_s8(vget_low_s8(left), vget_low_s8(right)), left, right))
    }),
    different_bits: portable::different_bits,
};

#[inline]
#[target_feature(enable = "neon")]
fn multiply_add_f32(left: float32x4_t, right: float32x4_t, sum: float32x4_t) -> float32x4_t {
    vfmaq_f32(sum, left, right)
}

#[inline]
#[target_feature(enable = "neon")]
fn multiply_add_f64(left: float64x2_t, right: float64x2_t, sum: float64x2_t) -> float64x2_t {
    vfmaq_f64(sum, left, right)
}

#[inline]
#[target_feature(enable = "neon")]
fn multiply_add_i16(left: int16x8_t, right: int16x8_t, sum: int32x4_t) -> int32x4_t {
    vmlal_high_s16(vmlal_s16(sum, vget_low_s16(left), vget_low_s16(right)), left, right)
}

#[inline]
#[target_feature(enable = "neon")]
fn total_f32(sums: float32x4_t) -> f64 {
    vaddvq_f32(sums).into()
}

#[inline]
#[target_feature(enable = "neon")]
fn total_i32(sums: int32x4_t) -> f64 {
    vaddlvq_s32(sums) as f64
}
