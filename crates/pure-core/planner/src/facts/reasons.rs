//! The reasons that servers and Sentinels give in INFO for their own failures.

use crate::text::printable;
use shoal_protocol::info::{info_field, numbered_fields, property};
use shoal_protocol::trouble::Trouble;

/// A replica's word about why its link is down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LinkError {
    /// The link is up, or the program does not report reasons.
    #[default]
    Unreported,
    /// No attempt has failed yet, or the primary has accepted the present one.
    None,
    Last(Trouble),
}

/// A replica whose synchronisation has just broken off, as its primary reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenSync {
    pub address: String,
    /// Earlier releases give no reason.
    pub reason: Option<Trouble>,
}

/// A reason why a Sentinel cannot watch a member of a group, or could not fail over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentinelObstacle {
    pub group: String,
    /// `primary`, `replica` or `sentinel`.
    pub role: String,
    pub address: String,
    /// A command, `connect` or `failover`.
    pub request: String,
    pub trouble: Trouble,
}

impl LinkError {
    pub(super) fn read(info: &str) -> Self {
        info_field(info, "master_link_error")
            .map_or(Self::Unreported, |list| Trouble::read(list).map_or(Self::None, Self::Last))
    }

    pub fn last(&self) -> Option<&Trouble> {
        if let Self::Last(trouble) = self { Some(trouble) } else { None }
    }
}

impl BrokenSync {
    pub(super) fn all_in(info: &str) -> Vec<Self> {
        let read = |(_, list)| Some(Self { address: super::address_in(list)?, reason: Trouble::read(list) });
        numbered_fields(info, "broken_sync").filter_map(read).collect()
    }
}

impl SentinelObstacle {
    pub(super) fn all_in(info: &str) -> Vec<Self> {
        let read = |(_, list)| {
            let item = |name| property(list, ',', name).map(printable);
            Some(Self {
                group: item("group")?,
                role: item("role")?,
                address: item("member")?,
                request: item("request")?,
                trouble: Trouble::read(list)?,
            })
        };
        numbered_fields(info, "sentinel_obstacle").filter_map(read).collect()
    }

    /// Whether it says why a primary that is down is not replaced.
    pub fn is_of_failover(&self) -> bool {
        self.request == "failover"
    }
}

/// The addresses on the bus that a node has just failed to reach, with the errors.
pub(super) fn bus_errors(info: &str) -> Vec<(String, Trouble)> {
    let read = |(_, list)| Some((property(list, ',', "address")?.to_owned(), Trouble::read(list)?));
    numbered_fields(info, "cluster_link_error").filter_map(read).collect()
}
