//! Hash slots of Redis Cluster.

use std::sync::LazyLock;

pub const SLOT_COUNT: u16 = 16384;

/// The table for CRC16 with polynomial 0x1021 and initial value 0, not reflected (XMODEM).
/// It has one entry per byte value.
const CRC16_TABLE: [u16; 256] = {
    let mut table = [0u16; 256];
    let mut index = 0;
    while index < 256 {
        let mut crc = (index as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 != 0 { (crc << 1) ^ 0x1021 } else { crc << 1 };
            bit += 1;
        }
        table[index] = crc;
        index += 1;
    }
    table
};

/// The number of bytes that one step handles.
const STEP_BYTES: usize = 8;

/// The effect of a byte on the checksum, by its distance from the end of a step.
const STEP_TABLES: [[u16; 256]; STEP_BYTES] = {
    let mut tables = [CRC16_TABLE; STEP_BYTES];
    let mut distance = 1;
    while distance < STEP_BYTES {
        let mut index = 0;
        while index < 256 {
            let crc = tables[distance - 1][index];
            tables[distance][index] = (crc << 8) ^ CRC16_TABLE[(crc >> 8) as usize];
            index += 1;
        }
        distance += 1;
    }
    tables
};

/// The CRC16 that Redis Cluster uses (XMODEM). Keys are short, and for them a library costs more than this.
pub fn crc16(bytes: &[u8]) -> u16 {
    let (steps, rest) = bytes.as_chunks::<STEP_BYTES>();
    let crc = steps.iter().fold(0u16, |crc, step| {
        let [high, low] = crc.to_be_bytes();
        let [first, second, others @ ..] = *step;
        let [.., before_last, last] = &STEP_TABLES;
        let begin = last[usize::from(first ^ high)] ^ before_last[usize::from(second ^ low)];
        let tables = STEP_TABLES.iter().rev().skip(2);
        others.iter().zip(tables).fold(begin, |crc, (&byte, table)| crc ^ table[usize::from(byte)])
    });
    rest.iter().fold(crc, |crc, &byte| (crc << 8) ^ CRC16_TABLE[usize::from((crc >> 8) as u8 ^ byte)])
}

/// The part of a key that decides its slot. This is the text between the first `{` and the next `}`, or the
/// whole key if that text is missing or empty.
pub fn hash_tag(key: &[u8]) -> &[u8] {
    if !may_have_brace(key) {
        return key;
    }
    let Some(open) = position_of(b'{', key) else { return key };
    match position_of(b'}', &key[open + 1..]) {
        None | Some(0) => key,
        Some(length) => &key[open + 1..open + 1 + length],
    }
}

/// For less than a word, a loop is faster than the call of a vectorised search.
#[inline]
fn position_of(wanted: u8, bytes: &[u8]) -> Option<usize> {
    if bytes.len() < size_of::<u64>() {
        return bytes.iter().position(|&byte| byte == wanted);
    }
    memchr::memchr(wanted, bytes)
}

/// False if a key has no `{`. For short keys, this is faster than the search for its position.
#[inline]
fn may_have_brace(key: &[u8]) -> bool {
    if key.len() <= 16
        && let Some(begin) = key.first_chunk()
        && let Some(end) = key.last_chunk()
    {
        return has_brace(u64::from_le_bytes(*begin)) || has_brace(u64::from_le_bytes(*end));
    }
    true
}

/// Whether one of the eight bytes is `{`. The subtraction sets the upper bit of a byte that becomes zero, and
/// other carries only follow after such a byte.
const fn has_brace(bytes: u64) -> bool {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let zero_if_brace = bytes ^ (ONES * b'{' as u64);
    zero_if_brace.wrapping_sub(ONES) & !zero_if_brace & (ONES << 7) != 0
}

pub fn key_slot(key: &[u8]) -> u16 {
    crc16(hash_tag(key)) % SLOT_COUNT
}

/// Three letters or digits that hash to a slot, which is below [`SLOT_COUNT`].
pub fn hash_tag_of_slot(slot: u16) -> [u8; 3] {
    static TAGS: LazyLock<Vec<[u8; 3]>> = LazyLock::new(|| {
        let letters = || (b'0'..=b'z').filter(u8::is_ascii_alphanumeric).rev();
        let mut tags = vec![[0; 3]; usize::from(SLOT_COUNT)];
        for first in letters() {
            for tag in letters().flat_map(|second| letters().map(move |third| [first, second, third])) {
                tags[usize::from(key_slot(&tag))] = tag;
            }
        }
        tags
    });
    TAGS[usize::from(slot)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_a_tag() {
        for slot in 0..SLOT_COUNT {
            let tag = hash_tag_of_slot(slot);
            assert!(key_slot(&tag) == slot && tag.iter().all(u8::is_ascii_alphanumeric), "{slot}");
        }
    }

    #[test]
    fn slots_as_redis_computes_them() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
        assert_eq!(crc16(b"123456789012345678901234567890"), 0x703c);
        for (key, slot) in [("hello", 866), ("k1", 12706), ("k2", 449), ("k3", 4576), ("foo", 12182), ("", 0)]
        {
            assert_eq!(key_slot(key.as_bytes()), slot, "{key}");
        }
    }

    #[test]
    fn hash_tags() {
        for (key, tag) in [
            ("{user1000}.following", "user1000"),
            ("foo{}{bar}", "foo{}{bar}"),
            ("foo{{bar}}zap", "{bar"),
            ("foo{bar}{zap}", "bar"),
            ("foo{bar", "foo{bar"),
            ("a}b{c}", "c"),
            ("{a}:1234", "a"),
            ("1234567{", "1234567{"),
            ("12345678901{234}", "234"),
            ("1234567890123{4}", "4"),
            ("{\u{1}z|}\u{7f}\u{fb}\u{0}", "\u{1}z|"),
        ] {
            assert_eq!(hash_tag(key.as_bytes()), tag.as_bytes());
        }
    }
}
