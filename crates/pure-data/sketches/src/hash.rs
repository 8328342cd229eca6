//! Two forms of MurmurHash2, by Austin Appleby (public domain). Both read the bytes as little-endian.

/// MurmurHash64A.
#[inline(always)]
pub(crate) fn murmur64(bytes: &[u8], seed: u64) -> u64 {
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    let fold = |number: u64| number ^ (number >> 47);
    let (words, tail) = bytes.as_chunks();
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    for word in words {
        let mixed = fold(u64::from_le_bytes(*word).wrapping_mul(FACTOR)).wrapping_mul(FACTOR);
        hash = (hash ^ mixed).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        hash = (hash ^ short_number(tail)).wrapping_mul(FACTOR);
    }
    fold(fold(hash).wrapping_mul(FACTOR))
}

/// MurmurHash2 with 32 bits.
#[inline]
pub(crate) fn murmur32(bytes: &[u8], seed: u32) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, tail) = bytes.as_chunks();
    let mut hash = seed ^ bytes.len() as u32;
    for word in words {
        let mixed = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (mixed ^ (mixed >> 24)).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        hash = (hash ^ short_number(tail) as u32).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

/// The cell of an item in a row of a table that is stored row by row.
#[inline]
pub(crate) fn cell(item: &[u8], row: u32, width: u32) -> usize {
    row as usize * width as usize + (murmur32(item, row) % width) as usize
}

/// Reads 1 to 7 bytes as a little-endian number. The reads overlap, which needs no loop.
#[inline(always)]
fn short_number(bytes: &[u8]) -> u64 {
    if let (Some(low), Some(high)) = (bytes.first_chunk(), bytes.last_chunk()) {
        let high = u64::from(u32::from_le_bytes(*high)) << (8 * (bytes.len() - 4));
        return u64::from(u32::from_le_bytes(*low)) | high;
    }
    let shifted = |index: usize| u64::from(bytes[index]) << (8 * index);
    shifted(0) | shifted(bytes.len() / 2) | shifted(bytes.len() - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The check of SMHasher: a hash of the hashes of 256 keys with different lengths and seeds.
    fn verification(hash: impl Fn(&[u8], u32) -> Vec<u8>) -> u32 {
        let key: Vec<u8> = (0..=255).collect();
        let all: Vec<u8> = (0..256).flat_map(|length| hash(&key[..length], 256 - length as u32)).collect();
        u32::from_le_bytes(*hash(&all, 0).first_chunk().unwrap())
    }

    #[test]
    fn both_functions_have_the_verification_values_of_smhasher() {
        assert_eq!(verification(|key, seed| murmur32(key, seed).to_le_bytes().into()), 0x2786_4c1e);
        assert_eq!(verification(|key, seed| murmur64(key, seed.into()).to_le_bytes().into()), 0x1f0d_3804);
    }
}
