//! The links on which other nodes report to this one.

use super::uplink::CONFIRMED;
use crate::base::Base;
use shoal_replication::quorum::{Member, MemberId, Notice, Report};
use shoal_server_core::{Close, Handle, Session};
use shoal_state_machine::Monotonic;

/// The interval between two notices. A leader's notice is its heartbeat.
pub(super) const BEAT_MS: u64 = 100;
/// A node is silent after this number of notices without a report.
/// Time would mislead, because this node may have been busy.
const SILENT_BEATS: u32 = 5;
/// The link of a node is closed after this number. A machine without power closes no connection itself.
const ABSENT_BEATS: u32 = 50;

#[derive(Debug)]
struct Link {
    handle: Handle,
    /// The offset of this node at its first notice as the leader.
    target: Option<u64>,
    unanswered: u32,
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The last report on the link with the same index.
    reports: Vec<Report>,
    links: Vec<Link>,
    /// The host by which other nodes reach this one.
    own_host: String,
    next_beat_at: Monotonic,
    /// A report has arrived or a link has ended, and a notice is due.
    has_news: bool,
    has_newcomer: bool,
}

impl Peers {
    pub fn reports(&self) -> &[Report] {
        &self.reports
    }

    pub fn next_beat_at(&self) -> Option<Monotonic> {
        (!self.links.is_empty()).then_some(self.next_beat_at)
    }

    /// The report of a node that answers.
    pub fn answering(&self, id: MemberId) -> Option<&Report> {
        let index = self.reports.iter().position(|report| report.id == id)?;
        (self.links[index].unanswered <= SILENT_BEATS).then(|| &self.reports[index])
    }

    /// The name of this node as a member. Outside a cluster, it is empty until another node has connected.
    pub fn own_name(&self, base: &Base) -> String {
        let name = announced_name(base);
        if base.is_cluster() || !is_only_port(&name) {
            name
        } else if self.own_host.is_empty() {
            String::new()
        } else {
            Member::valid_name(&format!("{}:{name}", self.own_host))
        }
    }

    /// Records a report. `own_id` is that of this node, if it is a primary.
    pub fn record(
        &mut self,
        base: &mut Base,
        handle: Handle,
        session: &mut Session,
        mut report: Report,
        own_id: Option<MemberId>,
    ) {
        if !base.is_cluster() && is_only_port(&report.name) {
            report.name =
                Member::valid_name(&format!("{}:{}", host_of(&session.identity.address), report.name));
        }
        let other = self
            .reports
            .iter()
            .zip(&self.links)
            .find(|(other, link)| other.id == report.id && link.handle != handle);
        let running =
            other.filter(|(other, _)| other.process != report.process && self.answering(other.id).is_some());
        if running.is_some_and(|(other, _)| other.name != report.name) || own_id == Some(report.id) {
            return write(session, &Notice::Twin);
        }
        // In a cluster, a copy also has the name of the member.
        // The link of an ended process soon falls silent.
        if running.is_some() && base.is_cluster() {
            return session.output.extend(b"-TRYAGAIN Another process of this member is still connected\r\n");
        }
        if other.is_some() {
            self.disconnect(base, report.id);
        }
        self.has_news = true;
        match self.index(handle) {
            Some(index) => {
                self.reports[index] = report;
                self.links[index].unanswered = 0;
            }
            None => {
                host_of(&session.identity.local_address).clone_into(&mut self.own_host);
                self.reports.push(report);
                self.links.push(Link { handle, target: None, unanswered: 0 });
                self.has_newcomer = true;
            }
        }
    }

    /// Records a greater offset for the last report of a link.
    pub fn record_ack(&mut self, handle: Handle, offset: u64) {
        if let Some(index) = self.index(handle) {
            let ack = &mut self.reports[index].ack;
            *ack = ack.and(Some(offset));
            self.links[index].unanswered = 0;
        }
    }

    pub fn disconnect(&mut self, base: &mut Base, id: MemberId) {
        if let Some(handle) =
            self.reports.iter().position(|report| report.id == id).map(|index| self.links[index].handle)
        {
            self.forget(handle);
            base.core_mut().close(handle, Close::Now);
        }
    }

    /// Closes the links that have long been silent, and the silent ones of forgotten nodes.
    pub fn drop_silent(&mut self, base: &mut Base, forgotten: &[MemberId]) {
        for index in (0..self.links.len()).rev() {
            let id = self.reports[index].id;
            if self.links[index].unanswered
                > if forgotten.contains(&id) { SILENT_BEATS } else { ABSENT_BEATS }
            {
                self.disconnect(base, id);
            }
        }
    }

    pub fn forget(&mut self, handle: Handle) {
        if let Some(index) = self.index(handle) {
            self.reports.remove(index);
            self.links.remove(index);
            self.has_news = true;
        }
    }

    /// Whether anything but an offset has changed since the last call.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Makes the next call of [`Peers::notify`] send a notice, because this node has another role or epoch.
    pub fn restart(&mut self) {
        self.links.iter_mut().for_each(|link| link.target = None);
        self.has_news = true;
        self.has_newcomer = true;
    }

    /// Sends a notice to all nodes if one is due, or if it `has_changed`.
    /// `notice` receives the target of a link.
    pub fn notify(
        &mut self,
        base: &mut Base,
        now: Monotonic,
        has_changed: bool,
        notice: impl Fn(u64) -> Notice,
    ) {
        let is_beat = now >= self.next_beat_at;
        if !(std::mem::take(&mut self.has_newcomer) || is_beat || has_changed) {
            return;
        }
        if is_beat {
            self.next_beat_at = now.plus_ms(BEAT_MS);
        }
        let offset = base.stream().offset();
        for link in &mut self.links {
            link.unanswered = link.unanswered.saturating_add(u32::from(is_beat));
            // A notice replaces all earlier ones, so a node that does not read gets no further ones.
            if let Some(session) =
                base.session_mut(link.handle).filter(|session| has_changed || session.output.is_empty())
            {
                write(session, &notice(*link.target.get_or_insert(offset)));
                base.core_mut().clients.mark_pending(link.handle);
            }
        }
    }

    /// Tells the replicas whose reads wait for it.
    /// A node that does not read gets the offset with a later notice.
    pub fn announce_confirmed(&self, base: &mut Base, offset: u64) {
        let waiting = self.links.iter().zip(&self.reports).filter(|(_, report)| report.awaits_confirmations);
        for (link, _) in waiting {
            let session = base.session_mut(link.handle);
            if let Some(session) = session.filter(|session| session.output.is_empty()) {
                session.output.extend(format!("{CONFIRMED}{offset}\r\n").as_bytes());
                base.core_mut().clients.mark_pending(link.handle);
            }
        }
    }

    fn index(&self, handle: Handle) -> Option<usize> {
        self.links.iter().position(|link| link.handle == handle)
    }
}

/// The name that this node reports: its ID in a cluster, otherwise its port, behind the announced host if
/// there is one.
pub(super) fn announced_name(base: &Base) -> String {
    let config = base.config();
    let port =
        if config.replica_announce_port == 0 { config.link_port() } else { config.replica_announce_port };
    match base.view().and_then(|view| view.my_facts()) {
        Some(node) => node.id.to_string(),
        None if config.replica_announce_ip.is_empty() => port.to_string(),
        None => Member::valid_name(&format!("{}:{port}", config.replica_announce_ip)),
    }
}

/// The host and the port of the node with this name.
pub(super) fn address_of(base: &Base, name: &str) -> Option<(String, u16)> {
    match base.view() {
        Some(view) => {
            view.node_by_name(name.as_bytes()).map(|node| (node.host.to_string(), node.client_port(false)))
        }
        None => name.rsplit_once(':').and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?))),
    }
}

fn is_only_port(name: &str) -> bool {
    !name.contains(':')
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn write(session: &mut Session, notice: &Notice) {
    session.output.extend(format!("+{notice}\r\n").as_bytes());
}
