//! Carries the requests of clients to other servers, and their replies back in order.
//! It has no sockets and no clock.
//!
//! ```text
//!  owner ──▶ Relay: transactions, subscriptions, split requests
//!              │
//!  servers ──▶ Upstream: gives each reply and each failure to its part
//!              │
//!            parts: Retries, Views, ReplicaChecks, Inspections, VersionRound
//!              │
//!            State: Pool (key → server), Links (connections), Clients (order of replies) ──▶ Events
//! ```
//!
//! Each layer uses only those below it. A part owns its fields, and gets the shared `State` for each call.
//! Modules such as `link_choice`, `questions` and `health` are rules without state.
//!
//! All clients share a few connections to each server.
//! The servers reply in order, so a connection only remembers who asked.
//!
//! The proxy and a node that forwards are the owners. An owner has the sessions of clients and connections,
//! and lends its `ClientCore` for each call. It decides which requests may run, and finds out which servers
//! exist. It must take the [`Event`]s before it handles its next input.

mod clients;
mod counters;
mod dialect;
mod encoded;
mod event;
mod expected;
#[cfg(test)]
mod fixture;
mod handover;
mod health;
mod key_events;
mod latency;
pub mod layout;
mod link_choice;
mod links;
mod outages;
mod permissions;
pub mod placement;
mod pool;
mod questions;
mod recalls;
mod relay;
mod replicas;
pub mod replies;
pub mod resending;
mod retries;
mod ring_replicas;
mod scripts;
mod settings;
mod slow_requests;
mod state;
mod stops;
mod tunnels;
mod upstream;
mod versions;
mod views;

pub use clients::{Client, Clients, FAILOVER_MS, FirstAttempt, OPEN_REQUESTS, Shape, Unconfirmed};
pub use counters::Counters;
pub use dialect::{FailureText, LinkDialect, RelayDialect};
pub use event::{Event, Handover};
pub use expected::{Expected, Task};
pub use handover::{CROSS_SHARD, MISSING_SCRIPT};
pub use key_events::{has_key_events, is_key_event};
pub use latency::{LatencyMonitor, Steps};
pub use layout::{NamedShard, View};
pub use links::LinkId;
pub use pool::{Pool, Role, Server, ServerReport};
pub use relay::{CHORES_MS, Call, DENIED, PauseCause, Relay, RelayContext, Route, Routes, WatchCheck};
pub use retries::HOLD_LIMIT_MS;
pub use settings::Settings;
pub use stops::STOPPED;
pub use upstream::Upstream;
