//! Models for `stateright`, which explores all orders of their events.

pub mod cluster;
pub mod shard;
pub mod spanning;
