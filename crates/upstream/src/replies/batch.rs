//! The replies to requests that travel as one, such as MULTI, its commands and EXEC. Only the last reply has a recipient.

use super::Redirection;

const ABORTED: &[u8] = b"-EXECABORT Transaction discarded because of";

/// The replies before the last one.
#[derive(Debug, Default)]
pub struct Batch {
    count: u32,
    first_error: Option<Vec<u8>>,
}

impl Batch {
    /// Takes a reply if it is one of the first `skipped`. Returns false for the last one.
    pub fn skip(&mut self, skipped: u32, reply: &[u8]) -> bool {
        if self.count == skipped {
            return false;
        }
        self.count += 1;
        if reply.starts_with(b"-") {
            self.first_error.get_or_insert_with(|| reply.to_vec());
        }
        true
    }

    /// Ends the batch. If the server has discarded the transaction, returns a reply with the cause. A redirection stands alone.
    pub fn finish(&mut self, reply: &[u8]) -> Option<Vec<u8>> {
        let first_error = std::mem::take(self).first_error;
        let rest = reply.strip_prefix(ABORTED)?;
        let cause = first_error.or_else(|| Some([b"-", rest.strip_prefix(b": ")?].concat()))?;
        Some(if Redirection::read(&cause).is_some() { cause } else { [ABORTED, b": ", &cause[1..]].concat() })
    }
}
