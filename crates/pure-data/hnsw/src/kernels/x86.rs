//! The versions for AVX2 and AVX-512.

use super::{Version, portable};
use std::arch::x86_64::*;

macro_rules! singles {
    (256, $bytes:expr, $($rest:tt)*) => {
        pair!("avx2,fma,f16c", $bytes, [_mm256_add_ps, _mm256_sub_ps, _mm256_fmadd_ps, total_f32], $($rest)*)
    };
    (512, $bytes:expr, $($rest:tt)*) => {
        pair!("avx512f", $bytes, [_mm512_add_ps, _mm512_sub_ps, _mm512_fmadd_ps, total_wide_f32], $($rest)*)
    };
}

macro_rules! integers {
    ($($rest:tt)*) => {
        pair!("avx2", 16, [_mm256_add_epi32, _mm256_sub_epi16, multiply_add_i16, total_i32], $($rest)*)
    };
}

pub(super) const AVX2: Version = Version {
    is_available: || {
        is_x86_feature_detected!("avx2")
            && is_x86_feature_detected!("fma")
            && is_x86_feature_detected!("f16c")
            && is_x86_feature_detected!("popcnt")
    },
    f32: singles!(256, 32, sum_f32, |at| _mm256_loadu_ps(at.cast())),
    f64: pair!("avx2,fma", 32, [_mm256_add_pd, _mm256_sub_pd, _mm256_fmadd_pd, total_f64], sum_f64, |at| {
        _mm256_loadu_pd(at.cast())
    }),
    f16: singles!(256, 16, sum_f16, |at| _mm256_cvtph_ps(_mm_loadu_si128(at.cast()))),
    bf16: singles!(256, 16, sum_bf16, |at| {
        _mm256_castsi256_ps(_mm256_slli_epi32::<16>(_mm256_cvtepu16_epi32(_mm_loadu_si128(at.cast()))))
    }),
    i8: integers!(sum_i8, |at| _mm256_cvtepi8_epi16(_mm_loadu_si128(at.cast()))),
    u8: integers!(sum_u8, |at| _mm256_cvtepu8_epi16(_mm_loadu_si128(at.cast()))),
    // The instruction multiplies unsigned with signed bytes, so the left sign moves to the right.
    q8: kernel!("avx2", 32, _mm256_add_epi32, total_i32, portable::sum_i8::<false>, |sum, left, right| {
        let left = _mm256_loadu_si256(left.cast());
        let right = _mm256_loadu_si256(right.cast());
        let products = _mm256_maddubs_epi16(_mm256_abs_epi8(left), _mm256_sign_epi8(right, left));
        multiply_add_i16(products, _mm256_set1_epi16(1), sum)
    }),
    different_bits,
};

/// The first processors with AVX-512 lower their clock rate for wide registers.
/// They lack VPOPCNTQ, and so use [`AVX2`].
pub(super) const AVX512: Version = Version {
    is_available: || {
        (AVX2.is_available)()
            && is_x86_feature_detected!("avx512vl")
            && is_x86_feature_detected!("avx512vnni")
            && is_x86_feature_detected!("avx512vpopcntdq")
    },
    f32: singles!(512, 64, sum_f32, |at| _mm512_loadu_ps(at.cast())),
    f16: singles!(512, 32, sum_f16, |at| _mm512_cvtph_ps(_mm256_loadu_si256(at.cast()))),
    bf16: singles!(512, 32, sum_bf16, |at| {
        _mm512_castsi512_ps(_mm512_slli_epi32::<16>(_mm512_cvtepu16_epi32(_mm256_loadu_si256(at.cast()))))
    }),
    q8: kernel!(
        "avx512vl,avx512vnni",
        32,
        _mm256_add_epi32,
        total_i32,
        portable::sum_i8::<false>,
        |sum, left, right| {
            let left = _mm256_loadu_si256(left.cast());
            let right = _mm256_loadu_si256(right.cast());
            _mm256_dpbusd_epi32(sum, _mm256_abs_epi8(left), _mm256_sign_epi8(right, left))
        }
    ),
    ..AVX2
};

#[target_feature(enable = "popcnt")]
fn different_bits(left: &[u8], right: &[u8]) -> f64 {
    portable::different_bits(left, right)
}

#[inline]
#[target_feature(enable = "avx2")]
fn multiply_add_i16(left: __m256i, right: __m256i, sum: __m256i) -> __m256i {
    _mm256_add_epi32(sum, _mm256_madd_epi16(left, right))
}

/// A quarter of the total fits 32 bits, but the total does not.
#[inline]
#[target_feature(enable = "avx2")]
fn total_i32(sums: __m256i) -> f64 {
    total_f64(_mm256_cvtepi32_pd(_mm_add_epi32(
        _mm256_castsi256_si128(sums),
        _mm256_extracti128_si256::<1>(sums),
    )))
}

#[inline]
#[target_feature(enable = "avx2")]
fn total_f32(sums: __m256) -> f64 {
    total_f64(_mm256_cvtps_pd(_mm_add_ps(_mm256_castps256_ps128(sums), _mm256_extractf128_ps::<1>(sums))))
}

#[inline]
#[target_feature(enable = "avx2")]
fn total_f64(sums: __m256d) -> f64 {
    let two = _mm_add_pd(_mm256_castpd256_pd128(sums), _mm256_extractf128_pd::<1>(sums));
    _mm_cvtsd_f64(_mm_add_sd(two, _mm_unpackhi_pd(two, two)))
}

#[inline]
#[target_feature(enable = "avx512f")]
fn total_wide_f32(sums: __m512) -> f64 {
    _mm512_reduce_add_ps(sums).into()
}
