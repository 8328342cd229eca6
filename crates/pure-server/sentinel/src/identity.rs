//! Recognises the data of a group, at whatever address they are.
//!
//! A server reports its replication ID and the one before. Promotions and restarts from a snapshot thus form
//! a chain. Shoal also keeps the beginning of the ID. Only there an unknown ID proves foreign data, because a
//! chain can have unseen links.

use crate::info::{Dataset, Report, Role};
use shoal_state_machine::Monotonic;

/// The number of IDs that a group remembers. Those that no server has reported for the longest time are
/// forgotten.
const IDS_MAX: usize = 32;
/// The number of digits that Shoal keeps when it changes the ID.
const PREFIX_DIGITS: usize = 16;
/// This mark is among the IDs while the master would return from a restart with a known prefix.
const MASTER_KEEPS_PREFIX: &str = "0000000000000000000000000000000fffffffff";
/// This mark says the same of all members. One that has been away since an upgrade may have any ID.
const ALL_KEEP_PREFIX: &str = "000000000000000000000000000000ffffffffff";
/// The time for which a group waits for a server with its data, before it accepts other data.
pub(crate) const GRACE_MS: u64 = 180_000;

#[derive(Debug, Default)]
pub(crate) struct DatasetIdentity {
    /// The replication IDs of the members and the run IDs of the masters, the latest one last.
    ids: Vec<String>,
    /// The last report of a master with the data of the group.
    accepted: Option<Report>,
    /// A member has reported keys.
    has_had_keys: bool,
    /// The master has had other data since this time.
    doubted_since: Option<Monotonic>,
}

impl DatasetIdentity {
    pub fn new(ids: Vec<String>) -> Self {
        Self { ids, ..Self::default() }
    }

    pub fn ids(&self) -> &[String] {
        &self.ids
    }

    pub fn has_had_keys(&self) -> bool {
        self.has_had_keys
    }

    pub fn knows(&self, report: &Report) -> bool {
        let has_prefix =
            |id: &String| self.ids.iter().any(|known| known.get(..PREFIX_DIGITS) == id.get(..PREFIX_DIGITS));
        ids_of(report).any(|id| self.ids.contains(id)) || report.dataset.ids().any(has_prefix)
    }

    /// Whether a server with keys certainly has another dataset than the group's master, although both are
    /// known. A Sentinel learns the IDs of an unrelated node if it meets one before its master has a backlog.
    pub fn has_two_datasets(&self, rival: &Report, master: &Report) -> bool {
        let is_comparable = self.is_conclusive(false)
            && rival.dataset.keeps_prefix
            && master.dataset.keeps_prefix
            && rival.membership.shard.is_none();
        let prefixes = prefix_of(rival).zip(prefix_of(master));
        is_comparable
            && rival.dataset.has_keys
            && prefixes.is_some_and(|(one, other)| one != other)
            && !rival.dataset.is_related_to(&master.dataset)
            && self.knows(rival)
    }

    /// Records the report of a master whose data are those of the group.
    pub fn accept(&mut self, master: &Report) {
        self.accepted = Some(master.clone());
    }

    /// Whether these data are those of the last accepted master, or continue them.
    pub fn has_last_history(&self, data: &Dataset) -> bool {
        let last = self.accepted.as_ref().and_then(|master| master.dataset.id.as_ref());
        last.is_some_and(|last| data.ids().any(|id| id == last))
    }

    /// Whether a server has known IDs, but certainly not the dataset of the last accepted master. The answer
    /// stays the same while that master is down or has lost its data.
    pub fn is_of_other_dataset(&self, report: &Report) -> bool {
        self.accepted.as_ref().is_some_and(|master| self.has_two_datasets(report, master))
    }

    /// Records the IDs of a member. Returns whether one was new.
    pub fn learn(&mut self, report: &Report) -> bool {
        let count = self.ids.len();
        for id in ids_of(report) {
            self.ids.retain(|known| known != id);
            self.ids.push(id.clone());
        }
        let has_grown = self.ids.len() > count;
        self.ids.drain(..self.ids.len().saturating_sub(IDS_MAX));
        self.has_had_keys |= report.dataset.has_keys;
        has_grown
    }

    /// Whether an unknown prefix proves foreign data, at the address of the master or at another one.
    pub fn is_conclusive(&self, is_master: bool) -> bool {
        let mark = if is_master { MASTER_KEEPS_PREFIX } else { ALL_KEEP_PREFIX };
        self.ids.iter().any(|id| id == mark)
    }

    /// Records which servers keep the prefix. Returns whether that has changed.
    pub fn set_conclusive(&mut self, for_master: bool, for_all: bool) -> bool {
        let has_changed = (self.is_conclusive(true), self.is_conclusive(false)) != (for_master, for_all);
        for (mark, is_set) in [(MASTER_KEEPS_PREFIX, for_master), (ALL_KEEP_PREFIX, for_all)] {
            self.ids.retain(|id| id != mark);
            self.ids.extend(is_set.then(|| mark.to_owned()));
        }
        has_changed
    }

    /// Records that the master has other data. Returns whether this has lasted for [`GRACE_MS`].
    pub fn doubt(&mut self, now: Monotonic) -> bool {
        now.ms_since(*self.doubted_since.get_or_insert(now)) >= GRACE_MS
    }

    pub fn end_doubt(&mut self) {
        self.doubted_since = None;
    }
}

fn prefix_of(report: &Report) -> Option<&str> {
    report.dataset.id.as_ref()?.get(..PREFIX_DIGITS)
}

/// A master keeps its data when it changes its replication ID, so its run ID counts too.
fn ids_of(report: &Report) -> impl Iterator<Item = &String> {
    let run_id = if report.role == Some(Role::Master) { report.run_id.as_ref() } else { None };
    run_id.into_iter().chain(report.dataset.ids()).chain(&report.membership.shard)
}

/// The relation of a server's data to those of the group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The server has not reported yet, or is loading.
    #[default]
    Unknown,
    Own,
    /// Nothing speaks against its data. For example, an append-only file of Redis does not name their
    /// history.
    Unproven,
    /// It has lost the data, or never had them. It may follow the master, but not replace it.
    Lacking,
    /// It has the data of another group, and is never changed.
    Foreign,
}

/// The facts about a server that its report does not contain.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    /// The last standing of this process.
    pub before: Standing,
    /// This process has had the data of the group.
    pub was_own: bool,
    /// The last report at the master's address came from another process.
    pub is_restarted_master: bool,
    pub is_known: bool,
    /// See [`DatasetIdentity::is_conclusive`].
    pub is_conclusive: bool,
    pub is_known_to_other_group: bool,
    /// It follows an address outside the group, or all of its replicas are outside.
    pub has_only_unrelated_data: bool,
    /// It follows the master, whose current replication ID is unknown.
    pub follows_unknown_history: bool,
}

impl Standing {
    pub fn of(report: &Report, evidence: Evidence) -> Self {
        match report.role {
            None => Self::Foreign,
            Some(_) if report.dataset.is_loading => Self::Unknown,
            Some(_) if report.dataset.id.is_none() => Self::Own,
            Some(_) if evidence.is_known_to_other_group && !evidence.is_known && !evidence.was_own => {
                Self::Foreign
            }
            Some(Role::Master) => Self::of_master(report, evidence),
            Some(Role::Replica) => Self::of_replica(report, evidence),
        }
    }

    fn of_master(report: &Report, evidence: Evidence) -> Self {
        let data = &report.dataset;
        // Clients can write to an empty master before a Sentinel sees it.
        let has_begun_empty =
            data.has_started_empty || data.loaded_keys == Some(0) && !data.has_append_only_file;
        let is_young = report.uptime_s < GRACE_MS / 1000;
        // A promoted replica has begun empty too, but has copied its data since.
        let is_empty = !data.has_keys
            || has_begun_empty && is_young && (evidence.is_known || data.previous_id.is_none());
        if evidence.is_known {
            return match evidence.before {
                Self::Unknown if evidence.is_restarted_master && is_empty => Self::Lacking,
                // Its file may be older than the data of the replicas.
                Self::Unknown if evidence.is_restarted_master => Self::Unproven,
                Self::Lacking | Self::Unproven => evidence.before,
                _ => Self::Own,
            };
        }
        match evidence.before {
            Self::Unknown | Self::Own => {}
            Self::Foreign if !data.has_keys && !evidence.has_only_unrelated_data => return Self::Lacking,
            before => return before,
        }
        if evidence.has_only_unrelated_data {
            Self::Foreign
        } else if is_empty {
            Self::Lacking
        } else if data.keeps_prefix && evidence.is_conclusive {
            Self::Foreign
        } else {
            Self::Unproven
        }
    }

    fn of_replica(report: &Report, evidence: Evidence) -> Self {
        let has_keys = report.dataset.has_keys;
        let is_link_up = report.replica.is_link_up;
        // A replica without a history reports the offset 1, or 0 after its start. -1 seconds mean that the
        // link has never been up.
        let was_never_linked = report.link_down_s == Some(-1);
        let has_no_history =
            !is_link_up && report.replica.offset == 1 || was_never_linked && report.replica.offset == 0;
        if !has_keys && (has_no_history || was_never_linked && !evidence.was_own) {
            return Self::Lacking;
        }
        if evidence.before == Self::Lacking && was_never_linked {
            return Self::Lacking;
        }
        if evidence.is_known {
            Self::Own
        } else if evidence.has_only_unrelated_data && !evidence.was_own {
            Self::Foreign
        } else if was_never_linked && (has_no_history || evidence.before == Self::Unproven)
            || evidence.follows_unknown_history
        {
            Self::Unproven
        } else if !has_keys || evidence.was_own || evidence.before == Self::Lacking {
            Self::Lacking
        } else if report.dataset.keeps_prefix && evidence.is_conclusive {
            Self::Foreign
        } else {
            Self::Unproven
        }
    }

    /// Whether the server can be the master.
    pub fn has_data(self) -> bool {
        matches!(self, Self::Own | Self::Unproven)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_history_is_foreign_only_with_proof() {
        let other = format!("role:master db0:keys=5 master_replid2:{}", "b".repeat(40));
        for (fields, is_conclusive, expected) in [
            ("role:master", false, Standing::Lacking),
            ("role:master loading:1", false, Standing::Unknown),
            ("role:master db0:keys=5 rdb_last_load_keys_loaded:0", false, Standing::Lacking),
            ("role:master db0:keys=5 rdb_last_load_keys_loaded:0 aof_enabled:1", false, Standing::Unproven),
            ("role:master db0:keys=5 rdb_last_load_keys_loaded:5 started_empty:0", true, Standing::Foreign),
            ("role:master db0:keys=5 started_empty:0", false, Standing::Unproven),
            ("role:master db0:keys=5 rdb_last_load_keys_loaded:5", true, Standing::Unproven),
            (&other, true, Standing::Unproven),
            ("role:slave master_link_down_since_seconds:-1", false, Standing::Lacking),
            ("role:slave db0:keys=5 master_link_down_since_seconds:-1", false, Standing::Unproven),
            ("role:slave db0:keys=5 master_link_status:up started_empty:0", true, Standing::Foreign),
            ("redis_mode:sentinel", false, Standing::Foreign),
        ] {
            let report =
                Report::read(&format!("master_replid:{} {fields}", "a".repeat(40)).replace(' ', "\n"));
            assert_eq!(
                Standing::of(&report, Evidence { is_conclusive, ..Evidence::default() }),
                expected,
                "{fields}"
            );
        }
    }
}
