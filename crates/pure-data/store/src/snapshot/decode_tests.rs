//! Tests that a decoder on another thread changes no result.

use super::load::{PIECE_MAX_BYTES, QUEUED_PIECES_MAX, THREAD_FROM_BYTES};
use super::*;
use crate::Layout;
use crate::data_digest::keyspace_digest;
use crate::testing::{Fixture, LateDecoder};

/// The number of small keys of each kind.
const KEYS: u64 = 3000;

/// A file whose small keys come after the start of the thread. `last` writes its last records.
fn file(last: impl FnOnce(&mut RdbWriter)) -> Vec<u8> {
    let mut writer = RdbWriter::new(11, false, true);
    let none = EntryNotes::default();
    writer.select_database(0);
    writer.entry(b"long", none, text(&vec![b'x'; THREAD_FROM_BYTES as usize]));
    for number in 0..KEYS {
        writer.entry(format!("text:{number}").as_bytes(), none, text(&[b'y'; 400]));
        writer.entry(
            format!("old:{number}").as_bytes(),
            EntryNotes { expiry_ms: Some(0), ..none },
            text(b"v"),
        );
        writer.open(format!("set:{number}").as_bytes(), none, ValueLayout::Set, number % 3);
        (0..number % 3).for_each(|member| writer.element(&RdbElement::Member(&[b'a' + member as u8])));
    }
    last(&mut writer);
    writer.end();
    let mut bytes = Vec::new();
    writer.drain(&mut |chunk| {
        bytes.extend_from_slice(chunk);
        true
    });
    bytes
}

fn text(bytes: &[u8]) -> RdbValue<'_> {
    RdbValue::String(RdbString::Bytes(bytes))
}

fn load(
    bytes: &[u8],
    cut: usize,
    start_decoder: Option<StartDecoder>,
) -> (Result<bool, LoadError>, Loader, Fixture) {
    let mut fixture = Fixture::new(Layout::PerSlot);
    let build = BuildOptions::new(&fixture.options, fixture.keyspace.hasher());
    let mut loader = Loader::new(LoadOptions { start_decoder, ..LoadOptions::new(fixture.now(), build) });
    let result = bytes.chunks(cut).chain([&[][..]]).try_fold(false, |_, piece| {
        assert!(loader.queued_bytes() <= (QUEUED_PIECES_MAX * PIECE_MAX_BYTES) as u64);
        loader.feed(&mut fixture.keyspace, piece)
    });
    (result, loader, fixture)
}

/// Returns the result, which must be the same with and without a thread, and for all cuts.
fn load_in_all_ways(bytes: &[u8]) -> Result<bool, LoadError> {
    let (expected, mut whole, keys) = load(bytes, bytes.len(), None);
    assert_eq!((whole.loaded().expired, whole.loaded().empty), (KEYS, KEYS / 3));
    assert!(keys.keyspace.len() as u64 > KEYS + KEYS / 3 * 2, "the keys before an error are loaded");
    let rest = whole.take_rest();
    let starts: [StartDecoder; 2] = [LateDecoder::START, Err];
    for (cut, start) in
        [13, 4099, 100_000, 1_200_000].into_iter().flat_map(|cut| starts.map(|start| (cut, start)))
    {
        let (result, mut loader, mut fixture) = load(bytes, cut, Some(start));
        assert_eq!((&result, loader.loaded()), (&expected, whole.loaded()), "{cut}");
        assert_eq!(keyspace_digest(&fixture.keyspace), keyspace_digest(&keys.keyspace));
        fixture.check("SCARD set:2999", ":2");
        if result.is_ok() {
            assert_eq!((loader.offset(), &loader.take_rest()), (whole.offset(), &rest));
        }
    }
    expected
}

#[test]
#[ignore = "long"]
fn the_end_of_a_file_is_exact() {
    let bytes = file(|_| {});
    assert_eq!(load_in_all_ways(&bytes), Ok(true));
    assert_eq!(load_in_all_ways(&bytes[..bytes.len() - 3]), Ok(false));
    assert_eq!(load_in_all_ways(&[&bytes[..], &bytes].concat()), Ok(true));
}

#[test]
#[ignore = "long"]
fn errors_come_after_the_keys_before_them() {
    let none = EntryNotes::default();
    let mut changed = file(|_| {});
    changed[1000] ^= 1;
    assert!(matches!(load_in_all_ways(&changed), Err(LoadError::Format(_))));
    let bad_value = RdbValue::Packed { layout: ValueLayout::HashListpack, bytes: b"bad" };
    let refused = file(|writer| writer.entry(b"hash", none, bad_value));
    assert!(matches!(load_in_all_ways(&refused), Err(LoadError::BadValue { .. })));
    let twice = file(|writer| {
        writer.entry(b"long", none, text(b"again"));
        writer.select_database(7);
    });
    assert!(matches!(load_in_all_ways(&twice), Err(LoadError::DuplicateKey { .. })));
}

#[test]
fn a_thread_that_ends_early_fails_the_load() {
    #[derive(Debug)]
    struct Ended;
    impl DecoderThread for Ended {
        fn send(&mut self, _: Piece) {}
        fn receive(&mut self) -> Option<Decoded> {
            None
        }
    }
    let (result, ..) = load(&file(|_| {}), 100_000, Some(|_| Ok(Box::new(Ended))));
    assert_eq!(result, Err(LoadError::DecoderEnded));
}
