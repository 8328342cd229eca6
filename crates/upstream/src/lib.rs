//! Carries the requests of clients to other servers, and their replies back in order. It has no sockets and no clock.
//!
//! ```text
//!            key ──▶ Pool ──▶ links.rs ───────────────────────────▶
//!  owner                         ▲ retries.rs: redirected or held     servers
//!  clients ◀── ReplyQueue ◀── Join ◀── answers.rs ◀── ReplyScanner ◀──
//! ```
//!
//! All clients share a few connections to each server. The servers reply in order, so a connection only remembers who asked.
//!
//! A [`Relay`] adds split requests, transactions and subscriptions. The proxy and a node that forwards are its owners.
//!
//! The owner of an [`Upstream`] has the sessions of clients and connections, and lends its `ClientCore` for each call. It decides
//! which requests may run, and finds out which servers exist. It must take the [`Event`]s before it handles its next input.

mod answers;
mod asides;
mod clients;
mod dialect;
mod handover;
mod key_events;
mod latency;
pub mod layout;
mod links;
mod own_links;
pub mod placement;
mod pool;
mod relay;
mod replicas;
pub mod replies;
mod retries;
mod rights;
mod scripts;
#[cfg(test)]
mod tests;
mod tunnels;
mod upstream;
mod versions;
mod views;

pub use answers::{Input, Origin};
pub use clients::wait::FAILOVER_MS;
pub use clients::{OPEN_REQUESTS, Shape};
pub use dialect::{FailureText, LinkDialect, RelayDialect};
pub use handover::{CROSS_SHARD, Handover, MISSING_SCRIPT};
pub use key_events::{has_key_events, is_key_event};
pub use latency::{LatencyMonitor, Steps};
pub use links::link::LinkId;
pub use links::{Expected, Task};
pub use own_links::{Binding, Fault};
pub use pool::Pool;
pub use pool::servers::{Role, Server, ServerReport};
pub use relay::{
    CHORES_MS, Call, DENIED, PauseCause, Relay, RelayContext, Route, Routes, WatchCheck,
    option_with_other_keys,
};
pub use retries::HOLD_LIMIT_MS;
pub use upstream::{Counters, Event, Settings, Upstream};
pub use views::{NamedShard, View};
