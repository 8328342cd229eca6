//! The expected state of the keys of one client, and the state that a server reports.

use shoal_client::Client;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;

const KEYS_PER_KIND: u64 = 3;
/// The types: strings, numbers, lists, sets, hashes, sorted sets and streams.
const KINDS: [char; 7] = ['t', 'n', 'l', 's', 'h', 'z', 'x'];
/// The maximum size of a value. It is less than a sector, because the server cannot detect a lost sector inside one value.
const VALUE_MAX_BYTES: u64 = 300;
/// The earliest expiry time, in milliseconds since 1970. It is so late that no key expires during a test.
const EXPIRIES_FROM_MS: u64 = 4_000_000_000_000;
/// The name of the consumer group of each stream.
const GROUP: &str = "group";

pub type Words = Vec<String>;

/// A command, or the commands of a transaction. All of them take effect together.
#[derive(Clone, Debug)]
pub struct Step(pub Vec<Words>);

impl Step {
    /// The keys of the commands.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|words| key_of(words))
    }
}

fn key_of(words: &[String]) -> &str {
    let index = match words.first().map_or("", String::as_str) {
        "XGROUP" => 2,
        "XREADGROUP" => 7,
        _ => 1,
    };
    words.get(index).map_or("", String::as_str)
}

#[derive(Clone, Debug, PartialEq)]
enum Item {
    Text(String),
    List(VecDeque<String>),
    Set(BTreeSet<String>),
    Hash(BTreeMap<String, String>),
    Sorted(BTreeMap<String, i64>),
    Stream(Stream),
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Stream {
    entries: BTreeMap<u64, String>,
    has_group: bool,
    last_delivered: u64,
    pending: BTreeMap<u64, String>,
}

/// The expected keys of a client.
#[derive(Clone, Debug, Default)]
pub struct Model {
    client: usize,
    items: BTreeMap<String, Item>,
    expiries: BTreeMap<String, u64>,
    next_id: u64,
}

impl Model {
    /// Creates a model without keys.
    pub fn new(client: usize) -> Self {
        Self { client, ..Self::default() }
    }

    /// Returns a model of the same client without keys. New values still differ from all earlier ones.
    pub fn clone_empty(&self) -> Self {
        Self { client: self.client, next_id: self.next_id, ..Self::default() }
    }

    /// Returns the names of all possible keys.
    fn names(&self) -> impl Iterator<Item = String> + use<> {
        let client = self.client;
        KINDS
            .iter()
            .flat_map(move |kind| (0..KEYS_PER_KIND).map(move |number| format!("c{client}:{kind}{number}")))
    }

    /// Chooses the next step of the client.
    pub fn next_step(&mut self, rng: &mut Rng) -> Step {
        if rng.chance(1, 8) {
            // Each command of a transaction depends on the state after the previous ones.
            let mut ahead = self.clone();
            let count = 2 + rng.below(3);
            let commands = (0..count).map(|_| {
                let words = ahead.next_command(rng);
                ahead.apply_command(&words);
                words
            });
            let step = Step(commands.collect());
            self.next_id = ahead.next_id;
            return step;
        }
        Step(vec![self.next_command(rng)])
    }

    fn next_command(&mut self, rng: &mut Rng) -> Words {
        let kind = KINDS[rng.index(KINDS.len())];
        let key = format!("c{}:{kind}{}", self.client, rng.below(KEYS_PER_KIND));
        self.next_id += 1;
        let filler = "x".repeat(rng.below(VALUE_MAX_BYTES) as usize);
        let value = format!("{}{filler}", self.next_id);
        let some = format!("m{}", rng.below(40));
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        match rng.below(40) {
            0 => return words(&["DEL", &key]),
            1 => {
                let at_ms = (EXPIRIES_FROM_MS + self.next_id).to_string();
                return words(&["PEXPIREAT", &key, &at_ms]);
            }
            2 => return words(&["PERSIST", &key]),
            _ => {}
        }
        let is_other = rng.chance(1, 3);
        let id = format!("{}-0", self.next_id);
        match kind {
            't' if is_other => words(&["APPEND", &key, &some]),
            't' => words(&["SET", &key, &value]),
            'n' => words(&["INCRBY", &key, &rng.below(100).to_string()]),
            'l' if is_other => words(&[if rng.chance(1, 2) { "LPOP" } else { "RPOP" }, &key]),
            'l' => words(&[if rng.chance(1, 2) { "LPUSH" } else { "RPUSH" }, &key, &value]),
            's' if is_other => words(&["SREM", &key, &some]),
            's' => words(&["SADD", &key, &some, &format!("m{}", rng.below(40))]),
            'h' if is_other => words(&["HDEL", &key, &some]),
            'h' => words(&["HSET", &key, &some, &value]),
            'z' if is_other => words(&["ZREM", &key, &some]),
            'z' => words(&["ZINCRBY", &key, &rng.below(50).to_string(), &some]),
            _ => match rng.below(6) {
                0 => words(&["XGROUP", "CREATE", &key, GROUP, "0", "MKSTREAM"]),
                1 => {
                    let consumer = format!("consumer{}", rng.below(3));
                    words(&["XREADGROUP", "GROUP", GROUP, &consumer, "COUNT", "1", "STREAMS", &key, ">"])
                }
                2 => words(&["XACK", &key, GROUP, &self.some_pending(&key)]),
                3 => words(&["XDEL", &key, &self.some_entry(&key)]),
                _ => words(&["XADD", &key, &id, "f", &value]),
            },
        }
    }

    fn stream(&self, key: &str) -> Option<&Stream> {
        match self.items.get(key) {
            Some(Item::Stream(stream)) => Some(stream),
            _ => None,
        }
    }

    fn some_pending(&self, key: &str) -> String {
        let id = self.stream(key).and_then(|stream| stream.pending.keys().next().copied());
        format!("{}-0", id.unwrap_or(1))
    }

    /// Returns the ID of an entry that is not pending. The model keeps deleted entries pending, but XCLAIM in an append-only
    /// base file drops them.
    fn some_entry(&self, key: &str) -> String {
        let id = self
            .stream(key)
            .and_then(|stream| stream.entries.keys().find(|id| !stream.pending.contains_key(id)).copied());
        format!("{}-0", id.unwrap_or(1))
    }

    /// Applies a command or a transaction.
    pub fn apply(&mut self, step: &Step) {
        step.0.iter().for_each(|words| self.apply_command(words));
    }

    fn apply_command(&mut self, words: &[String]) {
        let word = |index: usize| words.get(index).cloned().unwrap_or_default();
        let number = |index: usize| word(index).trim_end_matches("-0").parse::<u64>().unwrap_or(0);
        let key = key_of(words).to_owned();
        let items = &mut self.items;
        match word(0).as_str() {
            "DEL" => drop(items.remove(&key)),
            "PEXPIREAT" if items.contains_key(&key) => drop(self.expiries.insert(key.clone(), number(2))),
            "PERSIST" => drop(self.expiries.remove(&key)),
            "SET" => {
                items.insert(key.clone(), Item::Text(word(2)));
                self.expiries.remove(&key);
            }
            "APPEND" => {
                if let Item::Text(text) = items.entry(key.clone()).or_insert(Item::Text(String::new())) {
                    text.push_str(&word(2));
                }
            }
            "INCRBY" => {
                if let Item::Text(text) = items.entry(key.clone()).or_insert(Item::Text("0".to_owned())) {
                    *text = (text.parse::<u64>().unwrap_or(0) + number(2)).to_string();
                }
            }
            "LPUSH" | "RPUSH" => {
                if let Item::List(list) = items.entry(key.clone()).or_insert(Item::List(VecDeque::new())) {
                    if word(0) == "LPUSH" { list.push_front(word(2)) } else { list.push_back(word(2)) }
                }
            }
            "LPOP" | "RPOP" => {
                if let Some(Item::List(list)) = items.get_mut(&key) {
                    if word(0) == "LPOP" {
                        list.pop_front()
                    } else {
                        list.pop_back()
                    };
                }
            }
            "SADD" | "SREM" | "HSET" | "HDEL" | "ZINCRBY" | "ZREM" => self.apply_to_table(words, &key),
            _ => self.apply_to_stream(words, &key),
        }
        self.drop_empty(&key);
    }

    fn apply_to_table(&mut self, words: &[String], key: &str) {
        let word = |index: usize| words.get(index).cloned().unwrap_or_default();
        let number = word(2).parse::<u64>().unwrap_or(0);
        let items = &mut self.items;
        match word(0).as_str() {
            "SADD" => {
                if let Item::Set(set) = items.entry(key.to_owned()).or_insert(Item::Set(BTreeSet::new())) {
                    set.extend([word(2), word(3)]);
                }
            }
            "SREM" => {
                if let Some(Item::Set(set)) = items.get_mut(key) {
                    set.remove(&word(2));
                }
            }
            "HSET" => {
                if let Item::Hash(hash) = items.entry(key.to_owned()).or_insert(Item::Hash(BTreeMap::new())) {
                    hash.insert(word(2), word(3));
                }
            }
            "HDEL" => {
                if let Some(Item::Hash(hash)) = items.get_mut(key) {
                    hash.remove(&word(2));
                }
            }
            "ZINCRBY" => {
                if let Item::Sorted(set) =
                    items.entry(key.to_owned()).or_insert(Item::Sorted(BTreeMap::new()))
                {
                    *set.entry(word(3)).or_default() += number as i64;
                }
            }
            "ZREM" => {
                if let Some(Item::Sorted(set)) = items.get_mut(key) {
                    set.remove(&word(2));
                }
            }
            _ => {}
        }
    }

    fn apply_to_stream(&mut self, words: &[String], key: &str) {
        let id = |word: Option<&String>| {
            word.and_then(|word| word.trim_end_matches("-0").parse::<u64>().ok()).unwrap_or(0)
        };
        let verb = words.first().map_or("", String::as_str);
        if matches!(verb, "XADD" | "XGROUP") {
            self.items.entry(key.to_owned()).or_insert(Item::Stream(Stream::default()));
        }
        let Some(Item::Stream(stream)) = self.items.get_mut(key) else { return };
        match verb {
            "XADD" => {
                drop(stream.entries.insert(id(words.get(2)), words.get(4).cloned().unwrap_or_default()));
            }
            "XGROUP" => stream.has_group = true,
            "XREADGROUP" if stream.has_group => {
                let next = stream.entries.range(stream.last_delivered + 1..).next().map(|(id, _)| *id);
                if let Some(next) = next {
                    stream.last_delivered = next;
                    stream.pending.insert(next, words.get(3).cloned().unwrap_or_default());
                }
            }
            "XACK" => drop(stream.pending.remove(&id(words.get(3)))),
            "XDEL" => drop(stream.entries.remove(&id(words.get(2)))),
            _ => {}
        }
    }

    /// Removes an empty collection. Only streams may be empty.
    fn drop_empty(&mut self, key: &str) {
        let is_empty = match self.items.get(key) {
            None => true,
            Some(Item::Text(_) | Item::Stream(_)) => false,
            Some(Item::List(list)) => list.is_empty(),
            Some(Item::Set(set)) => set.is_empty(),
            Some(Item::Hash(hash)) => hash.is_empty(),
            Some(Item::Sorted(set)) => set.is_empty(),
        };
        if is_empty {
            self.items.remove(key);
            self.expiries.remove(key);
        }
    }

    /// Returns the state as text, with a line for each key.
    pub fn describe(&self) -> String {
        self.names().filter_map(|key| self.describe_key(&key)).collect()
    }

    /// Returns the line of a key, or `None` if the key does not exist.
    fn describe_key(&self, key: &str) -> Option<String> {
        let parts: Vec<String> = match self.items.get(key)? {
            Item::Text(text) => vec![text.clone()],
            Item::List(list) => list.iter().cloned().collect(),
            Item::Set(set) => set.iter().cloned().collect(),
            Item::Hash(hash) => sorted(hash.iter().map(|(name, value)| format!("{name}={value}"))),
            Item::Sorted(set) => sorted(set.iter().map(|(member, score)| format!("{member}={score}"))),
            Item::Stream(stream) => {
                let entries = stream.entries.iter().map(|(id, value)| format!("{id}-0={value}"));
                let group = stream.has_group.then(|| format!("group {}", stream.last_delivered));
                let pending =
                    stream.pending.iter().map(|(id, consumer)| format!("pending {id}-0 {consumer}"));
                entries.chain(group).chain(pending).collect()
            }
        };
        let at_ms = self.expiries.get(key).map_or(-1, |at_ms| *at_ms as i64);
        Some(format!("{key} {at_ms} {}\n", parts.join(" ")))
    }

    /// Returns the keys whose state differs from that in the text, which has the format of [`Model::describe`].
    pub fn differing_keys(&self, described: &str) -> BTreeSet<String> {
        self.names().filter(|key| self.differs(key, described)).collect()
    }

    /// Whether the state of a key differs from that in the text, which has the format of [`Model::describe`].
    pub fn differs(&self, key: &str, described: &str) -> bool {
        let line = described
            .split_inclusive('\n')
            .find(|line| line.strip_prefix(key).is_some_and(|rest| rest.starts_with(' ')));
        line != self.describe_key(key).as_deref()
    }

    /// Returns the state of the server in the same format, or `None` if the server does not answer.
    pub fn ask(&self, client: &mut Client) -> Option<String> {
        let mut text = String::new();
        for key in self.names() {
            if client.call(&["EXISTS", &key]).ok()?.as_integer() == Some(0) {
                continue;
            }
            let at_ms = client.call(&["PEXPIRETIME", &key]).ok()?.as_integer()?;
            let kind = key.chars().nth(key.find(':')? + 1)?;
            let list = |value: Value| -> Vec<String> {
                let elements = value.as_elements().unwrap_or_default().iter();
                elements.map(|value| value.as_text().unwrap_or_default().into_owned()).collect()
            };
            let pairs = |words: Vec<String>| sorted(words.chunks(2).map(|pair| pair.join("=")));
            let parts = match kind {
                'l' => list(client.call(&["LRANGE", &key, "0", "-1"]).ok()?),
                's' => {
                    let mut members = list(client.call(&["SMEMBERS", &key]).ok()?);
                    members.sort();
                    members
                }
                'h' => pairs(list(client.call(&["HGETALL", &key]).ok()?)),
                'z' => pairs(list(client.call(&["ZRANGE", &key, "0", "-1", "WITHSCORES"]).ok()?)),
                'x' => ask_stream(client, &key)?,
                _ => vec![client.call(&["GET", &key]).ok()?.as_text()?.into_owned()],
            };
            let _ = writeln!(text, "{key} {at_ms} {}", parts.join(" "));
        }
        Some(text)
    }
}

fn sorted(parts: impl Iterator<Item = String>) -> Vec<String> {
    let mut parts: Vec<String> = parts.collect();
    parts.sort();
    parts
}

fn ask_stream(client: &mut Client, key: &str) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    let text = |value: &Value| value.as_text().unwrap_or_default().into_owned();
    for entry in client.call(&["XRANGE", key, "-", "+"]).ok()?.as_elements()? {
        let entry = entry.as_elements()?;
        parts.push(format!("{}={}", text(entry.first()?), text(entry.get(1)?.as_elements()?.get(1)?)));
    }
    let groups = client.call(&["XINFO", "GROUPS", key]).ok()?;
    for group in groups.as_elements()? {
        let fields = group.as_elements()?;
        let at = fields.iter().position(|field| text(field) == "last-delivered-id")?;
        parts.push(format!("group {}", text(fields.get(at + 1)?).trim_end_matches("-0")));
        for pending in client.call(&["XPENDING", key, GROUP, "-", "+", "100000"]).ok()?.as_elements()? {
            let pending = pending.as_elements()?;
            parts.push(format!("pending {} {}", text(pending.first()?), text(pending.get(1)?)));
        }
    }
    Some(parts)
}
