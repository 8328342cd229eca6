//! The links of the bus that lack a valid `cluster-secret`.

use super::Link;
use shoal_event_loop::Log;
use shoal_node::LogLevel;
use shoal_tls::{SharedTls, Verdict, lacks_secret};
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The time in which the other side must prove a required secret.
const PROOF_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Strangers {
    review_at: Instant,
    warn_at: Instant,
}

impl Strangers {
    pub fn new() -> Self {
        Self { review_at: Instant::now(), warn_at: Instant::now() }
    }

    /// The tokens of the links that must end now.
    pub fn find(&mut self, security: &SharedTls, links: &HashMap<usize, Link>) -> Vec<usize> {
        let now = Instant::now();
        if now < self.review_at {
            return Vec::new();
        }
        self.review_at = now + REVIEW_INTERVAL;
        let Some(secrets) = security.secrets() else { return Vec::new() };
        let must_end = |link: &Link| {
            if link.stream.is_undecided() {
                return secrets.is_required() && now > link.created_at + PROOF_TIMEOUT;
            }
            secrets.judge(link.stream.secret()) != Verdict::Stays
        };
        links
            .iter()
            .filter(|(_, link)| !link.is_connecting && must_end(link))
            .map(|(token, _)| *token)
            .collect()
    }

    /// Logs the failure of a link if the secret is its cause.
    pub fn record(&mut self, log: &dyn Log, peer: IpAddr, error: &io::Error) {
        if lacks_secret(error) && Instant::now() >= self.warn_at {
            self.warn_at = Instant::now() + WARNING_INTERVAL;
            let text =
                format!("A link of the cluster bus with {peer} has ended without a common cluster-secret.");
            log.write(LogLevel::Warning, &format!("{text} If this repeats, give all nodes the same one."));
        }
    }
}
