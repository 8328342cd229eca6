//! Clients that write and read their own keys, and check each reply.

use shoal_protocol::OwnedRequest;
use shoal_protocol::value::{Decoder, Value};
use shoal_server_core::Handle;
use shoal_state_machine::{Monotonic, Rng};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The number of keys of a client.
const KEYS: u64 = 6;
/// The maximum number of requests without a reply.
const OPEN_MAX: usize = 12;

#[derive(Debug)]
enum Asked {
    Write(Vec<(String, u64)>),
    Read(Vec<String>),
}

/// The values that a key can have.
#[derive(Debug, Default)]
struct Known {
    last: Option<u64>,
    /// Values whose write got an error. They can appear at any later time, because a stopped server can still read them.
    unclear: BTreeSet<u64>,
}

#[derive(Debug)]
pub struct Client {
    pub handle: Handle,
    number: u64,
    /// The number of values so far.
    written: u64,
    /// Requests that the proxy has not accepted yet.
    pub waiting: VecDeque<OwnedRequest>,
    /// The requests without a reply, and when the proxy accepted them.
    open: VecDeque<(Asked, Option<Monotonic>)>,
    keys: BTreeMap<String, Known>,
    decoder: Decoder,
}

impl Client {
    pub fn new(number: u64, handle: Handle) -> Self {
        Self {
            handle,
            number,
            written: 0,
            waiting: VecDeque::new(),
            open: VecDeque::new(),
            keys: BTreeMap::new(),
            decoder: Decoder::new(),
        }
    }

    pub fn has_open_requests(&self) -> bool {
        !self.open.is_empty()
    }

    /// Adds a few requests.
    pub fn ask(&mut self, rng: &mut Rng) {
        for _ in 0..=rng.below(4) {
            if self.open.len() < OPEN_MAX {
                self.ask_once(rng);
            }
        }
    }

    fn ask_once(&mut self, rng: &mut Rng) {
        let is_write = rng.chance(1, 2);
        let count = if rng.chance(1, 4) { 3 } else { 1 };
        let first = rng.below(KEYS);
        let keys: Vec<String> = (0..count).map(|step| self.key(first + step)).collect();
        let name = match (is_write, count) {
            (true, 1) => "SET",
            (true, _) => "MSET",
            (false, 1) => "GET",
            (false, _) => "MGET",
        };
        let mut words = vec![name.to_owned()];
        let asked = if is_write {
            let pairs: Vec<(String, u64)> = keys.into_iter().map(|key| (key, self.next_value())).collect();
            pairs.iter().for_each(|(key, value)| words.extend([key.clone(), value.to_string()]));
            Asked::Write(pairs)
        } else {
            words.extend(keys.iter().cloned());
            Asked::Read(keys)
        };
        self.waiting.push_back(OwnedRequest::new(words));
        self.open.push_back((asked, None));
    }

    /// Asks for all keys. The replies must not be errors.
    pub fn ask_for_all(&mut self) {
        for number in 0..KEYS {
            let key = self.key(number);
            self.waiting.push_back(OwnedRequest::new(["GET", &key]));
            self.open.push_back((Asked::Read(vec![key]), None));
        }
    }

    /// Some keys share a slot.
    fn key(&self, number: u64) -> String {
        let number = number % KEYS;
        if number < 3 { format!("{{{}}}{number}", self.number) } else { format!("{}:{number}", self.number) }
    }

    /// Each value of a run is unique, so a reply for another client or key would be found.
    fn next_value(&mut self) -> u64 {
        self.written += 1;
        self.written * 100 + self.number
    }

    /// The proxy has accepted the first waiting request.
    pub fn accepted(&mut self, now: Monotonic) {
        self.waiting.pop_front();
        if let Some((_, since)) = self.open.iter_mut().find(|(_, since)| since.is_none()) {
            *since = Some(now);
        }
    }

    /// The time since which the oldest request waits for its reply.
    pub fn oldest(&self) -> Option<Monotonic> {
        self.open.front()?.1
    }

    /// Checks the replies in new bytes. Returns the number of replies and of errors.
    ///
    /// # Errors
    /// A reply does not belong to its request.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<(u64, u64), String> {
        self.decoder.feed(bytes);
        let (mut replies, mut errors) = (0, 0);
        while let Some(reply) = self.decoder.next_value().map_err(|error| error.to_string())? {
            let (asked, _) = self.open.pop_front().ok_or_else(|| format!("{reply:?} has no request"))?;
            replies += 1;
            errors += u64::from(reply.is_error());
            self.check(&asked, &reply).map_err(|reason| format!("{asked:?} got {reply:?}: {reason}"))?;
        }
        Ok((replies, errors))
    }

    fn check(&mut self, asked: &Asked, reply: &Value) -> Result<(), String> {
        match (asked, reply) {
            (Asked::Write(pairs), Value::Simple(status)) if status == b"OK" => {
                for (key, value) in pairs {
                    self.keys.entry(key.clone()).or_default().last = Some(*value);
                }
                Ok(())
            }
            (Asked::Write(pairs), Value::Error(_)) => {
                for (key, value) in pairs {
                    self.keys.entry(key.clone()).or_default().unclear.insert(*value);
                }
                Ok(())
            }
            (Asked::Read(_), Value::Error(_)) => Ok(()),
            (Asked::Read(keys), Value::Array(values)) if keys.len() > 1 && keys.len() == values.len() => {
                keys.iter().zip(values).try_for_each(|(key, value)| self.check_value(key, value))
            }
            (Asked::Read(keys), value) if keys.len() == 1 => self.check_value(&keys[0], value),
            _ => Err("it has another form".to_owned()),
        }
    }

    fn check_value(&mut self, key: &str, value: &Value) -> Result<(), String> {
        let known = self.keys.entry(key.to_owned()).or_default();
        let found = if value.is_null() {
            None
        } else {
            value.as_integer().and_then(|value| u64::try_from(value).ok())
        };
        if found == known.last || found.is_some_and(|value| known.unclear.contains(&value)) {
            return Ok(());
        }
        Err(format!("{key} should have {known:?}"))
    }
}
