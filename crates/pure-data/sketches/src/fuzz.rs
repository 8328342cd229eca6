//! The fuzz target for LOADCHUNK.

use crate::bloom::Bloom;
use crate::cuckoo::Cuckoo;
use crate::filter::{Filter, Room, take_number};
use shoal_protocol::errors;

const ROOM_BYTES: u64 = 1 << 20;
const LAYERS_MAX: usize = 32;

/// Loads both kinds of filters from any bytes, and checks that they keep what is added.
///
/// The data have 2 bytes for the length of the header, the header, 8 bytes for an iterator, and a chunk.
///
/// # Panics
/// A filter has lost an item, or refuses its own header.
pub fn fuzz_filter_chunks(data: &[u8]) {
    let room: Room<'_> = &|bytes, _| if bytes <= ROOM_BYTES { Ok(()) } else { Err(errors::OUT_OF_MEMORY) };
    check(data, room, |filter: &mut Bloom, item| filter.add(item, room).is_ok());
    check(data, room, |filter: &mut Cuckoo, item| {
        let is_added = filter.add(item, LAYERS_MAX, room).is_ok();
        if filter.layer_count() <= LAYERS_MAX && item == [0] {
            filter.compact(true);
        }
        is_added
    });
}

fn check<T: Filter>(mut data: &[u8], room: Room<'_>, add: impl Fn(&mut T, &[u8]) -> bool) {
    let header = take_number(&mut data, 2).and_then(|length| data.split_off(..length as usize));
    let Some(mut filter) = header.and_then(|header| T::from_header(header, room).ok()) else { return };
    if let Some(iterator) = take_number(&mut data, 8) {
        _ = filter.load_chunk(iterator, data);
    }
    let added: Vec<u8> = (0..16).rev().filter(|item| add(&mut filter, &[*item])).collect();
    assert!(added.iter().all(|item| filter.contains(&[*item])), "an item is lost");
    let header = filter.header();
    assert_eq!(T::from_header(&header, room).map(|copy| copy.header()), Ok(header));
}
