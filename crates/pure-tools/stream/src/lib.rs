//! The decisions that `shoal backup` and `shoal copy` share when they read a source. The crate is pure:
//! `shoal-source` has the threads and the sockets.
//!
//! | modules | concern |
//! |---|---|
//! | `assignment` | the machine that keeps a reader on each primary, and the pauses between attempts |
//! | `events` | the meaning of a stream's commands |
//! | `scanner` | the search for these commands without keeping their arguments |
//! | `cut` | the events that tie the streams of two shards together |

mod assignment;
mod cut;
mod events;
mod scanner;

pub use assignment::{Action, Assignment, Ending, ReaderId, RetryRules};
pub use cut::CutEvent;
pub use events::{StreamEvent, command_of};
pub use scanner::{Found, InvalidStream, Scanner};
