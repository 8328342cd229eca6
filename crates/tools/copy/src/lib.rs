//! Work on two sets of servers at once. Each of them is a *side*: one server, a Sentinel group, a cluster, or
//! the pool of a proxy.
//!
//! | modules | concern |
//! |---|---|
//! | `live`, `compare`, `recover` | `shoal copy`, `shoal compare` and `shoal recover` |
//! | `choice`, `databases`, `scan`, `questions`, `rules` | the chosen keys, their list, and their values |
//! | `topology` | the parts of a side, and the part that has a key |
//! | `pool` | the file of a proxy as such parts |
//! | `side`, `links` | the present primaries of a side, and requests that follow failovers and moving slots |
//!
//! `shoal-source` finds and reads the primaries, and has the errors. `shoal-stream` assigns the readers, and
//! interprets their streams.

mod choice;
pub mod compare;
mod databases;
mod links;
pub mod live;
mod pool;
mod questions;
pub mod recover;
mod rules;
mod scan;
mod side;
mod topology;

pub use choice::Choice;
pub use topology::Topology;
