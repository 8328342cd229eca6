//! Requests for other servers, without sockets and without a clock.

pub mod layout;
pub mod placement;
pub mod replies;
