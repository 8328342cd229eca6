//! The links and nodes of the bus that lack a valid `cluster-secret`.
//!
//! A cluster is *mixed* while a node that this one calls answers without the secret. With
//! `cluster-secret-required auto`, only a mixed cluster accepts links without it.
//! A program that merely connects cannot make a cluster mixed.

use super::Link;
use super::lookups::Wanted;
use shoal_cluster::NodeId;
use shoal_event_loop::{Log, error_text, trouble_kind};
use shoal_node::LogLevel;
use shoal_protocol::trouble::Trouble;
use shoal_tls::{Demand, Secrets, SharedTls, Verdict, has_shown_other_secret, lacks_secret};
use std::collections::{HashMap, HashSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The time in which the other side must prove a required secret.
const PROOF_TIMEOUT: Duration = Duration::from_secs(10);
/// An address without a link or an attempt for this time belongs to no known node.
/// Failed nodes are called each second.
const FORGET_INTERVAL: Duration = Duration::from_secs(10);

/// An address at which a node has answered.
struct Peer {
    has_secret: bool,
    /// This node has called the address in the running [`FORGET_INTERVAL`].
    is_called: bool,
}

pub(super) struct SecretCheck {
    security: SharedTls,
    log: Arc<dyn Log>,
    peers: HashMap<(Arc<str>, u16), Peer>,
    /// The nodes that have opened a link with the secret since the last review.
    newly_proven: HashSet<NodeId>,
    /// Whether `auto` required the secret at the last review.
    was_closed: Option<bool>,
    review_at: Instant,
    forget_at: Instant,
    warn_at: Instant,
}

impl SecretCheck {
    pub fn new(security: SharedTls, log: Arc<dyn Log>) -> Self {
        let now = Instant::now();
        Self {
            security,
            log,
            peers: HashMap::new(),
            newly_proven: HashSet::new(),
            was_closed: None,
            review_at: now,
            forget_at: now + FORGET_INTERVAL,
            warn_at: now,
        }
    }

    pub fn record_call(&mut self, wanted: &Wanted) {
        self.peers.entry(address_of(wanted)).and_modify(|peer| peer.is_called = true);
    }

    /// Records the first message on a link.
    pub fn record_answer(&mut self, link: &Link) {
        let has_secret = link.stream.secret().is_some();
        match &link.wanted {
            Some(wanted) => {
                self.peers.insert(address_of(wanted), Peer { has_secret, is_called: true });
                self.review_peers();
            }
            None if has_secret => self.newly_proven.extend(link.sender),
            None => {}
        }
    }

    /// Whether a call that has failed with this error is repeated without the secret. Unlike
    /// [`SharedTls::may_omit_secret`], the rule concerns one address, because only such a call can make a
    /// cluster mixed.
    pub fn may_omit_secret(&self, wanted: &Wanted, error: &io::Error) -> bool {
        let had_secret = self.peers.get(&address_of(wanted)).is_some_and(|peer| peer.has_secret);
        lacks_secret(error)
            && self.security.secrets().is_none_or(|secrets| !secrets.demand().applies(!had_secret))
    }

    /// The tokens of the links that must end now. The cluster state machine opens its own links again.
    pub fn find(&mut self, links: &HashMap<usize, Link>) -> Vec<usize> {
        let now = Instant::now();
        if now < self.review_at {
            return Vec::new();
        }
        self.review_at = now + REVIEW_INTERVAL;
        if now >= self.forget_at {
            self.forget_at = now + FORGET_INTERVAL;
            links
                .values()
                .filter_map(|link| link.wanted.as_ref())
                .for_each(|wanted| self.record_call(wanted));
            self.peers.retain(|_, peer| std::mem::take(&mut peer.is_called));
            self.review_peers();
        }
        let Some(secrets) = self.security.secrets() else { return Vec::new() };
        self.log_changes(&secrets);
        let newly_proven = std::mem::take(&mut self.newly_proven);
        let must_end = |link: &Link| {
            if link.stream.is_undecided() && link.sender.is_none() {
                return secrets.is_required() && now > link.created_at + PROOF_TIMEOUT;
            }
            // An own link without the secret tries again when one of its sides has got a secret.
            if link.wanted.is_some() && link.stream.secret().is_none() && secrets.demand() != Demand::Always {
                return link.own_secret != secrets.preferred()
                    || link.sender.is_some_and(|sender| newly_proven.contains(&sender));
            }
            secrets.judge(link.stream.secret()) != Verdict::Stays
        };
        links
            .iter()
            .filter(|(_, link)| !link.is_connecting && must_end(link))
            .map(|(token, _)| *token)
            .collect()
    }

    /// Keeps the error of an own link for INFO. Logs the failure of any link if the secret is its cause.
    pub fn record_failure(&mut self, peer: IpAddr, wanted: Option<&Wanted>, error: &io::Error) {
        if let Some(Wanted { host, port, .. }) = wanted {
            let trouble = Trouble::new(trouble_kind(error), &error_text(error));
            self.security.record_bus_error(format!("{host}:{port}"), trouble.to_string());
        }
        if !has_shown_other_secret(error) {
            return;
        }
        self.security.record_mismatch(peer);
        if Instant::now() >= self.warn_at {
            self.warn_at = Instant::now() + WARNING_INTERVAL;
            let text = format!(
                "A link of the cluster bus with {peer} has ended without a common cluster-secret. If this repeats, give \
                 all nodes the same one, or set cluster-secret-required no."
            );
            self.log.write(LogLevel::Warning, &text);
        }
    }

    fn review_peers(&self) {
        self.security.set_mixed(self.peers.values().any(|peer| !peer.has_secret));
    }

    /// Logs whether `auto` refuses other programs, if that has changed.
    fn log_changes(&mut self, secrets: &Secrets) {
        let is_closed = (secrets.demand() == Demand::UnlessMixed).then(|| secrets.is_required());
        let was_closed = std::mem::replace(&mut self.was_closed, is_closed);
        if is_closed == was_closed {
            return;
        }
        match is_closed {
            Some(true) => {
                self.log.write(LogLevel::Notice, "The cluster bus refuses nodes without cluster-secret.");
            }
            Some(false) => self.log.write(
                LogLevel::Warning,
                "The cluster bus accepts any program, until all nodes of the cluster have cluster-secret.",
            ),
            None => {}
        }
    }
}

fn address_of(wanted: &Wanted) -> (Arc<str>, u16) {
    (Arc::clone(&wanted.host), wanted.port)
}
