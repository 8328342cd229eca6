//! The fields of `INFO replication`.

use super::network::node_at;
use shoal_protocol::value::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Facts {
    pub is_primary: bool,
    pub id: String,
    pub offset: u64,
    /// The previous stream, and the first offset that does not belong to it.
    pub before: Option<(String, u64)>,
    pub has_backlog: bool,
    /// Whether the link to the primary is up; true for a primary.
    pub is_link_up: bool,
    pub is_synchronising: bool,
    /// Whether the command FAILOVER runs.
    pub is_failing_over: bool,
    /// The node that a replica follows.
    pub primary: Option<usize>,
}

impl Facts {
    pub fn read(reply: &Value) -> Option<Self> {
        let text = reply.as_text()?;
        let fields = Vec::from_iter(text.lines().filter_map(|line| line.split_once(':')));
        let field = |name: &str| fields.iter().find(|(other, _)| *other == name).map(|(_, value)| *value);
        let before = match (field("master_replid2")?, field("second_repl_offset")?.parse()) {
            (id, Ok(offset)) if !id.starts_with("0000000000") => Some((id.to_owned(), offset)),
            _ => None,
        };
        Some(Self {
            is_primary: field("role")? == "master",
            id: field("master_replid")?.to_owned(),
            offset: field("master_repl_offset")?.parse().ok()?,
            before,
            has_backlog: field("repl_backlog_active")? == "1",
            is_link_up: field("master_link_status").is_none_or(|status| status == "up"),
            is_synchronising: field("master_sync_in_progress") == Some("1"),
            is_failing_over: field("master_failover_state")? != "no-failover",
            primary: field("master_host").and_then(node_at),
        })
    }
}
