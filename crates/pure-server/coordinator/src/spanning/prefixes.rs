//! Finds the prefix of keys that would gain most from a hash tag, because many scripts and transactions write
//! to the same keys with that prefix.
//!
//! A prefix whose keys always differ, such as that of a cache, is not named.
//! One slot would have to hold all its data.

use shoal_spanning::{Call, Words};
use shoal_state_machine::Monotonic;

/// The number of prefixes that are counted.
const COUNTED_MAX: usize = 8;
const PREFIX_MAX_BYTES: usize = 64;
/// The number of keys of a span that are compared with the next one.
const COMPARED_MAX: usize = 8;
/// A prefix is named after this number of commits, until it has had none for this time.
const COMMITS_MIN: u64 = 100;
const UNUSED_MS: u64 = 600_000;

/// The beginning that the keys of one span share.
#[derive(Default)]
pub(super) struct CommonPrefix {
    /// The first calls. Their second word is their key.
    first: Vec<Words>,
    length: usize,
    has_write: bool,
}

struct Counted {
    prefix: Vec<u8>,
    /// The keys of its last span.
    keys: Vec<Vec<u8>>,
    commits: u64,
    used_at: Monotonic,
}

#[derive(Default)]
pub(super) struct Prefixes(Vec<Counted>);

impl CommonPrefix {
    pub fn add(&mut self, call: &Call) {
        let key = call.step.words.get(1);
        self.length = match self.first.first() {
            None => key.len().min(PREFIX_MAX_BYTES),
            Some(first) => {
                first.get(1)[..self.length].iter().zip(key).take_while(|(one, other)| one == other).count()
            }
        };
        self.has_write |= call.may_write;
        if self.first.len() < COMPARED_MAX {
            self.first.push(call.step.words.clone());
        }
    }

    /// The prefix ends with a separator, or is a whole key.
    fn text(&self) -> Option<&[u8]> {
        if !self.has_write {
            return None;
        }
        let common = &self.first.first()?.get(1)[..self.length];
        let is_key = self.first.iter().any(|words| words.get(1) == common);
        let separator = common.iter().rposition(|byte| b":./-_|".contains(byte));
        let text = if is_key { common } else { &common[..=separator?] };
        (!text.is_empty() && !text.contains(&b'{')).then_some(text)
    }
}

impl Prefixes {
    pub fn count(&mut self, now: Monotonic, span: &CommonPrefix, commits: u64) {
        let Some(prefix) = span.text() else { return };
        let keys = span.first.iter().map(|words| words.get(1));
        self.0.retain(|counted| now.ms_since(counted.used_at) < UNUSED_MS);
        let index = self.0.iter().position(|counted| counted.prefix == prefix).unwrap_or_else(|| {
            self.0.sort_by_key(|counted| std::cmp::Reverse(counted.commits));
            self.0.truncate(COUNTED_MAX - 1);
            self.0.push(Counted { prefix: prefix.to_vec(), keys: Vec::new(), commits: 0, used_at: now });
            self.0.len() - 1
        });
        let counted = &mut self.0[index];
        if keys.clone().any(|key| counted.keys.iter().any(|earlier| earlier == key)) {
            counted.commits += commits;
            counted.used_at = now;
        } else {
            counted.keys = keys.map(<[u8]>::to_vec).collect();
        }
    }

    /// The prefix with the most commits, and their number.
    pub fn best(&self, now: Monotonic) -> Option<(&[u8], u64)> {
        let used = self
            .0
            .iter()
            .filter(|counted| counted.commits >= COMMITS_MIN && now.ms_since(counted.used_at) < UNUSED_MS);
        used.max_by_key(|counted| counted.commits).map(|counted| (counted.prefix.as_slice(), counted.commits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_spanning::SlotCommand;

    /// The prefix after 200 spans with these keys. `#` is the number of the span.
    fn named(keys: &str, may_write: bool) -> Option<String> {
        let mut prefixes = Prefixes::default();
        for number in 0..200 {
            let mut span = CommonPrefix::default();
            for key in keys.replace('#', &number.to_string()).split(' ') {
                span.add(&Call { slot: 0, may_write, step: SlotCommand::new(0, ["SET", key]) });
            }
            prefixes.count(Monotonic(0), &span, 1);
        }
        assert_eq!(prefixes.best(Monotonic(0).plus_ms(UNUSED_MS)), None);
        prefixes.best(Monotonic(0)).map(|(prefix, _)| String::from_utf8_lossy(prefix).into_owned())
    }

    #[test]
    fn only_a_prefix_with_shared_keys_and_writes_is_named() {
        assert_eq!(
            named("bull:jobs:# bull:jobs:wait bull:jobs:waiting", true).as_deref(),
            Some("bull:jobs:")
        );
        assert_eq!(named("unacked unacked_index", true).as_deref(), Some("unacked"));
        assert_eq!(named("bull:jobs:# bull:jobs:wait", false), None);
        assert_eq!(named("user:#:name user:a#:mail", true), None);
        assert_eq!(named("alpha all", true), None);
    }
}
