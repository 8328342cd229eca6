//! Judges a cluster, and chooses the next step towards a goal. This crate does no input or output.
//!
//! The manager, the launcher, the console and the nodes each describe what they see as a [`Layout`].

mod durability;
pub mod facts;
pub mod findings;
pub mod fitness;
pub mod goal;
pub mod layout;
mod node_fault;
pub mod plans;
mod probed;
pub mod replies;
mod silence;
pub mod spread;
pub mod steps;
pub mod text;
pub mod verdict;
mod versions;

pub use durability::Durability;
pub use findings::findings;
pub use goal::{Goal, Progress};
pub use layout::{Layout, Location, Node, Observation, Role, Standing};
pub use node_fault::NodeFault;
pub use probed::Probed;
pub use silence::{Silence, SilenceKind};
pub use steps::{Cause, HealingStep, Next, Obstacle, next};
pub use verdict::Verdict;
pub use versions::{Version, Versions};
