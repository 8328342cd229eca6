//! The map of slots for a client of a cluster.

mod slot_map;

pub use slot_map::{SlotMap, redirection_in};
