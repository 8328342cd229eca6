//! The Sentinel process around its state machine.

pub mod check;
pub mod run;
mod scripts;
pub mod state;
