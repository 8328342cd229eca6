//! JSON texts of RFC 8259.

mod parse;
#[cfg(test)]
mod tests;
mod write;

pub use parse::{Parsed, Parser, unescape};
pub use write::{Style, Writer, write_packed};
