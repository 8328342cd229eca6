//! The cluster scenarios. Each test has the name of its scenario.

mod basics;
mod bus;
mod compose;
mod create;
mod databases;
mod failover;
mod forwarding;
mod forwarding_pubsub;
mod forwarding_server;
mod healing;
mod newer_commands;
mod newer_servers;
mod resharding;
mod restarts;
mod secret;
mod shared_settings;
mod slot_migration;
mod spanning;
mod tools;
