//! Numbers with seven bits in each byte, the lowest first.

/// All bytes of a number except the last have this bit.
pub const MORE: u8 = 0x80;

pub fn push(bytes: &mut Vec<u8>, number: impl Into<u128>) {
    let mut number = number.into();
    while number >= u128::from(MORE) {
        bytes.push(number as u8 | MORE);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Takes a number from the front.
#[inline(always)]
pub fn take(bytes: &mut &[u8]) -> Option<u64> {
    match **bytes {
        // The processor could not predict a branch between one byte and two.
        [low, high, ..] if low & high < MORE => {
            let is_long = low >> 7;
            *bytes = &bytes[1 + usize::from(is_long)..];
            Some(u64::from(low & !MORE) | u64::from(high & is_long.wrapping_neg()) << 7)
        }
        _ => take_wide(bytes).map(|number| number as u64),
    }
}

#[inline(always)]
pub fn take_wide(bytes: &mut &[u8]) -> Option<u128> {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = *bytes.split_off_first()?;
        number |= u128::from(byte & !MORE).checked_shl(shift)?;
        if byte < MORE {
            return Some(number);
        }
        shift += 7;
    }
}

/// Appends a text behind its length.
pub fn push_text(bytes: &mut Vec<u8>, text: &[u8]) {
    push(bytes, text.len() as u64);
    bytes.extend_from_slice(text);
}

#[inline(always)]
pub fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take(bytes)? as usize;
    bytes.split_off(..length)
}

pub fn all(mut bytes: &[u8]) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || take(&mut bytes))
}

/// The count of the numbers that end in these bytes.
pub fn count(bytes: &[u8]) -> u32 {
    // Sums of one byte let the compiler add many bytes at once.
    const CHUNK_BYTES: usize = 128;
    let count = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(*byte < MORE)).sum::<u8>();
    bytes.chunks(CHUNK_BYTES).map(|chunk| u32::from(count(chunk))).fold(0, u32::saturating_add)
}
