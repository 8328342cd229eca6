//! The command line of the cluster manager, which is the crate `shoal-manager`.

pub(crate) mod commands;
pub(crate) mod flags;
mod run;
pub(crate) mod trib;

pub(crate) use run::run;
