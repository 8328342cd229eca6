//! The tables of the nodes and of the slots.
//!
//! Each node has the set of its slots, so that messages and views can share it. No code outside this module
//! can change that set or remove a node. So only [`SlotTable`] changes the owner of a slot.

mod capabilities;
mod node_table;
mod retained_keys;
mod slot_table;

pub use capabilities::Capability;
pub use node_table::{Node, NodeTable, Ports};
pub use slot_table::{Claim, EndedMove, OpenSlots, SlotTable};
