//! Links of the cluster bus that wait for the address of a host name.

use shoal_cluster::LinkId;
use shoal_event_loop::Resolver;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// A connection that the cluster state machine has asked for.
pub(crate) struct Wanted {
    pub link: LinkId,
    pub host: Arc<str>,
    pub port: u16,
    pub own_host: Arc<str>,
}

pub(crate) struct BusLookups {
    resolver: Resolver,
    /// The state machine has at most one such link for each node.
    waiting: BTreeMap<LinkId, Wanted>,
}

impl BusLookups {
    pub fn new(resolver: Resolver) -> Self {
        Self { resolver, waiting: BTreeMap::new() }
    }

    pub fn begin(&mut self, wanted: Wanted) {
        self.resolver.ask(&wanted.host);
        self.waiting.insert(wanted.link, wanted);
    }

    pub fn cancel(&mut self, link: LinkId) {
        self.waiting.remove(&link);
    }

    /// Returns the links whose lookups have ended, with the address if there is one.
    pub fn take_finished(&mut self) -> Vec<(Wanted, Option<IpAddr>)> {
        let mut finished = Vec::new();
        while let Some(answer) = self.resolver.take_answer() {
            let answered = self.waiting.extract_if(.., |_, wanted| *wanted.host == answer.name);
            finished.extend(answered.map(|(_, wanted)| (wanted, answer.ip())));
        }
        finished
    }
}
