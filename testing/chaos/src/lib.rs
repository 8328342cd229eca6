//! Tests a cluster of real processes under faults and a recorded load. Each node has its own network namespace.
//!
//! ```text
//!            hub: bridge, this program, its clients
//!      ┌────────┬────────┼────────┬────────┐
//!    node 0   node 1   node 2   node 3   node 4 …     a namespace each: 10.77.0.1, 10.77.0.2, …
//! ```
//!
//! Faults follow one after the other. A fault kills, suspends or isolates nodes, fills a disk, loses the files of a node,
//! splits the cluster, moves slots, or starts a failover. After each fault, the cluster must recover within a time limit.
//! Clients write during the whole run and record the replies. At the end, these conditions must hold:
//!
//! - Every slot has one owner, and all nodes agree about it. No short fault caused a failover.
//! - No write is missing that WAIT confirmed on every replica of its shard. No write is there twice.
//! - The history of each key is linearizable between unplanned failovers.
//! - No key is evicted. Each seed draws its [settings](variety), and the data always fit.
//!
//! The module [`strict`] has the runs for the directive `durability`, which allow no loss at a failover. The module
//! [`queues`] has a run of its own, for workers on forwarding ports, and [`tools`] has one for a backup and a standby.
//! The run of [`libraries`] compares real workers on a forwarding port with those on one Redis, and that of
//! [`disk_tier`] has more data than memory.

pub mod client;
pub mod cluster;
pub mod disk;
pub mod disk_tier;
pub mod faults;
pub mod libraries;
pub mod load;
pub mod network;
pub mod proxy;
pub mod queues;
pub mod run;
mod site;
pub mod strict;
pub mod tools;
pub mod variety;

pub use shoal_harness::Outcome;
