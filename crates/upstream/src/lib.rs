//! Requests for other servers, without sockets and without a clock.

mod dialect;
pub mod layout;
pub mod placement;
pub mod replies;

pub use dialect::{FailureText, LinkDialect};
