//! Splits the bytes of a handshake into lines.

use crate::handshake::{LINE_MAX_BYTES, Output};

/// Collects one line at a time.
#[derive(Debug, Default)]
pub(crate) struct LineReader {
    line: Vec<u8>,
}

/// The line is longer than [`LINE_MAX_BYTES`].
struct TooLong;

/// A handshake that handles one line at a time.
pub(crate) trait ByLine {
    fn lines(&mut self) -> &mut LineReader;
    fn is_over(&self) -> bool;
    fn handle(&mut self, line: &[u8], outputs: &mut Vec<Output>);
    /// Ends the handshake, because a line is too long.
    fn refuse_long_line(&mut self, outputs: &mut Vec<Output>);

    /// Takes bytes. Returns how many of them belong to the handshake.
    fn receive_lines(&mut self, bytes: &[u8], outputs: &mut Vec<Output>) -> usize {
        let mut taken = 0;
        while taken < bytes.len() && !self.is_over() {
            match self.lines().take(&bytes[taken..]) {
                Err(TooLong) => self.refuse_long_line(outputs),
                Ok((count, line)) => {
                    taken += count;
                    if let Some(line) = line {
                        self.handle(&line, outputs);
                    }
                }
            }
        }
        taken
    }
}

impl LineReader {
    /// Takes bytes up to the end of a line. Returns how many it has taken, and the line without its end if
    /// the line is complete.
    ///
    /// # Errors
    /// Returns [`TooLong`] if a line is too long. The connection is then useless.
    fn take(&mut self, bytes: &[u8]) -> Result<(usize, Option<Vec<u8>>), TooLong> {
        let end = memchr::memchr(b'\n', bytes);
        let part = &bytes[..end.unwrap_or(bytes.len())];
        if self.line.len() + part.len() > LINE_MAX_BYTES {
            return Err(TooLong);
        }
        self.line.extend_from_slice(part);
        let Some(end) = end else { return Ok((bytes.len(), None)) };
        let mut line = std::mem::take(&mut self.line);
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        Ok((end + 1, Some(line)))
    }
}
