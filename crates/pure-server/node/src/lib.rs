//! A complete server without sockets: dispatch, transactions, blocked clients, replication and INFO.
//!
//! ```text
//!  shell ── connect, execute, tick, cluster messages ──▶ Node ── replies in each session's output ──▶ shell
//!        ◀───────────── Host: immediate calls ──────────      ── actions, performed later ──────────▶
//! ```
//!
//! The node uses no socket, file or clock directly, so the simulator can run the same code. A module uses
//! only those that `xtask/src/tidy/node_layers.rs` lists below it. ARCHITECTURE.md has the picture.

mod base;
#[cfg(test)]
mod client_tests;
mod clients;
mod cluster;
mod command_sources;
mod commands;
mod context;
mod cron;
mod dataset;
mod dispatch;
mod host;
mod hot_keys;
mod key_observers;
mod long_reads;
mod node;
mod persistence;
mod prefetch;
mod replication;
mod requests;
mod scripts;
mod shutdown;
mod snapshots;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod turn;

pub use base::NodeStats;
pub use cluster::{TARGETS_MAX as EXCHANGE_CONNECTIONS_MAX, apply_saved_directives};
pub use host::{
    Action, AofHealth, AppendOnlyFiles, Backlog, BusTraffic, CertificateInfo, ClusterAnswer, ClusterBus,
    Configuration, Crash, Host, LinkBuffer, LogLevel, NodeLink, Pages, Process, ProcessStats, Remote,
    RemoteFailure, RemoteReplies, RemoteRequest, SnapshotContext, SnapshotFile, SnapshotProgress,
    SnapshotReport, SnapshotStart, SnapshotTarget, Snapshots, Spool, SpoolRequest,
};
pub use node::{Node, NodeSettings};
pub use persistence::{FileRefusal, SET_ASIDE_SUFFIX};
pub use replication::has_confirmed_writes_on_disk;
pub use shoal_server_core::{ClientService, CoreHost, Handle, RequestStatus, Service, ShutdownRequest};
