//! The CPU time of the requests that applications send together, such as those of a session store or a leaderboard.
//!
//! ```text
//! wave: each client sends its operations in one pipeline ──▶ all replies and messages are read
//! ```
//!
//! Each case starts new servers. Rounds alternate between them, and the ratio is the median of the ratios of single rounds.

use super::Size;
use super::loader::{VALUE, connect};
use super::report::Row;
use super::server::{Core, Server, Settings};
use shoal_client::Client;
use shoal_harness::Outcome;
use shoal_protocol::value::Value;

/// The number of operations in the pipeline of a client.
const PIPELINE: u64 = 16;
const CLIENTS: u64 = 50;
/// The number of sessions, players or keys.
const NAMES: u64 = 100_000;

struct Case {
    name: &'static str,
    /// The limit, relative to the best peer.
    ratio: f64,
    settings: Settings<'static>,
    clients: u64,
    /// A round has one operation for this many requests of [`Size::requests`].
    weight: u64,
    /// The requests of the operation with this number, for the client with this index.
    operation: fn(u64, u64) -> Vec<String>,
    listeners: Listeners,
}

/// Further clients, which subscribe before the first round.
struct Listeners {
    count: usize,
    subscriptions: fn(usize) -> Vec<String>,
    /// The number of messages that each gets for one operation.
    messages: u64,
}

const NO_LISTENERS: Listeners = Listeners { count: 0, subscriptions: |_| Vec::new(), messages: 0 };
const PLAIN: Case = Case {
    name: "",
    ratio: 0.65,
    settings: &[],
    clients: CLIENTS,
    weight: 3,
    operation: set,
    listeners: NO_LISTENERS,
};
const EVENTS: Settings<'static> = &[("notify-keyspace-events", "KEA")];

const CASES: [Case; 7] = [
    Case { name: "a session: MULTI, HSET, EXPIRE, EXEC and HGETALL", operation: session, ..PLAIN },
    Case { name: "a leaderboard: ZINCRBY and ZREVRANK", operation: leaderboard, ..PLAIN },
    Case { name: "a stream: XADD, XREADGROUP and XACK", operation: stream, ..PLAIN },
    Case { name: "SET with keyspace events on", settings: EVENTS, weight: 1, ..PLAIN },
    Case {
        name: "SET with a subscriber of its keyspace events",
        settings: EVENTS,
        weight: 1,
        listeners: Listeners {
            count: 1,
            subscriptions: |_| vec!["PSUBSCRIBE __key*__:*".to_owned()],
            messages: 2,
        },
        ..PLAIN
    },
    Case {
        name: "PUBLISH to 200 subscribers",
        ratio: 0.8,
        clients: 1,
        weight: 200,
        operation: publish,
        listeners: Listeners {
            count: 200,
            subscriptions: |_| vec!["SUBSCRIBE news:today".to_owned()],
            messages: 1,
        },
        ..PLAIN
    },
    Case {
        name: "PUBLISH beside 2,000 patterns that do not match",
        ratio: 0.05,
        weight: 30,
        operation: publish,
        listeners: Listeners { count: 20, subscriptions: patterns, messages: 0 },
        ..PLAIN
    },
];

/// The connections of one case to one server.
struct Load<'a> {
    case: &'a Case,
    server: &'a Server,
    clients: Vec<Client>,
    listeners: Vec<Client>,
    /// The number of operations that each client has sent.
    sent: u64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let chosen = CASES
        .iter()
        .filter(|case| size.commands.is_empty() || size.commands.iter().any(|word| case.name.contains(word)));
    let row = |case: &Case| {
        let name = format!("{}, -P {PIPELINE}: CPU per operation", case.name);
        Ok(Row::of_rounds(name, "µs", samples(binary, size, case)?, case.ratio))
    };
    chosen.map(row).collect()
}

fn samples(binary: &str, size: Size, case: &Case) -> Outcome<[Vec<f64>; 3]> {
    let servers = Server::start_newest_set(binary, Core::Server, case.settings)?;
    let mut loads =
        servers.iter().flatten().map(|server| Load::new(case, server)).collect::<Outcome<Vec<_>>>()?;
    let waves = (size.requests / case.weight).div_ceil(case.clients * PIPELINE);
    let mut samples = <[Vec<f64>; 3]>::default();
    // The first round creates the keys.
    for round in 0..=size.rounds {
        for (load, samples) in loads.iter_mut().zip(&mut samples) {
            let before = load.server.cpu_at_rest()?;
            load.server.named((0..waves).try_for_each(|_| load.wave()))?;
            let cpu_us = load.server.cpu_at_rest()?.saturating_sub(before).as_secs_f64() * 1e6;
            samples.extend((round > 0).then_some(cpu_us / (waves * case.clients * PIPELINE) as f64));
        }
    }
    Ok(samples)
}

impl<'a> Load<'a> {
    fn new(case: &'a Case, server: &'a Server) -> Outcome<Self> {
        let listener = |index| {
            let mut client = connect(server.port)?;
            (case.listeners.subscriptions)(index)
                .iter()
                .try_for_each(|line| client.run(&words(line)).map(drop))?;
            Ok(client)
        };
        let listeners = (0..case.listeners.count).map(listener).collect::<Outcome<_>>()?;
        let clients = (0..case.clients).map(|_| connect(server.port)).collect::<Result<_, _>>()?;
        Ok(Self { case, server, clients, listeners, sent: 0 })
    }

    fn wave(&mut self) -> Outcome<()> {
        let mut counts = Vec::new();
        for (index, client) in (0..).zip(&mut self.clients) {
            let lines =
                (self.sent..self.sent + PIPELINE).flat_map(|number| (self.case.operation)(number, index));
            counts.push(lines.map(|line| client.queue(&words(&line))).count() as u64);
        }
        self.sent += PIPELINE;
        self.clients.iter_mut().try_for_each(Client::flush)?;
        self.clients.iter_mut().zip(counts).try_for_each(|(client, count)| receive(client, count))?;
        let messages = self.case.listeners.messages * self.case.clients * PIPELINE;
        self.listeners.iter_mut().try_for_each(|listener| receive(listener, messages))
    }
}

fn receive(client: &mut Client, count: u64) -> Outcome<()> {
    for _ in 0..count {
        if let Value::Error(text) = client.receive()? {
            return Err(String::from_utf8_lossy(&text).into_owned());
        }
    }
    Ok(())
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A number below [`NAMES`] that looks random.
fn scattered(number: u64, client: u64) -> u64 {
    ((number * CLIENTS + client).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % NAMES
}

fn set(number: u64, client: u64) -> Vec<String> {
    vec![format!("SET key:{:012} {}", scattered(number, client), VALUE.replace(' ', "_"))]
}

fn session(number: u64, client: u64) -> Vec<String> {
    let key = format!("session:{:012}", scattered(number, client));
    let fields = format!("user {client:020} seen {number:020} data {number:0260}");
    let lines = [
        "MULTI",
        &format!("HSET {key} {fields}"),
        &format!("EXPIRE {key} 1800"),
        "EXEC",
        &format!("HGETALL {key}"),
    ];
    lines.map(str::to_owned).into()
}

fn leaderboard(number: u64, client: u64) -> Vec<String> {
    let player = format!("player:{:012}", scattered(number, client));
    vec![
        format!("ZINCRBY board {} {player}", 1 + (number * 7 + client) % 100),
        format!("ZREVRANK board {player}"),
    ]
}

/// Each client has its own stream, so it knows the ID that it reads.
fn stream(number: u64, client: u64) -> Vec<String> {
    let (key, id) = (format!("events:{client}"), format!("{}-1", 1_700_000_000_000 + number));
    let lines = [
        format!("XADD {key} MAXLEN ~ 10000 {id} kind order payload {number:064}"),
        format!("XREADGROUP GROUP workers worker COUNT 1 STREAMS {key} >"),
        format!("XACK {key} workers {id}"),
    ];
    (number == 0)
        .then(|| format!("XGROUP CREATE {key} workers $ MKSTREAM"))
        .into_iter()
        .chain(lines)
        .collect()
}

fn publish(number: u64, _: u64) -> Vec<String> {
    vec![format!("PUBLISH news:today {number:064}")]
}

/// Patterns with a fixed beginning, with a fixed end, and with both.
fn patterns(listener: usize) -> Vec<String> {
    let pattern = |number: usize| match number % 4 {
        0 => format!("PSUBSCRIBE *:room:{number}"),
        1 => format!("PSUBSCRIBE news:*:{number}"),
        _ => format!("PSUBSCRIBE news:{number}:*"),
    };
    (listener * 100..(listener + 1) * 100).map(pattern).collect()
}
