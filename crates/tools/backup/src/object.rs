//! The envelope of catalogs and batches.
//!
//! ```text
//!  SHOALBAK │ version │ CRC-64 of the rest │ zstd( number │ length of the head │ head as JSON │ data )
//!  8 bytes    1         8                          8        4                    little endian
//! ```

use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_formats::crc64::crc64;
use shoal_source::{ErrorKind, Outcome, fail};
use std::io::{self, Read as _, Write as _};

const MAGIC: &[u8; 8] = b"SHOALBAK";
/// Version 2 has added labels, skipped batches and merged ones.
/// A reader of version 1 would restore wrong data without them.
const VERSION: u8 = 2;
/// The maximum size of an object, before and after its compression.
pub(crate) const MAX_BYTES: u64 = 256 * 1024 * 1024;
/// The fastest usual level of zstd.
const LEVEL: i32 = 1;

/// `number` is that of the object's name.
pub(crate) fn encode(number: u64, head: &impl Serialize, data: &[&[u8]]) -> Outcome<Vec<u8>> {
    let write = || -> io::Result<Vec<u8>> {
        let head = serde_json::to_vec(head)?;
        let mut encoder = zstd::Encoder::new(Vec::new(), LEVEL)?;
        encoder.write_all(&number.to_le_bytes())?;
        encoder.write_all(&(head.len() as u32).to_le_bytes())?;
        [head.as_slice()].iter().chain(data).try_for_each(|bytes| encoder.write_all(bytes))?;
        encoder.finish()
    };
    Ok(seal(&write().map_err(|error| ErrorKind::Local.error(format!("Cannot compress: {error}")))?))
}

pub(crate) fn seal(compressed: &[u8]) -> Vec<u8> {
    [MAGIC.as_slice(), &[VERSION], &crc64(compressed).to_le_bytes(), compressed].concat()
}

/// Returns the head and the data. The error continues a sentence that begins with the object's name.
pub(crate) fn decode<T: DeserializeOwned>(number: u64, bytes: &[u8]) -> Outcome<(T, Vec<u8>)> {
    let damaged = |reason: &str| ErrorKind::Damaged.error(format!("is damaged: {reason}"));
    let rest =
        bytes.strip_prefix(MAGIC).ok_or_else(|| damaged("it does not begin like a part of a backup"))?;
    let (&[version, ref checksum @ ..], compressed) =
        rest.split_first_chunk::<9>().ok_or_else(|| damaged("it is too short"))?;
    if crc64(compressed) != u64::from_le_bytes(*checksum) {
        return Err(damaged("its checksum is wrong"));
    }
    if !(1..=VERSION).contains(&version) {
        // This must not count as damage. A writer would replace a damaged catalog, and then delete the
        // objects that only this catalog names.
        fail!(Refused: "has the format {version}, which needs a newer Shoal");
    }
    let mut plain = Vec::new();
    zstd::Decoder::with_buffer(compressed)
        .and_then(|decoder| decoder.take(MAX_BYTES).read_to_end(&mut plain))
        .map_err(|error| damaged(&error.to_string()))?;
    let (own_number, head) = split(&plain).ok_or_else(|| damaged("its head is too short"))?;
    if own_number != number {
        return Err(damaged(&format!("it has the content of number {own_number}")));
    }
    let parsed = serde_json::from_slice(head);
    let head_bytes = head.len();
    plain.drain(..12 + head_bytes);
    Ok((parsed.map_err(|error| damaged(&error.to_string()))?, plain))
}

/// The number and the head.
fn split(plain: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = plain.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    Some((u64::from_le_bytes(*number), rest.get(..u32::from_le_bytes(*length) as usize)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_noticed() {
        let bytes = encode(7, &"head", &[b"da", b"ta"]).unwrap();
        assert_eq!(decode(7, &bytes), Ok(("head".to_owned(), b"data".to_vec())));
        assert!(decode::<String>(8, &bytes).unwrap_err().to_string().contains("content of number 7"));
        for index in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[index] ^= 4;
            assert!(decode::<String>(7, &changed).is_err() && decode::<String>(7, &bytes[..index]).is_err());
        }
    }
}
