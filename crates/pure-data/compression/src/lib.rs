//! Compresses values in memory, and learns from them. This crate knows no keys.
//! `docs/development/compression.md` has the design.
//!
//! ```text
//!  value ──▶ its difference to an exemplar, if one resembles it ──▶ zstd with the dictionary ──▶ frame
//!                          ▲                                                    ▲
//!            similar values pay for an exemplar                  Samples ──▶ Training, on any thread
//! ```

mod block;
mod codec;
mod cover;
mod delta;
mod dictionary;
mod encoder;
mod exemplars;
mod features;
mod header;
mod ledger;
mod rents;
mod training;

pub use block::Block;
pub use codec::{Codec, Frame, LONG_BYTES, looks_random};
pub use dictionary::Dictionary;
pub use ledger::Usage;
pub use training::{SAMPLE_MAX_BYTES, SAMPLES_MAX_BYTES, Samples, Training};
