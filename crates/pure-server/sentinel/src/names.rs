//! The IP addresses of host names.
//!
//! A server can appear under its name and under its IP address.
//! A name whose address is unknown may be any host, so nothing is ever changed because of it.

use crate::interface::{Address, Output};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The maximum number of names. Names that arrive later are not looked up.
const NAMES_MAX: usize = 10_000;
/// The interval between two searches for a name.
const RETRY_MS: u64 = 5000;

#[derive(Debug, Default)]
struct Name {
    /// The last known address. A failed search does not change it.
    ip: Option<String>,
    asked_at: Option<Monotonic>,
}

#[derive(Debug, Default)]
pub(crate) struct Names {
    names: BTreeMap<String, Name>,
}

impl Names {
    /// The IP address of a host. An IP address is its own.
    pub fn ip_of<'a>(&'a self, host: &'a str) -> Option<&'a str> {
        if host.parse::<IpAddr>().is_ok() {
            return Some(host);
        }
        self.names.get(host)?.ip.as_deref()
    }

    /// Records the result of a search, or the address of a connection.
    pub fn record(&mut self, host: &str, ip: String) {
        if host.parse::<IpAddr>().is_ok() || self.names.len() >= NAMES_MAX && !self.names.contains_key(host) {
            return;
        }
        self.names.entry(host.to_owned()).or_default().ip = Some(ip);
    }

    /// Searches for a host whose address is unknown.
    pub fn resolve(&mut self, now: Monotonic, host: &str, outputs: &mut Vec<Output>) {
        if self.ip_of(host).is_none() {
            self.refresh(now, host, outputs);
        }
    }

    /// Searches for a host again, because its address may have changed.
    pub fn refresh(&mut self, now: Monotonic, host: &str, outputs: &mut Vec<Output>) {
        let is_full = self.names.len() >= NAMES_MAX && !self.names.contains_key(host);
        if is_full || host.parse::<IpAddr>().is_ok() {
            return;
        }
        let name = self.names.entry(host.to_owned()).or_default();
        if name.asked_at.is_none_or(|at| now.ms_since(at) >= RETRY_MS) {
            name.asked_at = Some(now);
            outputs.push(Output::Resolve { host: host.to_owned() });
        }
    }

    /// Whether both addresses mean the same place. `None` if that is unknown.
    pub fn is_same(&self, one: &Address, other: &Address) -> Option<bool> {
        if one.port != other.port {
            return Some(false);
        }
        if one.host.eq_ignore_ascii_case(&other.host) {
            return Some(true);
        }
        Some(self.ip_of(&one.host)? == self.ip_of(&other.host)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_compared() {
        let mut names = Names::default();
        let name = Address::new("db1", 6379);
        let ip = Address::new("10.0.0.1", 6379);
        assert_eq!(names.is_same(&name, &ip), None);
        assert_eq!(names.is_same(&name, &Address::new("DB1", 6379)), Some(true));
        assert_eq!(names.is_same(&name, &Address::new("db1", 1)), Some(false));
        let mut outputs = Vec::new();
        names.resolve(Monotonic(0), "db1", &mut outputs);
        names.resolve(Monotonic(1), "db1", &mut outputs);
        assert_eq!(outputs, [Output::Resolve { host: "db1".to_owned() }]);
        names.record("db1", "10.0.0.1".to_owned());
        assert_eq!(names.is_same(&name, &ip), Some(true));
        assert_eq!(names.is_same(&name, &Address::new("10.0.0.2", 6379)), Some(false));
        names.resolve(Monotonic::from_ms(2 * RETRY_MS), "db1", &mut outputs);
        assert_eq!(outputs.len(), 1);
        names.refresh(Monotonic::from_ms(2 * RETRY_MS), "db1", &mut outputs);
        names.refresh(Monotonic::from_ms(2 * RETRY_MS), "10.0.0.1", &mut outputs);
        assert_eq!(outputs.len(), 2);
    }
}
