//! Looks up host names outside the event loop.
//!
//! A lookup of the system blocks its thread, and cannot be cancelled. So each name gets its own thread, and a
//! slow name delays no other name. All questions for one name share the lookup that is running.

use crate::error_text::error_text;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The maximum number of lookups that run at the same time. Further names wait.
const THREADS_MAX: usize = 256;
/// The maximum number of names without an answer. Further names fail at once.
const NAMES_MAX: usize = 10_000;
/// The maximum number of addresses in an answer.
const ADDRESSES_MAX: usize = 1024;
/// The maximum number of addresses that one connection tries.
const TRIED_MAX: usize = 16;

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    pub name: String,
    /// At least one address. The ports are 0.
    found: Result<Vec<SocketAddr>, String>,
}

impl Resolved {
    /// The address that the system prefers. `None` if the lookup has failed.
    pub fn ip(&self) -> Option<IpAddr> {
        self.found.as_ref().ok()?.first().map(SocketAddr::ip)
    }

    pub fn ips(&self) -> impl Iterator<Item = IpAddr> {
        self.found.iter().flatten().map(SocketAddr::ip)
    }

    /// The first addresses with this port, in the order that the system prefers.
    ///
    /// # Errors
    /// The lookup has failed. The text names the host.
    pub fn addresses(&self, port: u16) -> io::Result<Vec<SocketAddr>> {
        let failed = |reason| io::Error::new(io::ErrorKind::NotFound, format!("{}: {reason}", self.name));
        let mut addresses = self.found.clone().map_err(failed)?;
        addresses.truncate(TRIED_MAX);
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }
}

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Finds the addresses of names. It has threads only during lookups, and remembers no answers.
pub struct Resolver {
    /// The names whose answer was not taken yet.
    asked: BTreeSet<String>,
    /// Those of them that wait for a thread.
    waiting: VecDeque<String>,
    sender: Sender<Resolved>,
    answers: Receiver<Resolved>,
    wake: Arc<dyn Fn() + Send + Sync>,
    look_up: Arc<LookUp>,
}

impl Resolver {
    /// `wake` is called on any thread when [`Resolver::take_answer`] has a new answer.
    pub fn new(wake: impl Fn() + Send + Sync + 'static) -> Self {
        Self::with_lookup(wake, |name| Ok((name, 0).to_socket_addrs()?.take(ADDRESSES_MAX).collect()))
    }

    /// A resolver that calls `look_up` instead of the system.
    pub fn with_lookup(
        wake: impl Fn() + Send + Sync + 'static,
        look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        let (sender, answers) = channel();
        let wake = Arc::new(wake);
        let look_up = Arc::new(look_up);
        Self { asked: BTreeSet::new(), waiting: VecDeque::new(), sender, answers, wake, look_up }
    }

    /// Begins a lookup, unless the answer for this name is still to come. An answer always follows.
    pub fn ask(&mut self, name: &str) {
        if !self.asked.insert(name.to_owned()) {
            return;
        }
        if self.asked.len() > NAMES_MAX {
            self.fail(name.to_owned(), "too many names are being looked up".to_owned());
        } else {
            self.waiting.push_back(name.to_owned());
            self.start_waiting();
        }
    }

    /// The next answer. Never waits.
    pub fn take_answer(&mut self) -> Option<Resolved> {
        if self.asked.is_empty() {
            return None;
        }
        self.wait_for_answer(Duration::ZERO)
    }

    /// The next answer, for a caller that cannot continue without it. `None` after `limit`.
    pub fn wait_for_answer(&mut self, limit: Duration) -> Option<Resolved> {
        let answer = if limit.is_zero() {
            self.answers.try_recv().ok()
        } else {
            self.answers.recv_timeout(limit).ok()
        }?;
        self.asked.remove(&answer.name);
        self.start_waiting();
        Some(answer)
    }

    fn start_waiting(&mut self) {
        while self.asked.len() - self.waiting.len() < THREADS_MAX
            && let Some(name) = self.waiting.pop_front()
        {
            if let Err(error) = self.start(name.clone()) {
                self.fail(name, error_text(&error));
            }
        }
    }

    fn start(&self, name: String) -> io::Result<()> {
        let sender = self.sender.clone();
        let wake = Arc::clone(&self.wake);
        let look_up = Arc::clone(&self.look_up);
        let search = move || {
            let found = match look_up(&name) {
                Ok(addresses) if addresses.is_empty() => Err("the name has no address".to_owned()),
                other => other.map_err(|error| error_text(&error)),
            };
            if sender.send(Resolved { name, found }).is_ok() {
                wake();
            }
        };
        std::thread::Builder::new().name("resolver".to_owned()).spawn(search).map(drop)
    }

    fn fail(&self, name: String, reason: String) {
        // The receiver exists as long as `self`.
        let _ = self.sender.send(Resolved { name, found: Err(reason) });
        (self.wake)();
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Resolver").field("asked", &self.asked).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::RwLock;

    const DEADLINE: Duration = Duration::from_secs(60);

    /// Names that begin with `slow` wait while `gate` is locked. The receiver gets the calls of `wake`.
    fn resolver(gate: &Arc<RwLock<()>>) -> (Resolver, Receiver<()>) {
        let gate = Arc::clone(gate);
        let (wake, woken) = channel();
        let look_up = move |name: &str| {
            if name.starts_with("slow") {
                drop(gate.read());
            }
            Ok(if name == "empty" { Vec::new() } else { vec!["127.0.0.9:0".parse().unwrap()] })
        };
        (Resolver::with_lookup(move || wake.send(()).unwrap_or(()), look_up), woken)
    }

    #[test]
    fn a_slow_name_delays_no_other_name() {
        let gate = Arc::default();
        let (mut resolver, woken) = resolver(&gate);
        let closed = gate.write().unwrap();
        (0..2 * THREADS_MAX).for_each(|_| resolver.ask("slow"));
        resolver.ask("fine");
        woken.recv_timeout(DEADLINE).unwrap();
        let answer = resolver.take_answer().unwrap();
        assert_eq!(answer.name, "fine");
        assert_eq!(answer.addresses(7).unwrap(), ["127.0.0.9:7".parse().unwrap()]);
        resolver.ask("empty");
        let error = resolver.wait_for_answer(DEADLINE).unwrap().addresses(7).unwrap_err();
        assert_eq!(error.to_string(), "empty: the name has no address");
        drop(closed);
        assert_eq!(resolver.wait_for_answer(DEADLINE).unwrap().name, "slow");
        assert_eq!(resolver.take_answer(), None);
    }

    #[test]
    fn threads_and_names_are_limited() {
        let gate = Arc::default();
        let (mut resolver, _) = resolver(&gate);
        let closed = gate.write().unwrap();
        (0..NAMES_MAX).for_each(|number| resolver.ask(&format!("slow{number}")));
        assert_eq!((resolver.take_answer(), resolver.waiting.len()), (None, NAMES_MAX - THREADS_MAX));
        resolver.ask("fine");
        assert_eq!(resolver.take_answer().unwrap().ip(), None);
        drop(closed);
        for _ in 0..=THREADS_MAX {
            assert!(resolver.wait_for_answer(DEADLINE).unwrap().ip().is_some());
        }
    }
}
