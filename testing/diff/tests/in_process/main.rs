//! Compares the store and the configuration, which run in this process, with a real `redis-server`. The tests compare
//! replies, files, payloads and directives.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod bits;
mod commands;
mod directives;
mod files;
mod lists;
mod members;
mod numbers;
mod pair;
mod places;
mod server;
mod sorted_sets;
mod streams;
