//! The estimator that computes a count from the registers.
//!
//! The estimator is that of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches"
//! (2017, arXiv:1702.01284), section 4. Its steps are computed in the same order as in Redis, so that the
//! counts agree to the last digit.

use super::layout::{REGISTERS, RUN_BITS};
use crate::vector::Histogram;

/// The estimate of the number of different elements. Data from clients can have values that no hash produces.
pub fn count(histogram: &Histogram) -> u64 {
    /// 1 / (2 ln 2).
    const ALPHA: f64 = 0.721_347_520_444_481_7;
    /// The count for registers that no elements can produce. Redis replies with the same number.
    const BEYOND_MEASURE: u64 = 1 << 63;
    let registers = REGISTERS as f64;
    let highest = RUN_BITS as usize + 1;
    let mut sum = registers * tau((registers - f64::from(histogram[highest])) / registers);
    for value in (1..highest).rev() {
        sum += f64::from(histogram[value]);
        sum *= 0.5;
    }
    sum += registers * sigma(f64::from(histogram[0]) / registers);
    let estimate = (ALPHA * registers * registers / sum).round();
    if estimate.is_finite() { estimate as u64 } else { BEYOND_MEASURE }
}

fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let mut weight = 1.0;
    let mut sum = x;
    loop {
        x *= x;
        let before = sum;
        sum += x * weight;
        weight += weight;
        if before == sum {
            return sum;
        }
    }
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let mut weight = 1.0;
    let mut sum = 1.0 - x;
    loop {
        x = x.sqrt();
        let before = sum;
        weight *= 0.5;
        sum -= (1.0 - x) * (1.0 - x) * weight;
        if before == sum {
            return sum / 3.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_and_highest_estimates() {
        let mut histogram: Histogram = [0; _];
        histogram[0] = REGISTERS as u32;
        assert_eq!(count(&histogram), 0);
        histogram[0] = 0;
        histogram[63] = REGISTERS as u32;
        assert_eq!(count(&histogram), 1 << 63);
        histogram[63] = 0;
        histogram[0] = REGISTERS as u32 - 1;
        histogram[1] = 1;
        assert_eq!(count(&histogram), 1);
    }
}
