//! Lua 5.1 for scripts and functions, with the libraries, limits and error texts that Redis ships.
//!
//! This crate has no keys and no clients. A running script calls a [`Server`] for both.
//!
//! - The bindings are `mlua-sys`. The `mlua` layer would wrap errors in objects, but scripts of Redis expect
//!   texts and tables.
//! - `crates/pure-data/script/build` compiles Lua 5.1.5 from `lua-src` with corrections.
//!   LuaJIT's interpreter is faster, but lacks parts of 5.1 and changes the order of `pairs` with each start.
//! - Lua has no read-only tables. Scripts see empty tables whose metatables allow only reads
//!   (`crates/pure-data/script/src/lua/sandbox.rs`).

mod api;
pub mod functions;
pub mod libraries;
mod lua;
mod reply;
mod server;

pub use lua::{Compiled, Environment, Interpreter, Invocation, MemoryLimit, Progress};
pub use reply::Failure;
pub use server::{Command, Server, Turn};

#[cfg(test)]
mod tests;
