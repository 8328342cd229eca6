//! Judges a cluster, and chooses the next step towards a goal. This crate does no input or output.
//!
//! The manager, the launcher, the console and the nodes each describe what they see as a [`Layout`].

pub mod layout;

pub use layout::{Layout, Node, Place, Role};
