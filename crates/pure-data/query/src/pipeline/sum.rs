//! Sums that do not depend on the order of their numbers, unless a part of them overflows.
//!
//! A sum is an expansion, as in Shewchuk's "Adaptive Precision Floating-Point Arithmetic" (1997).

/// Doubles of rising size whose bits do not overlap, or one that is not finite.
#[derive(Debug, Default)]
pub struct Sum(Vec<f64>);

impl Sum {
    pub fn add(&mut self, mut carry: f64) {
        self.0.retain_mut(|part| {
            (carry, *part) = add_exactly(carry, *part);
            *part != 0.0
        });
        if !carry.is_finite() {
            self.0.clear();
        }
        self.0.push(carry);
    }

    pub fn add_product(&mut self, left: f64, right: f64) {
        let product = left * right;
        self.add(product);
        if product.is_finite() {
            self.add(left.mul_add(right, -product));
        }
    }

    pub fn parts(&self) -> &[f64] {
        &self.0
    }

    /// The nearest double.
    pub fn rounded(&self) -> f64 {
        let mut parts = self.0.iter().rev();
        let mut total = parts.next().copied().unwrap_or(0.0);
        let mut error = 0.0;
        while error == 0.0 {
            let Some(part) = parts.next() else { return total };
            (total, error) = add_exactly(total, *part);
        }
        // In the middle between two doubles, the smaller parts decide.
        let (neighbour, rest) = add_exactly(total, 2.0 * error);
        let is_beyond = rest == 0.0 && parts.next().is_some_and(|part| part.signum() == error.signum());
        if is_beyond { neighbour } else { total }
    }
}

/// The rounded sum and its error.
fn add_exactly(left: f64, right: f64) -> (f64, f64) {
    let sum = left + right;
    let right_share = sum - left;
    (sum, (left - (sum - right_share)) + (right - right_share))
}
