//! Bloom and cuckoo filters, count-min sketches, top-k sketches and t-digests.
//!
//! The hash functions, sizes and stored forms are those of Redis 8.8, so a value gives the same answers in
//! both servers. Each change depends only on the value and on the propagated command. It uses no clock, no
//! random numbers of the node, and no arithmetic that differs between platforms.

mod bloom;
mod commands;
mod count_min;
mod cuckoo;
mod filter;
mod fuzz;
mod hash;
mod math;
mod pages;
mod reservation;
mod t_digest;
#[cfg(test)]
mod testing;
mod top_k;

pub use fuzz::fuzz_filter_chunks;

use shoal_store::family::Family;

pub static FAMILY: Family = Family {
    handlers: commands::HANDLERS,
    types: &[&bloom::TYPE, &cuckoo::TYPE, &count_min::TYPE, &top_k::TYPE, &t_digest::TYPE],
    unnamed_keys: None,
};

/// The most rows that a client can choose for a count-min or top-k sketch. Each item visits all rows.
const DEPTH_MAX: u64 = 1 << 16;
