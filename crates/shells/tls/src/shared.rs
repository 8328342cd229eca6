//! The current certificates, settings and secrets, for all threads.

use crate::{Secrets, Tls};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

/// The time for which a failed proof of the secret is reported.
const MISMATCH_TIME: Duration = Duration::from_secs(10);
/// The same for another error of the bus. The bus repeats a failed attempt far sooner.
const BUS_ERROR_TIME: Duration = Duration::from_secs(5);
/// The maximum number of addresses whose errors are kept.
const BUS_ERRORS_MAX: usize = 64;

/// All copies refer to the same settings. Connections keep those with which they were opened.
#[derive(Clone, Debug, Default)]
pub struct SharedTls(Arc<RwLock<Current>>);

#[derive(Debug, Default)]
struct Current {
    tls: Option<Arc<Tls>>,
    secrets: Option<Arc<Secrets>>,
    /// A known node of the cluster lacks the secret. The bus reports this also before this node has a secret.
    is_mixed: bool,
    /// The last peer that had another secret.
    mismatch: Option<(IpAddr, Instant)>,
    /// The last error of the bus with each address that it has called.
    bus_errors: BTreeMap<String, (String, Instant)>,
}

impl SharedTls {
    /// The settings for new connections, or `None` if TLS is not configured.
    pub fn current(&self) -> Option<Arc<Tls>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).tls.clone()
    }

    pub fn replace(&self, tls: Option<Arc<Tls>>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).tls = tls;
    }

    /// `None` if this program has never had a secret.
    pub fn secrets(&self) -> Option<Arc<Secrets>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).secrets.clone()
    }

    pub fn replace_secrets(&self, secrets: Secrets) {
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        current.secrets = Some(Arc::new(secrets.with_mixed(current.is_mixed)));
    }

    /// Records that a link of the bus has ended for lack of a common secret.
    pub fn record_mismatch(&self, peer: IpAddr) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).mismatch = Some((peer, Instant::now()));
    }

    /// The peer of the last such link, if that was recent.
    pub fn mismatch(&self) -> Option<IpAddr> {
        let (peer, at) = self.0.read().unwrap_or_else(PoisonError::into_inner).mismatch?;
        (at.elapsed() < MISMATCH_TIME).then_some(peer)
    }

    /// Records why a link of the bus to this address has failed.
    pub fn record_bus_error(&self, address: String, error: String) {
        let errors = &mut self.0.write().unwrap_or_else(PoisonError::into_inner).bus_errors;
        errors.retain(|_, (_, at)| at.elapsed() < BUS_ERROR_TIME);
        if errors.len() < BUS_ERRORS_MAX || errors.contains_key(&address) {
            errors.insert(address, (error, Instant::now()));
        }
    }

    /// The address and the error of each such link, if that error was recent.
    pub fn bus_errors(&self) -> Vec<(String, String)> {
        let errors = &self.0.read().unwrap_or_else(PoisonError::into_inner).bus_errors;
        let recent = errors.iter().filter(|(_, (_, at))| at.elapsed() < BUS_ERROR_TIME);
        recent.map(|(address, (error, _))| (address.clone(), error.clone())).collect()
    }

    /// Records whether a known node of the cluster lacks the secret.
    pub fn set_mixed(&self, is_mixed: bool) {
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        // New secrets would restart the time after which links without a valid secret end.
        if std::mem::replace(&mut current.is_mixed, is_mixed) == is_mixed {
            return;
        }
        current.secrets = current.secrets.as_ref().map(|secrets| Arc::new(secrets.with_mixed(is_mixed)));
    }

    pub fn has_secret(&self) -> bool {
        self.secrets().is_some_and(|secrets| !secrets.is_empty())
    }

    /// Whether a connection that has failed with this error is tried again without a secret.
    pub fn may_omit_secret(&self, error: &std::io::Error) -> bool {
        crate::lacks_secret(error) && self.secrets().is_some_and(|secrets| !secrets.is_required())
    }
}
