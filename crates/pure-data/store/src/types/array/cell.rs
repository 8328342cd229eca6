//! An element of an array in one word. Most numbers and short strings need no other memory.
//!
//! ```text
//! lowest two bits   the rest of the word
//! 00                the address of a block with the bytes, or 0 for a gap
//! 01                an integer of 62 bits
//! 10                a decimal fraction: sign, then digits × 23 + the number of digits after the point − 1
//! 11                the length in the first byte, and at most seven bytes after it
//! ```
//!
//! Each form returns exactly the bytes from which it was made.
//! The `unsafe` code relies on one rule: a cell with an address owns the [`ElementBlock`] there.

#![allow(unsafe_code, reason = "a number, a short string or a pointer in one word")]

use crate::mover::Mover;
use crate::table::Item;
use crate::types::block::ElementBlock;
use shoal_protocol::number::parse_i64;
use std::fmt;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;

const TAG_BITS: u32 = 2;
const TAG_MASK: u64 = (1 << TAG_BITS) - 1;
const BLOCK: u64 = 0;
const INTEGER: u64 = 1;
const FRACTION: u64 = 2;
const SHORT: u64 = 3;

const SHORT_MAX_BYTES: usize = 7;
/// The digits of a fraction are below this number.
/// So the shortest text of each double fits, unless it has an exponent.
const DIGITS_END: u64 = 10_u64.pow(17);
const DECIMALS_MAX: u64 = 23;
const _: () = assert!(DIGITS_END * DECIMALS_MAX < 1 << (u64::BITS - TAG_BITS - 1));
/// A sign, a zero, the point and the decimals.
const FRACTION_MAX_BYTES: usize = 3 + DECIMALS_MAX as usize;

/// An element, or a gap.
#[derive(Default)]
#[repr(align(8))]
pub struct Cell([u8; 8]);

/// The content of a cell.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    Integer(i64),
    Fraction(Fraction),
    Bytes(&'a [u8]),
}

/// A number with a point, such as `-0.250`.
#[derive(Clone, Copy, Debug)]
pub struct Fraction {
    pub is_negative: bool,
    /// All digits as one number.
    pub digits: u64,
    /// The number of digits after the point, at least 1.
    pub decimals: usize,
}

impl Fraction {
    /// Returns `None` unless the fraction fits a cell and prints as `text` again.
    #[inline]
    fn parse(text: &[u8]) -> Option<Self> {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        if text.len() > FRACTION_MAX_BYTES || matches!(unsigned, [b'0', b'0'..=b'9', ..]) {
            return None;
        }
        let mut digits = 0;
        let mut decimals = 0;
        for (at, byte) in unsigned.iter().enumerate() {
            match byte {
                b'0'..=b'9' if digits < DIGITS_END / 10 => digits = digits * 10 + u64::from(byte - b'0'),
                b'.' if at > 0 && decimals == 0 && at + 1 < unsigned.len() => {
                    decimals = unsigned.len() - 1 - at;
                }
                _ => return None,
            }
        }
        let is_negative = unsigned.len() < text.len();
        (1..=DECIMALS_MAX as usize).contains(&decimals).then_some(Self { is_negative, digits, decimals })
    }

    fn print(self, buffer: &mut [u8; FRACTION_MAX_BYTES]) -> &[u8] {
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(self.digits).as_bytes();
        let (whole, decimals) = digits.split_at(digits.len().saturating_sub(self.decimals));
        let point = FRACTION_MAX_BYTES - 1 - self.decimals;
        *buffer = [b'0'; FRACTION_MAX_BYTES];
        buffer[FRACTION_MAX_BYTES - decimals.len()..].copy_from_slice(decimals);
        buffer[point] = b'.';
        buffer[point - whole.len()..point].copy_from_slice(whole);
        let sign = point - whole.len().max(1) - 1;
        buffer[sign] = b'-';
        &buffer[sign + usize::from(!self.is_negative)..]
    }
}

impl Cell {
    #[inline]
    pub fn new(text: &[u8]) -> Self {
        if let Some(cell) = parse_i64(text).and_then(Self::of_small_integer) {
            return cell;
        }
        if let Some(Fraction { is_negative, digits, decimals }) = Fraction::parse(text) {
            let size = digits * DECIMALS_MAX + decimals as u64 - 1;
            return Self::of_word((size << 1 | u64::from(is_negative)) << TAG_BITS | FRACTION);
        }
        if text.len() > SHORT_MAX_BYTES {
            return Self::of_block(text);
        }
        let bytes = text.iter().rev().fold(0, |bytes, byte| bytes << 8 | u64::from(*byte));
        Self::of_word(bytes << 8 | (text.len() as u64) << TAG_BITS | SHORT)
    }

    pub fn of_integer(integer: i64) -> Self {
        Self::of_small_integer(integer).unwrap_or_else(|| Self::of_block(integer.to_string().as_bytes()))
    }

    fn of_small_integer(integer: i64) -> Option<Self> {
        integer.checked_mul(1 << TAG_BITS).map(|shifted| Self::of_word(shifted.cast_unsigned() | INTEGER))
    }

    fn of_block(text: &[u8]) -> Self {
        // Blocks are aligned to eight bytes, so the tag is zero.
        Self::of_word(ElementBlock::new(text).into_pointer().as_ptr().expose_provenance() as u64)
    }

    fn of_word(word: u64) -> Self {
        Self(word.to_le_bytes())
    }

    #[inline]
    fn word(&self) -> u64 {
        u64::from_le_bytes(self.0)
    }

    #[inline]
    pub fn is_gap(&self) -> bool {
        self.word() == 0
    }

    /// The block, which still belongs to the cell.
    #[inline]
    fn block(&self) -> Option<ManuallyDrop<ElementBlock>> {
        let address = if self.word() & TAG_MASK == BLOCK { self.word() as usize } else { 0 };
        let pointer = NonNull::new(std::ptr::with_exposed_provenance_mut(address))?;
        // SAFETY: the address is from `into_pointer`. Only `drop` frees the block.
        Some(ManuallyDrop::new(unsafe { ElementBlock::from_pointer(pointer) }))
    }

    /// The content. That of a gap is the empty string.
    #[inline]
    pub fn content(&self) -> Content<'_> {
        let rest = self.word() >> TAG_BITS;
        match self.word() & TAG_MASK {
            INTEGER => Content::Integer(self.word().cast_signed() >> TAG_BITS),
            FRACTION => Content::Fraction(Fraction {
                is_negative: rest & 1 == 1,
                digits: (rest >> 1) / DECIMALS_MAX,
                decimals: ((rest >> 1) % DECIMALS_MAX) as usize + 1,
            }),
            SHORT => Content::Bytes(&self.0[1..][..rest as usize & SHORT_MAX_BYTES]),
            // SAFETY: the block lives and stays the same while its cell is borrowed.
            _ => {
                Content::Bytes(self.block().map_or(&[], |block| unsafe { &*std::ptr::from_ref(block.key()) }))
            }
        }
    }

    #[inline]
    pub fn with_bytes<R>(&self, use_bytes: impl FnOnce(&[u8]) -> R) -> R {
        let (mut integer_text, mut fraction_text);
        use_bytes(match self.content() {
            Content::Integer(integer) => {
                integer_text = itoa::Buffer::new();
                integer_text.format(integer).as_bytes()
            }
            Content::Fraction(fraction) => {
                fraction_text = [0; FRACTION_MAX_BYTES];
                fraction.print(&mut fraction_text)
            }
            Content::Bytes(bytes) => bytes,
        })
    }

    pub fn has_block(&self) -> bool {
        self.block().is_some()
    }

    /// The heap bytes besides the cell.
    pub fn block_bytes(&self) -> usize {
        self.block().map_or(0, |block| block.size_bytes())
    }

    pub fn move_block(&mut self, mover: &mut Mover<'_>) {
        if self.block().is_some_and(|block| mover.wants(block.key().as_ptr(), block.size_bytes())) {
            *self = self.clone();
        }
    }
}

/// Equal texts have the same form, so only blocks need a comparison of bytes.
impl PartialEq for Cell {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self.block(), other.block()) {
            (Some(own), Some(other)) => own.key() == other.key(),
            _ => self.0 == other.0,
        }
    }
}

impl Clone for Cell {
    fn clone(&self) -> Self {
        self.block().map_or_else(|| Self(self.0), |block| Self::of_block(block.key()))
    }
}

impl Drop for Cell {
    #[inline]
    fn drop(&mut self) {
        drop(self.block().map(ManuallyDrop::into_inner));
    }
}

impl fmt::Debug for Cell {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_bytes(|bytes| String::from_utf8_lossy(bytes).fmt(formatter))
    }
}
