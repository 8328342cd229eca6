//! The check tools, which find out whether the data files of a server can be loaded, and where they are
//! damaged.

pub mod aof;
mod estimate;
pub mod rdb;

use std::io::{self, Write};

/// Prints a text, and returns this exit code.
fn say(text: &str, code: i32) -> i32 {
    // The reader may have closed the pipe. This is not an error.
    let _ = io::stdout().write_all(text.as_bytes());
    code
}
