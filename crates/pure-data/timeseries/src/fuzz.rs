//! Fuzz targets. No input may cause a panic.

use crate::Sample;
use crate::chunk::Chunk;
use crate::codec::Encoding;
use crate::samples::Samples;
use crate::settings::Settings;
use crate::stored::StoredChunk;
use shoal_protocol::join::series::{join, part_words};
use shoal_protocol::module_defaults::SeriesDefaults;

/// The first byte is a number of samples. The rest is read as the bits of a stored chunk. Each encoding must
/// keep the samples of a valid one.
pub fn fuzz_series_chunk(data: &[u8]) {
    let Some((&count, bytes)) = data.split_first() else { return };
    let mut samples = Samples::new(Settings::new(&SeriesDefaults::default()));
    let stored =
        StoredChunk { count: count.into(), bits: u64::MAX, first: Sample::default(), last_ms: None, bytes };
    if stored.append_to(&mut samples).is_none() {
        return;
    }
    assert_eq!(samples.len(), usize::from(count));
    let bits = |sample: Sample| (sample.time_ms, sample.value.to_bits());
    let all = || samples.scan(0, i64::MAX, false);
    for encoding in [Encoding::Plain, Encoding::Gorilla, Encoding::Steps] {
        assert!(Chunk::of(encoding, all()).samples().map(bits).eq(all().map(bits)), "{encoding:?}");
    }
}

/// The input has parts with `;` between them. The first part is a query by labels, with spaces between its
/// words. The others are the replies of shards.
pub fn fuzz_series_join(data: &[u8]) {
    let mut parts = data.split(|byte| *byte == b';');
    let words: Vec<_> = parts.next().unwrap_or_default().split(|byte| *byte == b' ').collect();
    let part = part_words(&words);
    let part: Vec<&[u8]> = part.iter().map(Vec::as_slice).collect();
    assert_eq!(part_words(&part), part, "the request of a shard has no groups");
    let _ = join(&words, &Vec::from_iter(parts));
}
