//! Makes the server at the master's address a master again, if it is a replica with the newest data.
//!
//! A promoted server returns as a replica if its command line says so. A replica can also take the address of
//! the master. Such a server is promoted where it is, so the configuration and its epoch stay.

use crate::common::Common;
use crate::failover::Phase;
use crate::group::{Group, Instance, Server};
use crate::identity::Standing;
use crate::info::{Dataset, Role};
use crate::interface::{Address, Level};
use shoal_replication::Comparison;

impl Group {
    /// Must follow each report in which the master has the role of a replica.
    pub fn restore_master_if_due(&self, common: &mut Common) {
        let has_lasted = self
            .agreed_down_since
            .is_some_and(|at| common.now.monotonic.ms_since(at) >= self.settings.down_after_ms);
        let replicas = || self.replicas.values().filter(|server| server.down_since.is_none());
        if has_lasted
            && self.failover.phase == Phase::None
            && self.is_informed(common)
            && self.can_restore_master(common)
            && (self.master_lacks_source(common)
                || replicas().any(|server| self.is_older_than_master(server)))
            && !replicas().any(|server| self.may_be_newer_than_master(common, server))
            && self.choose(common).is_err()
            && self.send_role(common, &Instance::Master, None)
        {
            let address = &self.master.address;
            let name = &self.name;
            let text =
                format!("{address} is a replica with the newest data of '{name}', and becomes its master");
            common.log(Level::Warning, text);
        }
    }

    /// Whether the server at the master's address is a replica without a link that may be promoted.
    pub fn can_restore_master(&self, common: &Common) -> bool {
        let master = &self.master;
        self.answers(common, master)
            && master.role == Role::Replica
            && !master.replica.is_link_up
            && master.replica.priority > 0
            && master.sighting.is_current()
            && master.sighting.standing().has_data()
    }

    /// Whether a server lacks writes of the one at the master's address, and has no better claim.
    /// Members of a durable shard compare their data in their own election.
    pub fn is_older_than_master(&self, server: &Server) -> bool {
        let own = &server.sighting.report().dataset;
        let report = self.master.sighting.report();
        let master = &report.dataset;
        let lacks_writes = if own.is_related_to(master) {
            master.history().compare(&own.history()).lacks_writes()
        } else {
            // PINGs and expiring keys extend the stream of an old master that has restarted.
            own.inherited_offset() < master.offset
        };
        // An operator has promoted it, and the master is about to copy its writes.
        let is_successor =
            self.continues_history(server) && !is_contained(own, master) && !self.master.replica.is_refusing;
        let has_better_history =
            self.identity.has_last_history(own) && !self.identity.has_last_history(master);
        report.membership.votes_needed == 0
            && master.has_keys
            && lacks_writes
            && !is_successor
            && !has_better_history
    }

    /// Whether a server that cannot be promoted, or not yet, may have writes that the master lacks.
    fn may_be_newer_than_master(&self, common: &Common, server: &Server) -> bool {
        let sighting = &server.sighting;
        if !server.is_reachable(common) || !sighting.is_current() || sighting.standing() == Standing::Unknown
        {
            return true;
        }
        let own = &sighting.report().dataset;
        sighting.standing() == Standing::Own
            && own.has_keys
            && !is_contained(own, &self.master.sighting.report().dataset)
            && !self.is_older_than_master(server)
    }

    /// Whether the master follows a server that it refuses, itself, or a member that is down.
    fn master_lacks_source(&self, common: &Common) -> bool {
        let report = &self.master.replica;
        let is_followed = |address: &Address| {
            report
                .master
                .as_ref()
                .is_some_and(|followed| common.names.is_same(followed, address) == Some(true))
        };
        let mut failed = self.replicas.values().filter(|server| server.down_since.is_some());
        report.is_refusing
            || is_followed(&self.master.address)
            || failed.any(|server| is_followed(&server.address))
    }
}

fn is_contained(data: &Dataset, other: &Dataset) -> bool {
    data.history().compare(&other.history()) == Comparison::Complete
}
