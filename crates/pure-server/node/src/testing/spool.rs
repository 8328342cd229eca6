//! The file of [`Spool`] for tests.

use crate::host::{Spool, SpoolRequest};
use std::collections::VecDeque;

/// Carries out a request when the node asks for its answer.
#[derive(Debug, Default)]
pub struct TestSpool {
    pub file: Vec<u8>,
    /// The error of the next writes.
    pub write_error: Option<String>,
    /// No request ends.
    pub is_stalled: bool,
    requests: VecDeque<SpoolRequest>,
}

impl TestSpool {
    /// Whether an answer is ready. A real shell would begin a turn then.
    pub fn has_answer(&self) -> bool {
        !self.is_stalled && !self.requests.is_empty()
    }
}

impl Spool for TestSpool {
    fn submit(&mut self, request: SpoolRequest) {
        self.requests.push_back(request);
    }

    fn next_answer(&mut self) -> Option<Result<Vec<u8>, String>> {
        let request = self.has_answer().then(|| self.requests.pop_front())??;
        Some(match (request, &self.write_error) {
            (SpoolRequest::Write { .. }, Some(error)) => Err(error.clone()),
            (SpoolRequest::Write { position, bytes }, None) => {
                let end = position as usize + bytes.len();
                self.file.resize(self.file.len().max(end), 0);
                self.file[position as usize..end].copy_from_slice(&bytes);
                Ok(Vec::new())
            }
            (SpoolRequest::Read { position, count }, _) => {
                let bytes = self.file.get(position as usize..position as usize + count);
                bytes.map(<[u8]>::to_vec).ok_or_else(|| "the file ends too early".to_owned())
            }
        })
    }

    fn close(&mut self) {
        (self.file, self.requests) = Default::default();
    }
}
