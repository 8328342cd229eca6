//! The proxy: the scenarios of the documents, and a comparison with twemproxy.

mod encryption;
mod operation;
mod placement;
pub mod pool;
mod predixy;
mod predixy_sessions;
mod program;
mod replay;
mod sessions;
