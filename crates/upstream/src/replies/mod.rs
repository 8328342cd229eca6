//! The replies of servers: their order, and the parts of split requests.

mod batch;
mod join;
mod queue;
mod redirection;

pub use batch::{Batch, only_result};
pub use join::{Errors, Join, JoinKind};
pub use queue::{Answer, ReplyQueue};
pub use redirection::Redirection;
pub use shoal_protocol::scanner::{CURSORS_PER_SERVER, bulk, elements};

/// An error reply with this text after `ERR`.
pub fn error(text: &str) -> Vec<u8> {
    format!("-ERR {text}\r\n").into_bytes()
}
