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

/// The usual number of operations in the pipeline of a client.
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
    pipeline: u64,
    /// A round has one operation for this many requests of [`Size::requests`].
    weight: u64,
    /// The requests of the operation with this number, for the client with this index.
    operation: fn(u64, u64) -> Vec<String>,
    listeners: Listeners,
    /// The server loads it first. Its hash replaces the word [`SCRIPT_HASH`] in the requests.
    script: Option<&'static str>,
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
    pipeline: PIPELINE,
    weight: 3,
    operation: set,
    listeners: NO_LISTENERS,
    script: None,
};
const SCRIPT_HASH: &str = "SCRIPT_HASH";
const JSON_SCRIPT: &str =
    "local order = cjson.decode(ARGV[1]) order.visits = order.visits + 1 return cjson.encode(order)";
const TOKEN_BUCKET: &str = "
    local capacity, rate, now = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
    local bucket = redis.call('HMGET', KEYS[1], 'tokens', 'time')
    local tokens = math.min(capacity, (tonumber(bucket[1]) or capacity) + (now - (tonumber(bucket[2]) or now)) * rate / 1000)
    local allowed = tokens >= 1
    if allowed then tokens = tokens - 1 end
    redis.call('HSET', KEYS[1], 'tokens', tokens, 'time', now)
    redis.call('PEXPIRE', KEYS[1], 60000)
    return allowed and 1 or 0";
const EVENTS: Settings<'static> = &[("notify-keyspace-events", "KEA")];
const FAN_OUT: Case = Case {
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
};

const CASES: [Case; 11] = [
    Case { name: "a session: MULTI, HSET, EXPIRE, EXEC and HGETALL", operation: session, ..PLAIN },
    Case { name: "a leaderboard: ZINCRBY and ZREVRANK", operation: leaderboard, ..PLAIN },
    Case { name: "a stream: XADD, XREADGROUP and XACK", operation: stream, ..PLAIN },
    Case {
        name: "a sliding window: MULTI, ZREMRANGEBYSCORE, ZADD, ZCARD, EXPIRE and EXEC",
        operation: sliding_window,
        weight: 6,
        ..PLAIN
    },
    Case {
        name: "a script: a token bucket",
        ratio: 0.7,
        operation: token_bucket,
        weight: 6,
        script: Some(TOKEN_BUCKET),
        ..PLAIN
    },
    Case {
        name: "a script: cjson.decode and cjson.encode of 400 bytes",
        ratio: 0.7,
        operation: json_document,
        weight: 12,
        script: Some(JSON_SCRIPT),
        ..PLAIN
    },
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
    FAN_OUT,
    Case { pipeline: 1000, weight: 100, ..FAN_OUT },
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
    script_hash: String,
    /// The number of operations that each client has sent.
    sent: u64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let chosen = CASES
        .iter()
        .filter(|case| size.commands.is_empty() || size.commands.iter().any(|word| case.name.contains(word)));
    let row = |case: &Case| {
        let name = format!("{}, -P {}: CPU per operation", case.name, case.pipeline);
        Ok(Row::of_rounds(name, "µs", samples(binary, size, case)?, case.ratio))
    };
    chosen.map(row).collect()
}

fn samples(binary: &str, size: Size, case: &Case) -> Outcome<[Vec<f64>; 3]> {
    let servers = Server::start_newest_set(binary, Core::Server, case.settings)?;
    let mut loads =
        servers.iter().flatten().map(|server| Load::new(case, server)).collect::<Outcome<Vec<_>>>()?;
    let waves = (size.requests / case.weight).div_ceil(case.clients * case.pipeline);
    let mut samples = <[Vec<f64>; 3]>::default();
    // The first round creates the keys.
    for round in 0..=size.rounds {
        for (load, samples) in loads.iter_mut().zip(&mut samples) {
            let before = load.server.cpu_at_rest()?;
            load.server.named((0..waves).try_for_each(|_| load.wave()))?;
            let cpu_us = load.server.cpu_at_rest()?.saturating_sub(before).as_secs_f64() * 1e6;
            samples.extend((round > 0).then_some(cpu_us / (waves * case.clients * case.pipeline) as f64));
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
        let script_hash = match case.script {
            Some(script) => connect(server.port)?.text(&["SCRIPT", "LOAD", script])?,
            None => String::new(),
        };
        Ok(Self { case, server, clients, listeners, script_hash, sent: 0 })
    }

    fn wave(&mut self) -> Outcome<()> {
        let mut counts = Vec::new();
        for (index, client) in (0..).zip(&mut self.clients) {
            let lines = (self.sent..self.sent + self.case.pipeline)
                .flat_map(|number| (self.case.operation)(number, index));
            let lines = lines.map(|line| line.replacen(SCRIPT_HASH, &self.script_hash, 1));
            counts.push(lines.map(|line| client.queue(&words(&line))).count() as u64);
        }
        self.sent += self.case.pipeline;
        self.clients.iter_mut().try_for_each(Client::flush)?;
        self.clients.iter_mut().zip(counts).try_for_each(|(client, count)| receive(client, count))?;
        let messages = self.case.listeners.messages * self.case.clients * self.case.pipeline;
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

/// A rate limiter. Each of 2,000 users has about 20 requests in its window.
fn sliding_window(number: u64, client: u64) -> Vec<String> {
    let key = format!("rate:{:012}", scattered(number, client) % 2000);
    let now_ms = 1_700_000_000_000 + number;
    vec![
        "MULTI".to_owned(),
        format!("ZREMRANGEBYSCORE {key} 0 {}", now_ms - 800),
        format!("ZADD {key} {now_ms} {now_ms}-{client}"),
        format!("ZCARD {key}"),
        format!("EXPIRE {key} 60"),
        "EXEC".to_owned(),
    ]
}

fn token_bucket(number: u64, client: u64) -> Vec<String> {
    let key = format!("bucket:{:012}", scattered(number, client) % 2000);
    vec![format!("EVALSHA {SCRIPT_HASH} 1 {key} 100 10 {}", 1_700_000_000_000 + number)]
}

fn json_document(number: u64, client: u64) -> Vec<String> {
    let item =
        |index| serde_json::json!({ "sku": format!("SKU-{index:06}"), "count": index, "price": 19.99 });
    let order = serde_json::json!({
        "id": number,
        "customer": { "name": "Customer-Name", "email": format!("user{client:04}@example.com"), "premium": true },
        "address": { "street": "Harbour-Street-12", "city": "Rotterdam", "country": "NL" },
        "items": [item(1), item(2), item(3)],
        "tags": ["express", "gift", "returning"],
        "state": "awaiting-payment",
        "visits": 7,
    });
    vec![format!("EVALSHA {SCRIPT_HASH} 0 {order}")]
}

/// Each client has its own stream, so it knows the ID that it reads.
fn stream(number: u64, client: u64) -> Vec<String> {
    let key = format!("events:{client}");
    let id = format!("{}-1", 1_700_000_000_000 + number);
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
