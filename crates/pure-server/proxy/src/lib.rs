//! A proxy between programs that know only one server and the servers that share the keys.
//! It has no sockets and no clock.

pub mod commands;
pub mod config;
pub mod server;
