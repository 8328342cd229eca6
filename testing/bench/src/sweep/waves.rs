//! Sends the requests of a case in waves, and checks that each request has done its work.
//!
//! ```text
//! create the value ──▶ copy it to fresh keys ──▶ 16 requests on each connection ──▶ check replies and keys
//!                                ▲                        (measured)                        │
//!                                └──────────────────────────────────────────────────────────┘
//! ```
//!
//! The requests of all connections leave before the first reply is read. So the server is busy during a wave, however
//! slowly this program decodes replies.

use super::cases::{Case, Meanings, Uses};
use super::{Spent, check_reply, connect};
use crate::server::Server;
use shoal_client::Client;
use shoal_harness::{Kind, Outcome};
use shoal_protocol::command::Flags;
use shoal_protocol::value::{Value, encode_request};
use std::sync::LazyLock;
use std::time::Duration;

const PIPELINE: u64 = 16;
const CONNECTIONS_MAX: u64 = 50;
/// The request for further keys, so that the keys of a wave do not make the table grow or shrink.
static FILLER: LazyLock<Batch> = LazyLock::new(|| {
    let pairs = (0..5000).flat_map(|number| [format!("filler:{number}"), "x".to_owned()]);
    let mut batch = Batch::default();
    batch.push(&["MSET".to_owned()].into_iter().chain(pairs).collect::<Vec<_>>());
    batch
});
/// The distance between the elements of two requests. It has no common divisor with any number of elements.
const STRIDE: u64 = 377;
const ORIGINAL: &str = "original";

/// Encoded requests.
#[derive(Default)]
pub struct Batch {
    bytes: Vec<u8>,
    requests: u64,
}

/// One case on one server.
pub struct Waves<'a> {
    server: &'a Server,
    case: &'a Case,
    control: Client,
    value: Vec<u8>,
    dump: Vec<u8>,
    create: &'a Batch,
    /// The requests that give the next wave fresh keys.
    restore: Batch,
    /// The keys that must exist after a wave.
    survivors: Vec<String>,
    connections: Vec<(Client, Batch)>,
}

impl<'a> Waves<'a> {
    /// Runs `create`, the result of [`creation`]. Returns `None` if the server lacks the command or an option.
    pub fn prepare(server: &'a Server, case: &'a Case, create: &'a Batch) -> Outcome<Option<Self>> {
        const NOT_IN_VALKEY: [&str; 5] = [" IFDNE ", " AGGREGATE COUNT", " IDMP ", " IDMPAUTO ", " CLAIM "];
        if server.kind == Kind::Valkey && NOT_IN_VALKEY.iter().any(|option| case.request.contains(option)) {
            return Ok(None);
        }
        let mut control = connect(server)?;
        let known = control.run(&["COMMAND", "INFO", case.command.name])?;
        if known.as_elements().is_none_or(|rows| rows.iter().all(Value::is_null)) {
            return Ok(None);
        }
        let value = text(0, case.scale.bytes);
        create.run(&mut control)?;
        let dump = if case.request.contains("{dump}") || is_restored(case) {
            control.run(&["DUMP", ORIGINAL])?.as_bytes().unwrap_or_default().to_vec()
        } else {
            Vec::new()
        };
        let (restore, survivors, connections) = Default::default();
        Ok(Some(Self { server, case, control, value, dump, create, restore, survivors, connections }))
    }

    /// Tries small waves. Returns the number of connections for a wave with this CPU time.
    pub fn calibrate(&mut self, wave: Duration) -> Outcome<u64> {
        self.plan(1)?;
        // The first wave also loads code and takes pages from the system.
        self.run()?;
        let before = self.server.cpu_at_rest()?;
        self.run()?;
        let spent = self.server.cpu_at_rest()?.saturating_sub(before);
        Ok((wave.div_duration_f64(spent) as u64).clamp(1, CONNECTIONS_MAX))
    }

    /// Opens this number of connections, and encodes the requests of a wave.
    pub fn plan(&mut self, connections: u64) -> Outcome<()> {
        let Case { uses, scale, request, .. } = *self.case;
        let (connections, pipeline) = if uses == Uses::Alone { (1, 1) } else { (connections, PIPELINE) };
        let keys = (connections * pipeline).div_ceil(if uses == Uses::Many { scale.elements / 2 } else { 1 });
        let names: Vec<String> = (0..keys).map(|number| format!("key:{number:012}")).collect();
        self.connections.clear();
        for connection in 0..connections {
            let mut batch = Batch::default();
            for number in connection * pipeline..(connection + 1) * pipeline {
                let (key, turn) = (number % keys, number / keys);
                let element = 1 + (key + turn * STRIDE) % scale.elements;
                let key = &names[key as usize];
                batch.push(&Meanings { key, element, value: &self.value, dump: &self.dump }.fill(request)?);
            }
            let mut client = connect(self.server)?;
            // The server must accept the connection before the measurement.
            client.run(&["PING"])?;
            self.connections.push((client, batch));
        }
        self.restore = restoration(self.case, &names, &self.dump);
        self.restore.run(&mut self.control)?;
        self.survivors = if uses == Uses::Many && request.contains("{key}") { names } else { Vec::new() };
        Ok(())
    }

    /// Runs one wave.
    pub fn run(&mut self) -> Outcome<Spent> {
        if self.case.uses == Uses::Alone {
            self.create.run(&mut self.control)?;
        } else if self.case.command.flags.contains(Flags::WRITE) {
            self.restore.run(&mut self.control)?;
        }
        let before = self.server.cpu_at_rest()?;
        for (client, batch) in &mut self.connections {
            batch.send(client)?;
        }
        let mut requests = 0;
        for (client, batch) in &mut self.connections {
            for _ in 0..batch.requests {
                check_reply(&client.receive()?, self.case.allows_zero)?;
            }
            requests += batch.requests;
        }
        let cpu = self.server.cpu_at_rest()?.saturating_sub(before);
        if !self.survivors.is_empty() {
            let found = self.control.run(&[&["EXISTS".to_owned()], &self.survivors[..]].concat())?;
            if found != Value::Integer(self.survivors.len() as i64) {
                return Err("the command has emptied its value".to_owned());
            }
        }
        Ok(Spent { cpu, requests })
    }
}

impl Batch {
    fn push(&mut self, words: &[impl AsRef<[u8]>]) {
        encode_request(words, &mut self.bytes);
        self.requests += 1;
    }

    fn send(&self, client: &mut Client) -> Outcome<()> {
        client.send_raw(&self.bytes).map_err(|error| error.to_string())
    }

    /// Sends the requests and reads their replies, which must not be errors.
    fn run(&self, client: &mut Client) -> Outcome<()> {
        self.send(client)?;
        (0..self.requests).try_for_each(|_| match client.receive()?.as_error() {
            Some(text) => Err(format!("preparing the value: {text}")),
            None => Ok(()),
        })
    }
}

/// Returns the requests that empty a server and create the value.
pub fn creation(case: &Case) -> Outcome<Batch> {
    let Case { fixture, scale, request, .. } = *case;
    let mut batch = Batch::default();
    batch.push(&["FLUSHALL", "SYNC"]);
    batch.push(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    if request.contains('{') {
        batch.bytes.extend_from_slice(&FILLER.bytes);
        batch.requests += FILLER.requests;
    }
    let mut create = |key, shift: u64, value: &[u8]| {
        let elements = (1..=scale.elements).filter(|_| !fixture.add.is_empty());
        let additions = elements.map(|element| (fixture.add, element + shift));
        for (request, element) in additions.chain(fixture.finish.iter().map(|&request| (request, 1))) {
            batch.push(&Meanings { key, element, value, dump: &[] }.fill(request)?);
        }
        Outcome::Ok(())
    };
    create(ORIGINAL, 0, &text(0, scale.bytes))?;
    if request.contains("{other}") {
        create("other", scale.elements / 2, &text(1, scale.bytes))?;
    }
    Ok(batch)
}

/// A copy in Shoal shares its memory until its first change. That work belongs to the preparation. So a string gets a first
/// change there, and a collection is restored instead.
fn is_restored(case: &Case) -> bool {
    !case.fixture.add.is_empty() && case.command.flags.contains(Flags::WRITE)
}

fn restoration(case: &Case, keys: &[String], dump: &[u8]) -> Batch {
    let (mut batch, request) = (Batch::default(), case.request);
    if request.starts_with("MOVE ") {
        for words in [["SELECT", "1"], ["FLUSHDB", "SYNC"], ["SELECT", "0"]] {
            batch.push(&words);
        }
    }
    for key in keys {
        if request.contains("{key}") && is_restored(case) {
            batch.push(&[b"RESTORE", key.as_bytes(), b"0", dump, b"REPLACE"]);
        } else if request.contains("{key}") {
            batch.push(&["COPY", ORIGINAL, key, "REPLACE"]);
            if case.scale.bytes > 1024 && case.command.flags.contains(Flags::WRITE) {
                batch.push(&["BITFIELD", key, "INCRBY", "u8", "0", "0"]);
            }
        }
        if request.contains("{target}") {
            batch.push(&["DEL", &format!("target:{key}")]);
        }
    }
    batch
}

/// A text of this length that hardly repeats itself.
fn text(seed: u64, bytes: usize) -> Vec<u8> {
    let mut random = shoal_state_machine::Rng::new(seed);
    let mut text = Vec::new();
    while text.len() < bytes {
        text.extend_from_slice(&random.hex_id());
    }
    text.truncate(bytes);
    text
}
