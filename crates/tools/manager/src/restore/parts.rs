//! Sends a collection, a stream or a filter that is too large for one RESTORE. It is built under another
//! name, and then renamed. So no client sees a part of it, and an existing key stays until the end.

use super::delivery::{Answer, Delivery, Request};
use super::division::{Division, Indivisible, Pipeline};
use crate::error::{Outcome, fail};
use shoal_protocol::ErrorCode;
use shoal_protocol::slot::{hash_tag_of_slot, key_slot};
use shoal_protocol::value::Value;

/// The errors that follow from lost or repeated commands. The key is then built again.
const AFTEREFFECTS: [ErrorCode; 3] = [ErrorCode::NoSuchKey, ErrorCode::StreamIdTooSmall, ErrorCode::NoGroup];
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

impl LargeKey<'_> {
    /// # Errors
    /// The value cannot be divided.
    pub fn require_divisible(&self) -> Outcome {
        let check = || {
            let mut division = Division::new(self.payload, b"", self.bytes_max)?;
            while division.next_part()?.is_some() {}
            Ok(())
        };
        check().or_else(|Indivisible| self.refuse())
    }

    pub fn send(&self, delivery: &mut Delivery<'_>, replaces: bool) -> Outcome<Sent> {
        let name = name_beside(self.key);
        let mut processes = delivery.processes();
        let call = |commands: Pipeline| {
            let requests = commands.into_iter().map(|words| Request::new(self.database, &words));
            let mut last = Value::Integer(0);
            let mut is_doubtful = false;
            for answer in delivery.call_all(requests)? {
                let Answer { address, reply, .. } = answer;
                let error = reply.as_error();
                if let Some(text) =
                    error.filter(|text| !AFTEREFFECTS.contains(&ErrorCode::of(text.as_bytes())))
                {
                    // The parts must not keep their memory.
                    _ = delivery.call(Request::new(self.database, &[b"UNLINK", name.as_slice()]));
                    fail!(Node: "[ERR] Node {address} refused the key {}: {text}", self.key.escape_ascii());
                }
                is_doubtful |= answer.is_doubtful;
                last = reply;
            }
            let earlier = std::mem::replace(&mut processes, delivery.processes());
            Ok((last, is_doubtful || !earlier.is_subset(&processes)))
        };
        self.build(&name, replaces, call)
    }

    /// `call` returns the last reply and a doubt.
    /// With a doubt, a command may have run twice, or at a new primary that lacks parts.
    fn build(
        &self,
        name: &[u8],
        mut replaces: bool,
        mut call: impl FnMut(Pipeline) -> Outcome<(Value, bool)>,
    ) -> Outcome<Sent> {
        let command = |words: &[&[u8]]| vec![words.iter().map(|word| word.to_vec()).collect()];
        for _ in 0..ATTEMPTS_MAX {
            call(command(&[b"UNLINK", name]))?;
            if !replaces && call(command(&[b"EXISTS", self.key]))?.0.as_integer() == Some(1) {
                return Ok(Sent::Exists);
            }
            let mut division =
                Division::new(self.payload, name, self.bytes_max).or_else(|_| self.refuse())?;
            let mut is_doubtful = false;
            while let Some(part) = division.next_part().or_else(|_| self.refuse())? {
                for pipeline in part {
                    is_doubtful |= call(pipeline)?.1;
                }
            }
            let check = division.check();
            if let Some((counter, count)) = check {
                is_doubtful =
                    call(command(&[counter.as_bytes(), name]))?.0.as_integer() != i64::try_from(count).ok();
            }
            let expiry =
                self.expiry_ms.map(|at_ms| command(&[b"PEXPIREAT", name, at_ms.to_string().as_bytes()]));
            for pipeline in division.into_closing().into_iter().map(|words| vec![words]).chain(expiry) {
                is_doubtful = is_doubtful || call(pipeline)?.1;
            }
            if is_doubtful {
                continue;
            }
            match call(command(&[if replaces { b"RENAME" } else { b"RENAMENX" }, name, self.key]))? {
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

    fn refuse<T>(&self) -> Outcome<T> {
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
    let slot = key_slot(key);
    let mut name = [key, b":shoal-restore-"].concat();
    let length = name.len();
    for number in 0..NAMES_MAX {
        name.truncate(length);
        name.extend(number.to_string().bytes());
        if key_slot(&name) == slot {
            return name;
        }
    }
    [b"{", hash_tag_of_slot(slot).as_slice(), b"}shoal-restore"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_formats::dump_payload;
    use shoal_formats::rdb::{Element, ValueLayout as L};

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
            let mut built = 0;
            let mut stored = 0;
            let mut failing = Some(failing);
            let call = |commands: Pipeline| {
                let words = &commands[0];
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
