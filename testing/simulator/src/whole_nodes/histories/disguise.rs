//! Makes a node look like Redis to the tools: it shows two replication IDs, but no lineage and no marks.

use shoal_formats::mark;
use shoal_formats::rdb::LINEAGE_AUX;
use shoal_replication::LINEAGE_PREFIX;

/// The beginnings of the fields of INFO that only Shoal has, and that the tools read.
const OWN_FIELDS: [&str; 6] = ["shoal_", "lineage", "served_stream", "durability", "loss", "set_aside"];
/// Replaces the last byte of a word that the tools must not recognise. So all offsets stay as they are.
const BLOT: u8 = b'_';

/// Removes Shoal's fields from a reply to INFO.
pub(super) fn info(text: &str) -> String {
    let is_own = |line: &str| OWN_FIELDS.iter().any(|field| line.starts_with(field));
    text.split_inclusive('\n').filter(|line| !is_own(line)).collect()
}

/// Gives the lineage in a snapshot another name. The checksum becomes 0, as with `rdbchecksum no`.
pub(super) fn snapshot(file: &mut [u8]) {
    Word::new(LINEAGE_AUX).blot(file);
    if let Some(checksum) = file.last_chunk_mut() {
        *checksum = 0_u64.to_le_bytes();
    }
}

/// Turns the marks and the records of the lineage in a replication stream into an ordinary ECHO.
pub(super) struct Stream([Word; 2]);

/// Finds a word in a stream, even if two packets divide it.
struct Word {
    bytes: &'static [u8],
    matched: usize,
}

impl Stream {
    pub fn new() -> Self {
        Self([mark::PREFIX, LINEAGE_PREFIX].map(Word::new))
    }

    /// Takes the next bytes.
    pub fn change(&mut self, bytes: &mut [u8]) {
        self.0.iter_mut().for_each(|word| word.blot(bytes));
    }
}

impl Word {
    /// The first letter of the word must not occur in it again.
    fn new(text: &'static str) -> Self {
        Self { bytes: text.as_bytes(), matched: 0 }
    }

    fn blot(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            if *byte != self.bytes[self.matched] {
                self.matched = 0;
            }
            self.matched += usize::from(*byte == self.bytes[self.matched]);
            if self.matched == self.bytes.len() {
                *byte = BLOT;
                self.matched = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_disappears_wherever_packets_divide_it() {
        let text = b"s shoal-mark-1 7 sshoal-lineage-1 whole";
        for middle in 0..text.len() {
            let mut bytes = *text;
            let mut stream = Stream::new();
            let (first, second) = bytes.split_at_mut(middle);
            stream.change(first);
            stream.change(second);
            assert_eq!(&bytes, b"s shoal-mark-1_7 sshoal-lineage-1_whole");
        }
    }
}
