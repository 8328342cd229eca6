//! Writes and reads values of 1,000 bytes in the protocols of Redis and memcached, and checks each value that
//! it reads.

use crate::loader::zipf_rank;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use shoal_harness::Outcome;
use shoal_state_machine::Rng;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::sync::LazyLock;

pub const VALUE_BYTES: usize = 1000;
const CONNECTIONS: usize = 32;
const WRITE_PIPELINE: usize = 32;
const ZIPF_EXPONENT: f64 = 0.99;
/// A prime that spreads the popular keys over the order in which they were written.
const SPREADING_FACTOR: u64 = 982_451_653;
const POOL_WORDS: usize = 1 << 20;

/// Each value is a part of these random bytes.
static POOL: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut rng = Rng::new(1);
    (0..POOL_WORDS).flat_map(|_| rng.next_u64().to_le_bytes()).collect()
});

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Resp,
    Memcached,
}

#[derive(Clone, Copy)]
pub struct Target {
    pub port: u16,
    pub protocol: Protocol,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Skew {
    Uniform,
    Zipf,
}

/// A read fails if its key is missing, and a write if it is refused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Call {
    Get,
    Set,
}

/// The requests of many connections for random keys.
#[derive(Clone, Copy)]
pub struct Traffic {
    pub keys: u64,
    pub skew: Skew,
    pub pipeline: usize,
    pub requests: u64,
    pub seed: u64,
}

pub struct Connection {
    stream: BufReader<TcpStream>,
    protocol: Protocol,
    line: String,
}

impl Target {
    pub fn connect(self) -> Outcome<Connection> {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).map_err(text_of)?;
        stream.set_nodelay(true).map_err(text_of)?;
        let stream = BufReader::with_capacity(64 << 10, stream);
        Ok(Connection { stream, protocol: self.protocol, line: String::new() })
    }

    /// Writes keys in their order at full speed. Returns the number of refusals.
    pub fn fill(self, numbers: Range<u64>) -> Outcome<u64> {
        let mut connection = self.connect()?;
        Vec::from_iter(numbers).chunks(WRITE_PIPELINE).map(|chunk| connection.call(Call::Set, chunk)).sum()
    }

    /// Reads each key once. Returns the number of missing keys.
    pub fn count_missing(self, keys: u64) -> Outcome<u64> {
        let mut connection = self.connect()?;
        let numbers = Vec::from_iter(0..keys);
        numbers.chunks(2 * WRITE_PIPELINE).map(|chunk| connection.call(Call::Get, chunk)).sum()
    }

    /// Each connection sends its next pipeline when it has the replies. Returns the number of failures.
    pub fn send(self, traffic: Traffic, call: Call) -> Outcome<u64> {
        let mut poll = Poll::new().map_err(text_of)?;
        let mut events = Events::with_capacity(CONNECTIONS);
        let mut rng = Rng::new(traffic.seed);
        let mut unsent = traffic.requests / traffic.pipeline as u64;
        let mut send_next = |connection: &mut Connection| {
            let count = if unsent > 0 { traffic.pipeline } else { 0 };
            unsent = unsent.saturating_sub(1);
            let numbers = Vec::from_iter((0..count).map(|_| traffic.draw(&mut rng)));
            connection.send(call, &numbers).map(|()| numbers)
        };
        let mut lines = Vec::new();
        for index in 0..CONNECTIONS {
            let mut connection = self.connect()?;
            let source = &mut SourceFd(&connection.stream.get_ref().as_raw_fd());
            poll.registry().register(source, Token(index), Interest::READABLE).map_err(text_of)?;
            lines.push((send_next(&mut connection)?, connection));
        }
        let mut failures = 0;
        while lines.iter().any(|(numbers, _)| !numbers.is_empty()) {
            poll.poll(&mut events, None).map_err(text_of)?;
            for event in &events {
                let (numbers, connection) = &mut lines[event.token().0];
                failures += connection.receive(call, numbers)?;
                *numbers = send_next(connection)?;
            }
        }
        Ok(failures)
    }
}

impl Traffic {
    fn draw(self, rng: &mut Rng) -> u64 {
        match self.skew {
            Skew::Uniform => rng.below(self.keys),
            Skew::Zipf => zipf_rank(rng, self.keys, ZIPF_EXPONENT) * SPREADING_FACTOR % self.keys,
        }
    }
}

impl Connection {
    /// Sends one pipeline. Returns the number of failures.
    pub fn call(&mut self, call: Call, numbers: &[u64]) -> Outcome<u64> {
        self.send(call, numbers)?;
        self.receive(call, numbers)
    }

    fn send(&mut self, call: Call, numbers: &[u64]) -> Outcome<()> {
        let mut bytes = Vec::new();
        for &number in numbers {
            let key = format!("key:{number:012}");
            let line = match (self.protocol, call) {
                (Protocol::Resp, Call::Get) => format!("*2\r\n$3\r\nGET\r\n$16\r\n{key}"),
                (Protocol::Resp, Call::Set) => {
                    format!("*3\r\n$3\r\nSET\r\n$16\r\n{key}\r\n${VALUE_BYTES}\r\n")
                }
                (Protocol::Memcached, Call::Get) => format!("get {key}"),
                (Protocol::Memcached, Call::Set) => format!("set {key} 0 0 {VALUE_BYTES}\r\n"),
            };
            bytes.extend_from_slice(line.as_bytes());
            if call == Call::Set {
                bytes.extend_from_slice(value_of(number));
            }
            bytes.extend_from_slice(b"\r\n");
        }
        self.stream.get_mut().write_all(&bytes).map_err(text_of)
    }

    fn receive(&mut self, call: Call, numbers: &[u64]) -> Outcome<u64> {
        let mut failures = 0;
        for &number in numbers {
            let has_succeeded = match call {
                Call::Get => self.read_value(number)?,
                Call::Set => matches!(self.read_line()?, "+OK" | "STORED"),
            };
            failures += u64::from(!has_succeeded);
        }
        Ok(failures)
    }

    /// Returns false if the key is missing.
    fn read_value(&mut self, number: u64) -> Outcome<bool> {
        match self.read_line()? {
            "$-1" | "END" => return Ok(false),
            line if line.starts_with('$') || line.starts_with("VALUE") => {}
            line => return Err(format!("the reply for the key {number} is {line:?}")),
        }
        let mut bytes = [0; VALUE_BYTES + 2];
        self.stream.read_exact(&mut bytes).map_err(text_of)?;
        if bytes[..VALUE_BYTES] != *value_of(number) {
            return Err(format!("the key {number} has a wrong value"));
        }
        if self.protocol == Protocol::Memcached {
            self.read_line()?;
        }
        Ok(true)
    }

    fn read_line(&mut self) -> Outcome<&str> {
        self.line.clear();
        if self.stream.read_line(&mut self.line).map_err(text_of)? == 0 {
            return Err("the server has closed the connection".to_owned());
        }
        Ok(self.line.trim_end())
    }
}

fn value_of(number: u64) -> &'static [u8] {
    let start = number * SPREADING_FACTOR % (POOL.len() - VALUE_BYTES) as u64;
    &POOL[start as usize..][..VALUE_BYTES]
}

fn text_of(error: impl ToString) -> String {
    error.to_string()
}
