//! Shoal as a destination. It has the command `DESTINATION` for the needs of a copy.

use super::program::{Abilities, Program};
use super::{Change, Claim, Committed, Note, Status, cluster, first_shard, invalid_reply, run, server};
use crate::links::Link;
use crate::live::definitions;
use crate::live::position::{MinReplicas, StreamPosition};
use crate::live::streaming::LEASE_S;
use crate::side::Side;
use shoal_client::ClientError;
use shoal_source::{ErrorKind, Outcome};
use shoal_spanning::SpanId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The time for each reply. A primary that is cut off is given up after it.
const REPLY_LIMIT: Duration = Duration::from_secs(20);
/// The time in which a primary sets its data aside. The next claim restores the usual limit.
const SAVE_LIMIT: Duration = Duration::from_secs(3600);

pub(super) struct Shoal {
    /// Names this process as the writer.
    token: u64,
    is_cluster: bool,
    /// The number of spans so far.
    spans: u64,
}

/// Registers a connection as one of the writer with this token.
pub(in crate::live) fn claim(link: &mut Link, token: u64, claim: Claim) -> Outcome {
    match claim {
        Claim::IfFree if link.is_claimed => return Ok(()),
        Claim::IfFree => run(link, &["DESTINATION", "CLAIM", &token.to_string()])?,
        Claim::TakeOver => run(link, &["DESTINATION", "CLAIM", &token.to_string(), "FORCE"])?,
    };
    link.is_claimed = true;
    Ok(())
}

impl Shoal {
    pub fn new(token: u64, is_cluster: bool) -> Self {
        Self { token, is_cluster, spans: 0 }
    }
}

impl Program for Shoal {
    fn abilities(&self) -> Abilities {
        Abilities {
            is_closed_by_record: true,
            takes_snapshots: true,
            takes_settings: true,
            takes_definitions_while_closed: true,
            is_exact: true,
            shows_status: true,
        }
    }

    fn claim(&self, side: &mut Side, kind: Claim, has_redis_source: bool) -> Outcome {
        for shard in &side.serving() {
            side.at(shard, |link| {
                link.client.set_reply_timeout(Some(REPLY_LIMIT)).map_err(ClientError::from)?;
                let is_new = !link.is_claimed;
                claim(link, self.token, kind)?;
                if is_new && has_redis_source {
                    // Shoal 0.3.0 refuses this request, and keeps its own results.
                    link.client.call(&["DESTINATION", "SOURCE", "REDIS"])?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn apply(
        &mut self,
        side: &mut Side,
        witnesses: &BTreeSet<String>,
        change: Option<Change<'_>>,
    ) -> Outcome<Committed> {
        if !self.is_cluster {
            let shard = first_shard(side)?;
            return side.at(&shard, |link| server::apply(link, &shard, witnesses, change));
        }
        // Compaction rules between slots need slower plans. Only a batch that meets one gets them.
        for expects_partners in [false, true] {
            self.spans += 1;
            let id = SpanId { process: self.token, number: self.spans };
            if let Some(committed) = cluster::apply(side, id, witnesses, change, expects_partners)? {
                return Ok(committed);
            }
        }
        Err(ErrorKind::Server.error("A node refuses the changes of a compaction rule."))
    }

    fn status(&self, link: &mut Link) -> Outcome<Status> {
        Status::parse(&run(link, &["DESTINATION", "STATUS"])?)
    }

    fn leave_note(&self, link: &mut Link, note: Note, text: &str) -> Outcome {
        run(link, &["DESTINATION", note.name(), text]).map(drop)
    }

    /// The notes are only in memory, outside of the keys.
    fn forget_notes(&self, _side: &mut Side) -> Outcome {
        Ok(())
    }

    fn origin(&self, link: &mut Link, position: StreamPosition) -> Outcome<StreamPosition> {
        let reply = run(link, &["DESTINATION", "ORIGIN", &LEASE_S.to_string()])?;
        let [id, offset] = reply.as_elements().unwrap_or_default() else { return Err(invalid_reply()) };
        let offset = offset.as_integer().unwrap_or(0).unsigned_abs();
        Ok(position.at(id.as_text().unwrap_or_default().into_owned(), offset))
    }

    fn set_aside(&self, side: &mut Side, reason: &str) -> Outcome<Vec<String>> {
        let mut files = Vec::new();
        for shard in side.serving() {
            let reply = side.at(&shard, |link| {
                link.client.set_reply_timeout(Some(SAVE_LIMIT)).map_err(ClientError::from)?;
                run(link, &["DESTINATION", "KEEP", reason])
            })?;
            if let Some(name) = reply.as_text().filter(|name| !name.is_empty()) {
                files.push(format!("{name} at {}", shard.address));
            }
        }
        Ok(files)
    }

    /// A closed Shoal evicts nothing.
    fn require_no_eviction(&self, _side: &mut Side) -> Outcome {
        Ok(())
    }

    fn is_indexing(&self, side: &mut Side) -> Outcome<bool> {
        definitions::is_indexing(side)
    }

    /// The record alone opens Shoal.
    fn finish_opening(&self, _side: &Side, _min_replicas: &MinReplicas) -> Outcome<Vec<String>> {
        Ok(Vec::new())
    }
}
