//! The stored chunks. Each chunk in memory becomes one stored chunk and back, so its borders stay.
//!
//! ```text
//!  plain        u first time   u samples   u size   s times and values
//!  compressed   u size   u samples   u used bits   u first value   u first time   u last time
//!               u last interval   u last value   u leading zeros   u trailing zeros   s bits
//! ```

use super::{read_numbers, write_time};
use crate::Sample;
use crate::chunk::{CHUNK_SAMPLES_MAX, Chunk, Reader};
use crate::codec::Encoding;
use crate::samples::Samples;
use crate::settings::{CHUNK_MIN_BYTES, Settings};
use shoal_store::module::{FieldReader, FieldWriter};
use shoal_store::snapshot::BadValue;

/// The largest chunk that is read. Those of Redis can grow beyond their nominal 1 MiB.
const STORED_MAX_BYTES: usize = 64 << 20;

const BAD_CHUNK: BadValue = BadValue::Malformed("a chunk of a time series is damaged");

pub(super) fn save(samples: &Samples, fields: &mut FieldWriter<'_>) {
    let count = samples.chunk_count();
    fields.unsigned(count as u64);
    let mut bytes = Vec::new();
    for (index, chunk) in samples.chunks(0, i64::MAX).enumerate() {
        let is_compressed = samples.settings().is_compressed;
        let recoded = is_compressed.then(|| Chunk::of(Encoding::Gorilla, chunk.samples()));
        let chunk = recoded.as_ref().unwrap_or(chunk);
        bytes.clear();
        bytes.extend(chunk.words().iter().flat_map(|word| word.to_le_bytes()));
        // Redis appends to the string of the last chunk.
        let min_bytes = if index + 1 == count { samples.settings().chunk_bytes } else { CHUNK_MIN_BYTES };
        bytes.resize(bytes.len().max(min_bytes.next_multiple_of(8) as usize), 0);
        let end = chunk.end();
        if is_compressed {
            fields.unsigned(bytes.len() as u64);
            fields.unsigned(end.count.into());
            fields.unsigned(end.bits.into());
            fields.unsigned(chunk.first().value.to_bits());
            write_time(fields, chunk.first().time_ms);
            write_time(fields, end.last.time_ms);
            write_time(fields, end.interval_ms);
            fields.unsigned(end.last.value.to_bits());
            fields.unsigned(end.leading_zeros.into());
            fields.unsigned(end.trailing_zeros.into());
        } else {
            write_time(fields, chunk.first().time_ms);
            fields.unsigned(end.count.into());
            fields.unsigned(bytes.len() as u64);
        }
        fields.text(&bytes);
    }
}

pub(super) fn load(settings: Settings, fields: &mut FieldReader<'_>) -> Result<Samples, BadValue> {
    let mut samples = Samples::new(settings);
    for _ in 0..fields.count()? {
        let stored = if settings.is_compressed { read_compressed(fields)? } else { read_plain(fields)? };
        stored.append_to(&mut samples).ok_or(BAD_CHUNK)?;
    }
    samples.remove_expired_chunks();
    Ok(samples)
}

fn read_plain<'a>(fields: &mut FieldReader<'a>) -> Result<StoredChunk<'a>, BadValue> {
    let [_first_ms, count, _size] = read_numbers(fields)?;
    Ok(StoredChunk { count, bits: u64::MAX, first: Sample::default(), last_ms: None, bytes: fields.text()? })
}

fn read_compressed<'a>(fields: &mut FieldReader<'a>) -> Result<StoredChunk<'a>, BadValue> {
    // The reader computes the other fields, which only a writer needs.
    let [_size, count, bits, value_bits, first_ms, last_ms, ..] = read_numbers::<10>(fields)?;
    let first = Sample { time_ms: first_ms.cast_signed(), value: f64::from_bits(value_bits) };
    Ok(StoredChunk { count, bits, first, last_ms: Some(last_ms.cast_signed()), bytes: fields.text()? })
}

/// A chunk that is not trusted.
#[derive(Debug)]
pub(crate) struct StoredChunk<'a> {
    pub count: u64,
    /// The most bits that the samples may use.
    pub bits: u64,
    pub first: Sample,
    pub last_ms: Option<i64>,
    pub bytes: &'a [u8],
}

impl StoredChunk<'_> {
    /// Checks each sample, and appends it. Returns `None` if the chunk is damaged.
    pub fn append_to(&self, samples: &mut Samples) -> Option<()> {
        let settings = *samples.settings();
        let bytes = Some(self.bytes).filter(|bytes| bytes.len() <= STORED_MAX_BYTES)?;
        let bits = self.bits.min(bytes.len() as u64 * 8);
        let word = |bytes: &[u8]| bytes.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        let words: Vec<u64> = bytes[..bits.div_ceil(8) as usize].chunks(8).map(word).collect();
        let encoding = if settings.is_compressed { Encoding::Gorilla } else { Encoding::Plain };
        let mut reader = Reader::new(&words, self.first, self.count.try_into().ok()?, encoding);
        let mut previous_ms = samples.last().map_or(-1, |last| last.time_ms);
        let mut chunk = Chunk::new(settings.encoding());
        for left in (0..self.count).rev() {
            let sample = reader.next()?;
            if sample.time_ms <= previous_ms || u64::from(reader.state.bits) > bits {
                return None;
            }
            previous_ms = sample.time_ms;
            chunk.push(sample);
            if left == 0 || chunk.len() == CHUNK_SAMPLES_MAX {
                samples.begin_chunk(std::mem::replace(&mut chunk, Chunk::new(settings.encoding())));
            }
        }
        (self.count == 0 || self.last_ms.is_none_or(|last_ms| last_ms == previous_ms)).then_some(())
    }
}
