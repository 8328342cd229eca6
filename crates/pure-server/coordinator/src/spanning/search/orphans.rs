//! Limits the queries whose clients have closed their side of the connection.
//! TCP does not show whether these still read.

use shoal_protocol::ErrorReply;
use std::sync::Arc;

/// The most clients without further input whose searches continue.
/// Most such clients have given up, but TCP does not show that.
pub const ENDED_SEARCHERS_MAX: usize = 4;

const TOO_MANY: ErrorReply = ErrorReply::new(
    "ERR The query was stopped, because too many clients have closed their side of the connection. Keep it open until the reply arrives",
);

#[derive(Default)]
pub(in crate::spanning) struct Orphans(Arc<()>);

/// Lets one query continue, until it is dropped.
pub(super) struct Permit {
    _count: Arc<()>,
}

impl Orphans {
    /// # Errors
    /// All permits are taken.
    pub(super) fn admit(&self) -> Result<Permit, ErrorReply> {
        let permits = Arc::strong_count(&self.0) - 1;
        (permits < ENDED_SEARCHERS_MAX).then(|| Permit { _count: self.0.clone() }).ok_or(TOO_MANY)
    }
}
