//! The server process around a node.

pub mod data_lock;
mod leftovers;
pub mod run;
mod secret_text;
pub mod startup;
mod unused_data;
