//! The pure part of reading a source, which `shoal backup` and `shoal copy` share.

mod cut;
mod events;

pub use cut::CutEvent;
pub use events::command_of;
