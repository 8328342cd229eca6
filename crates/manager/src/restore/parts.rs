//! Sends a list, set, hash or sorted set that is too large for one RESTORE. It is built under another name, and then renamed. So no
//! client sees a part of it, and an existing key stays until the end.

use super::delivery::{Answer, Delivery, Request};
use crate::error::{Step, fail};
use shoal_formats::dump_payload;
use shoal_formats::listpack::{self, Listpack};
use shoal_formats::rdb::{Element, RdbElement, ValueEvent, ValueLayout as L};
use shoal_formats::ziplist::Ziplist;
use shoal_protocol::slot::{key_slot, tag_of_slot};
use shoal_protocol::value::Value;

/// The size from which the elements go into the next command. Each word also counts for its framing.
const PART_BYTES: usize = 256 * 1024;
const FRAMING_BYTES: usize = 16;
/// The number of times that a key is built, if connections break meanwhile.
const ATTEMPTS_MAX: usize = 5;
/// The number of names that are tried to find one in the same slot. About 16,384 are needed.
const NAMES_MAX: u32 = 1_000_000;

pub(super) struct LargeKey<'a> {
    pub database: u64,
    pub key: &'a [u8],
    pub expiry_ms: Option<u64>,
    pub payload: &'a [u8],
    /// The size of the largest word that the server accepts.
    pub bytes_max: usize,
}

pub(super) enum Sent {
    Stored,
    Expired,
    Exists,
}

/// The command that counts the elements of a key, and the number that it must find.
type Check = Option<(&'static str, u64)>;

impl LargeKey<'_> {
    /// # Errors
    /// The value cannot be divided.
    pub fn require_divisible(&self) -> Step {
        self.divide(b"", &mut |_| Ok(())).map(drop)
    }

    pub fn send(&self, delivery: &mut Delivery<'_>, replaces: bool) -> Step<Sent> {
        let (name, mut processes) = (name_beside(self.key), delivery.processes());
        let call = |words: Vec<Vec<u8>>| {
            let Answer { request, address, reply } = delivery.call(Request::new(self.database, words))?;
            match reply.as_error().map(|text| text.into_owned()) {
                Some(text) if !text.contains("no such key") => {
                    // The parts must not keep their memory.
                    _ = delivery.call(Request::new(self.database, vec![b"UNLINK".into(), name.clone()]));
                    fail!(Node: "[ERR] Node {address} refused the key {}: {text}", self.key.escape_ascii())
                }
                _ => {
                    let earlier = std::mem::replace(&mut processes, delivery.processes());
                    Ok((reply, request.is_doubtful || !earlier.is_subset(&processes)))
                }
            }
        };
        self.build(&name, replaces, call)
    }

    /// `call` returns the reply and a doubt. With a doubt, the command may have run twice, or at a new primary that lacks parts.
    fn build(
        &self,
        name: &[u8],
        mut replaces: bool,
        mut call: impl FnMut(Vec<Vec<u8>>) -> Step<(Value, bool)>,
    ) -> Step<Sent> {
        for _ in 0..ATTEMPTS_MAX {
            call(vec![b"UNLINK".into(), name.into()])?;
            if !replaces && call(vec![b"EXISTS".into(), self.key.into()])?.0.as_integer() == Some(1) {
                return Ok(Sent::Exists);
            }
            let mut is_doubtful = false;
            let check = self.divide(name, &mut |words| call(words).map(|(_, doubt)| is_doubtful |= doubt))?;
            if let Some((command, count)) = check {
                is_doubtful =
                    call(vec![command.into(), name.into()])?.0.as_integer() != i64::try_from(count).ok();
            }
            if let Some(expiry_ms) = self.expiry_ms.filter(|_| !is_doubtful) {
                is_doubtful = call(vec![b"PEXPIREAT".into(), name.into(), expiry_ms.to_string().into()])?.1;
            }
            if is_doubtful {
                continue;
            }
            match call(vec![
                if replaces { "RENAME" } else { "RENAMENX" }.into(),
                name.into(),
                self.key.into(),
            ])? {
                (Value::Error(_), false) if self.expiry_ms.is_some() || check.is_none() => {
                    return Ok(Sent::Expired);
                }
                (Value::Error(_), false) | (Value::Integer(0), _) => {}
                // The key may now have only some of the parts.
                (_, true) => replaces = true,
                (_, false) => return Ok(Sent::Stored),
            }
        }
        fail!(Node: "[ERR] The parts of the key {} have not arrived whole.", self.key.escape_ascii())
    }

    /// Passes the commands that build the value under this name to `take`.
    fn divide(&self, name: &[u8], take: &mut dyn FnMut(Vec<Vec<u8>>) -> Step) -> Step<Check> {
        let Ok(mut reader) = dump_payload::read(self.payload, false) else { return self.refuse() };
        let Ok(Some(ValueEvent::Open { layout, .. })) = reader.next() else { return self.refuse() };
        let (command, counter) = match layout {
            L::List | L::Quicklist | L::Quicklist2 => ("RPUSH", Some("LLEN")),
            L::Set => ("SADD", Some("SCARD")),
            L::Hash => ("HSET", Some("HLEN")),
            // Fields can expire meanwhile.
            L::TimedHash | L::TimedHashPreview | L::ValkeyTimedHash => ("HSET", None),
            L::SortedSet | L::SortedSetText => ("ZADD", Some("ZCARD")),
            _ => return self.refuse(),
        };
        let (mut words, mut expiries, mut bytes, mut count) = (Vec::new(), Vec::new(), 0, 0);
        loop {
            let (items, expiry) = match reader.next() {
                Ok(Some(ValueEvent::Element(element))) => {
                    (items_of(&element, layout), expiry_of(&element, name))
                }
                Ok(Some(ValueEvent::Close)) => break,
                _ => (None, None),
            };
            let Some(items) = items else { return self.refuse() };
            for item in items {
                let size: usize = item.iter().map(|word| word.len() + FRAMING_BYTES).sum();
                if size > self.bytes_max {
                    return self.refuse();
                }
                if bytes + size > PART_BYTES {
                    flush(command, name, &mut words, &mut expiries, take)?;
                    bytes = 0;
                }
                words.extend(item);
                (bytes, count) = (bytes + size, count + 1);
            }
            expiries.extend(expiry);
        }
        flush(command, name, &mut words, &mut expiries, take)?;
        Ok(counter.map(|counter| (counter, count)))
    }

    fn refuse<T>(&self) -> Step<T> {
        fail!(
            "[ERR] The key {} has {} bytes, and cannot be sent in parts. Raise proto-max-bulk-len and client-query-buffer-limit \
             at its primary, which accepts {}.",
            self.key.escape_ascii(),
            self.payload.len(),
            self.bytes_max
        )
    }
}

/// Another name in the slot of a key. It begins with the key, so the usual patterns of users include it.
pub(super) fn name_beside(key: &[u8]) -> Vec<u8> {
    let (slot, mut name) = (key_slot(key), [key, b":shoal-restore-"].concat());
    let length = name.len();
    for number in 0..NAMES_MAX {
        name.truncate(length);
        name.extend(number.to_string().bytes());
        if key_slot(&name) == slot {
            return name;
        }
    }
    [b"{", tag_of_slot(slot).as_slice(), b"}shoal-restore"].concat()
}

/// The words for each element.
fn items_of(element: &RdbElement<'_>, layout: L) -> Option<Vec<Vec<Vec<u8>>>> {
    let item = |element: listpack::Element<'_>| vec![element.to_vec()];
    Some(match *element {
        Element::Member(text) | Element::Node { plain: true, bytes: text } => vec![vec![text.into()]],
        Element::Field { name, value } | Element::TimedField { name, value, .. } => {
            vec![vec![name.into(), value.into()]]
        }
        Element::Scored { member, score } => vec![vec![format!("{score:e}").into(), member.into()]],
        Element::Node { bytes, .. } if layout == L::Quicklist => {
            Ziplist::new(bytes).ok()?.iter().map(item).collect()
        }
        Element::Node { bytes, .. } => Listpack::from_bytes(bytes).ok()?.iter().map(item).collect(),
        _ => return None,
    })
}

fn expiry_of(element: &RdbElement<'_>, key: &[u8]) -> Option<Vec<Vec<u8>>> {
    let Element::TimedField { name, expiry_ms: Some(expiry_ms), .. } = *element else { return None };
    Some([b"HPEXPIREAT", key, expiry_ms.to_string().as_bytes(), b"FIELDS", b"1", name].map(Vec::from).into())
}

fn flush(
    command: &str,
    name: &[u8],
    words: &mut Vec<Vec<u8>>,
    expiries: &mut Vec<Vec<Vec<u8>>>,
    take: &mut dyn FnMut(Vec<Vec<u8>>) -> Step,
) -> Step {
    if !words.is_empty() {
        take([command.into(), name.into()].into_iter().chain(words.drain(..)).collect())?;
    }
    expiries.drain(..).try_for_each(take)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_name_has_the_slot_and_the_prefix_of_its_key() {
        for key in ["app:1", "{tag}a", "{}a", "a{b", ""].map(str::as_bytes) {
            let name = name_beside(key);
            assert!(name.starts_with(key) && name != key && key_slot(&name) == key_slot(key));
        }
    }

    #[test]
    fn a_key_is_built_again_after_a_failover_at_its_last_commands() {
        let mut writer = dump_payload::PayloadWriter::new(shoal_formats::rdb::VERSION, false);
        writer.open(L::Set, 3);
        for member in [b"a", b"b", b"c"] {
            writer.element(&Element::Member(member));
        }
        let payload = &writer.finish();
        let key = LargeKey { database: 0, key: b"key", expiry_ms: Some(1), payload, bytes_max: 100 };
        for (replaces, failing) in [(false, "PEXPIREAT"), (false, "RENAMENX"), (true, "RENAME")] {
            // The numbers of members under the two names.
            let (mut built, mut stored, mut failing) = (0, 0, Some(failing));
            let call = |words: Vec<Vec<u8>>| {
                let fails = failing.take_if(|command| command.as_bytes() == words[0]).is_some();
                built -= i64::from(fails);
                let reply = match words[0].as_slice() {
                    b"UNLINK" => std::mem::take(&mut built),
                    b"EXISTS" => stored.min(1),
                    b"SCARD" => built,
                    b"RENAMENX" if stored > 0 => 0,
                    b"SADD" => {
                        built += i64::try_from(words.len() - 2).unwrap();
                        built
                    }
                    b"RENAME" | b"RENAMENX" => {
                        stored = std::mem::take(&mut built);
                        1
                    }
                    _ => 1,
                };
                Ok((Value::Integer(reply), fails))
            };
            assert!(matches!(key.build(b"name", replaces, call), Ok(Sent::Stored)));
            assert_eq!(stored, 3);
        }
    }
}
