//! The keys of the clients. A write appends a unique number to a key, and a read returns the last number. So each key is a
//! register for the check of linearizability, and its value at the end shows the fate of every write.

use crate::scenario::share_of_slots;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;

/// The number of slots with keys that each shard has at the start.
const SLOTS_PER_SHARD: usize = 3;
/// The length of a number in a string.
const DIGITS: usize = 6;

/// Each slot with keys has one list and one string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub slot: u16,
    pub tag: u32,
    is_list: bool,
}

impl Key {
    /// Returns all keys of a cluster.
    pub fn all(shards: usize) -> Vec<Self> {
        let of_shard = |shard| slots_and_tags(shards, shard).take(SLOTS_PER_SHARD);
        let pair = |(slot, tag)| [false, true].map(|is_list| Self { slot, tag, is_list });
        (0..shards).flat_map(of_shard).flat_map(pair).collect()
    }

    /// Returns a key that no client uses. Its slot never leaves the shard.
    pub fn probe(shards: usize, shard: usize) -> Self {
        let (slot, tag) = slots_and_tags(shards, shard).nth(SLOTS_PER_SHARD).unwrap_or_default();
        Self { slot, tag, is_list: false }
    }

    /// Returns a key in a slot of this shard that has no other keys.
    pub fn solitary(shards: usize, shard: usize) -> Self {
        let (slot, tag) = slots_and_tags(shards, shard).nth(SLOTS_PER_SHARD + 1).unwrap_or_default();
        Self { slot, tag, is_list: false }
    }

    /// With several databases, the lists are in the last one.
    pub fn database(self, databases: usize) -> usize {
        if self.is_list { databases - 1 } else { 0 }
    }

    pub fn write(self, number: u64) -> String {
        format!("{} {self} {number:0DIGITS$}", self.command())
    }

    pub fn write_by_script(self, number: u64) -> String {
        let script = "return(redis.call(ARGV[1],KEYS[1],ARGV[2]))";
        format!("EVAL {script} 1 {self} {} {number:0DIGITS$}", self.command())
    }

    pub fn read_last(self) -> String {
        if self.is_list { format!("LINDEX {self} -1") } else { format!("GETRANGE {self} -{DIGITS} -1") }
    }

    pub fn read_all(self) -> String {
        if self.is_list { format!("LRANGE {self} 0 -1") } else { format!("GET {self}") }
    }

    fn command(self) -> &'static str {
        if self.is_list { "RPUSH" } else { "APPEND" }
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{{{}}}{}", self.tag, if self.is_list { "list" } else { "string" })
    }
}

/// Returns the numbers in the reply to a read, or `None` if the reply has another form.
pub(super) fn numbers_in(reply: &Value) -> Option<Vec<u64>> {
    let number = |digits: &[u8]| std::str::from_utf8(digits).ok()?.parse().ok();
    match reply {
        Value::Null(_) => Some(Vec::new()),
        Value::Bulk(bytes) => bytes.chunks(DIGITS).map(number).collect(),
        Value::Array(elements) => elements.iter().map(|element| number(element.as_bytes()?)).collect(),
        _ => None,
    }
}

/// Returns the hash tags of the slots that a shard has at the start.
fn slots_and_tags(shards: usize, shard: usize) -> impl Iterator<Item = (u16, u32)> {
    let tags = (0..u32::MAX).map(|tag| (key_slot(tag.to_string().as_bytes()), tag));
    tags.filter(move |(slot, _)| share_of_slots(shards, shard).contains(slot))
}
