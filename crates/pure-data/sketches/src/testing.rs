//! Helpers for the tests of all five types.

use crate::FAMILY;
use shoal_formats::rdb::ModuleId;
use shoal_protocol::value::{Decoder, Value};
use shoal_protocol::{Outcome, OwnedRequest};
use shoal_store::data_digest::keyspace_digest;
use shoal_store::digest::Digest;
use shoal_store::family::Family;
use shoal_store::testing::{Fixture, show_bytes};

pub(crate) const NO_ROOM: &str = "-OOM The value would be larger than the memory limit";

/// A field of a stored form: an unsigned number, a double or a string.
#[derive(Clone, Copy)]
pub(crate) enum Field<'a> {
    U(u64),
    D(f64),
    S(&'a [u8]),
}

pub(crate) fn fixture(lines: &[&str]) -> Fixture {
    static FAMILIES: [&Family; 1] = [&FAMILY];
    let mut fixture = Fixture::with_families(&FAMILIES);
    fixture.options.compress = false;
    fixture.options.skip_checksum = true;
    for line in lines {
        let reply = fixture.run(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
    fixture
}

pub(crate) fn any_room(_bytes: u64, _added_bytes: u64) -> Outcome {
    Ok(())
}

pub(crate) fn digest(fixture: &Fixture) -> Digest {
    keyspace_digest(&fixture.keyspace)
}

/// Runs a line, and checks its reply and the commands that replicas get.
#[track_caller]
pub(crate) fn check_propagation(fixture: &mut Fixture, line: &str, reply: &str, propagated: &[&str]) {
    fixture.check(line, reply);
    assert_eq!(fixture.propagated(line), propagated);
    assert_eq!(fixture.effects.changed_keys.is_empty(), propagated.is_empty());
    assert!(fixture.events().iter().all(|event| event.starts_with("new ")));
}

pub(crate) fn call(fixture: &mut Fixture, words: &[&[u8]]) -> Value {
    let mut decoder = Decoder::new();
    decoder.feed(&fixture.run_unchecked(&OwnedRequest::new(words)));
    decoder.next_value().unwrap().unwrap()
}

/// The reply to DUMP, without its version and checksum.
pub(crate) fn dump(fixture: &mut Fixture, key: &str) -> Vec<u8> {
    let reply = call(fixture, &[b"DUMP", key.as_bytes()]);
    reply.as_bytes().unwrap().split_last_chunk::<10>().unwrap().0.to_vec()
}

/// Replaces a key with the result of [`dump`] or [`payload`], and returns the reply.
pub(crate) fn restore(fixture: &mut Fixture, key: &str, payload: &[u8]) -> String {
    let whole = [payload, &[11, 0], &[0; 8]].concat();
    show_bytes(&fixture.run_words(&[b"RESTORE", key.as_bytes(), b"0", &whole, b"REPLACE"]))
}

pub(crate) fn payload(name: &str, version: u16, fields: &[Field<'_>]) -> Vec<u8> {
    let length = |number: u64| match number {
        ..64 => vec![number as u8],
        64..0x4000 => (0x4000 | number as u16).to_be_bytes().to_vec(),
        0x4000..=0xffff_ffff => [&[0x80][..], &(number as u32).to_be_bytes()].concat(),
        _ => [&[0x81][..], &number.to_be_bytes()].concat(),
    };
    let mut bytes = [vec![7], length(ModuleId::new(name, version).0)].concat();
    for field in fields {
        bytes.extend(match *field {
            Field::U(number) => [vec![2], length(number)].concat(),
            Field::D(number) => [&[4][..], &number.to_le_bytes()].concat(),
            Field::S(text) => [&[5][..], &length(text.len() as u64), text].concat(),
        });
    }
    bytes.push(0);
    bytes
}

/// Checks that RESTORE accepts the fields, and refuses them after each single replacement.
#[track_caller]
pub(crate) fn check_refusals(name: &str, version: u16, fields: &[Field<'_>], damages: &[(usize, Field<'_>)]) {
    let mut fixture = fixture(&[]);
    assert_eq!(restore(&mut fixture, "k", &payload(name, version, fields)), "+OK");
    for (number, (index, damage)) in damages.iter().enumerate() {
        let mut fields = fields.to_vec();
        fields[*index] = *damage;
        let reply = restore(&mut fixture, "k", &payload(name, version, &fields));
        assert!(reply.starts_with("-ERR Bad data format"), "damage {number}: {reply}");
    }
}

/// All iterators and chunks of the key `k`. `prefix` is `BF` or `CF`.
pub(crate) fn chunks(fixture: &mut Fixture, prefix: &str) -> Vec<(i64, Vec<u8>)> {
    let command = format!("{prefix}.SCANDUMP");
    let mut chunks: Vec<(i64, Vec<u8>)> = Vec::new();
    loop {
        let iterator = chunks.last().map_or(0, |(iterator, _)| *iterator).to_string();
        match call(fixture, &[command.as_bytes(), b"k", iterator.as_bytes()]).as_elements().unwrap() {
            [Value::Integer(next @ 1..), chunk] => chunks.push((*next, chunk.as_bytes().unwrap().to_vec())),
            _ => return chunks,
        }
    }
}

pub(crate) fn load_chunk(fixture: &mut Fixture, prefix: &str, iterator: i64, chunk: &[u8]) -> String {
    let command = format!("{prefix}.LOADCHUNK");
    show_bytes(&fixture.run_words(&[command.as_bytes(), b"k", iterator.to_string().as_bytes(), chunk]))
}

/// Copies the key `k` in chunks. The copy is saved and loaded after each chunk.
#[track_caller]
pub(crate) fn check_chunks_round_trip(source: &mut Fixture, prefix: &str) {
    let mut copy = fixture(&[]);
    for (iterator, chunk) in chunks(source, prefix) {
        assert!(chunk.len() <= 1 << 20);
        assert_eq!(load_chunk(&mut copy, prefix, iterator, &chunk), "+OK");
        assert_eq!(copy.effects.dirty, 1);
        let partial = dump(&mut copy, "k");
        assert_eq!(restore(&mut copy, "k", &partial), "+OK");
    }
    assert!(dump(&mut copy, "k") == dump(source, "k"));
}

/// Runs the fuzz target with each byte of a header changed.
pub(crate) fn check_damaged_headers(header: &[u8], chunk: &[u8]) {
    for (index, byte) in (0..header.len()).flat_map(|index| [0, 1, 64, 255].map(|byte| (index, byte))) {
        let mut header = header.to_vec();
        header[index] = byte;
        let iterator = (chunk.len() as u64 + 1).to_le_bytes();
        crate::fuzz_filter_chunks(
            &[&(header.len() as u16).to_le_bytes()[..], &header, &iterator, chunk].concat(),
        );
    }
}
