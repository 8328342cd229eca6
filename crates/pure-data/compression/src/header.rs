//! A stored frame lacks the bytes of zstd's format (RFC 8878, section 3.1.1) that can be derived.
//!
//! ```text
//! zstd:    ┌ magic 32 ┬ descriptor 8 ┬ window 8 ┬ is last 1 ┬ type 2 ┬ size 21 ┬ content … ┐
//! stored:  ┌ 0xff ┬ content … ┐     one compressed block, which is the usual case
//!          ┌ descriptor … ┐         any other frame, without the magic
//! ```

const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// A descriptor never has its reserved bit.
const ONE_BLOCK: u8 = 0xff;
/// The descriptor of a frame without size, checksum and ID, and a window of 256 KiB.
const PLAIN_DESCRIPTOR: u8 = 0;
const WINDOW: u8 = 8 << 3;
const LAST_COMPRESSED_BLOCK: u32 = 0b101;
const CONTENT_AT: usize = MAGIC.len() + 5;

pub(crate) fn shorten(frame: &mut Vec<u8>) {
    let is_usual = matches!(
        frame[MAGIC.len()..],
        [PLAIN_DESCRIPTOR, ..=WINDOW, low, middle, high, ref content @ ..] if [low, middle, high] == block_header(content)
    );
    if is_usual {
        frame.splice(..CONTENT_AT, [ONE_BLOCK]);
    } else {
        frame.drain(..MAGIC.len());
    }
}

pub(crate) fn restore(stored: &[u8]) -> Vec<u8> {
    match stored {
        [ONE_BLOCK, content @ ..] => {
            [&MAGIC[..], &[PLAIN_DESCRIPTOR, WINDOW], &block_header(content), content].concat()
        }
        _ => [&MAGIC, stored].concat(),
    }
}

fn block_header(content: &[u8]) -> [u8; 3] {
    let [low, middle, high, _] = ((content.len() as u32) << 3 | LAST_COMPRESSED_BLOCK).to_le_bytes();
    [low, middle, high]
}
