//! The pure part of reading a source, which `shoal backup` and `shoal copy` share.

mod cut;
mod events;
mod scanner;

pub use cut::CutEvent;
pub use events::{StreamEvent, command_of};
pub use scanner::{Found, InvalidStream, Scanner};
