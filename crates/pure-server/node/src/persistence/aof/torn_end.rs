//! Tells the traces of a power cut from other damage.
//! Sectors that have not reached the disk are zeros, while later sectors may be intact.

use crate::host::AppendOnlyFiles;
use shoal_formats::aof::{Flaw, MalformedCommand, SECTOR_BYTES, is_start_synced};

/// The maximum amount of unsynced data that a power cut can damage.
/// Damage further from the end of the file has another cause.
const TORN_END_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// The maximum number of bytes of an unreadable command that are searched for lost sectors.
const LOST_SECTORS_SOUGHT_BYTES: u64 = 1024 * 1024;

/// Whether a power cut explains the damage in the last file, which has `size` bytes.
pub(super) fn is_torn(
    files: &mut dyn AppendOnlyFiles,
    name: &str,
    size: u64,
    error: &MalformedCommand,
) -> Result<bool, String> {
    let length = size.saturating_sub(error.offset);
    if length > TORN_END_MAX_BYTES {
        return Ok(false);
    }
    let mut bytes = vec![0; length as usize];
    let mut count = 0;
    while count < bytes.len() {
        match files.read_piece(name, error.offset + count as u64, &mut bytes[count..])? {
            0 => bytes.truncate(count),
            more => count += more,
        }
    }
    // The range ends at a sector boundary, because zeros can continue after the position of the error.
    let end = error.position.min(error.offset + LOST_SECTORS_SOUGHT_BYTES).next_multiple_of(SECTOR_BYTES);
    let near = &bytes[..count.min((end + SECTOR_BYTES - error.offset) as usize)];
    let has_gap = match error.flaw {
        Flaw::Changed => false,
        Flaw::Zeroed => true,
        Flaw::NotACommand => {
            let has_zero_in_line = near.iter().take_while(|byte| **byte != b'\n').any(|byte| *byte == 0);
            (near.starts_with(b"*") || has_zero_in_line) && has_lost_sector(near, error.offset, size)
        }
    };
    Ok(has_gap && !is_start_synced(&bytes))
}

/// Whether `bytes` contain zeros up to the end of a sector or of the file.
/// `offset` is the position of `bytes` in the file, and `size` is the size of the file.
fn has_lost_sector(bytes: &[u8], offset: u64, size: u64) -> bool {
    let ends = |end: usize| {
        let end = offset + end as u64;
        end.is_multiple_of(SECTOR_BYTES) || end == size
    };
    // Arguments can contain zeros. A few zeros at the end of a sector do not prove that a sector is lost.
    const ZEROS_MIN: usize = 8;
    let mut zeros = 0;
    bytes.iter().enumerate().any(|(index, byte)| {
        zeros = if *byte == 0 { zeros + 1 } else { 0 };
        let is_over = bytes.get(index + 1).is_none_or(|next| *next != 0);
        zeros > 0 && is_over && ends(index + 1) && (zeros >= ZEROS_MIN || zeros == index + 1)
    })
}
