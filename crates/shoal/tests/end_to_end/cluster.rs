//! The cluster scenarios. Each test has the name of its scenario.

mod basics;
#[cfg(feature = "long-tests")]
mod bus;
#[cfg(feature = "long-tests")]
mod compose;
#[cfg(feature = "long-tests")]
mod copies;
mod create;
#[cfg(feature = "long-tests")]
mod databases;
#[cfg(feature = "long-tests")]
mod failover;
#[cfg(feature = "long-tests")]
mod forwarding;
#[cfg(feature = "long-tests")]
mod forwarding_pubsub;
#[cfg(feature = "long-tests")]
mod forwarding_server;
#[cfg(feature = "long-tests")]
mod healing;
#[cfg(feature = "long-tests")]
mod newer_commands;
#[cfg(feature = "long-tests")]
mod newer_servers;
#[cfg(feature = "long-tests")]
mod one_server;
#[cfg(feature = "long-tests")]
mod operands;
mod rejoin;
#[cfg(feature = "long-tests")]
mod reply_memory;
#[cfg(feature = "long-tests")]
mod resharding;
#[cfg(feature = "long-tests")]
mod restarts;
#[cfg(feature = "long-tests")]
mod secret;
#[cfg(feature = "long-tests")]
mod shared_settings;
#[cfg(feature = "long-tests")]
mod slot_migration;
#[cfg(feature = "long-tests")]
mod spanning;
#[cfg(feature = "long-tests")]
mod tools;
