//! The file of [`Spool`] for tests.

use crate::host::{Spool, SpoolOrder};
use std::collections::VecDeque;

/// Carries out an order when the node asks for its answer.
#[derive(Debug, Default)]
pub struct TestSpool {
    pub file: Vec<u8>,
    /// The error of the next writes.
    pub write_error: Option<String>,
    /// No order ends.
    pub is_stalled: bool,
    orders: VecDeque<SpoolOrder>,
}

impl TestSpool {
    /// Whether an answer is ready. A real shell would begin a turn then.
    pub fn has_answer(&self) -> bool {
        !self.is_stalled && !self.orders.is_empty()
    }
}

impl Spool for TestSpool {
    fn order(&mut self, order: SpoolOrder) {
        self.orders.push_back(order);
    }

    fn next_answer(&mut self) -> Option<Result<Vec<u8>, String>> {
        let order = self.has_answer().then(|| self.orders.pop_front())??;
        Some(match (order, &self.write_error) {
            (SpoolOrder::Write { .. }, Some(error)) => Err(error.clone()),
            (SpoolOrder::Write { position, bytes }, None) => {
                let end = position as usize + bytes.len();
                self.file.resize(self.file.len().max(end), 0);
                self.file[position as usize..end].copy_from_slice(&bytes);
                Ok(Vec::new())
            }
            (SpoolOrder::Read { position, count }, _) => {
                let bytes = self.file.get(position as usize..position as usize + count);
                bytes.map(<[u8]>::to_vec).ok_or_else(|| "the file ends too early".to_owned())
            }
        })
    }

    fn close(&mut self) {
        (self.file, self.orders) = Default::default();
    }
}
