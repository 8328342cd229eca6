//! Draws a dataset: a few kinds of values, each with its type, size, templates and share of noise.

use shoal_state_machine::Rng;

const VALUE_MIN_BYTES: f64 = 30.0;
const VALUE_MAX_BYTES: f64 = 131_072.0;
const TEMPLATES_MAX: f64 = 300.0;
/// Short values reach this number before their kind has its size.
const VALUES_MAX: usize = 20_000;
const WORDS: usize = 2000;

pub struct Dataset {
    pub kinds: Vec<Kind>,
    /// The kinds follow each other, and so do their templates.
    pub keys: Vec<Key>,
}

#[derive(Debug)]
pub struct Kind {
    container: Container,
    value_bytes: usize,
    values: usize,
    templates: usize,
    noise: Noise,
    noise_percent: usize,
    /// The length of a template's runs between two pieces of noise.
    run_bytes: usize,
    /// The part of each template that all of them have.
    layout_percent: usize,
}

/// A key with the encoded requests that write it.
#[derive(Clone)]
pub struct Key {
    pub requests: Vec<u8>,
    pub request_count: usize,
    /// A write that leaves the value as it is.
    pub touch: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Container {
    String,
    Hash,
    ShortList,
    Set,
    SortedSet,
    Document,
    LongList,
    Stream,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Noise {
    Words,
    Hex,
    Bytes,
}

impl Dataset {
    /// All keys begin with `prefix`. The values have about `bytes`.
    pub fn draw(rng: &mut Rng, prefix: &str, bytes: usize) -> Self {
        let count = 1 + rng.index(3);
        let kinds = Vec::from_iter((0..count).map(|_| Kind::draw(rng, bytes / count)));
        let keys =
            kinds.iter().enumerate().flat_map(|(index, kind)| kind.keys(rng, &format!("{prefix}{index}")));
        Self { keys: keys.collect(), kinds }
    }
}

impl Kind {
    fn draw(rng: &mut Rng, bytes: usize) -> Self {
        use Container::{Document, Hash, LongList, Set, ShortList, SortedSet, Stream, String};
        let containers =
            [String, String, String, String, Hash, ShortList, Set, SortedSet, Document, LongList, Stream];
        let container = containers[rng.index(containers.len())];
        // Longer collections of these types are not packed, so compression has nothing to decide.
        let max_bytes =
            if matches!(container, Hash | ShortList | Set | SortedSet) { 5000.0 } else { VALUE_MAX_BYTES };
        let value_bytes = logarithmic(rng, VALUE_MIN_BYTES, max_bytes);
        let noises =
            [Noise::Words, Noise::Hex, if container == Document { Noise::Hex } else { Noise::Bytes }];
        Self {
            container,
            value_bytes,
            values: (bytes / value_bytes).min(VALUES_MAX),
            templates: logarithmic(rng, 1.0, TEMPLATES_MAX),
            noise: noises[rng.index(noises.len())],
            noise_percent: [1, 3, 10, 10, 25, 50, 90][rng.index(7)],
            run_bytes: logarithmic(rng, 20.0, 2000.0),
            layout_percent: [0, 0, 30, 80][rng.index(4)],
        }
    }

    fn keys(&self, rng: &mut Rng, prefix: &str) -> Vec<Key> {
        let word = |_| Vec::from_iter((0..3 + rng.index(7)).map(|_| b"etaoinshrdlucmfw"[rng.index(16)]));
        let words = Vec::from_iter((0..WORDS).map(word));
        let layout = text(rng, &words, self.value_bytes * self.layout_percent / 100);
        let mut values = Vec::new();
        for template in 0..self.templates.min(self.values) {
            let own = [layout.clone(), text(rng, &words, self.value_bytes - layout.len())].concat();
            let count = (self.values - template).div_ceil(self.templates);
            values.extend((0..count).map(|_| self.fill(rng, &words, &own)));
        }
        let per_key = match self.container {
            Container::LongList | Container::Stream => self.values.div_ceil(logarithmic(rng, 1.0, 50.0)),
            _ => 1,
        };
        let key = |(index, values)| self.key(&format!("{prefix}:{index}"), values);
        values.chunks(per_key).enumerate().map(key).collect()
    }

    /// A value with the runs of a template.
    fn fill(&self, rng: &mut Rng, words: &[Vec<u8>], template: &[u8]) -> Vec<u8> {
        let mut value = Vec::with_capacity(template.len() + 64);
        for run in template.chunks(self.run_bytes) {
            let noise_bytes = (run.len() * self.noise_percent).div_ceil(100);
            value.extend_from_slice(&run[noise_bytes..]);
            let end = value.len() + noise_bytes - rng.index(noise_bytes / 4 + 1);
            while value.len() < end {
                match self.noise {
                    Noise::Words => value.extend_from_slice(&words[rng.index(WORDS)]),
                    Noise::Hex => value.extend_from_slice(format!("{:016x}", rng.next_u64()).as_bytes()),
                    Noise::Bytes => value.extend_from_slice(&rng.next_u64().to_le_bytes()),
                }
            }
            value.truncate(end);
        }
        value
    }

    fn key(&self, name: &str, values: &[Vec<u8>]) -> Key {
        let mut requests = Vec::new();
        for (index, value) in values.iter().enumerate() {
            let id = format!("{}-0", index + 1);
            let json = document(if self.container == Container::Document { value } else { &[] });
            let members = value.chunks(60);
            let (command, words): (&str, Vec<&[u8]>) = match self.container {
                Container::String => ("SET", vec![value]),
                Container::Hash => ("HSET", vec![b"count", b"0", b"body", value]),
                Container::ShortList => ("RPUSH", members.collect()),
                Container::Set => ("SADD", members.collect()),
                Container::SortedSet => ("ZADD", members.flat_map(|member| [b"1", member]).collect()),
                Container::Document => ("JSON.SET", vec![b"$", &json]),
                Container::LongList => ("RPUSH", vec![value]),
                Container::Stream => ("XADD", vec![id.as_bytes(), b"body", value]),
            };
            encode(&mut requests, &[&[command.as_bytes(), name.as_bytes()], &words[..]].concat());
        }
        let touch = match self.container {
            Container::String => "APPEND KEY ",
            Container::Hash => "HINCRBY KEY count 0",
            Container::ShortList | Container::LongList => "LREM KEY 0 absent",
            Container::Set => "SREM KEY absent",
            Container::SortedSet => "ZREM KEY absent",
            Container::Document => "JSON.NUMINCRBY KEY $.count 0",
            Container::Stream => "XDEL KEY 0-1",
        };
        let touch = touch.replace("KEY", name).split(' ').map(str::to_owned).collect();
        Key { requests, request_count: values.len(), touch }
    }
}

fn encode(bytes: &mut Vec<u8>, words: &[&[u8]]) {
    bytes.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
}

fn document(value: &[u8]) -> Vec<u8> {
    let parts = Vec::from_iter(value.chunks(200)).join(&b"\",\""[..]);
    [br#"{"count":0,"parts":[""#, &parts[..], br#""]}"#].concat()
}

fn text(rng: &mut Rng, words: &[Vec<u8>], length: usize) -> Vec<u8> {
    let mut text = Vec::with_capacity(length + 32);
    while text.len() < length {
        text.extend_from_slice(&words[rng.index(WORDS)]);
        text.extend_from_slice([&b" "[..], b" ", b"</li><li class=", b"="][rng.index(4)]);
    }
    text.truncate(length);
    text
}

/// Each doubling between the bounds is equally likely.
fn logarithmic(rng: &mut Rng, low: f64, high: f64) -> usize {
    (low * (high / low).powf(rng.below(1001) as f64 / 1000.0)).round() as usize
}
