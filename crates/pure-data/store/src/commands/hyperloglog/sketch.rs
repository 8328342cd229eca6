//! The binary format of a HyperLogLog, which is the same as in Redis.
//!
//! ```text
//! ┌ "HYLL" 4 ┬ encoding 1 ┬ unused 3 ┬ count 8 ┬ registers … ┐
//! ```
//!
//! - There are 16384 registers. The lower 14 bits of an element's hash select one.
//!   Each register keeps the length plus one of the longest run of zeros in the other bits.
//! - The count is the last estimate, little endian. The highest bit of its last byte marks it as outdated.
//! - Encoding 0 is dense, see `dense`. Encoding 1 is sparse, see `sparse`.
//!
//! The hash is MurmurHash2 in its 64-bit form (Austin Appleby, public domain) with the seed that Redis uses.

use super::layout::{Corrupted, HEADER_BYTES, INDEX_BITS, REGISTERS, RUN_BITS, Registers};
use super::{dense, estimate, sparse};
use crate::vector;
use sparse::{Change, Cursor};

/// The length of a dense sketch.
pub const DENSE_BYTES: usize = HEADER_BYTES + dense::REGISTER_BYTES;

const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const COUNT_AT: usize = 8;
const OUTDATED: u8 = 0x80;
const SEED: u64 = 0xadc8_3b19;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Six bits for each register.
    Dense,
    /// Runs of equal registers.
    Sparse,
}

/// The part of a sparse sketch that must be valid for an addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    Whole,
    UpToRegister,
}

/// The encoding according to the header. `None` if the bytes are not a sketch.
pub fn encoding(bytes: &[u8]) -> Option<Encoding> {
    if bytes.len() < HEADER_BYTES || !bytes.starts_with(MAGIC) {
        return None;
    }
    match bytes[ENCODING_AT] {
        0 if bytes.len() == DENSE_BYTES => Some(Encoding::Dense),
        1 => Some(Encoding::Sparse),
        _ => None,
    }
}

/// A sketch without elements.
pub fn empty() -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES];
    bytes[..MAGIC.len()].copy_from_slice(MAGIC);
    bytes[ENCODING_AT] = 1;
    sparse::push_zeros(&mut bytes, REGISTERS);
    bytes
}

/// The count, if it is up to date.
pub fn known_count(bytes: &[u8]) -> Option<u64> {
    let count = bytes.get(COUNT_AT..)?.first_chunk()?;
    (count[7] & OUTDATED == 0).then(|| u64::from_le_bytes(*count))
}

pub fn record_count(bytes: &mut [u8], count: u64) {
    bytes[COUNT_AT..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
}

/// Marks the count as outdated.
pub fn forget_count(bytes: &mut [u8]) {
    bytes[HEADER_BYTES - 1] |= OUTDATED;
}

/// Estimates the number of different elements.
///
/// # Errors
/// The bytes are not a valid sketch.
pub fn count(bytes: &[u8]) -> Result<u64, Corrupted> {
    let histogram = match encoding(bytes).ok_or(Corrupted)? {
        Encoding::Dense => vector::histogram(&dense::unpack(&bytes[HEADER_BYTES..])),
        Encoding::Sparse => {
            let mut histogram = [0; _];
            sparse::runs(bytes, |_, run, value| histogram[usize::from(value)] += run as u32)?;
            histogram
        }
    };
    Ok(estimate::count(&histogram))
}

/// Increases each of `registers` to its value in the sketch.
///
/// # Errors
/// The bytes are not a valid sketch.
pub fn raise(bytes: &[u8], registers: &mut Registers) -> Result<(), Corrupted> {
    match encoding(bytes).ok_or(Corrupted)? {
        Encoding::Dense => {
            vector::raise_registers(registers, &bytes[HEADER_BYTES..]);
            Ok(())
        }
        Encoding::Sparse => sparse::runs(bytes, |first, run, value| {
            if value > 0 {
                for register in &mut registers[first..first + run] {
                    *register = value.max(*register);
                }
            }
        }),
    }
}

/// Converts a sketch to the dense encoding. The rest of the header stays.
///
/// # Errors
/// The bytes are not a valid sketch. They stay unchanged.
pub fn make_dense(bytes: &mut Vec<u8>) -> Result<(), Corrupted> {
    if encoding(bytes).ok_or(Corrupted)? == Encoding::Dense {
        return Ok(());
    }
    let mut registers = [0; _];
    let mut result = vec![0; DENSE_BYTES];
    raise(bytes, &mut registers)?;
    vector::pack_registers(&registers, &mut result[HEADER_BYTES..]);
    result[..HEADER_BYTES].copy_from_slice(&bytes[..HEADER_BYTES]);
    result[ENCODING_AT] = 0;
    *bytes = result;
    Ok(())
}

/// Replaces all registers of a sketch of [`DENSE_BYTES`], and marks its count as outdated.
pub fn write_dense(bytes: &mut [u8], registers: &Registers) {
    bytes[ENCODING_AT] = 0;
    forget_count(bytes);
    vector::pack_registers(registers, &mut bytes[HEADER_BYTES..]);
}

/// Adds an element. A sparse sketch that exceeds `max_bytes` becomes dense.
/// True if the value of a register has increased.
///
/// # Errors
/// The bytes are not a valid sketch. They stay unchanged.
pub fn add(bytes: &mut Vec<u8>, element: &[u8], max_bytes: usize, check: Check) -> Result<bool, Corrupted> {
    if bytes[ENCODING_AT] == 0 {
        return Ok(add_to_dense(bytes, element));
    }
    let (index, value) = place(element);
    let mut cursor = match sparse::locate(bytes, index) {
        Err(Corrupted) if check == Check::UpToRegister => Cursor::default(),
        located => located?,
    };
    set(bytes, index, value, max_bytes, &mut cursor)
}

/// Adds an element to a dense sketch. True if a register was increased.
pub fn add_to_dense(bytes: &mut [u8], element: &[u8]) -> bool {
    let (index, value) = place(element);
    dense::raise(&mut bytes[HEADER_BYTES..], index, value)
}

/// Increases the registers of a sketch to these values.
///
/// # Errors
/// The bytes are not a valid sketch.
pub fn set_registers(
    bytes: &mut Vec<u8>,
    registers: &mut Registers,
    max_bytes: usize,
) -> Result<(), Corrupted> {
    let mut cursor = Cursor::default();
    let mut index = 0;
    while encoding(bytes).ok_or(Corrupted)? == Encoding::Sparse {
        index += vector::run_length(&registers[index..], 0);
        let Some(&value) = registers.get(index) else { return Ok(()) };
        set(bytes, index, value, max_bytes, &mut cursor)?;
        index += 1;
    }
    raise(bytes, registers)?;
    vector::pack_registers(registers, &mut bytes[HEADER_BYTES..]);
    Ok(())
}

/// Increases one register of a sparse sketch, which may become dense. True if the register has changed.
fn set(
    bytes: &mut Vec<u8>,
    index: usize,
    value: u8,
    max_bytes: usize,
    cursor: &mut Cursor,
) -> Result<bool, Corrupted> {
    match sparse::raise(bytes, index, value, max_bytes, cursor)? {
        Change::None => Ok(false),
        Change::Raised => Ok(true),
        Change::DoesNotFit => {
            make_dense(bytes)?;
            Ok(dense::raise(&mut bytes[HEADER_BYTES..], index, value))
        }
    }
}

/// The register for an element, and the value that the register needs.
fn place(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element, SEED);
    let run = hash >> INDEX_BITS | 1 << RUN_BITS;
    (hash as usize & (REGISTERS - 1), run.trailing_zeros() as u8 + 1)
}

/// MurmurHash64A with little-endian input on all machines.
fn murmur(bytes: &[u8], seed: u64) -> u64 {
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    const SHIFT: u32 = 47;
    let (words, tail) = bytes.as_chunks::<8>();
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    for word in words {
        let mut word = u64::from_le_bytes(*word).wrapping_mul(FACTOR);
        word ^= word >> SHIFT;
        hash = (hash ^ word.wrapping_mul(FACTOR)).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash ^= hash >> SHIFT;
    hash = hash.wrapping_mul(FACTOR);
    hash ^ hash >> SHIFT
}
