//! Compares the servers with the [`DatasetIdentity`] of their group.
//!
//! A master without the data is down while a replica with the data can replace it. Without such a replica, it
//! serves clients. When none can return any more, its data become those of the group.

use crate::common::Common;
use crate::group::{Group, Instance, Server};
use crate::identity::{DatasetIdentity, Evidence, Standing};
use crate::info::{Report, Role};
use crate::interface::{Address, Level};
use shoal_replication::has_lost_most_keys;

/// The last report at an address, and the conclusions about the process behind it.
#[derive(Debug, Default)]
pub(crate) struct Sighting {
    report: Report,
    standing: Standing,
    was_own: bool,
    /// The process has replaced another one, and has no standing yet.
    is_restarted: bool,
    /// The report came on the current connection, so a command reaches the same process.
    is_current: bool,
    /// Another Sentinel has named it as the new master, and it has not reported since.
    is_announced: bool,
}

impl Sighting {
    pub fn report(&self) -> &Report {
        &self.report
    }

    pub fn standing(&self) -> Standing {
        self.standing
    }

    pub fn is_current(&self) -> bool {
        self.is_current
    }

    pub fn reconnected(&mut self) {
        self.is_current = false;
    }

    pub fn became_master(&mut self) {
        self.is_current = false;
        self.is_announced = true;
    }

    fn has_own_keys(&self) -> bool {
        self.standing.has_data() && self.report.dataset.has_keys
    }
}

impl Group {
    /// Records the report of a server, and decides on its standing.
    pub fn identify(
        &mut self,
        common: &mut Common,
        member: &Instance,
        report: &Report,
        is_known_to_other_group: bool,
    ) {
        let is_outside = |address: &Address| {
            let mut members = self.replicas.keys().chain([&self.master.address]);
            members.all(|member| common.names.is_same(member, address) == Some(false))
        };
        let has_only_unrelated_data = match &report.replica.master {
            Some(followed) => is_outside(followed),
            // The replicas of the master may have new addresses.
            None => {
                *member != Instance::Master
                    && !report.replicas.is_empty()
                    && report.replicas.iter().all(is_outside)
            }
        };
        let master = &self.master.sighting;
        let follows_unknown_history = self.identity.ids().is_empty()
            || master.standing.has_data()
                && !master.report.dataset.has_backlog
                && self.is_followed_by(common, report);
        let is_rival = *member != Instance::Master
            && report.role == Some(Role::Master)
            && master.standing == Standing::Own
            && self.identity.has_two_datasets(report, &master.report);
        let is_known = self.identity.knows(report) && !is_rival;
        let is_conclusive = self.identity.is_conclusive(*member == Instance::Master);
        let Some(Server { sighting, address, .. }) = self.server_mut(member) else { return };
        let old = sighting.standing;
        if sighting.report.run_id != report.run_id {
            let is_restarted = sighting.report.run_id.is_some() && !sighting.is_announced;
            *sighting = Sighting { is_restarted, is_announced: sighting.is_announced, ..Sighting::default() };
        }
        let is_promoted = sighting.report.role == Some(Role::Replica) && report.role == Some(Role::Master);
        let evidence = Evidence {
            before: if is_known && (is_promoted || sighting.is_announced) {
                Standing::Unknown
            } else {
                sighting.standing
            },
            was_own: sighting.was_own,
            is_restarted_master: sighting.is_restarted && *member == Instance::Master,
            is_known,
            is_conclusive,
            is_known_to_other_group,
            has_only_unrelated_data,
            follows_unknown_history,
        };
        let standing = Standing::of(report, evidence);
        sighting.standing = standing;
        sighting.report = report.clone();
        sighting.is_current = true;
        sighting.is_restarted &= standing == Standing::Unknown;
        sighting.was_own |= standing == Standing::Own;
        sighting.is_announced = false;
        if standing == Standing::Foreign && old != standing && *member != Instance::Master {
            let text = format!(
                "{address} has data of unknown origin, so Sentinel does not change it. To replace its data, send it REPLICAOF."
            );
            common.log(Level::Warning, text);
        }
        let is_in_chain = standing == Standing::Own || standing == Standing::Unproven && is_known;
        if is_in_chain && self.identity.learn(report) {
            common.saves.record_change();
        }
        common.is_urgent |= standing != old;
        self.review_master(common);
    }

    /// Accepts the data of a doubted master, unless a replica may have better ones.
    fn review_master(&mut self, common: &mut Common) {
        let Sighting { standing, report, is_current, .. } = &self.master.sighting;
        let standing = *standing;
        if standing == Standing::Own {
            if report.role == Some(Role::Master) {
                self.identity.accept(report);
                if self.review_prefixes() {
                    common.saves.record_change();
                }
            }
            return self.identity.end_doubt();
        }
        let is_up = common.links.get(self.master.link).is_some_and(|link| link.is_open());
        if standing == Standing::Unknown || !is_current || !is_up || report.role != Some(Role::Master) {
            return;
        }
        let is_late = self.identity.doubt(common.now.monotonic);
        if self.witness(common).is_some() {
            // It has a history of its own, and lacks most keys.
            if standing == Standing::Unproven
                && report.dataset.previous_id.is_some()
                && !self.identity.knows(report)
            {
                self.master.sighting.standing = Standing::Foreign;
            }
            return;
        }
        // A replica that must not be promoted keeps the data until an operator decides.
        let is_keeper = |server: &Server| {
            server.is_reachable(common) && server.sighting.has_own_keys() && server.replica.is_refusing
        };
        if standing != Standing::Unproven && self.replicas.values().any(is_keeper) {
            return;
        }
        let is_first = self.identity.ids().is_empty()
            && (standing != Standing::Lacking
                || self
                    .replicas
                    .values()
                    .all(|server| server.info_at.is_some() || server.down_since.is_some()));
        if !is_late
            && !is_first
            && self.replicas.values().any(|server| self.may_have_better_data(common, server))
        {
            return;
        }
        if standing != Standing::Unproven && !self.identity.knows(report) {
            // A server that returns with the former data must keep them.
            let is_conclusive = std::mem::take(&mut self.identity).is_conclusive(false);
            self.identity.set_conclusive(false, is_conclusive);
            for server in self.replicas.values_mut().filter(|server| server.sighting.has_own_keys()) {
                server.sighting.was_own = false;
                server.sighting.standing = Standing::Unknown;
            }
        }
        self.identity.learn(report);
        self.identity.accept(report);
        self.master.sighting.standing = Standing::Own;
        self.master.sighting.was_own = true;
        self.review_prefixes();
        common.saves.record_change();
    }

    /// Records whether the members would be recognised after any restart. Returns whether that has changed.
    fn review_prefixes(&mut self) -> bool {
        let was_for_all = self.identity.is_conclusive(false);
        let for_all = self.replicas.values().chain([&self.master]).all(|Server { sighting, .. }| {
            if sighting.standing == Standing::Own {
                sighting.report.dataset.keeps_prefix
            } else {
                was_for_all
            }
        });
        // The files of a master without a backlog have no ID.
        let master = &self.master.sighting.report.dataset;
        self.identity.set_conclusive(master.keeps_prefix && master.has_backlog, for_all)
    }

    /// Whether a doubted master must wait for the server at this address, or for one that may return there.
    fn may_have_better_data(&self, common: &Common, server: &Server) -> bool {
        let own = &server.sighting;
        let master = &self.master.sighting;
        let is_outdated = !own.is_current
            || server.info_at < Some(self.master.found_at)
            || own.standing == Standing::Unknown;
        let has_copied = own.report.dataset.id == master.report.dataset.id;
        let has_other_keys = own.report.dataset.has_keys && !has_copied;
        if master.standing == Standing::Unproven {
            // A durable member never refuses. It gives its data to the master in the election.
            let is_member = own.report.membership.votes_needed > 0;
            let may_refuse =
                own.report.is_shoal && has_other_keys && !own.report.replica.is_refusing && !is_member;
            return server.is_reachable(common)
                && (is_outdated || may_refuse && self.is_followed_by(common, &own.report));
        }
        // An empty replica copies any unrelated server while the master with the only copy is away.
        // After a restart, it has the history of that server.
        let has_no_data_of_group = own.standing != Standing::Own;
        let may_have_been_empty =
            master.standing == Standing::Foreign && has_no_data_of_group && !own.was_own;
        shoal_state_machine::record_situation("a replica restarts with the data of a stranger", || {
            may_have_been_empty && own.standing == Standing::Foreign
        });
        !server.is_reachable(common) || is_outdated || has_other_keys || may_have_been_empty
    }

    /// Forgets which data belong to the group.
    pub fn forget_identity(&mut self) {
        self.identity = DatasetIdentity::default();
        for server in self.replicas.values_mut().chain([&mut self.master]) {
            server.sighting = Sighting::default();
        }
    }

    /// A server that has the data of the group, while the server at the master's address lacks them.
    pub fn witness(&self, common: &Common) -> Option<&Server> {
        let master = &self.master.sighting;
        self.replicas.values().find(|server| {
            let report = &server.sighting.report;
            let is_better = match master.standing {
                Standing::Unknown | Standing::Own => false,
                Standing::Unproven if !self.identity.knows(&master.report) => {
                    self.has_far_more_keys(common, server)
                }
                Standing::Unproven if self.identity.has_two_datasets(report, &master.report) => {
                    shoal_state_machine::record_situation("a Sentinel knows the IDs of two datasets", || {
                        true
                    });
                    false
                }
                // An append-only file has the confirmed writes, even if it ends before the last PING to the
                // replicas.
                Standing::Unproven => {
                    // A replica that has missed two restarts refuses too.
                    let is_ahead =
                        report.dataset.history().compare(&master.report.dataset.history()).lacks_writes();
                    report.replica.is_refusing
                        && is_ahead
                        && self.is_followed_by(common, report)
                        && !master.report.dataset.has_append_only_file
                }
                Standing::Lacking => true,
                // A replica can supply the link of the chain that this Sentinel has missed.
                Standing::Foreign => {
                    server.sighting.standing == Standing::Own && !self.identity.knows(&master.report)
                }
            };
            is_better
                && server.sighting.has_own_keys()
                && report.dataset.id != master.report.dataset.id
                && !self.identity.is_of_other_dataset(report)
                && report.replica.priority > 0
                && server.info_at >= Some(self.master.found_at)
                && server.down_since.is_none()
        })
    }

    /// Whether a replica that was connected until the master restarted has more than twice its keys.
    fn has_far_more_keys(&self, common: &Common, server: &Server) -> bool {
        let own = &server.sighting.report;
        let master = &self.master.sighting.report;
        let outage_ms =
            common.now.monotonic.ms_since(self.master.found_at).saturating_add(self.settings.down_after_ms);
        own.link_down_s >= Some(0)
            && server.link_down_ms <= outage_ms
            && has_lost_most_keys(own.dataset.lasting_keys, master.dataset.lasting_keys)
    }

    pub fn is_followed_by(&self, common: &Common, report: &Report) -> bool {
        let followed = report.replica.master.as_ref();
        followed.is_some_and(|followed| common.names.is_same(followed, &self.master.address) == Some(true))
    }

    /// Whether a server has the same history as the server at the master's address.
    pub fn is_copy_of_master(&self, server: &Server) -> bool {
        server.sighting.report.dataset.is_related_to(&self.master.sighting.report.dataset)
    }

    /// Whether a server can follow another one, and lose its own data.
    pub fn may_follow(&self, server: &Server, master: &Server) -> bool {
        let own = &server.sighting;
        let other = &master.sighting;
        let own_data = &own.report.dataset;
        let other_data = &other.report.dataset;
        if server.is_same_process(master) || !own.is_current || !other.is_current {
            return false;
        }
        if own.standing.has_data() && self.identity.has_two_datasets(&own.report, &other.report) {
            shoal_state_machine::record_situation("a Sentinel knows the IDs of two datasets", || true);
            return false;
        }
        let is_trusted = other.standing == Standing::Own
            || other.standing == Standing::Unproven && self.failover.chosen.as_ref() == Some(&master.address);
        match own.standing {
            Standing::Unknown => false,
            Standing::Foreign => own_data.is_related_to(other_data) && other.standing != Standing::Foreign,
            Standing::Own | Standing::Lacking => {
                is_trusted || other.standing != Standing::Foreign && !own_data.has_keys
            }
            Standing::Unproven => {
                is_trusted && (!own_data.has_keys || other_data.has_keys || self.identity.has_had_keys())
            }
        }
    }

    /// Whether messages of Sentinels can pass through a server. Another group may have the same name.
    pub fn carries_hellos(&self, member: &Instance) -> bool {
        let Some(Server { sighting, .. }) = self.server(member) else { return true };
        let is_member = sighting.standing.has_data()
            || *member == Instance::Master && sighting.standing == Standing::Lacking;
        self.identity.ids().is_empty() || sighting.is_current && is_member
    }
}
