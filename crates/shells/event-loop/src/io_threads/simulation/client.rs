//! A client that sends random requests and checks every reply.

use shoal_protocol::value::{Decoder, Value, encode_request};
use shoal_state_machine::Rng;
use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

/// Some values are larger than the buffers of a reader and of a socket.
const VALUE_BYTES: [usize; 4] = [0, 10, 5000, 300_000];
/// A client with more waiting replies sends no new requests.
const WAITING_MAX: usize = 30;

#[derive(Debug, PartialEq)]
enum Expected {
    Exactly(Value),
    /// The reply depends on the order in which the clients were served.
    Anything,
    /// The number of the connection.
    OwnId,
    /// The server ends the connection.
    End,
}

#[derive(Default)]
pub(super) struct Client {
    number: usize,
    stream: Option<UnixStream>,
    decoder: Decoder,
    unsent: Vec<u8>,
    expected: VecDeque<Expected>,
    /// Connections of this client so far. Each uses its own keys, because the last requests of an ended one
    /// may have run or not.
    life: u32,
    id: Option<i64>,
    /// The state of the server as this client left it.
    counter: i64,
    value_bytes: Option<usize>,
    pushed: u32,
    /// Another client ends this connection soon. Every reply until then must be right, but the last ones can
    /// be missing.
    is_doomed: bool,
    is_monitor: bool,
}

/// Large values are cut.
fn shown(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take(150).collect()
}

fn simple(text: &str) -> Expected {
    Expected::Exactly(Value::Simple(text.into()))
}

fn bulk(text: impl Into<Vec<u8>>) -> Value {
    Value::Bulk(text.into())
}

/// Lets a client send a random request. Some requests need another client.
pub(super) fn ask(clients: &mut [Client], index: usize, rng: &mut Rng) {
    let [first, others @ ..] = clients else { return };
    let Some(client) = index.checked_sub(1).map(|index| &mut others[index]) else {
        let threads = (1 + rng.below(4)).to_string();
        return match rng.below(3) {
            0 => first.request(&["CONFIG", "SET", "io-threads", &threads], simple("OK")),
            1 => first.end_another(others, rng),
            _ => first.request_about_own_keys(rng),
        };
    };
    if client.expected.len() >= WAITING_MAX || client.is_doomed || client.is_monitor {
        return;
    }
    match rng.below(20) {
        0..=3 => client.wait_for_element(first),
        4 => {
            client.request(&["QUIT"], simple("OK"));
            client.expected.push_back(Expected::End);
            client.is_doomed = true;
        }
        5 => client.stream = None,
        6 if client.number == 1 => {
            client.request(&["MONITOR"], simple("OK"));
            client.is_monitor = true;
        }
        _ => client.request_about_own_keys(rng),
    }
}

impl Client {
    pub fn new(number: usize, stream: UnixStream) -> Self {
        Self::with_life(number, 1, stream)
    }

    pub fn reconnect(&mut self, stream: UnixStream) {
        *self = Self::with_life(self.number, self.life + 1, stream);
    }

    fn with_life(number: usize, life: u32, stream: UnixStream) -> Self {
        let mut client = Self { number, stream: Some(stream), life, ..Self::default() };
        client.request(&["CLIENT", "ID"], Expected::OwnId);
        client
    }

    pub fn is_ended(&self) -> bool {
        self.stream.is_none()
    }

    fn key(&self, name: &str) -> String {
        format!("{name}:{}:{}", self.number, self.life)
    }

    fn request(&mut self, words: &[&str], expected: Expected) {
        encode_request(words, &mut self.unsent);
        self.expected.push_back(expected);
    }

    fn request_about_own_keys(&mut self, rng: &mut Rng) {
        let counter = self.key("counter");
        let value = self.key("value");
        match rng.below(5) {
            0 => {
                self.counter += 1;
                self.request(&["INCR", &counter], Expected::Exactly(Value::Integer(self.counter)));
            }
            1 => {
                let length = rng.choose(&VALUE_BYTES).copied().unwrap_or(0);
                self.value_bytes = Some(length);
                self.request(&["SET", &value, &"x".repeat(length)], simple("OK"));
            }
            2 => {
                if let Some(length) = self.value_bytes {
                    self.request(&["GET", &value], Expected::Exactly(bulk(vec![b'x'; length])));
                }
            }
            3 => {
                self.counter += 1;
                let result = Value::Array(vec![Value::Integer(self.counter), bulk(self.counter.to_string())]);
                self.request(&["MULTI"], simple("OK"));
                self.request(&["INCR", &counter], simple("QUEUED"));
                self.request(&["GET", &counter], simple("QUEUED"));
                self.request(&["EXEC"], Expected::Exactly(result));
            }
            _ => {
                // Neither of the two requests has a reply.
                encode_request(&["CLIENT", "REPLY", "SKIP"], &mut self.unsent);
                encode_request(&["INCR", &counter], &mut self.unsent);
                self.counter += 1;
            }
        }
    }

    /// Waits for an element that the first client adds.
    fn wait_for_element(&mut self, first: &mut Self) {
        let list = self.key("list");
        self.pushed += 1;
        let element = self.pushed.to_string();
        let result = Value::Array(vec![bulk(list.as_str()), bulk(element.as_str())]);
        self.request(&["BLPOP", &list, "0"], Expected::Exactly(result));
        first.request(&["RPUSH", &list, &element], Expected::Anything);
    }

    fn end_another(&mut self, others: &mut [Self], rng: &mut Rng) {
        let index = rng.index(others.len());
        if let Some(id) = others[index].id {
            others[index].is_doomed = true;
            self.request(&["CLIENT", "KILL", "ID", &id.to_string()], Expected::Anything);
        }
    }

    /// Sends a part of the requests, which can end anywhere.
    pub fn send_a_piece(&mut self, rng: &mut Rng) {
        let length = match rng.chance(1, 2) {
            true => self.unsent.len(),
            false => rng.index(self.unsent.len() + 1),
        };
        self.send(length);
    }

    pub fn send_all(&mut self) {
        self.send(self.unsent.len());
    }

    fn send(&mut self, length: usize) {
        let Some(stream) = &mut self.stream else { return };
        match stream.write(&self.unsent[..length]) {
            Ok(count) => drop(self.unsent.drain(..count)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            // The server has ended the connection. The next read reports it.
            Err(_) => self.unsent.clear(),
        }
    }

    /// Reads what has arrived, and checks it.
    pub fn receive(&mut self) {
        let mut buffer = [0; 8192];
        while let Some(stream) = &mut self.stream {
            match stream.read(&mut buffer) {
                Ok(count) if count > 0 => {
                    self.decoder.feed(&buffer[..count]);
                    while let Some(value) = self.decoder.next_value().unwrap() {
                        self.check(value);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                _ => {
                    let next = self.expected.front();
                    let is_right = self.is_doomed || next == Some(&Expected::End);
                    assert!(is_right, "client {} was disconnected, it expects {}", self.number, shown(&next));
                    self.stream = None;
                }
            }
        }
    }

    fn check(&mut self, value: Value) {
        let expected = self.expected.pop_front();
        let is_right = match &expected {
            Some(Expected::Exactly(wanted)) => *wanted == value,
            Some(Expected::Anything) => value.as_error().is_none(),
            Some(Expected::OwnId) => {
                self.id = value.as_integer();
                self.id.is_some()
            }
            // The commands of all clients.
            None => self.is_monitor,
            Some(Expected::End) => false,
        };
        let expected = shown(&expected);
        let value = shown(&value);
        assert!(is_right, "client {} expects {expected}, not {value}", self.number);
    }

    pub fn has_everything(&self) -> bool {
        self.stream.is_none() || self.expected.is_empty() && !self.is_doomed
    }

    pub fn missing(&self) -> Option<String> {
        let next = shown(&self.expected.front());
        let count = self.expected.len();
        let unsent = self.unsent.len();
        let text = format!("client {}: {next}, {count} replies, {unsent} unsent bytes", self.number);
        (!self.has_everything()).then_some(text)
    }
}
