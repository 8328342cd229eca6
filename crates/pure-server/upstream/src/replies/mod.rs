//! The replies of servers: their order, and their redirections.

mod batch;
mod queue;
mod redirection;

pub use batch::{Batch, only_result};
pub use queue::{Answer, HANG_UP, ReplyQueue};
pub use redirection::Redirection;
pub use shoal_protocol::encoded::error;
pub use shoal_protocol::scanner::{CURSORS_PER_SERVER, bulk, elements};
