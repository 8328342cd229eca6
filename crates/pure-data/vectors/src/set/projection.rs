//! The matrix with which REDUCE turns a vector into a shorter one.

use shoal_hnsw::Rows;

const WEIGHTS_PER_NS: usize = 2;

/// One row of weights for each number of the input.
/// So the sums use vector instructions, and still have a fixed order.
#[derive(Clone, Debug)]
pub(crate) struct Projection(pub(super) Rows<f32>);

impl Projection {
    /// A corner of a Hadamard matrix, as in the payloads of Redis 8.8.
    pub fn standard(inputs: usize, outputs: usize) -> Self {
        let weight = 1.0 / (inputs as f32).sqrt();
        Self::new(
            inputs,
            outputs,
            |input, output| if (input & output).count_ones() % 2 == 0 { weight } else { -weight },
        )
    }

    /// `weight` gets the index of an input and that of an output. Both counts are at least 1.
    pub fn new(inputs: usize, outputs: usize, weight: impl Fn(usize, usize) -> f32) -> Self {
        let mut rows = Rows::new(outputs);
        for input in 0..inputs {
            rows.push().iter_mut().enumerate().for_each(|(output, cell)| *cell = weight(input, output));
        }
        Self(rows)
    }

    pub fn inputs(&self) -> usize {
        self.0.len() as usize
    }

    /// The approximate time of [`Projection::apply`].
    pub fn apply_ns(&self) -> usize {
        self.inputs() * self.0.row(0).len() / WEIGHTS_PER_NS
    }

    pub fn apply(&self, numbers: &[f32]) -> Vec<f32> {
        let mut sums = vec![0.0; self.0.row(0).len()];
        for (input, number) in (0..self.0.len()).zip(numbers) {
            sums.iter_mut().zip(self.0.row(input)).for_each(|(sum, weight)| *sum += number * weight);
        }
        sums
    }

    /// Passes the stored form, one output at a time.
    pub fn write(&self, write: &mut dyn FnMut(&[u8])) {
        for output in 0..self.0.row(0).len() {
            write(&Vec::from_iter(
                (0..self.0.len()).flat_map(|input| self.0.row(input)[output].to_le_bytes()),
            ));
        }
    }
}
