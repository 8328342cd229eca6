//! The answers of a t-digest that is not empty.
//!
//! A position is a number of observations, from 0 to the whole weight. A node with weight 1 is exact, and
//! covers its whole unit. A heavier node is a point at its centre. Straight lines connect the nodes.

use super::nodes::{Gap, Node};
use super::{TDigest, between};

/// A position with its value.
type Point = (f64, f64);

impl TDigest {
    pub fn value_at(&self, position: f64) -> f64 {
        if position < 1.0 {
            return self.min;
        }
        if position >= (self.weight() - 1) as f64 {
            return self.max;
        }
        let gap = self.nodes.gap(|node, before| before as f64 + margin(node) <= position);
        let ((start, low), (end, high)) = self.line(gap);
        if position <= start {
            return low;
        }
        let passed = position - start;
        let left = end - position;
        between((low * left + high * passed) / (left + passed), low, high, passed / (left + passed))
    }

    /// The observations below a value, plus half of those that are equal to it.
    pub fn position_of(&self, value: f64) -> f64 {
        let total = self.weight() as f64;
        if value < self.min || value > self.max {
            return if value < self.min { 0.0 } else { total };
        }
        let gap = self.nodes.gap(|node, _| node.mean < value);
        if gap.right.is_some_and(|node| node.mean == value) {
            return (gap.weight + self.nodes.gap(|node, _| node.mean <= value).weight) as f64 / 2.0;
        }
        if value == self.min || value == self.max {
            return if value == self.min { 0.5 } else { total - 0.5 };
        }
        let ((start, low), (end, high)) = self.line(gap);
        // The difference of two huge numbers can overflow.
        let scale = if (high - low).is_finite() { 1.0 } else { 0.5 };
        start + (end - start) * ((value * scale - low * scale) / (high * scale - low * scale))
    }

    /// The mean of the observations that reach into the range between two quantiles.
    pub fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let total = self.weight() as f64;
        let start = ((total * low).floor() as u64).min(self.weight() - 1);
        let end = ((total * high).ceil() as u64).max(start + 1);
        let sum = |scale: f64| {
            let mut before = 0;
            let products = self.nodes.iter().map(|node| {
                let inside = end.min(before + node.weight).saturating_sub(start.max(before));
                before += node.weight;
                node.mean * (inside as f64 / scale)
            });
            products.sum::<f64>()
        };
        let count = (end - start) as f64;
        let mean = sum(1.0) / count;
        // The second form is less exact, but cannot overflow.
        (if mean.is_finite() { mean } else { sum(count) }).clamp(self.min, self.max)
    }

    /// The ends of the line that crosses a gap.
    fn line(&self, gap: Gap) -> (Point, Point) {
        let middle = gap.weight as f64;
        let start = gap.left.map_or((1.0, self.min), |node| (middle - margin(node), node.mean));
        let end = gap.right.map_or((middle - 1.0, self.max), |node| (middle + margin(node), node.mean));
        (start, end)
    }
}

/// The distance from each edge of a node to the position that has its mean.
fn margin(node: Node) -> f64 {
    if node.weight == 1 { 0.0 } else { node.weight as f64 / 2.0 }
}
