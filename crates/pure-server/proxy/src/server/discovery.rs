//! Asks Sentinels or the nodes of a cluster for the present servers.

use crate::config::{Address, Layout, ServerAddress, ServersConfig};
use shoal_protocol::value::{Decoder, Value, encode_request};
use shoal_server_core::ClientCore;
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::{NamedShard, Role, Upstream, View};

/// The time limit for all answers.
const ANSWER_MS: u32 = 1000;
/// The time between two attempts while servers fail.
const HURRY_MS: u64 = 50;

/// The state of the questions.
#[derive(Debug)]
pub(super) struct Discovery {
    interval_ms: u64,
    /// The servers of the configuration file that can be asked.
    seeds: Vec<ServerAddress>,
    is_cluster: bool,
    /// The encoded requests.
    questions: Vec<Vec<u8>>,
    /// Counts the servers that have been asked without success.
    attempts: usize,
    is_asking: bool,
    answers: Vec<Value>,
    asked_at: Monotonic,
    next_at: Monotonic,
}

impl Discovery {
    /// `None` for pools whose servers never change.
    pub fn new(now: Monotonic, config: &ServersConfig) -> Option<Self> {
        let ServersConfig::Shards(config) = config else { return None };
        let encode = |words: &[&str]| {
            let mut request = Vec::new();
            encode_request(words, &mut request);
            request
        };
        let about = |name: &str| {
            ["GET-MASTER-ADDR-BY-NAME", "REPLICAS", "SENTINELS"].map(|word| encode(&["SENTINEL", word, name]))
        };
        let (seeds, questions) = match &config.layout {
            Layout::Groups { groups, sentinels, .. } => {
                (sentinels, groups.iter().flat_map(|group| about(&group.name)).collect())
            }
            Layout::Cluster { nodes } => (nodes, vec![encode(&["CLUSTER", "SLOTS"])]),
        };
        (!seeds.is_empty()).then(|| Self {
            interval_ms: config.refresh_ms,
            seeds: seeds.clone(),
            is_cluster: config.is_cluster(),
            questions,
            attempts: 0,
            is_asking: false,
            answers: Vec::new(),
            asked_at: now,
            next_at: now,
        })
    }

    pub fn wake_at(&self) -> Monotonic {
        self.next_at
    }

    /// Asks again soon, because a server has failed or has changed its role.
    pub fn hurry(&mut self) {
        if !self.is_asking {
            self.next_at = self.next_at.min(self.asked_at.plus_ms(HURRY_MS));
        }
    }

    /// Sends the questions if it is time.
    pub fn ask(&mut self, upstream: &mut Upstream, core: &mut ClientCore, now: Now) {
        if self.next_at > now.monotonic {
            return;
        }
        self.next_at = now.monotonic.plus_ms(self.interval_ms.max(HURRY_MS));
        if self.is_asking {
            // The time limit of the connection ends the wait.
            return;
        }
        if !upstream.has_source() {
            self.choose_source(upstream);
        }
        self.asked_at = now.monotonic;
        self.is_asking = true;
        self.answers = Vec::new();
        self.questions.iter().for_each(|request| upstream.ask_source(core, now, request, ANSWER_MS));
    }

    /// Chooses the next server that can be asked.
    fn choose_source(&self, upstream: &mut Upstream) {
        let known =
            upstream.pool().servers().filter(|server| (server.role() == Role::Sentinel) != self.is_cluster);
        let mut sources: Vec<_> = known.map(|server| server.address_with_password().clone()).collect();
        for seed in &self.seeds {
            if !sources.iter().any(|source| source.address == seed.address) {
                sources.push(seed.clone());
            }
        }
        let role = if self.is_cluster { Role::FoundReplica } else { Role::Sentinel };
        upstream.choose_source(&sources[self.attempts % sources.len()], role);
    }

    /// Takes the next answer of the server that was `asked`. After the last one, returns the view.
    /// Without a view, the error has the text of the server, if there is one.
    pub fn take_answer(
        &mut self,
        reply: &[u8],
        asked: Option<&Address>,
    ) -> Option<Result<View, Option<String>>> {
        let mut decoder = Decoder::new();
        decoder.feed(reply);
        self.answers.push(decoder.next_value().ok()??);
        if self.is_asking && self.answers.len() < self.questions.len() {
            return None;
        }
        self.is_asking = false;
        let answers = std::mem::take(&mut self.answers);
        let view = if self.is_cluster { read_slots(&answers, asked) } else { self.read_groups(&answers) };
        Some(view.ok_or_else(|| answers.iter().find_map(Value::as_error).map(|error| error.to_string())))
    }

    /// The source has failed, or has no view.
    pub fn try_next_source(&mut self, now: Monotonic) {
        self.attempts += 1;
        self.is_asking = false;
        self.next_at = now.plus_ms(HURRY_MS);
    }

    /// Reads the answers of a Sentinel. Returns `None` if it knows none of the groups.
    fn read_groups(&self, answers: &[Value]) -> Option<View> {
        let mut groups = Vec::new();
        let mut sentinels = Vec::new();
        for (place, [primary, replicas, others]) in answers.as_chunks().0.iter().enumerate() {
            let Some(primary) = primary.as_elements().and_then(address_of) else { continue };
            let is_usable = |replica: &&Value| {
                let flags = replica.field("flags").and_then(Value::as_text).unwrap_or_default();
                !["s_down", "o_down", "disconnected"].iter().any(|flag| flags.contains(flag))
            };
            let address =
                |server: &Value| address_of(&[server.field("ip")?.clone(), server.field("port")?.clone()]);
            let replicas = replicas.as_elements().unwrap_or_default().iter().filter(is_usable);
            // During a failover, a Sentinel lists the new primary also as a replica.
            let replicas = replicas.filter_map(address).filter(|replica| *replica != primary).collect();
            groups.push((place, NamedShard { name: String::new(), primary, replicas }));
            let others = others.as_elements().unwrap_or_default().iter().filter_map(address);
            sentinels.extend(
                others.map(|address| ServerAddress { address, password: self.seeds[0].password.clone() }),
            );
        }
        (!groups.is_empty()).then_some(View::Groups { groups, sentinels })
    }
}

/// Reads the answer of a node of a cluster, which was asked at this address.
/// Returns `None` if it knows no slots.
fn read_slots(answers: &[Value], asked: Option<&Address>) -> Option<View> {
    let rows: Vec<_> =
        answers.first()?.as_elements()?.iter().filter_map(|row| slot_row(row, asked)).collect();
    (!rows.is_empty()).then_some(View::Slots(rows))
}

/// Reads a host and a port.
fn address_of(words: &[Value]) -> Option<Address> {
    let host = words.first()?.as_text()?.into_owned();
    let port = u16::try_from(words.get(1)?.as_integer()?).ok().filter(|&port| port > 0)?;
    Some(Address::Tcp { host, port })
}

/// Reads a row of CLUSTER SLOTS. A node that does not know its own address has the one at which it was
/// `asked`.
fn slot_row(row: &Value, asked: Option<&Address>) -> Option<(u16, u16, NamedShard)> {
    let [first, last, nodes @ ..] = row.as_elements()? else { return None };
    let address = |node: &Value| {
        let node = node.as_elements()?;
        let has_host = node.first()?.as_text().is_some_and(|host| !host.is_empty());
        match (asked, has_host) {
            (_, true) => address_of(node).filter(|address| !address.to_string().starts_with('?')),
            (Some(Address::Tcp { host, .. }), false) => {
                address_of(&[Value::Bulk(host.clone().into_bytes()), node.get(1)?.clone()])
            }
            _ => None,
        }
    };
    let (primary, replicas) = nodes.split_first()?;
    let name = primary.as_elements()?.get(2).and_then(Value::as_text).unwrap_or_default().into_owned();
    let primary = address(primary)?;
    let named = NamedShard {
        name: if name.is_empty() { primary.to_string() } else { name },
        primary,
        replicas: replicas.iter().filter_map(address).collect(),
    };
    let slot = |value: &Value| u16::try_from(value.as_integer()?).ok();
    Some((slot(first)?, slot(last)?, named))
}
