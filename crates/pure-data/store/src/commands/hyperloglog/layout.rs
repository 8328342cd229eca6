//! The sizes and types that both encodings and the estimator share. `sketch.rs` describes the format.

/// The number of hash bits that select a register.
pub const INDEX_BITS: u32 = 14;
/// The number of hash bits in which runs of zeros are counted.
pub const RUN_BITS: u32 = 64 - INDEX_BITS;
pub const REGISTERS: usize = 1 << INDEX_BITS;
/// Bytes before the registers.
pub const HEADER_BYTES: usize = 16;

/// The value of every register.
pub type Registers = [u8; REGISTERS];

/// The registers of a sparse sketch are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrupted;
