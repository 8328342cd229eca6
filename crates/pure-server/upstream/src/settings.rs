//! The settings of the connections to servers.

use crate::dialect::LinkDialect;
use crate::latency::LatencyMonitor;
use crate::layout::ServersConfig;

#[derive(Clone, Debug)]
pub struct Settings {
    pub dialect: LinkDialect,
    pub servers: ServersConfig,
    /// Whether the servers change. The owner then calls `crate::Upstream::apply_view`.
    pub has_views: bool,
    pub password: Option<String>,
    /// The database of clients without SELECT.
    pub database: u32,
    /// The time limit for a request, or 0.
    pub limit_ms: u32,
    pub connections_per_server: u32,
    pub preconnect: bool,
    /// The number of failures in a row after which a server is away for `retry_ms`.
    pub failure_limit: u32,
    pub retry_ms: u64,
    pub monitors: Vec<LatencyMonitor>,
}
