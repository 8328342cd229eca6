//! The scenarios of the cluster manager. Each scenario is written once and runs with three combinations: `redis-cli` 7.0 on
//! Shoal nodes, our manager on Shoal nodes, and our manager on Redis nodes.

mod contents;
mod create;
mod faults;
mod goal;
mod interrupted;
mod membership;
mod own;
mod places;
mod resharding;
mod schema;
mod unfinished_operations;
