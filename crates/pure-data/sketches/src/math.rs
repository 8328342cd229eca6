//! Arithmetic with the same results on all platforms. The `ln` and `powi` of Rust do not promise that.

/// A divisor whose remainders need no division (Barrett reduction).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Modulus {
    divisor: u64,
    inverse: u64,
}

impl Modulus {
    /// The divisor must not be 0.
    pub fn new(divisor: u64) -> Self {
        Self { divisor, inverse: u64::MAX / divisor }
    }

    #[inline]
    pub fn remainder(self, number: u64) -> u64 {
        // The quotient is exact, or too low by 1.
        let quotient = ((u128::from(number) * u128::from(self.inverse)) >> 64) as u64;
        let rest = number - quotient * self.divisor;
        if rest >= self.divisor { rest - self.divisor } else { rest }
    }
}

/// The natural logarithm of a finite number above 0. The error before the last rounding is about 2⁻⁶².
pub(crate) fn ln(number: f64) -> f64 {
    /// The sum has 96 bits behind the point.
    const ONE: i128 = 1 << 96;
    const LN_2: i128 = 0xb172_17f7_d1cf_79ab_c9e3_b398;
    const LEADING_BIT: u128 = 1 << 52;
    // A subnormal number is scaled first.
    let shift = if number.is_normal() { 0 } else { 64 };
    let bits = (number * (1u128 << shift) as f64).to_bits();
    let mut sum = (i128::from(bits >> 52) - 1023 - shift) * LN_2;
    // ln(m) = 2 × (z + z³/3 + z⁵/5 + …), where z = (m − 1) / (m + 1). z has 64 bits behind the point.
    let fraction = u128::from(bits) % LEADING_BIT;
    let mut term = (fraction << 64) / (fraction + 2 * LEADING_BIT);
    let square = (term * term) >> 64;
    let mut divisor = 1;
    while term > 0 {
        sum += ((term << 33) / divisor).cast_signed();
        term = (term * square) >> 64;
        divisor += 2;
    }
    sum as f64 / ONE as f64
}

pub(crate) fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut product = 1.0;
    while exponent > 0 {
        product *= if exponent % 2 == 1 { base } else { 1.0 };
        base *= base;
        exponent /= 2;
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_remainder_is_exact(number: u64, divisor: u64, shift in 0..64u32) {
            let divisor = (divisor >> shift).max(1);
            for number in [number, u64::MAX, divisor, divisor - 1] {
                prop_assert_eq!(Modulus::new(divisor).remainder(number), number % divisor);
            }
        }

        #[test]
        fn a_logarithm_is_that_of_the_system(bits in 1..f64::MAX.to_bits(), shift in 0..64u32) {
            for number in [f64::from_bits(bits), f64::from_bits((bits >> shift) + 1), bits as f64, 1.0] {
                let allowed = number.ln().abs().max(1.0) * f64::EPSILON;
                prop_assert!((ln(number) - number.ln()).abs() <= allowed);
            }
        }
    }
}
