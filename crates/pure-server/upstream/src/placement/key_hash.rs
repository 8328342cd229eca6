//! The hash functions of twemproxy.
//!
//! Its functions read a key as signed characters, so some of them extend the sign of bytes from 0x80 on.

use md5::{Digest, Md5};

/// A value of the option `hash`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyHash {
    OneAtATime,
    Md5,
    Crc16,
    Crc32,
    Crc32a,
    Fnv1Wide,
    #[default]
    Fnv1aWide,
    Fnv1,
    Fnv1a,
    Hsieh,
    Murmur,
    Jenkins,
}

/// All functions with their names in configuration files.
const NAMES: [(&str, KeyHash); 12] = [
    ("one_at_a_time", KeyHash::OneAtATime),
    ("md5", KeyHash::Md5),
    ("crc16", KeyHash::Crc16),
    ("crc32", KeyHash::Crc32),
    ("crc32a", KeyHash::Crc32a),
    ("fnv1_64", KeyHash::Fnv1Wide),
    ("fnv1a_64", KeyHash::Fnv1aWide),
    ("fnv1_32", KeyHash::Fnv1),
    ("fnv1a_32", KeyHash::Fnv1a),
    ("hsieh", KeyHash::Hsieh),
    ("murmur", KeyHash::Murmur),
    ("jenkins", KeyHash::Jenkins),
];

/// The parameters of one width of FNV. Only the lower 32 bits matter for the result.
#[derive(Clone, Copy)]
struct Fnv {
    start: u32,
    prime: u32,
}

const FNV_64: Fnv = Fnv { start: 0x8422_2325, prime: 0x1b3 };
const FNV_32: Fnv = Fnv { start: 0x811c_9dc5, prime: 0x0100_0193 };

impl KeyHash {
    pub fn from_name(name: &str) -> Option<Self> {
        NAMES.iter().find(|(known, _)| *known == name).map(|(_, hash)| *hash)
    }

    /// All names that [`Self::from_name`] knows.
    pub fn names() -> impl Iterator<Item = &'static str> {
        NAMES.iter().map(|(name, _)| *name)
    }

    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(_, hash)| *hash == self).map_or("", |(name, _)| name)
    }

    /// The hash of a key or of the text in its hash tag. An empty one is not hashed.
    pub fn hash(self, key: &[u8]) -> u32 {
        if key.is_empty() {
            return 0;
        }
        match self {
            Self::OneAtATime => one_at_a_time(key),
            Self::Md5 => first_word(&Md5::digest(key)),
            Self::Crc16 => crc16(key),
            Self::Crc32 => crc32(key) >> 16 & 0x7fff,
            Self::Crc32a => crc32(key),
            Self::Fnv1Wide => fnv1(key, FNV_64),
            Self::Fnv1aWide => fnv1a(key, FNV_64),
            Self::Fnv1 => fnv1(key, FNV_32),
            Self::Fnv1a => fnv1a(key, FNV_32),
            Self::Hsieh => hsieh(key),
            Self::Murmur => murmur(key),
            Self::Jenkins => jenkins(key),
        }
    }
}

/// A byte as a signed character.
fn signed(byte: u8) -> u32 {
    i32::from(byte.cast_signed()).cast_unsigned()
}

fn first_word(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |word| u32::from_le_bytes(*word))
}

/// The function of Bob Jenkins with this name.
fn one_at_a_time(key: &[u8]) -> u32 {
    let mut hash = 0u32;
    for &byte in key {
        hash = hash.wrapping_add(signed(byte));
        hash = hash.wrapping_add(hash << 10);
        hash ^= hash >> 6;
    }
    hash = hash.wrapping_add(hash << 3);
    hash ^= hash >> 11;
    hash.wrapping_add(hash << 15)
}

/// Like the CRC16 of clusters, but the register keeps 32 bits.
fn crc16(key: &[u8]) -> u32 {
    key.iter().fold(0, |crc: u32, &byte| {
        let [.., high, _] = crc.to_be_bytes();
        crc << 8 ^ u32::from(shoal_protocol::slot::crc16(&[high ^ byte]))
    })
}

fn crc32(key: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, key) as u32
}

fn fnv1(key: &[u8], fnv: Fnv) -> u32 {
    key.iter().fold(fnv.start, |hash, &byte| hash.wrapping_mul(fnv.prime) ^ signed(byte))
}

fn fnv1a(key: &[u8], fnv: Fnv) -> u32 {
    key.iter().fold(fnv.start, |hash, &byte| (hash ^ signed(byte)).wrapping_mul(fnv.prime))
}

/// `SuperFastHash` of Paul Hsieh, with 0 instead of the length as the start.
fn hsieh(key: &[u8]) -> u32 {
    let half = |bytes: &[u8]| u32::from(u16::from_le_bytes([bytes[0], bytes[1]]));
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = 0u32;
    for word in words {
        hash = hash.wrapping_add(half(word));
        hash = hash << 16 ^ half(&word[2..]) << 11 ^ hash;
        hash = hash.wrapping_add(hash >> 11);
    }
    match *rest {
        [_, _, last] => {
            hash = hash.wrapping_add(half(rest));
            hash ^= hash << 16;
            hash ^= signed(last) << 18;
            hash = hash.wrapping_add(hash >> 11);
        }
        [_, _] => {
            hash = hash.wrapping_add(half(rest));
            hash ^= hash << 11;
            hash = hash.wrapping_add(hash >> 17);
        }
        [last] => {
            hash = hash.wrapping_add(u32::from(last));
            hash ^= hash << 10;
            hash = hash.wrapping_add(hash >> 1);
        }
        _ => {}
    }
    for (left, right) in [(3, 5), (4, 17), (25, 6)] {
        hash ^= hash << left;
        hash = hash.wrapping_add(hash >> right);
    }
    hash
}

/// `MurmurHash2` of Austin Appleby. The seed depends on the length.
fn murmur(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let length = key.len() as u32;
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = 0xdead_beef_u32.wrapping_mul(length) ^ length;
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        word ^= word >> 24;
        hash = hash.wrapping_mul(FACTOR) ^ word.wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        hash = (hash ^ little_endian(rest)).wrapping_mul(FACTOR);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

/// At most four bytes as a number.
fn little_endian(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(0, |word, &byte| word << 8 | u32::from(byte))
}

/// `hashlittle` of Bob Jenkins' lookup3, with the start value 13.
fn jenkins(key: &[u8]) -> u32 {
    const MIXED: [u32; 6] = [4, 6, 8, 16, 19, 4];
    const FINAL: [u32; 7] = [14, 11, 25, 16, 4, 14, 24];
    let start = 0xdead_beef_u32.wrapping_add(key.len() as u32).wrapping_add(13);
    let mut state = [start; 3];
    let add = |state: &mut [u32; 3], bytes: &[u8]| {
        for (word, bytes) in state.iter_mut().zip(bytes.chunks(4)) {
            *word = word.wrapping_add(little_endian(bytes));
        }
    };
    let mut rest = key;
    while rest.len() > 12 {
        let (block, after) = rest.split_at(12);
        add(&mut state, block);
        for (step, distance) in MIXED.into_iter().enumerate() {
            let first = step % 3;
            let second = (step + 1) % 3;
            let third = (step + 2) % 3;
            state[first] = state[first].wrapping_sub(state[third]) ^ state[third].rotate_left(distance);
            state[third] = state[third].wrapping_add(state[second]);
        }
        rest = after;
    }
    add(&mut state, rest);
    for (step, distance) in FINAL.into_iter().enumerate() {
        let changed = (step + 2) % 3;
        let other = (step + 1) % 3;
        state[changed] = (state[changed] ^ state[other]).wrapping_sub(state[other].rotate_left(distance));
    }
    state[2]
}
