//! The addresses of MIGRATE's targets and of `cluster-join`.
//! Only the client of the command waits for a lookup.

use shoal_event_loop::{Resolved, Resolver};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// The time for which an answer is used.
const ANSWER_MS: u64 = 1000;

enum Lookup {
    Running { since: Monotonic },
    Ended { at: Monotonic, answer: Resolved },
}

pub struct TargetNames {
    resolver: Resolver,
    /// The resolver limits the running lookups, and [`ANSWER_MS`] the others.
    lookups: BTreeMap<String, Lookup>,
    /// The time at which the next waiting command must run.
    resume_at: Option<Monotonic>,
}

impl TargetNames {
    pub fn new(resolver: Resolver) -> Self {
        Self { resolver, lookups: BTreeMap::new(), resume_at: None }
    }

    /// Begins a lookup if one is necessary. Returns true until it has ended, or has run for `timeout_ms`.
    pub fn is_pending(&mut self, now: Monotonic, name: &str, timeout_ms: u64) -> bool {
        let left_ms = self.left_ms(now, name, timeout_ms);
        if left_ms > 0 {
            let end = now.plus_ms(left_ms.min(u32::MAX.into()));
            self.resume_at = Some(self.resume_at.map_or(end, |other| other.min(end)));
        }
        left_ms > 0
    }

    /// Takes the new answers. Returns true if waiting commands must be tried again.
    pub fn poll(&mut self, now: impl Fn() -> Monotonic) -> bool {
        if self.lookups.is_empty() {
            return false;
        }
        let now = now();
        self.lookups
            .retain(|_, lookup| !matches!(lookup, Lookup::Ended { at, .. } if now.ms_since(*at) > ANSWER_MS));
        while let Some(answer) = self.resolver.take_answer() {
            self.record(now, answer);
        }
        self.resume_at.take_if(|at| *at <= now).is_some()
    }

    /// The addresses of a name. Transactions and scripts cannot be deferred, so this call waits for them,
    /// within the timeout.
    pub fn addresses(
        &mut self,
        now: Monotonic,
        name: &str,
        port: u16,
        timeout_ms: u64,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = name.parse() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let began = Instant::now();
        let limit = Duration::from_millis(self.left_ms(now, name, timeout_ms));
        loop {
            if let Some(Lookup::Ended { answer, .. }) = self.lookups.get(name) {
                return answer.addresses(port);
            }
            let answer = self.resolver.wait_for_answer(limit.saturating_sub(began.elapsed()));
            self.record(now, answer.ok_or(io::ErrorKind::TimedOut)?);
        }
    }

    /// Begins a lookup if one is necessary. Returns all addresses once it has ended, and none if it has
    /// failed.
    pub fn all_addresses(&mut self, now: Monotonic, name: &str) -> Option<Vec<IpAddr>> {
        self.left_ms(now, name, 0);
        match self.lookups.get(name) {
            Some(Lookup::Running { .. }) => None,
            Some(Lookup::Ended { answer, .. }) => Some(answer.ips().collect()),
            None => Some(name.parse().into_iter().collect()),
        }
    }

    fn left_ms(&mut self, now: Monotonic, name: &str, timeout_ms: u64) -> u64 {
        if name.parse::<IpAddr>().is_ok() {
            return 0;
        }
        let begin = || {
            self.resolver.ask(name);
            Lookup::Running { since: now }
        };
        match self.lookups.entry(name.to_owned()).or_insert_with(begin) {
            Lookup::Running { since } => timeout_ms.saturating_sub(now.ms_since(*since)),
            Lookup::Ended { .. } => 0,
        }
    }

    fn record(&mut self, now: Monotonic, answer: Resolved) {
        self.lookups.insert(answer.name.clone(), Lookup::Ended { at: now, answer });
        self.resume_at = self.resume_at.map(|_| now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Barrier};

    #[test]
    fn a_lookup_is_awaited_until_the_timeout() {
        let dns = Arc::new(Barrier::new(2));
        let answers = Arc::clone(&dns);
        let look_up = move |_: &str| {
            dns.wait();
            Ok(vec!["127.0.0.9:0".parse().unwrap()])
        };
        let mut names = TargetNames::new(Resolver::with_lookup(|| (), look_up));
        let at = Monotonic::from_ms;
        assert!(!names.is_pending(at(0), "127.0.0.1", 100) && names.is_pending(at(0), "a", 100));
        assert!(!names.poll(|| at(99)) && names.poll(|| at(100)));
        assert!(!names.is_pending(at(100), "a", 100) && names.addresses(at(100), "a", 7, 100).is_err());
        assert!(names.is_pending(at(100), "a", u64::MAX));
        answers.wait();
        assert_eq!(names.addresses(at(100), "a", 7, 60_000).unwrap(), ["127.0.0.9:7".parse().unwrap()]);
        assert!(names.poll(|| at(101)) && !names.is_pending(at(101), "a", u64::MAX));
    }
}
