//! The fuzz target for stored positions and for the streams of a source.

use super::{Entry, Merger, Recorded, Round};
use crate::choice::Choice;
use crate::live::batch::{Batch, Filter};
use crate::live::position::{Position, Progress, StreamPosition};
use crate::topology::Topology;
use shoal_client::Address;
use shoal_formats::destination::CopyRecord;
use shoal_protocol::SlotRanges;
use shoal_source::Outcome;
use shoal_source::servers::Servers;
use std::sync::Arc;

const SEPARATOR: u8 = 0xff;
const STREAMS_MAX: usize = 3;

/// A stream that begins at the offset 0.
impl Recorded for Vec<u8> {
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Outcome<usize> {
        let rest = self.get(offset as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }
}

/// Merges any bytes: a record, and then the streams that its position describes. It must not panic.
pub fn fuzz(bytes: &[u8]) {
    let mut pieces = bytes.split(|byte| *byte == SEPARATOR);
    let record = pieces.next().and_then(CopyRecord::parse).unwrap_or_default();
    let (Progress::Streams(positions) | Progress::Points(positions)) =
        Position::of(&record).unwrap_or_default().progress;
    let mut positions = positions.into_iter();
    let mut merger = Merger::new(whole_filter(), true);
    let mut round = Round::default();
    for stream in pieces.take(STREAMS_MAX) {
        let position = positions
            .next()
            .unwrap_or(StreamPosition { held: SlotRanges::all(), ..StreamPosition::default() });
        round.entries.push(Entry {
            offset: stream.len() as u64,
            own: position.held.clone(),
            ..Entry::default()
        });
        merger.add_stream(position, Arc::new(stream.to_vec()));
    }
    merger.add_round(round.clone());
    merger.add_round(round);
    drop(merger.next_batch(Batch::is_full));
}

/// Chooses all keys of a source that is never asked.
pub(super) fn whole_filter() -> Filter {
    let servers = Servers::new(Address::local(1), None, shoal_manager::Access::default());
    Filter { choice: Choice::default(), topology: Topology::of_servers(servers) }
}
