//! The command line of the cluster manager, which is the crate `shoal-manager`.

pub(crate) mod commands;
mod run;
pub(crate) mod terminal;
pub(crate) mod trib;

pub(crate) use run::run;
pub use terminal::{with_progress, with_terminal};
