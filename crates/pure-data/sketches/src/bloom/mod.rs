//! A scalable Bloom filter (Almeida and others, 2007).
//!
//! Only the newest layer takes items. Each further layer has half the error rate of the one before, so the
//! sum of the rates stays below the rate that the client chose.

mod stored;
#[cfg(test)]
mod tests;

pub(crate) use stored::TYPE;

use crate::filter::{Filter, Room};
use crate::hash::murmur64;
use crate::math::{Modulus, ln};
use crate::pages::{ARRAY_MAX_BYTES, Pages};
use shoal_protocol::ErrorReply;

/// The limit for layers, and for the hashes of a layer. An error rate becomes 0 after 1,074 halvings.
const LAYERS_MAX: usize = 1100;
/// The expansion that is stored with a filter that does not grow.
const UNUSED_EXPANSION: u32 = 2;

/// The options of a filter. Without `EXACT_SIZE`, the size of each layer is rounded up to a power of two.
const EXACT_SIZE: u32 = 1;
const WIDE_HASH: u32 = 4;
const NON_SCALING: u32 = 8;

const FULL: ErrorReply = ErrorReply::new("ERR non scaling filter is full");
const CANNOT_GROW: ErrorReply = ErrorReply::new("ERR problem inserting into filter");
const TOO_LARGE: ErrorReply = ErrorReply::new(
    "ERR could not create filter: a layer can have at most 4 GiB. Lower the capacity, or raise the error rate",
);
const TOO_EXACT: ErrorReply =
    ErrorReply::new("ERR could not create filter: the error rate must be at least 1e-323");

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub capacity: u64,
    /// Above 0 and below 1.
    pub error_rate: f64,
    /// With 0, the filter does not grow.
    pub expansion: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Bloom {
    /// Never empty.
    layers: Vec<Layer>,
    items: u64,
    options: u32,
    expansion: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Layer {
    pub shape: Shape,
    pub items: u64,
    modulus: Modulus,
    bitmap: Pages,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub capacity: u64,
    pub error_rate: f64,
    pub hashes: u64,
    pub bits: u64,
    pub bytes: u64,
    bits_per_item: f64,
    /// If it is not 0, only the first 2^power bits are used.
    power: u64,
}

/// The bits of an item are `first + n × step`, modulo the size of a layer.
#[derive(Clone, Copy)]
struct Hash {
    first: u64,
    step: u64,
}

impl Bloom {
    pub fn new(settings: Settings, room: Room<'_>) -> Result<Self, ErrorReply> {
        let (option, expansion, error_rate) = match settings.expansion {
            0 => (NON_SCALING, UNUSED_EXPANSION, settings.error_rate),
            expansion => (0, expansion, settings.error_rate / 2.0),
        };
        let shape = Shape::largest(settings.capacity, error_rate, false).ok_or(TOO_EXACT)?;
        if shape.capacity != settings.capacity {
            return Err(TOO_LARGE);
        }
        room(shape.bytes, shape.bytes)?;
        let options = EXACT_SIZE | WIDE_HASH | option;
        Ok(Self { layers: vec![Layer::new(shape, 0)], items: 0, options, expansion })
    }

    pub fn layers(&self) -> &[Layer] {
        &self.layers
    }

    pub fn items(&self) -> u64 {
        self.items
    }

    /// The factor of growth, if the filter grows.
    pub fn expansion(&self) -> Option<u32> {
        Some(self.expansion).filter(|expansion| *expansion > 0 && self.options & NON_SCALING == 0)
    }

    /// Returns whether the item was new. With `false` or an error, the filter is unchanged.
    #[inline]
    pub fn add(&mut self, item: &[u8], room: Room<'_>) -> Result<bool, ErrorReply> {
        let hash = Hash::of(item);
        let (newest, older) = self.layers.split_last_mut().expect("a filter has a layer");
        if older.iter().rev().any(|layer| layer.contains(hash)) {
            return Ok(false);
        }
        let is_new = if newest.items < newest.shape.capacity {
            newest.add(hash)
        } else {
            !newest.contains(hash) && self.grow(hash, room)?
        };
        self.items = self.items.saturating_add(is_new.into());
        Ok(is_new)
    }

    /// Adds a layer with one item.
    #[cold]
    fn grow(&mut self, hash: Hash, room: Room<'_>) -> Result<bool, ErrorReply> {
        let last = self.layers[self.layers.len() - 1].shape;
        let capacity = last.capacity.saturating_mul(self.expansion().ok_or(FULL)?.into());
        let shape = Shape::largest(capacity, last.error_rate / 2.0, self.options & EXACT_SIZE == 0);
        if self.layers.len() >= LAYERS_MAX {
            return Err(CANNOT_GROW);
        }
        let shape = shape.ok_or(CANNOT_GROW)?;
        room(self.array_bytes() + shape.bytes, shape.bytes)?;
        let mut layer = Layer::new(shape, 0);
        layer.add(hash);
        self.layers.reserve_exact(1);
        self.layers.push(layer);
        Ok(true)
    }
}

impl Hash {
    #[inline(always)]
    fn of(item: &[u8]) -> Self {
        let first = murmur64(item, 0xc6a4_a793_5bd1_e995);
        Self { first, step: murmur64(item, first) }
    }
}

impl Layer {
    fn new(shape: Shape, items: u64) -> Self {
        let modulus = Modulus::new(if shape.power > 0 { 1 << shape.power } else { shape.bits });
        Self { shape, items, modulus, bitmap: Pages::zeroed(shape.bytes as usize) }
    }

    #[inline(always)]
    fn contains(&self, hash: Hash) -> bool {
        self.bits(hash).all(|bit| self.bitmap.has_bit(bit))
    }

    #[inline(always)]
    fn add(&mut self, hash: Hash) -> bool {
        let is_new = self.bitmap.set_bits(self.bits(hash));
        self.items += u64::from(is_new);
        is_new
    }

    #[inline(always)]
    fn bits(&self, Hash { mut first, step }: Hash) -> impl Iterator<Item = u64> + Clone + use<> {
        let modulus = self.modulus;
        (0..self.shape.hashes).map(move |_| {
            let bit = modulus.remainder(first);
            first = first.wrapping_add(step);
            bit
        })
    }
}

impl Shape {
    /// The shape for this capacity, or for the largest one that fits into an array.
    /// Returns `None` for the error rate 0.
    fn largest(capacity: u64, error_rate: f64, is_rounded: bool) -> Option<Self> {
        /// Redis has only these digits. They decide the last digits of the stored bits per item.
        const LN_2_SQUARED: f64 = 0.480_453_013_918_201;
        const BITS_MAX: f64 = (ARRAY_MAX_BYTES * 8 - 64) as f64;
        let bits_per_item = (error_rate > 0.0).then(|| -ln(error_rate) / LN_2_SQUARED)?;
        let mut capacity = capacity.min((BITS_MAX / bits_per_item) as u64);
        let wanted_bits = capacity as f64 * bits_per_item;
        let mut bits = (wanted_bits as u64).max(1);
        let power = if is_rounded { u64::from(bits.ilog2()) + 1 } else { 0 };
        if is_rounded {
            bits = 1 << power;
            capacity += ((bits as f64 - wanted_bits).floor() / bits_per_item) as u64;
        }
        bits = bits.next_multiple_of(64);
        let hashes = (std::f64::consts::LN_2 * bits_per_item).ceil() as u64;
        Some(Self { capacity, error_rate, hashes, bits, bytes: bits / 8, bits_per_item, power })
    }
}
