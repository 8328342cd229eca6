//! The longest single command on very large values. Commands that cost Redis O(log n) must never block the server.
//!
//! The server itself measures the time (`INFO latencystats`, 100th percentile). So the network and the load generator have
//! no influence. The machine does, because one of ten million commands meets other work of the processor. On a shared
//! machine, even a loop that only reads the clock sees pauses of several milliseconds. So the value is built and used in
//! several rounds with the same parts. A pause by the server itself, for example to grow a table, comes back in each round,
//! in the same part or in the next one. The figure of a part is the minimum over the rounds. The figure of the value is the
//! maximum over its parts. The longest command of any round is also shown.

use super::Size;
use super::elements::words;
use super::loader::{connect, load};
use super::report::Row;
use super::server::Server;
use shoal_harness::{Kind, Outcome};

/// The most that one command may take, in milliseconds.
const LIMIT_MS: f64 = 5.0;
/// How often the value is built and used.
const ROUNDS: usize = 3;
/// The number of parts in which the value is built. The longest command of each part is recorded.
const PARTS: u64 = 100;
/// How often each command runs on the large value.
const REPEATS: u64 = 2000;
/// The length of the large string, in bytes.
const STRING_BYTES: u64 = 512 * 1024 * 1024;

/// Creates the request with this number. Numbers from a wide range reach all places in the value.
type Request = fn(u64, u64) -> Vec<String>;

struct Case {
    name: &'static str,
    add: Request,
    /// The commands that run on the complete value. Their second argument is the number of elements.
    commands: &'static [Request],
    /// Removes an element. At the end, this removes all elements one by one.
    remove: Option<Request>,
}

const CASES: &[Case] = &[
    Case {
        name: "sorted set",
        add: |number, _| words(&["ZADD", "value", &scattered(number, 1 << 30), &member(number)]),
        commands: &[
            |number, count| words(&["ZADD", "value", &scattered(number, 1 << 30), &member(number % count)]),
            |number, count| words(&["ZINCRBY", "value", "17", &member(number % count)]),
            |number, count| words(&["ZRANK", "value", &member(number % count)]),
            |number, count| words(&["ZSCORE", "value", &member(number % count)]),
            |number, count| {
                words(&["ZRANGE", "value", &scattered(number, count), "+inf", "BYSCORE", "LIMIT", "0", "10"])
            },
            |number, count| {
                let start = number % count;
                words(&["ZRANGE", "value", &start.to_string(), &(start + 10).to_string()])
            },
            |number, count| words(&["ZCOUNT", "value", &scattered(number, count), "+inf"]),
            |number, count| words(&["ZREM", "value", &member(number % count)]),
            |_, _| words(&["ZPOPMIN", "value"]),
            |_, _| words(&["ZPOPMAX", "value"]),
            |_, _| words(&["ZRANDMEMBER", "value"]),
            |number, _| words(&["ZSCAN", "value", &scattered(number, 1 << 20)]),
        ],
        remove: None,
    },
    Case {
        name: "set",
        add: |number, _| words(&["SADD", "value", &member(number)]),
        commands: &[
            |number, count| words(&["SADD", "value", &member(count + number)]),
            |number, count| words(&["SISMEMBER", "value", &member(number % count)]),
            |number, count| words(&["SREM", "value", &member(number % count)]),
            |_, _| words(&["SPOP", "value"]),
            |_, _| words(&["SRANDMEMBER", "value"]),
            |number, _| words(&["SSCAN", "value", &scattered(number, 1 << 20)]),
        ],
        // Hashes and sorted sets have tables of the same kind.
        remove: Some(|number, _| words(&["SREM", "value", &member(number)])),
    },
    Case {
        name: "hash",
        add: |number, _| words(&["HSET", "value", &member(number), "content"]),
        commands: &[
            |number, count| words(&["HSET", "value", &member(count + number), "content"]),
            |number, count| words(&["HGET", "value", &member(number % count)]),
            |number, count| words(&["HINCRBY", "value", &format!("counter:{}", number % count), "3"]),
            |number, count| words(&["HDEL", "value", &member(number % count)]),
            |_, _| words(&["HRANDFIELD", "value"]),
            |number, _| words(&["HSCAN", "value", &scattered(number, 1 << 20)]),
        ],
        remove: None,
    },
    Case {
        name: "list",
        add: |number, _| words(&["RPUSH", "value", &member(number)]),
        commands: &[
            |number, _| words(&["LPUSH", "value", &member(number)]),
            |number, _| words(&["RPUSH", "value", &member(number)]),
            |_, _| words(&["LPOP", "value"]),
            |_, _| words(&["RPOP", "value"]),
            |_, _| words(&["LRANGE", "value", "-10", "-1"]),
            |_, _| words(&["LMOVE", "value", "value", "LEFT", "RIGHT"]),
        ],
        remove: None,
    },
    Case {
        name: "stream",
        add: |number, _| words(&["XADD", "value", &format!("{}-1", number + 1), "field", "content"]),
        commands: &[
            |_, _| words(&["XADD", "value", "*", "field", "content"]),
            |number, count| words(&["XRANGE", "value", &scattered(number, count), "+", "COUNT", "10"]),
            |number, count| words(&["XREVRANGE", "value", &scattered(number, count), "-", "COUNT", "10"]),
            |number, count| words(&["XDEL", "value", &format!("{}-1", scattered(number, count))]),
            |number, count| words(&["XREAD", "COUNT", "10", "STREAMS", "value", &scattered(number, count)]),
        ],
        remove: None,
    },
];

/// The commands that run on a string of the maximum length.
const STRING_COMMANDS: &[Request] = &[
    |_, _| words(&["STRLEN", "value"]),
    |number, _| {
        let start = place(number, STRING_BYTES);
        words(&["GETRANGE", "value", &start.to_string(), &(start + 100).to_string()])
    },
    |number, _| words(&["SETRANGE", "value", &scattered(number, STRING_BYTES), "x"]),
    |number, _| words(&["SETBIT", "value", &scattered(number, STRING_BYTES * 8), "1"]),
    |number, _| words(&["GETBIT", "value", &scattered(number, STRING_BYTES * 8)]),
    |number, _| words(&["BITFIELD", "value", "INCRBY", "u8", &scattered(number, STRING_BYTES * 8), "3"]),
];

/// The longest command, with its time in milliseconds and its name.
type Longest = (f64, String);

/// The longest commands of the parts of a round.
#[derive(Default)]
struct Round {
    /// The longest command of each part while the value was built.
    built: Vec<Longest>,
    /// The longest run of each command on the complete value.
    used: Vec<Longest>,
    /// The longest command of each part while the value was emptied.
    emptied: Vec<Longest>,
}

/// Returns two rows for each type. The first has the longest command of the server itself. The second includes the pauses of
/// the machine.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::new();
    for case in CASES {
        let millions = size.load as f64 / 1e6;
        let value = format!("{} of {millions:.0} M", case.name);
        rows.extend(compare(&value, |kind| round_of_case(kind, binary, case, size.load))?);
    }
    rows.extend(compare("string of 512 MB", |kind| round_of_string(kind, binary))?);
    Ok(rows)
}

fn compare(value: &str, round: impl Fn(Kind) -> Outcome<Round>) -> Outcome<[Row; 2]> {
    let rounds = |kind| (0..ROUNDS).map(|_| round(kind)).collect::<Outcome<Vec<_>>>();
    let (ours, theirs) = (rounds(Kind::Shoal)?, rounds(Kind::Redis)?);
    let (own, command) = recurring(&ours);
    eprintln!("the longest on a {value}: {command}");
    let name = format!("longest command on a {value}");
    let all = |rounds: &[Round]| most(rounds.iter().flat_map(Round::all)).0;
    Ok([
        Row::below(name.clone(), "ms", own, recurring(&theirs).0, LIMIT_MS),
        Row::shown(format!("{name}, with the pauses of the machine"), "ms", all(&ours), all(&theirs)),
    ])
}

impl Round {
    fn all(&self) -> impl Iterator<Item = &Longest> {
        self.built.iter().chain(&self.used).chain(&self.emptied)
    }
}

/// The longest command that recurs in every round.
fn recurring(rounds: &[Round]) -> Longest {
    let built = parts_of(rounds, 1, |round| &round.built);
    let used = parts_of(rounds, 0, |round| &round.used);
    let emptied = parts_of(rounds, 1, |round| &round.emptied);
    most(built.iter().chain(&used).chain(&emptied))
}

/// The minimum over the rounds for each part. In a round, the figure of a part also covers `beside` parts on each side.
fn parts_of(rounds: &[Round], beside: usize, parts: fn(&Round) -> &[Longest]) -> Vec<Longest> {
    let around = |round, part: usize| {
        let parts = parts(round);
        most(&parts[part.saturating_sub(beside)..(part + beside + 1).min(parts.len())])
    };
    let least = |part| {
        let figures = rounds.iter().map(|round| around(round, part));
        figures.min_by(|one, other| one.0.total_cmp(&other.0)).unwrap_or_default()
    };
    let count = rounds.iter().map(|round| parts(round).len()).min().unwrap_or(0);
    (0..count).map(least).collect()
}

fn most<'a>(figures: impl IntoIterator<Item = &'a Longest>) -> Longest {
    figures.into_iter().max_by(|one, other| one.0.total_cmp(&other.0)).cloned().unwrap_or_default()
}

fn round_of_case(kind: Kind, binary: &str, case: &Case, count: u64) -> Outcome<Round> {
    let server = Server::start(kind, binary)?;
    track_longest(&server)?;
    let built = in_parts(&server, case.add, count)?;
    let mut used = run(&server, case.commands, count)?;
    let emptied = case.remove.map(|remove| in_parts(&server, remove, count));
    used.push(give_up(&server)?);
    Ok(Round { built, used, emptied: emptied.transpose()?.unwrap_or_default() })
}

fn in_parts(server: &Server, request: Request, count: u64) -> Outcome<Vec<Longest>> {
    let part = |part| {
        let numbers = part * count / PARTS..(part + 1) * count / PARTS;
        fill(server, numbers, |number| request(number, count))?;
        longest_command(server)
    };
    (0..PARTS).map(part).collect()
}

fn round_of_string(kind: Kind, binary: &str) -> Outcome<Round> {
    let server = Server::start(kind, binary)?;
    // The creation of the string takes time in proportion to its length. It is not measured.
    fill(&server, 0..1, |_| words(&["SETRANGE", "value", &(STRING_BYTES - 1).to_string(), "x"]))?;
    track_longest(&server)?;
    let mut used = run(&server, STRING_COMMANDS, STRING_BYTES)?;
    used.push(give_up(&server)?);
    Ok(Round { used, ..Round::default() })
}

/// Runs each command many times.
fn run(server: &Server, commands: &[Request], count: u64) -> Outcome<Vec<Longest>> {
    let mut longest = Vec::new();
    for command in commands {
        fill(server, 0..REPEATS, |number| command(number * 7_919 + 13, count))?;
        longest.push(longest_command(server)?);
    }
    Ok(longest)
}

fn give_up(server: &Server) -> Outcome<Longest> {
    fill(server, 0..1, |_| words(&["UNLINK", "value"]))?;
    longest_command(server)
}

fn fill(server: &Server, numbers: std::ops::Range<u64>, request: impl Fn(u64) -> Vec<String>) -> Outcome<()> {
    load(server.port, numbers, request).map_err(|error| format!("a large value: {error}"))
}

fn track_longest(server: &Server) -> Outcome<()> {
    let mut client = connect(server.port)?;
    client.run(&["CONFIG", "SET", "latency-tracking-info-percentiles", "100"])?;
    client.run(&["CONFIG", "RESETSTAT"])?;
    Ok(())
}

/// The longest command since the last call.
fn longest_command(server: &Server) -> Outcome<Longest> {
    let mut client = connect(server.port)?;
    let text = client.text(&["INFO", "latencystats"])?;
    let figure = |line: &str| {
        let (name, value) = line.strip_prefix("latency_percentiles_usec_")?.split_once(":p100=")?;
        Some((value.trim().parse::<f64>().ok()? / 1000.0, name.to_uppercase()))
    };
    // The commands of the measurement itself do not count.
    let is_measured = |(_, name): &Longest| !name.starts_with("CONFIG") && !name.starts_with("INFO");
    let figures: Vec<_> = text.lines().filter_map(figure).filter(is_measured).collect();
    if figures.is_empty() {
        return Err(format!("no figures in: {text}"));
    }
    client.run(&["CONFIG", "RESETSTAT"])?;
    Ok(most(&figures))
}

/// A number below `limit`. Neighbouring numbers give distant results.
fn place(number: u64, limit: u64) -> u64 {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15) % limit
}

/// The result of [`place`] as text.
fn scattered(number: u64, limit: u64) -> String {
    place(number, limit).to_string()
}

fn member(number: u64) -> String {
    format!("member:{number:09}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(built: &[f64], used: &[f64]) -> Round {
        let figures = |list: &[f64]| list.iter().map(|figure| (*figure, format!("at {figure}"))).collect();
        Round { built: figures(built), used: figures(used), emptied: Vec::new() }
    }

    #[test]
    fn a_pause_counts_if_it_comes_back_in_every_round() {
        let rounds = [
            round(&[0.1, 0.2, 9.0, 0.1, 0.1], &[0.3, 0.1]),
            round(&[0.1, 0.1, 0.1, 0.1, 8.0], &[0.2, 7.0]),
            round(&[6.0, 0.1, 0.1, 0.1, 0.2], &[0.4, 0.1]),
        ];
        assert_eq!(recurring(&rounds), (0.2, "at 0.2".to_owned()));
    }

    #[test]
    fn a_pause_may_come_a_part_earlier_or_later() {
        let rounds = [
            round(&[0.1, 0.1, 5.0, 0.1, 0.1], &[]),
            round(&[0.1, 0.1, 0.1, 6.0, 0.1], &[]),
            round(&[0.1, 0.1, 5.5, 0.1, 0.1], &[]),
        ];
        assert_eq!(recurring(&rounds), (5.0, "at 5".to_owned()));
        let rounds = [round(&[], &[0.1, 4.0]), round(&[], &[5.0, 3.0])];
        assert_eq!(recurring(&rounds), (3.0, "at 3".to_owned()));
    }
}
