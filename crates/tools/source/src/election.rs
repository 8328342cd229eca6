//! Decides whether a primary that has just started is the one that its Sentinels or its cluster have chosen.
//!
//! A supervisor can restart a crashed primary from an old snapshot before anybody has missed it. A second
//! later, a replica with all data takes over. A tool that read the restarted primary in that second would
//! report a loss that is none, or copy writes that the failover then undoes.
//!
//! A survey is always a little old, so it only names the replicas. A tool asks them when it meets the process
//! that it wants to read.

use crate::probe::Status;
use crate::{ErrorKind, Outcome};
use shoal_client::{Address, Timeouts};
use shoal_manager::Access;
use shoal_protocol::info::{info_count, info_field};
use shoal_replication::{Comparison, History, ReplicationId};
use std::time::Duration;

/// A primary that has run for this time counts as chosen, because some replicas never take over.
pub const ELECTION_MAX_S: u64 = 60;
/// The time for a connection to a replica, and for its reply.
const ANSWER_LIMIT: Duration = Duration::from_millis(500);

/// The facts of a survey that show whether a primary may be replaced. A server without Sentinels or a cluster
/// has the default, because nothing replaces it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Election {
    /// The replicas that are not known to have failed.
    pub candidates: Vec<Address>,
    /// A Sentinel takes the primary for down, or is replacing it.
    pub is_under_way: bool,
}

impl Election {
    /// Asks the candidates if the primary with this status has just started.
    ///
    /// # Errors
    /// The primary may still be replaced. The error has the kind [`ErrorKind::Busy`].
    pub fn require_end(&self, primary: &Status, access: &Access) -> Outcome {
        self.require_end_with(primary, |address| {
            Status::read(&mut access.connect(address, Timeouts::all(ANSWER_LIMIT))?)
        })
    }

    /// As [`Election::require_end`]. `ask` returns the status of a candidate.
    ///
    /// # Errors
    /// See [`Election::require_end`].
    pub fn require_end_with(
        &self,
        primary: &Status,
        mut ask: impl FnMut(&Address) -> Outcome<Status>,
    ) -> Outcome {
        if self.candidates.is_empty() || !has_just_started(primary) {
            return Ok(());
        }
        let objection = |address| match ask(address) {
            Ok(candidate) if candidate.is_loading => {
                Some(format!("its replica {address} is loading its data"))
            }
            Ok(candidate) => {
                is_ahead(&candidate, primary).then(|| format!("its replica {address} has data that it lacks"))
            }
            // Waiting would not change a refusal.
            Err(error) if matches!(error.kind, ErrorKind::Access | ErrorKind::Refused) => None,
            Err(_) => Some(format!("its replica {address} does not answer")),
        };
        let reason = if self.is_under_way {
            Some("the Sentinels may replace it".to_owned())
        } else {
            self.candidates.iter().find_map(objection)
        };
        reason.map_or(Ok(()), |reason| {
            Err(ErrorKind::Busy.error(format!("it has just started, and {reason}. A failover may follow")))
        })
    }
}

/// A process that has received a replication stream was promoted, so it is the result of an election.
fn has_just_started(primary: &Status) -> bool {
    let uptime_s =
        info_field(&primary.info, "uptime_in_seconds").and_then(|text| text.trim().parse::<u64>().ok());
    uptime_s.is_some_and(|uptime_s| uptime_s < ELECTION_MAX_S)
        && info_count(&primary.info, "total_net_repl_input_bytes") == 0
}

/// A replica that follows the present stream of the primary, or copies its snapshot, has accepted it.
fn is_ahead(candidate: &Status, primary: &Status) -> bool {
    let has_accepted = candidate.replication_id == primary.replication_id
        || info_count(&candidate.info, "master_sync_in_progress") == 1;
    !has_accepted
        && candidate.keys > 0
        && history(candidate).compare(&history(primary)) != Comparison::Complete
}

fn history(status: &Status) -> History {
    let parse = |id: &str| ReplicationId::parse(id.as_bytes());
    let (parent, last) = &status.parent;
    let second = parse(parent).map(|id| (id, last.saturating_add(1)));
    History::new(parse(&status.replication_id), status.offset, second, status.keys > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `A` and `B` are replaced by replication IDs.
    fn status(fields: &str) -> Status {
        let info = fields.replace('A', &"a".repeat(40)).replace('B', &"b".repeat(40));
        Status::parse(info.replace(' ', "\r\n"), "")
    }

    fn waits(is_under_way: bool, primary: &str, candidate: Outcome<&str>) -> bool {
        let election = Election { candidates: vec![Address::local(1)], is_under_way };
        let stream = "master_replid:B master_repl_offset:500 master_replid2:A second_repl_offset:101";
        let primary = status(&format!("{primary} {stream}"));
        election.require_end_with(&primary, |_| candidate.clone().map(status)).is_err()
    }

    const YOUNG: &str = "uptime_in_seconds:59";
    const AHEAD: &str = "master_replid:A master_repl_offset:101 db0:keys=1";

    #[test]
    fn a_restarted_primary_waits_for_a_replica_that_may_have_more() {
        for (candidate, expected) in [
            (Ok(AHEAD), true),
            (Ok("loading:1"), true),
            (Err(ErrorKind::Server.error("silent")), true),
            (Ok("master_replid:A master_repl_offset:100 db0:keys=1"), false),
            (Ok("master_replid:A master_repl_offset:101"), false),
            (Ok("master_replid:B master_repl_offset:600 db0:keys=1"), false),
            (Ok("master_replid:A master_repl_offset:101 db0:keys=1 master_sync_in_progress:1"), false),
            (Err(ErrorKind::Access.error("refused")), false),
        ] {
            assert_eq!(waits(false, YOUNG, candidate.clone()), expected, "{candidate:?}");
        }
        assert!(waits(true, YOUNG, Ok("")));
    }

    #[test]
    fn an_old_or_promoted_primary_is_chosen() {
        for primary in ["uptime_in_seconds:60", "uptime_in_seconds:1 total_net_repl_input_bytes:9"] {
            assert!(!waits(true, primary, Ok(AHEAD)), "{primary}");
        }
    }
}
