//! The client, the benchmark and the cluster manager on Redis servers, most of them beside the programs of
//! Redis.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod benchmark;
mod manager;
mod manager_changes;
mod modes;
mod one_shot;
mod redirections;
mod support;
