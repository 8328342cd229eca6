//! The server process around a node.

pub mod data_lock;
mod leftovers;
pub mod run;
pub mod startup;
mod unused_data;
