//! Judges a cluster, and chooses the next step towards a goal. This crate does no input or output.
//!
//! The manager, the launcher, the console and the nodes each describe what they see as a [`Layout`].

pub mod goal;
pub mod layout;
pub mod plans;
pub mod spread;
pub mod steps;

pub use goal::{Goal, Progress};
pub use layout::{Layout, Node, Place, Role};
pub use steps::{Cause, Next, Obstacle, Step, next};
