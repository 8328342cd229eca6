//! The rules for connections to servers, and the texts of their errors. The old proxies differ in them.

use shoal_protocol::ErrorCode;
use shoal_protocol::join::PartErrors;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkDialect {
    /// Whether requests may be sent again.
    pub repeats_requests: bool,
    /// The errors after which a connection is given up.
    pub fatal_errors: &'static [ErrorCode],
    /// Whether a connection ends if the server refuses its password, its database or a similar request.
    pub needs_setup: bool,
    /// Whether a connection with a password selects its database.
    pub selects_with_password: bool,
    /// Whether large replies get further shared connections (`lanes.rs`).
    pub has_lanes: bool,
    /// Whether the requests of a client must stay in their order also on different servers (`stops.rs`).
    pub keeps_order: bool,
    /// Whether the owner takes blocked writes back before its process ends (`recalls.rs`).
    pub recalls_at_end: bool,
    pub failure_text: FailureText,
    /// The error while the server of a key is away. `None` names the server.
    pub away_text: Option<&'static str>,
    /// The error while a key has no server.
    pub no_server_text: &'static str,
    /// The error while no server is known at all, or all are ejected.
    pub empty_pool_text: &'static str,
    /// The name of the owner in errors.
    pub owner: &'static str,
}

/// The error for the requests of a failed connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureText {
    /// The name of the server, and an explanation.
    Explained,
    /// Only the text of the system, or that of twemproxy.
    Reason,
    Fixed(&'static str),
}

impl LinkDialect {
    pub const SHOAL: Self = Self {
        repeats_requests: true,
        fatal_errors: &[],
        needs_setup: true,
        selects_with_password: true,
        has_lanes: false,
        keeps_order: false,
        recalls_at_end: false,
        failure_text: FailureText::Explained,
        away_text: None,
        no_server_text: "the proxy knows no server for this request",
        empty_pool_text: "Connection refused",
        owner: "the proxy",
    };
}

/// The rules for the requests of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayDialect {
    /// Whether the command table names the keys. The old proxies look only at the first one.
    pub finds_all_keys: bool,
    /// The errors of requests that are split between servers.
    pub split_errors: PartErrors,
    /// Whether a refused EXEC ends its transaction, as in Redis.
    pub aborts_on_refused_exec: bool,
    /// Whether a subscriber gets an array for PING, as from Redis.
    pub has_subscriber_pong: bool,
    /// The error for a command or transaction with keys of several homes, instead of the texts of the proxy.
    pub cross_slot_error: Option<&'static str>,
    /// Whether the owner runs transactions with keys of several homes. See [`crate::Handover`].
    pub takes_handovers: bool,
}

impl RelayDialect {
    pub const SHOAL: Self = Self {
        finds_all_keys: true,
        split_errors: PartErrors::Shown,
        aborts_on_refused_exec: true,
        has_subscriber_pong: true,
        cross_slot_error: None,
        takes_handovers: false,
    };
}
