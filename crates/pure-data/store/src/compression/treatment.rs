//! Gives one value, or one node, the form that it should have.

use super::Mode;
use super::tour::Spot;
use crate::database::Database;
use crate::entry::{COMPRESSED_MAX_BYTES, Entry, Flat, Shrunk, Text, Value};
use crate::module::FlatValue;
use crate::table::Item;
use crate::types::chain::{self, Content};
use shoal_compression::{Block, Codec, Samples, looks_random};
use std::borrow::Cow;
use std::sync::Arc;

/// A shorter value hardly pays for the word of its dictionary.
pub(super) const PLAIN_MIN_BYTES: usize = 64;
/// A compressed entry must be smaller by this part. A smaller gain is not worth the slower reads.
const GAIN_SHARE: usize = 8;
/// The memory that a frame needs besides its bytes, and that which any entry needs besides its key.
const FRAME_OVERHEAD_BYTES: usize = 11;
const ENTRY_OVERHEAD_BYTES: usize = 8;
/// The work for the visit of a key. Its entry is seldom in the processor's cache.
pub(super) const VISIT_WORK: u64 = 3;
/// The work for a compression, besides one unit for each `BYTES_PER_WORK`. A decompression needs less.
const CALL_WORK: u64 = 48;
const BYTES_PER_WORK: u64 = 6;
const READ_BYTES_PER_WORK: u64 = 32;
/// The estimate of what compression saves follows about this many bytes of new values.
const RECENT_BYTES: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Treatment {
    pub mode: Mode,
    pub codec: Codec,
    /// The size that the new values have had after their treatment, and all that reviews have saved. It only
    /// grows.
    pub changed_bytes: u64,
    /// The change of the size of all frames through treatments. Commands have caused the rest.
    pub framed_bytes: i64,
    /// A value has stayed plain while something else had it too, such as a copy or a reply.
    pub has_shared: bool,
    /// The work besides that of the codec. It only grows.
    own_work: u64,
    /// The size of recent new values, and the part of it that their treatment has saved.
    recent_plain_bytes: u64,
    recent_saved_bytes: u64,
    /// One bit for each database that the codec may have learned from. Several databases can share a bit.
    seen_databases: u64,
    /// The number of new nodes so far. It gives each one its own identity for the codec.
    node_count: u64,
}

/// The reason why a value is compressed.
#[derive(Clone, Copy)]
enum Occasion {
    /// The value has changed. It may become an exemplar for values with another identity.
    New { identity: u64 },
    /// The codec has seen the value before. Its new form may need `room_bytes` more than the present one.
    Review { room_bytes: u64 },
}

impl Occasion {
    fn identity(self) -> Option<u64> {
        match self {
            Self::New { identity } => Some(identity),
            Self::Review { .. } => None,
        }
    }

    fn room_bytes(self) -> u64 {
        match self {
            Self::New { .. } => 0,
            Self::Review { room_bytes } => room_bytes,
        }
    }
}

/// The size of a value or a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sizes {
    pub plain_bytes: usize,
    /// `None` if it is plain.
    pub frame_bytes: Option<usize>,
}

impl Sizes {
    pub fn held_bytes(self) -> usize {
        self.frame_bytes.unwrap_or(self.plain_bytes)
    }
}

impl Treatment {
    /// The work so far. Only differences have a meaning.
    pub fn work(&self) -> u64 {
        self.own_work + self.codec.read_bytes() / BYTES_PER_WORK
    }

    pub fn add_work(&mut self, work: u64) {
        self.own_work += work;
    }

    /// The bytes that compression would probably save in new values of this size.
    pub fn expected_saving(&self, plain_bytes: u64) -> u64 {
        let saved = u128::from(plain_bytes) * u128::from(self.recent_saved_bytes);
        saved.checked_div(self.recent_plain_bytes.into()).unwrap_or(0) as u64
    }

    pub fn has_learned_from(&self, database: usize) -> bool {
        self.seen_databases & bit_of(database) != 0
    }

    /// Databases have changed their numbers.
    pub fn mix_databases(&mut self) {
        if self.seen_databases != 0 {
            self.seen_databases = u64::MAX;
        }
    }

    /// With `keeps_exemplars`, only the dictionary is retired.
    pub fn forget(&mut self, keeps_exemplars: bool) {
        if keeps_exemplars {
            self.codec.forget_dictionary();
        } else {
            self.codec.forget();
        }
        self.seen_databases = 0;
    }

    /// Tries a candidate. Returns the saved bytes.
    pub fn compress_new(&mut self, databases: &mut [Database], spot: Spot) -> u64 {
        let identity = self.identity_of(spot);
        let (before, after) = self.compress(databases, spot, Occasion::New { identity });
        let saved_bytes = before.held_bytes().saturating_sub(after.held_bytes()) as u64;
        self.changed_bytes += after.held_bytes() as u64;
        self.recent_plain_bytes += before.plain_bytes as u64;
        self.recent_saved_bytes += saved_bytes;
        if self.recent_plain_bytes > RECENT_BYTES {
            self.recent_plain_bytes /= 2;
            self.recent_saved_bytes /= 2;
        }
        saved_bytes
    }

    /// Tries a value again that is not a candidate. The memory may grow by `room_bytes`, so that a retired
    /// dictionary or exemplar becomes free. Returns the saved bytes, which can be negative.
    pub fn review(&mut self, databases: &mut [Database], spot: Spot, room_bytes: u64) -> i64 {
        let (before, after) = self.compress(databases, spot, Occasion::Review { room_bytes: room_bytes / 2 });
        // A review that saves much changes the samples, so a further cycle can gain more.
        self.changed_bytes += before.held_bytes().saturating_sub(after.held_bytes()) as u64;
        before.held_bytes() as i64 - after.held_bytes() as i64
    }

    /// Takes a sample. Returns the present size, and the size that a review would give.
    pub fn sample(&mut self, databases: &[Database], spot: Spot, samples: &mut Samples) -> (Sizes, usize) {
        let entry = databases[spot.database].entry(spot.found);
        let sizes = sizes_of(&entry, spot);
        let Some(plain) = bytes_of(&entry, spot).filter(|plain| self.is_promising(plain)) else {
            return (sizes, sizes.held_bytes());
        };
        self.begin(spot, plain.len());
        let frame_bytes = self.codec.sample(&plain, samples);
        let owners = owners_of(&entry, spot);
        self.has_shared |= owners > 1 && sizes.frame_bytes.is_none();
        let best = frame_bytes
            .map(|bytes| total_bytes(bytes, owners))
            .filter(|bytes| self.is_worthwhile(&entry, plain.len(), *bytes));
        (sizes, best.unwrap_or(usize::MAX).min(sizes.held_bytes()))
    }

    /// Makes a value plain. It becomes a candidate, so that a full server can take the memory back.
    pub fn expand(&mut self, databases: &mut [Database], spot: Spot) {
        let database = &mut databases[spot.database];
        let sizes = sizes_of(&database.entry(spot.found), spot);
        self.own_work += CALL_WORK + sizes.plain_bytes as u64 / READ_BYTES_PER_WORK;
        self.framed_bytes -= sizes.frame_bytes.unwrap_or(0) as i64;
        if let Some(node) = spot.node {
            database.reform_chain(spot.found, |chain| chain.open(node));
        } else {
            let plain = database.entry(spot.found).shrunk().map(Shrunk::to_plain);
            database.reform(spot.found, plain);
            database.enlist(spot.found);
        }
    }

    fn identity_of(&mut self, spot: Spot) -> u64 {
        if spot.node.is_none() {
            return spot.found.handle().identity();
        }
        self.node_count += 1;
        self.node_count
    }

    /// A value keeps its form if the new one needs more room than the occasion allows. Returns the sizes
    /// before and after.
    fn compress(&mut self, databases: &mut [Database], spot: Spot, occasion: Occasion) -> (Sizes, Sizes) {
        let database = &mut databases[spot.database];
        let before = sizes_of(&database.entry(spot.found), spot);
        let counted_bytes = self.codec.frame_bytes();
        let owners = owners_of(&database.entry(spot.found), spot);
        // Each owner of a shared value would get a new form of its own. So the value must not grow, and it
        // does not count as a new one.
        let occasion = if owners > 1 { Occasion::Review { room_bytes: 0 } } else { occasion };
        let is_eager = self.mode == Mode::Eager;
        let fits = |bytes: usize| {
            let growth_bytes = total_bytes(bytes, owners).saturating_sub(before.held_bytes());
            is_eager || growth_bytes as u64 <= occasion.room_bytes()
        };
        if let Some(node) = spot.node {
            let block = self.new_block(&database.entry(spot.found), spot, occasion);
            let is_taken = fits(block.as_ref().map_or(before.plain_bytes, Block::frame_bytes));
            database.reform_chain(spot.found, |chain| {
                if is_taken { chain.close(node, block) } else { chain.keep(node) }
            });
        } else {
            let replacement = self.new_entry(&database.entry(spot.found), spot, occasion);
            database.reform(spot.found, replacement.filter(|new| fits(sizes_of_whole(new).held_bytes())));
        }
        self.framed_bytes += self.codec.frame_bytes().wrapping_sub(counted_bytes).cast_signed();
        let after = sizes_of(&database.entry(spot.found), spot);
        self.has_shared |= owners > 1 && after.frame_bytes.is_none();
        (before, after)
    }

    /// Returns `None` if the node should be plain.
    fn new_block(&mut self, entry: &Entry, spot: Spot, occasion: Occasion) -> Option<Block> {
        let plain = bytes_of(entry, spot).filter(|plain| self.is_promising(plain))?;
        self.begin(spot, plain.len());
        let block = Block::new(self.codec.compress(&plain, occasion.identity())?, plain.len());
        self.is_worthwhile(entry, plain.len(), block.frame_bytes()).then_some(block)
    }

    /// Returns `None` if the entry should stay plain.
    fn new_entry(&mut self, entry: &Entry, spot: Spot, occasion: Occasion) -> Option<Entry> {
        let flat = flat_of(entry)?;
        let mut compressed = None;
        if self.is_promising(&flat.bytes) {
            self.begin(spot, flat.bytes.len());
            compressed = self
                .codec
                .compress(&flat.bytes, occasion.identity())
                .and_then(|frame| flat.to_compressed(frame));
        }
        let is_worthwhile =
            |new: &Entry| self.is_worthwhile(entry, flat.bytes.len(), sizes_of(new, spot).held_bytes());
        compressed.filter(is_worthwhile).or_else(|| entry.is_shrunk().then(|| flat.to_plain()))
    }

    fn begin(&mut self, spot: Spot, plain_bytes: usize) {
        self.seen_databases |= bit_of(spot.database);
        self.own_work += CALL_WORK + plain_bytes as u64 / READ_BYTES_PER_WORK;
    }

    fn is_promising(&self, plain: &[u8]) -> bool {
        plain.len() <= COMPRESSED_MAX_BYTES && (self.mode == Mode::Eager || !looks_random(plain))
    }

    fn is_worthwhile(&self, entry: &Entry, plain_bytes: usize, frame_bytes: usize) -> bool {
        let wanted_bytes = (plain_bytes + entry.key().len() + ENTRY_OVERHEAD_BYTES) / GAIN_SHARE;
        let fits = frame_bytes < usize::from(u16::MAX) - FRAME_OVERHEAD_BYTES;
        self.mode == Mode::Eager || fits && frame_bytes + FRAME_OVERHEAD_BYTES + wanted_bytes <= plain_bytes
    }
}

pub(super) fn sizes_of(entry: &Entry, spot: Spot) -> Sizes {
    match content_of(entry, spot) {
        Some(Content::Plain(bytes)) => Sizes { plain_bytes: bytes.len(), frame_bytes: None },
        Some(Content::Compressed(block)) => {
            Sizes { plain_bytes: block.plain_bytes(), frame_bytes: Some(block.frame_bytes()) }
        }
        None => sizes_of_whole(entry),
    }
}

/// The plain size is 0 for a value that compression cannot take, such as a cold one.
pub(super) fn sizes_of_whole(entry: &Entry) -> Sizes {
    match entry.compressed() {
        Some(own) => Sizes { plain_bytes: own.plain_bytes, frame_bytes: Some(own.frame.len()) },
        None => Sizes {
            plain_bytes: entry.plain_value().map_or(0, Flat::compressible_size_of),
            frame_bytes: None,
        },
    }
}

/// `None` for a whole value.
pub(super) fn content_of(entry: &Entry, spot: Spot) -> Option<Content<'_>> {
    let node = spot.node?;
    chain::of(entry.value()).map(|chain| chain.content(node))
}

/// Whether compression has tried a value or a node since its last change.
pub(super) fn is_tried(entry: &Entry, spot: Spot) -> bool {
    let node = spot.node.zip(entry.plain_value().and_then(chain::of));
    node.map_or(!entry.is_waiting(), |(node, chain)| chain.is_tried(node))
}

/// The number of keys, replies and views that share the memory of a value or a node.
pub(super) fn owners_of(entry: &Entry, spot: Spot) -> usize {
    match (entry.plain_value(), spot.node) {
        (Some(value), Some(node)) => chain::of(value).map_or(1, |chain| chain.owners(node)),
        (Some(Value::String(Text::Shared(bytes))), None) => Arc::strong_count(bytes),
        (Some(Value::Module(module)), None) => module.value().as_flat().map_or(1, FlatValue::owners),
        _ => 1,
    }
}

/// The memory if each owner has a form of this size.
fn total_bytes(bytes: usize, owners: usize) -> usize {
    /// The memory that a node needs besides its frame.
    const NODE_OVERHEAD_BYTES: usize = 96;
    bytes + (owners - 1) * (bytes + NODE_OVERHEAD_BYTES)
}

fn bytes_of(entry: &Entry, spot: Spot) -> Option<Cow<'_, [u8]>> {
    content_of(entry, spot).map(Content::to_bytes).or_else(|| Some(flat_of(entry)?.bytes))
}

fn flat_of(entry: &Entry) -> Option<Flat<'_>> {
    if sizes_of_whole(entry).plain_bytes > 0 { Flat::of(entry) } else { None }
}

fn bit_of(database: usize) -> u64 {
    1 << (database % 64)
}
