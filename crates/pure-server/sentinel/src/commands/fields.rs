//! The fields of masters, replicas and Sentinels. Clients rely on the names and their order.

use crate::common::Common;
use crate::failover::Phase;
use crate::group::{Group, Peer, Reconfiguration, Server};
use crate::links::{Link, LinkKey};
use shoal_protocol::Reply;
use shoal_state_machine::Monotonic;

#[derive(Debug, Default)]
pub(super) struct Fields(Vec<(&'static str, String)>);

impl Fields {
    fn add(&mut self, name: &'static str, value: impl ToString) {
        self.0.push((name, value.to_string()));
    }

    pub fn write(&self, reply: &mut Reply<'_>) {
        reply.map(self.0.len());
        for (name, value) in &self.0 {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
    }

    fn add_link(&mut self, common: &Common, link: LinkKey) {
        let now = common.now.monotonic;
        let link = common.links.get(link);
        let ms = |at: Option<Monotonic>| at.map_or(0, |at| now.ms_since(at));
        self.add("link-pending-commands", link.map_or(0, |link| link.outstanding.len()));
        self.add("link-refcount", link.map_or(0, |link| link.users));
        self.add("last-ping-sent", ms(link.and_then(|link| link.unanswered_since)));
        self.add("last-ok-ping-reply", ms(link.map(|link| link.valid_at)));
        self.add("last-ping-reply", ms(link.map(|link| link.replied_at)));
    }
}

/// Joins the names of the flags that are set.
fn flags(list: &[(bool, &str)]) -> String {
    let names: Vec<&str> = list.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| *name).collect();
    names.join(",")
}

fn is_disconnected(common: &Common, link: LinkKey) -> bool {
    !common.links.get(link).is_some_and(Link::is_up)
}

pub(super) fn master_fields(common: &Common, group: &Group) -> Fields {
    let now = common.now.monotonic;
    let master = &group.master;
    let settings = &group.settings;
    let is_failing_over = group.failover.phase != Phase::None;
    let flags = flags(&[
        (master.down_since.is_some(), "s_down"),
        (group.agreed_down_since.is_some(), "o_down"),
        (true, "master"),
        (is_disconnected(common, master.link), "disconnected"),
        (is_failing_over, "failover_in_progress"),
        (group.failover.is_forced, "force_failover"),
        (master.is_script_killed, "script_kill_sent"),
        (master.rebooted_at.is_some(), "master_reboot"),
    ]);
    let mut fields = start(common, &group.name, &group.master, flags);
    if is_failing_over {
        fields.0.insert(7, ("failover-state", group.failover.phase.name().to_owned()));
    }
    add_down_times(&mut fields, now, master.down_since, group.agreed_down_since);
    fields.add("down-after-milliseconds", settings.down_after_ms);
    add_report(&mut fields, now, master);
    fields.add("config-epoch", group.config_epoch);
    fields.add("num-slaves", group.replicas.len());
    fields.add("num-other-sentinels", group.peers.len());
    fields.add("quorum", settings.quorum);
    fields.add("failover-timeout", settings.failover_timeout_ms);
    fields.add("parallel-syncs", settings.parallel_syncs);
    let scripts = [
        ("notification-script", &settings.notification_script),
        ("client-reconfig-script", &settings.client_reconfig_script),
    ];
    for (name, path) in scripts.into_iter().filter(|(_, path)| !path.is_empty()) {
        fields.add(name, path);
    }
    fields
}

pub(super) fn replica_fields(common: &Common, group: &Group, server: &Server) -> Fields {
    let now = common.now.monotonic;
    let report = &server.replica;
    let flags = flags(&[
        (server.down_since.is_some(), "s_down"),
        (true, "slave"),
        (is_disconnected(common, server.link), "disconnected"),
        (group.failover.promoted() == Some(&server.address), "promoted"),
        (server.reconfiguration == Reconfiguration::Sent, "reconf_sent"),
        (server.reconfiguration == Reconfiguration::InProgress, "reconf_inprog"),
        (server.reconfiguration == Reconfiguration::Done, "reconf_done"),
        (server.is_script_killed, "script_kill_sent"),
    ]);
    let mut fields = start(common, &common.shown(&server.address).to_string(), server, flags);
    add_down_times(&mut fields, now, server.down_since, None);
    fields.add("down-after-milliseconds", group.settings.down_after_ms);
    add_report(&mut fields, now, server);
    let master = report.master.as_ref();
    fields.add("master-link-down-time", server.link_down_ms);
    fields.add("master-link-status", if report.is_link_up { "ok" } else { "err" });
    fields.add("master-host", master.map_or("?", |master| &master.host));
    fields.add("master-port", master.map_or(0, |master| master.port));
    fields.add("slave-priority", report.priority);
    fields.add("slave-repl-offset", report.offset);
    fields.add("replica-announced", u8::from(report.is_announced));
    fields
}

pub(super) fn peer_fields(common: &Common, group: &Group, id: &str, peer: &Peer) -> Fields {
    let now = common.now.monotonic;
    let flags = flags(&[
        (peer.down_since.is_some(), "s_down"),
        (true, "sentinel"),
        (is_disconnected(common, peer.link), "disconnected"),
        (peer.is_master_down, "master_down"),
    ]);
    let mut fields = Fields::default();
    let address = common.shown(&peer.address);
    fields.add("name", id);
    fields.add("ip", address.host);
    fields.add("port", address.port);
    fields.add("runid", id);
    fields.add("flags", flags);
    fields.add_link(common, peer.link);
    add_down_times(&mut fields, now, peer.down_since, None);
    fields.add("down-after-milliseconds", group.settings.down_after_ms);
    fields.add("last-hello-message", now.ms_since(peer.heard_at));
    fields.add("voted-leader", peer.vote.as_ref().map_or("?", |vote| &vote.0));
    fields.add("voted-leader-epoch", peer.vote.as_ref().map_or(0, |vote| vote.1));
    fields
}

fn start(common: &Common, name: &str, server: &Server, flags: String) -> Fields {
    let mut fields = Fields::default();
    let address = common.shown(&server.address);
    fields.add("name", name);
    fields.add("ip", address.host);
    fields.add("port", address.port);
    fields.add("runid", server.run_id.as_deref().unwrap_or_default());
    fields.add("flags", flags);
    fields.add_link(common, server.link);
    fields
}

fn add_down_times(
    fields: &mut Fields,
    now: Monotonic,
    down_since: Option<Monotonic>,
    agreed_since: Option<Monotonic>,
) {
    for (name, since) in [("s-down-time", down_since), ("o-down-time", agreed_since)] {
        if let Some(since) = since {
            fields.add(name, now.ms_since(since));
        }
    }
}

fn add_report(fields: &mut Fields, now: Monotonic, server: &Server) {
    fields.add("info-refresh", server.info_at.map_or(0, |at| now.ms_since(at)));
    fields.add("role-reported", server.role.name());
    fields.add("role-reported-time", now.ms_since(server.role_since));
}
