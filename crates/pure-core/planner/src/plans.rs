//! The plans of the manager's commands. A node is named by its index in the caller's list.

pub mod costs;
pub mod create;
pub mod failovers;
pub mod repair;
pub mod slots;
pub mod step;
