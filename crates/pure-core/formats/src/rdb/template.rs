//! The hash templates of Redis 8.10, with which hashes share the names of their fields. Readers return
//! these values as ordinary hashes.
//!
//! ```text
//! opcode 242   id, count, names                       a template for later keys of the file
//! type 29      own names, listpack of id and values   the id has no meaning
//! type 30      listpack of id and values
//! type 31      own names, values
//! type 32      id, values
//! own names    0 and a listpack, or 1, count, names
//! ```
//!
//! Source of the format: redis/redis#15364, redis/librdb#107, and the readers of RedisShake and
//! redis-replicator.

use super::cursor::{Cursor, Stop};
use super::length::read_length;
use super::string::read_string;
use super::{Element, RdbProblem, StringLocation, VALKEY_VERSION_MIN, VERSION_OF_REDIS_8_10};
use crate::listpack::{self, At, Listpack};
use std::collections::BTreeMap;
use std::sync::Arc;

const PACKED: u8 = 29;
const PACKED_WITH_ID: u8 = 30;
const PLAIN: u8 = 31;
const PLAIN_WITH_ID: u8 = 32;
const NAMES_PACKED: u64 = 0;
const NAMES_PLAIN: u64 = 1;

const MALFORMED: Stop = Stop::Problem(RdbProblem::MalformedTemplate);

type Names = Arc<[Vec<u8>]>;
type Scratch = [Vec<u8>; 2];

/// Whether files and payloads of this version can have templates.
pub(super) fn exist_in(version: u16) -> bool {
    (VERSION_OF_REDIS_8_10..VALKEY_VERSION_MIN).contains(&version)
}

pub(super) fn is_type(byte: u8, version: u16) -> bool {
    (PACKED..=PLAIN_WITH_ID).contains(&byte) && exist_in(version)
}

/// The templates of a file, and the hash that is being read. A call that lacks bytes changes nothing.
#[derive(Debug, Default)]
pub(super) struct Templates {
    by_id: BTreeMap<u64, Names>,
    hash: Option<OpenHash>,
}

#[derive(Debug)]
struct OpenHash {
    names: Names,
    next_name: usize,
    /// The values and the place of the next one, unless they follow in the file.
    packed: Option<(Listpack, Option<At>)>,
}

impl Templates {
    /// Reads a template after its opcode.
    pub fn define(&mut self, cursor: &mut Cursor<'_>, scratch: &mut Scratch) -> Result<(), Stop> {
        let id = read_length(cursor)?;
        let names = read_names(cursor, scratch)?;
        if names.is_empty() || self.by_id.insert(id, names).is_some() { Err(MALFORMED) } else { Ok(()) }
    }

    /// Begins a hash of this type after its key. Returns the number of fields.
    pub fn open(&mut self, byte: u8, cursor: &mut Cursor<'_>, scratch: &mut Scratch) -> Result<u64, Stop> {
        let mut names = match byte {
            PACKED | PLAIN => Some(read_own_names(cursor, scratch)?),
            PLAIN_WITH_ID => self.by_id.get(&read_length(cursor)?).cloned(),
            _ => None,
        };
        let mut packed = None;
        if matches!(byte, PACKED | PACKED_WITH_ID) {
            let values = read_listpack(cursor, scratch)?;
            let (id, first) = values.read(values.first().ok_or(MALFORMED)?);
            let listpack::Element::Integer(id) = id.canonical() else { return Err(MALFORMED) };
            names = names.or_else(|| self.by_id.get(&id.cast_unsigned()).cloned());
            names = names.filter(|names| names.len() + 1 == values.len());
            packed = Some((values, first));
        }
        let names = names.filter(|names| !names.is_empty()).ok_or(MALFORMED)?;
        Ok(self.hash.insert(OpenHash { names, next_name: 0, packed }).names.len() as u64)
    }

    /// Returns the next field of the hash, or `None` after the last one.
    pub fn next_field(
        &mut self,
        cursor: &mut Cursor<'_>,
        scratch: &mut Scratch,
    ) -> Result<Option<Element<StringLocation>>, Stop> {
        self.hash.take_if(|hash| hash.next_name == hash.names.len());
        let Some(hash) = &mut self.hash else { return Ok(None) };
        let value = match &mut hash.packed {
            Some((values, at)) => {
                let (value, next) = values.read(at.ok_or(MALFORMED)?);
                value.with_text(|text| text.clone_into(&mut scratch[1]));
                *at = next;
                StringLocation::Scratch(1)
            }
            None => StringLocation::of_text(cursor, scratch, 1)?,
        };
        scratch[0].clone_from(&hash.names[hash.next_name]);
        hash.next_name += 1;
        Ok(Some(Element::Field { name: StringLocation::Scratch(0), value }))
    }
}

fn read_own_names(cursor: &mut Cursor<'_>, scratch: &mut Scratch) -> Result<Names, Stop> {
    match read_length(cursor)? {
        NAMES_PACKED => Ok(read_listpack(cursor, scratch)?.iter().map(listpack::Element::to_vec).collect()),
        NAMES_PLAIN => read_names(cursor, scratch),
        _ => Err(MALFORMED),
    }
}

fn read_names(cursor: &mut Cursor<'_>, scratch: &mut Scratch) -> Result<Names, Stop> {
    let count = read_length(cursor)?;
    // The names are copied only when all of them have arrived.
    let mut ahead = *cursor;
    (0..count).try_for_each(|_| read_string(&mut ahead).map(drop))?;
    (0..count)
        .map(|_| Ok(StringLocation::of_text(cursor, scratch, 1)?.bytes(cursor.bytes(), scratch).to_vec()))
        .collect()
}

fn read_listpack(cursor: &mut Cursor<'_>, scratch: &mut Scratch) -> Result<Listpack, Stop> {
    let place = StringLocation::of_text(cursor, scratch, 1)?;
    Listpack::from_bytes(place.bytes(cursor.bytes(), scratch)).map_err(|_| MALFORMED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{RdbEvent, RdbReader, ValueEvent, ValueReader};

    const NAMES: &[u8] = b"\x02\xc0\x05\x04name";
    const VALUES: &[u8] = b"\xc0\x2a\x03Ada";

    fn packed(words: &[&str]) -> Vec<u8> {
        let listpack: Listpack = words.iter().map(|word| word.as_bytes()).collect();
        [&[listpack.byte_len() as u8], listpack.as_bytes()].concat()
    }

    fn shown(name: &[u8], value: &[u8]) -> String {
        format!(" {}={}", name.escape_ascii(), value.escape_ascii())
    }

    fn file(byte: u8, value: &[u8]) -> Vec<u8> {
        [b"REDIS0015\xf2\x07", NAMES, b"\xfe\x00\xf9\x09", &[byte, 0xc0, 3], value, b"\xff\0\0\0\0\0\0\0\0"]
            .concat()
    }

    fn read_file(bytes: &[u8]) -> Result<String, RdbProblem> {
        let mut reader = RdbReader::new(true);
        let mut text = String::new();
        for byte in bytes {
            reader.feed(&[*byte]);
            while let Some(event) = reader.next().map_err(|error| error.problem)? {
                text += &match event {
                    RdbEvent::Open(open) => format!(
                        "{} {:?} {} {:?}",
                        open.key.escape_ascii(),
                        open.layout,
                        open.count,
                        open.notes.frequency
                    ),
                    RdbEvent::Element(Element::Field { name, value }) => shown(name, value),
                    RdbEvent::Close | RdbEvent::End { .. } => ".".to_owned(),
                    _ => continue,
                };
            }
        }
        Ok(text)
    }

    fn read_payload(bytes: &[u8]) -> Result<String, RdbProblem> {
        let mut reader = ValueReader::new(bytes, 15);
        let mut text = String::new();
        while let Some(event) = reader.next()? {
            if let ValueEvent::Element(Element::Field { name, value }) = event {
                text += &shown(name, value);
            }
        }
        Ok(text)
    }

    #[test]
    fn all_forms_are_ordinary_hashes() {
        let values = packed(&["7", "42", "Ada"]);
        let names = packed(&["5", "name"]);
        for (byte, value) in [
            (PACKED, [&[0], &names[..], &packed(&["99", "42", "Ada"])].concat()),
            (PACKED, [&[1], NAMES, &values].concat()),
            (PACKED_WITH_ID, values.clone()),
            (PLAIN, [&[0], &names[..], VALUES].concat()),
            (PLAIN, [&[1], NAMES, VALUES].concat()),
            (PLAIN_WITH_ID, [&[7], VALUES].concat()),
        ] {
            let bytes = file(byte, &value);
            assert_eq!(read_file(&bytes).unwrap(), "3 Hash 2 Some(9) 5=42 name=Ada..");
            let restored = read_payload(&[&[byte], &value[..]].concat()).ok();
            assert_eq!(restored.as_deref(), matches!(byte, PACKED | PLAIN).then_some(" 5=42 name=Ada"));
            for bit in 0..8 * bytes.len() {
                let mut damaged = bytes.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                let _ = read_file(&damaged);
            }
        }
    }

    #[test]
    fn damage_is_refused() {
        for bytes in [
            file(PLAIN_WITH_ID, &[8]),
            file(PACKED_WITH_ID, &packed(&["8", "42", "Ada"])),
            file(PACKED_WITH_ID, &packed(&["7", "42"])),
            file(PACKED_WITH_ID, &packed(&["x", "42", "Ada"])),
            file(PACKED_WITH_ID, &packed(&[])),
            file(PLAIN, &[2]),
            file(PLAIN, &[1, 0]),
            b"REDIS0015\xf2\x07\x00".to_vec(),
            [b"REDIS0015\xf2\x07", NAMES, b"\xf2\x07", NAMES].concat(),
        ] {
            assert_eq!(read_file(&bytes), Err(RdbProblem::MalformedTemplate), "{bytes:?}");
        }
        assert!(read_payload(b"\x1f\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a").is_err());
    }
}
