//! Brings requests to the primaries of their keys.
//! It follows redirections, and connects again after a failure.

use crate::client::{CallError, Cluster, LinkedNode};
use crate::context::{Context, Entry};
use crate::error::{Outcome, fail};
use crate::timeouts::Deadline;
use shoal_client::{Address, SlotMap, redirection_in};
use shoal_protocol::info::{info_count, info_field};
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::{Value, encode_request, request_bytes};
use shoal_protocol::{ErrorCode, Prospect};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The bytes and the number of requests in flight to one node.
const IN_FLIGHT_BYTES_MAX: usize = 4 * 1024 * 1024;
const IN_FLIGHT_MAX: usize = 1000;
/// The time for which requests are repeated. A failover takes less.
const RETRY_TIME: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The default of `proto-max-bulk-len`, for a user that may not ask.
const USUAL_BYTES_MAX: usize = 512 * 1024 * 1024;
/// The room in a query buffer for the other words of a request.
const OTHER_WORDS_BYTES: usize = 1024;

/// Finds the present primary of a server outside a cluster.
pub(super) type Locate = Box<dyn FnMut() -> Option<Address>>;

/// A command whose second word is its key.
pub(super) struct Request {
    pub database: u64,
    /// Its encoded words, and the place of the key among them.
    bytes: Vec<u8>,
    key: Range<usize>,
    /// An earlier attempt has lost its reply, so it may have run.
    pub is_doubtful: bool,
    /// The size of the key that a plan asks about, with its value.
    pub subject_bytes: u64,
    /// The member that an ASK has named.
    asked: Option<usize>,
}

pub(super) struct Answer {
    pub request: Request,
    pub address: Rc<str>,
    pub reply: Value,
}

/// The facts of one member, and the requests that wait for its replies.
pub(super) struct Link {
    pub address: Rc<str>,
    /// Valkey has its own form of hashes with expiring fields.
    pub is_valkey: bool,
    /// The size of the largest word that it accepts.
    pub bytes_max: usize,
    pub clock_ms: Option<u64>,
    /// It has no key in any database.
    pub is_empty: bool,
    /// It has started with the keys of a snapshot, which can be older than a deletion.
    has_loaded_snapshot: bool,
    run_id: String,
    in_flight: Vec<Request>,
    in_flight_bytes: usize,
    is_broken: bool,
}

pub(super) struct Delivery<'a> {
    pub cluster: &'a mut Cluster,
    pub context: &'a Context,
    locate: Option<&'a mut Locate>,
    /// The first request of each connection, if it has words.
    greeting: &'a [String],
    map: SlotMap,
    links: Vec<Link>,
    answers: Vec<Answer>,
    /// The requests to repeat, and the reason of the last one.
    again: Vec<Request>,
    trouble: String,
    /// The connections or the owners must be loaded again.
    is_stale: bool,
}

impl Request {
    pub fn new(database: u64, words: &[impl AsRef<[u8]>]) -> Self {
        let slices = || words.iter().map(AsRef::as_ref);
        let mut bytes = Vec::with_capacity(request_bytes(slices()));
        encode_request(words, &mut bytes);
        let head_bytes = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let key_end = head_bytes + request_bytes(slices().take(2)) - b"*2\r\n".len() - b"\r\n".len();
        let key = key_end - words.get(1).map_or(0, |key| key.as_ref().len())..key_end;
        Self { database, bytes, key, is_doubtful: false, subject_bytes: 0, asked: None }
    }

    pub fn key(&self) -> &[u8] {
        &self.bytes[self.key.clone()]
    }
}

impl<'a> Delivery<'a> {
    pub fn new(
        cluster: &'a mut Cluster,
        context: &'a Context,
        locate: Option<&'a mut Locate>,
    ) -> Outcome<Self> {
        Self::with_greeting(cluster, context, locate, &[])
    }

    pub fn with_greeting(
        cluster: &'a mut Cluster,
        context: &'a Context,
        locate: Option<&'a mut Locate>,
        greeting: &'a [String],
    ) -> Outcome<Self> {
        let mut delivery = Self {
            cluster,
            context,
            locate,
            greeting,
            map: SlotMap::default(),
            links: Vec::new(),
            answers: Vec::new(),
            again: Vec::new(),
            trouble: String::new(),
            is_stale: false,
        };
        delivery.wake()?;
        Ok(delivery)
    }

    /// Makes sure that all connections work, and renews the facts. A server may have closed an idle one.
    /// No request may wait.
    pub fn wake(&mut self) -> Outcome {
        self.learn();
        self.reload_while_stale()
    }

    /// Connects again, to see the present roles of the nodes. No request may wait.
    pub fn look_again(&mut self) -> Outcome {
        self.trouble = "No node can be reached.".to_owned();
        self.is_stale = true;
        self.reload_while_stale()
    }

    fn reload_while_stale(&mut self) -> Outcome {
        let deadline = Deadline::of_answer(RETRY_TIME, &self.cluster.operator);
        while self.is_stale {
            self.reload();
            if self.is_stale && deadline.has_passed() {
                fail!(Node: "[ERR] {}", self.trouble);
            }
            if self.is_stale {
                self.pause(&deadline);
            }
        }
        Ok(())
    }

    fn pause(&self, deadline: &Deadline) {
        deadline.tell(|| format!("the cluster to take the keys, perhaps after a failover. {}", self.trouble));
        std::thread::sleep(RETRY_PAUSE);
    }

    /// The primary of a key, if one can be reached.
    pub fn link_of(&self, key: &[u8]) -> Option<&Link> {
        self.links.get(self.map.owner_of(key)?)
    }

    /// The links to the members that have slots.
    pub fn primaries(&self) -> impl Iterator<Item = &Link> {
        self.links
            .iter()
            .zip(&self.cluster.members)
            .filter(|(_, member)| has_slots(member))
            .map(|(link, _)| link)
    }

    /// The processes of the primaries. If one is replaced, it can take keys with it that it has confirmed.
    pub fn processes(&self) -> BTreeSet<(Rc<str>, String)> {
        self.primaries().map(|link| (Rc::clone(&link.address), link.run_id.clone())).collect()
    }

    /// The primary that has restarted since these processes, and may have returned with older keys.
    pub fn rewound_since(&self, processes: &BTreeSet<(Rc<str>, String)>) -> Option<Rc<str>> {
        let has_restarted = |link: &Link| {
            processes.iter().any(|(address, run_id)| *address == link.address && *run_id != link.run_id)
        };
        let rewound = self.primaries().find(|link| link.has_loaded_snapshot && has_restarted(link));
        rewound.map(|link| Rc::clone(&link.address))
    }

    /// The answer comes later, and not in the order of the requests.
    pub fn send(&mut self, request: Request) -> Outcome {
        self.queue(request)?;
        if self.again.is_empty() { Ok(()) } else { self.finish() }
    }

    /// Sends one request, and waits for its answer.
    pub fn call(&mut self, request: Request) -> Outcome<Answer> {
        let Some(answer) = self.call_all([request])?.pop() else {
            fail!(Node: "[ERR] A request has lost its reply.")
        };
        Ok(answer)
    }

    /// Sends these requests together, and waits for their answers.
    pub fn call_all(&mut self, requests: impl IntoIterator<Item = Request>) -> Outcome<Vec<Answer>> {
        self.finish()?;
        let earlier = self.answers.len();
        requests.into_iter().try_for_each(|request| self.send(request))?;
        self.finish()?;
        Ok(self.answers.split_off(earlier))
    }

    /// Waits until all requests have their answers.
    pub fn finish(&mut self) -> Outcome {
        let mut deadline = None;
        loop {
            (0..self.links.len()).for_each(|at| self.settle(at));
            if self.again.is_empty() {
                return Ok(());
            }
            match &deadline {
                None => deadline = Some(Deadline::of_answer(RETRY_TIME, &self.cluster.operator)),
                Some(deadline) if deadline.has_passed() => fail!(Node: "[ERR] {}", self.trouble),
                Some(deadline) => self.pause(deadline),
            }
            if self.is_stale {
                self.reload();
            }
            std::mem::take(&mut self.again).into_iter().try_for_each(|request| self.queue(request))?;
        }
    }

    pub fn take_answers(&mut self) -> Vec<Answer> {
        std::mem::take(&mut self.answers)
    }

    fn queue(&mut self, request: Request) -> Outcome {
        let slot = key_slot(request.key());
        let Some(at) = request.asked.or(self.map.owner(slot)) else {
            self.trouble = format!("The slot {slot} has no working primary.");
            self.is_stale = true;
            self.again.push(request);
            return Ok(());
        };
        if self.cluster.members[at].database() != request.database {
            self.settle(at);
            let member = &mut self.cluster.members[at];
            match (!self.links[at].is_broken).then(|| member.try_select(request.database)) {
                Some(Err(error @ CallError::Refused(_))) => return Err(member.complain(&error)),
                Some(Err(error)) => self.see_break(at, &error),
                _ => {}
            }
        }
        let link = &mut self.links[at];
        let connection = &mut self.cluster.members[at].connection;
        if link.is_broken {
            self.again.push(request);
            return Ok(());
        }
        request.asked.into_iter().for_each(|_| connection.queue(&["ASKING"]));
        connection.queue_encoded(&request.bytes);
        link.in_flight_bytes += request.bytes.len();
        link.in_flight.push(request);
        if link.in_flight_bytes > IN_FLIGHT_BYTES_MAX || link.in_flight.len() >= IN_FLIGHT_MAX {
            self.settle(at);
        }
        Ok(())
    }

    /// Reads all pending replies of a node.
    fn settle(&mut self, at: usize) {
        self.links[at].in_flight_bytes = 0;
        for mut request in std::mem::take(&mut self.links[at].in_flight) {
            let member = &mut self.cluster.members[at];
            let was_asked = request.asked.take().is_some();
            let mut receive =
                || if was_asked { member.receive().and_then(|_| member.receive()) } else { member.receive() };
            match (!self.links[at].is_broken).then(&mut receive) {
                Some(Ok(reply)) if self.must_repeat(at, &mut request, &reply) => self.again.push(request),
                Some(Ok(reply)) => {
                    self.answers.push(Answer { request, address: Rc::clone(&self.links[at].address), reply });
                }
                lost => {
                    lost.and_then(Result::err).into_iter().for_each(|error| self.see_break(at, &error));
                    self.again.push(Request { is_doubtful: true, ..request });
                }
            }
        }
    }

    /// Learns from an error where the request belongs.
    fn must_repeat(&mut self, at: usize, request: &mut Request, reply: &Value) -> bool {
        let Value::Error(text) = reply else { return false };
        let text = String::from_utf8_lossy(text);
        let code = ErrorCode::of(text.as_bytes());
        match redirection_in(text.as_bytes(), &self.map.node(at).host) {
            Some(ask) if ask.is_ask => {
                // The reply can have a host name, which the members lack.
                let imports = |member: &LinkedNode| member.node.importing.contains_key(&ask.slot);
                request.asked =
                    self.map.follow(&ask).or_else(|| self.cluster.members.iter().position(imports));
                self.is_stale |= request.asked.is_none();
            }
            Some(moved) => self.is_stale |= self.map.follow(&moved).is_none(),
            None if code.prospect() == Prospect::NewPrimary => self.is_stale = true,
            None if code.prospect() == Prospect::Later => {}
            None => return false,
        }
        self.trouble = format!(
            "Node {} refused the key {}: {text}",
            self.links[at].address,
            request.key().escape_ascii()
        );
        true
    }

    fn see_break(&mut self, at: usize, error: &CallError) {
        self.trouble = format!("Node {}: {error}", self.links[at].address);
        self.links[at].is_broken = true;
        self.is_stale = true;
    }

    /// Connects to all nodes again, through the first one that answers.
    fn reload(&mut self) {
        let located = self.locate.as_mut().and_then(|locate| match locate()? {
            Address::Tcp { host, port } => Some((host, port)),
            _ => None,
        });
        // A node that has just failed could hang, so it comes last.
        let mut known: Vec<_> = self.links.iter().zip(&self.cluster.members).collect();
        known.sort_by_key(|(link, _)| link.is_broken);
        let known: Vec<_> =
            known.into_iter().map(|(_, member)| (member.node.host.clone(), member.node.port)).collect();
        let load = |(host, port): (String, i64)| {
            Cluster::load_any(&Entry { host, port }, &self.context.silent()).ok()
        };
        if let Some(cluster) = located.into_iter().chain(known).find_map(load) {
            *self.cluster = Cluster { operator: self.context.operator.clone(), ..cluster };
            self.again.iter_mut().for_each(|request| request.asked = None);
            self.learn();
        }
    }

    /// Asks all members for their facts.
    fn learn(&mut self) {
        self.map = self.cluster.slot_map();
        self.links = Vec::new();
        self.is_stale = false;
        for at in 0..self.cluster.members.len() {
            let member = &mut self.cluster.members[at];
            if !self.greeting.is_empty() {
                // After a refusal, the node refuses the keys too.
                _ = member.call(self.greeting);
            }
            let reply = member.call(&["INFO"]);
            let info = reply.as_ref().ok().and_then(Value::as_text).unwrap_or_default();
            // A server outside a cluster has all slots here, also after it has become a replica.
            let is_primary = info_field(&info, "role").is_none_or(|role| role.trim() == "master");
            let mut limit = |name| {
                member.call(&["CONFIG", "GET", name]).ok()?.field(name)?.as_text()?.parse::<usize>().ok()
            };
            let buffer_bytes =
                limit("client-query-buffer-limit").unwrap_or(usize::MAX).saturating_sub(OTHER_WORDS_BYTES);
            self.links.push(Link {
                bytes_max: limit("proto-max-bulk-len").unwrap_or(USUAL_BYTES_MAX).min(buffer_bytes),
                address: member.node.address().into(),
                is_valkey: info.contains("server_name:valkey"),
                clock_ms: Some(info_count(&info, "server_time_usec") / 1000).filter(|clock_ms| *clock_ms > 0),
                is_empty: info.split_once("# Keyspace").is_some_and(|(_, rest)| !rest.contains(":keys=")),
                has_loaded_snapshot: info_count(&info, "aof_enabled") == 0
                    && info_count(&info, "rdb_last_load_keys_loaded") > 0,
                run_id: if is_primary {
                    info_field(&info, "run_id").unwrap_or_default().to_owned()
                } else {
                    String::new()
                },
                in_flight: Vec::new(),
                in_flight_bytes: 0,
                is_broken: false,
            });
            if let Err(error @ (CallError::Connection(_) | CallError::Late(_))) = &reply {
                self.see_break(at, error);
            }
        }
    }
}

pub(super) fn has_slots(member: &LinkedNode) -> bool {
    !member.node.slots.is_empty() && !member.node.is_replica()
}
