//! The file of a table: a first block with all entries, and an appended block for each change.

use super::Table;
use crate::digests::hexadecimal;
use sha2::{Digest, Sha256};

const FIRST_LINE: &str = "shoal-settings 2\n";
/// Files of this version have only one block.
const OLD_FIRST_LINE: &str = "shoal-settings 1\n";
const DAMAGED: &str = "it is incomplete or was edited";

impl Table {
    pub fn to_file(&self) -> String {
        FIRST_LINE.to_owned() + &self.to_block()
    }

    /// The text that adds these entries to a file.
    pub fn to_block(&self) -> String {
        let lines = self.to_lines();
        let last = last_line(lines.as_bytes());
        format!("{lines}{last}\n")
    }

    /// Ignores an appended block that a crash has cut off. No client has got a reply for it.
    ///
    /// # Errors
    /// The reason why the bytes are not a whole file.
    pub fn from_file(bytes: &[u8]) -> Result<Self, &'static str> {
        let text = [FIRST_LINE, OLD_FIRST_LINE].iter().find_map(|line| bytes.strip_prefix(line.as_bytes()));
        let text = text.ok_or("it is not a file of shared settings, or a later version has written it")?;
        let parse = |lines| str::from_utf8(lines).ok().and_then(Self::from_lines).ok_or(DAMAGED);
        let mut table = Self::default();
        let mut block = 0..0;
        for line in text.split_inclusive(|&byte| byte == b'\n') {
            let lines = &text[block.clone()];
            if line.starts_with(b"end ") && line.trim_ascii_end() == last_line(lines).as_bytes() {
                table.extend(parse(lines)?.entries().clone());
                block.start = block.end + line.len();
                block.end = block.start;
            } else if line.starts_with(b"end ") && line.ends_with(b"\n") {
                return Err(DAMAGED);
            } else if line.ends_with(b"\n") {
                block.end += line.len();
            }
        }
        // The whole lines of a cut block are entries. Those of a changed one include its last line.
        if block.start == 0 || parse(text[block].trim_ascii()).is_err() {
            return Err(DAMAGED);
        }
        table.remove_reclaimed();
        Ok(table)
    }
}

fn last_line(lines: &[u8]) -> String {
    format!("end {}", hexadecimal(&Sha256::digest(lines)))
}
