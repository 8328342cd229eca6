//! The end-to-end tests: real processes of the program `shoal`. They are one program, so that they run side by side.
//!
//! A test that needs other software has the attribute `ignore`. `cargo xtask test` runs those.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a failed unwrap is a failed test")]

#[macro_use]
mod support;

mod backup;
mod clients;
mod cluster;
mod console;
mod durability;
mod input;
mod interop;
mod launcher;
mod manager;
mod messages;
mod process;
mod proxy;
mod release;
mod replication;
mod sentinel;
mod standalone;
mod stored_data;
