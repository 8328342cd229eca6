//! The forms of a Bloom filter in snapshots and in SCANDUMP. RedisShake describes both, with their versions.

use super::{Bloom, EXACT_SIZE, Hash, LAYERS_MAX, Layer, NON_SCALING, Shape, WIDE_HASH};
use crate::filter::{Filter, Room, take_number};
use crate::pages::{ARRAY_MAX_BYTES, Pages, mix_numbers};
use shoal_formats::rdb::filter_header;
use shoal_protocol::{ErrorReply, block_bytes};
use shoal_store::digest::Digest;
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::snapshot::BadValue;

/// Versions 0 and 1 are missing, because the positions of their bits are not known.
pub(crate) static TYPE: ModuleType =
    ModuleType { name: "MBbloom--", version: 4, readable_versions: &[2, 3, 4], load };

const EXPANSION_SINCE: u16 = 4;
/// The expansion of filters from before [`EXPANSION_SINCE`].
const OLD_EXPANSION: u64 = 2;

const BAD_HEADER: ErrorReply = ErrorReply::new("ERR received bad data");

/// A filter without its bitmaps. Nothing in it is checked.
struct Outline {
    items: u64,
    options: u64,
    expansion: u64,
    /// Each shape has the number of its items.
    layers: Vec<(Shape, u64)>,
}

fn load(version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let items = fields.unsigned()?;
    let layer_count = fields.count()?;
    let options = fields.unsigned()?;
    let expansion = if version >= EXPANSION_SINCE { fields.unsigned()? } else { OLD_EXPANSION };
    let mut outline = Outline { items, options, expansion, layers: Vec::new() };
    let mut bitmaps = Vec::new();
    for _ in 0..layer_count {
        let mut shape = Shape {
            capacity: fields.unsigned()?,
            error_rate: fields.double()?,
            hashes: fields.unsigned()?,
            bits_per_item: fields.double()?,
            bits: fields.unsigned()?,
            power: fields.unsigned()?,
            bytes: 0,
        };
        let bitmap = fields.text()?;
        shape.bytes = bitmap.len() as u64;
        outline.layers.push((shape, fields.unsigned()?));
        bitmaps.push(bitmap);
    }
    outline.check().map_err(BadValue::Malformed)?;
    let mut filter = outline.build();
    filter.layers.iter_mut().zip(bitmaps).for_each(|(layer, bitmap)| layer.bitmap.write(0, bitmap));
    Ok(Module::new(filter))
}

impl Outline {
    /// Older headers lack the expansion, or have capacities of 4 bytes. Only their length shows that.
    fn parse(mut header: &[u8]) -> Option<Self> {
        const OLD_LAYER_BYTES: u64 = 49;
        let items = take_number(&mut header, 8)?;
        let layer_count = take_number(&mut header, 4)?;
        let options = take_number(&mut header, 4)?;
        let (expansion, capacity_bytes) =
            match (header.len() as u64).checked_sub(layer_count * OLD_LAYER_BYTES)? {
                0 => (OLD_EXPANSION, 4),
                4 => (take_number(&mut header, 4)?, 4),
                further if further == 4 + layer_count * 4 => (take_number(&mut header, 4)?, 8),
                _ => return None,
            };
        let mut take = |bytes| take_number(&mut header, bytes);
        let layers = (0..layer_count).map(|_| {
            let [bytes, bits, items] = [take(8)?, take(8)?, take(8)?];
            let shape = Shape {
                bytes,
                bits,
                error_rate: f64::from_bits(take(8)?),
                bits_per_item: f64::from_bits(take(8)?),
                hashes: take(4)?,
                capacity: take(capacity_bytes)?,
                power: take(1)?,
            };
            Some((shape, items))
        });
        Some(Self { items, options, expansion, layers: layers.collect::<Option<_>>()? })
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.options & !u64::from(EXACT_SIZE | WIDE_HASH | NON_SCALING) != 0 {
            return Err("a Bloom filter has an unknown option");
        }
        if self.options & u64::from(WIDE_HASH) == 0 {
            return Err("a Bloom filter with 32-bit hashes is not supported");
        }
        let is_valid = (1..=LAYERS_MAX).contains(&self.layers.len())
            && u32::try_from(self.expansion).is_ok()
            && self.layers.iter().all(|(shape, _)| shape.is_valid());
        if is_valid { Ok(()) } else { Err("a Bloom filter has an invalid size or error rate") }
    }

    fn build(&self) -> Bloom {
        Bloom {
            layers: self.layers.iter().map(|(shape, items)| Layer::new(*shape, *items)).collect(),
            items: self.items,
            options: self.options as u32,
            expansion: self.expansion as u32,
        }
    }
}

impl Shape {
    fn is_valid(&self) -> bool {
        self.capacity > 0
            && self.error_rate > 0.0
            && self.error_rate < 1.0
            && (1..=LAYERS_MAX as u64).contains(&self.hashes)
            && self.bytes <= ARRAY_MAX_BYTES
            && (1..=self.bytes * 8).contains(&self.bits)
            && self.power <= self.bits.ilog2().into()
    }
}

impl Filter for Bloom {
    #[inline]
    fn contains(&self, item: &[u8]) -> bool {
        let hash = Hash::of(item);
        self.layers.iter().rev().any(|layer| layer.contains(hash))
    }

    fn arrays(&self) -> impl Iterator<Item = &Pages> {
        self.layers.iter().map(|layer| &layer.bitmap)
    }

    fn array_mut(&mut self, layer: usize) -> Option<&mut Pages> {
        self.layers.get_mut(layer).map(|layer| &mut layer.bitmap)
    }

    fn write(&mut self, layer: usize, offset: usize, bytes: &[u8]) {
        self.layers[layer].bitmap.write(offset, bytes);
    }

    fn header(&self) -> Vec<u8> {
        let mut fields =
            vec![self.items, self.layers.len() as u64, self.options.into(), self.expansion.into()];
        for Layer { shape, items, .. } in &self.layers {
            fields.extend([shape.capacity, shape.error_rate.to_bits(), shape.hashes]);
            fields.extend([shape.bits_per_item.to_bits(), shape.bits, shape.power, shape.bytes, *items]);
        }
        filter_header::bloom(&fields)
    }

    fn from_header(header: &[u8], room: Room<'_>) -> Result<Self, ErrorReply> {
        let outline = Outline::parse(header).filter(|outline| outline.check().is_ok()).ok_or(BAD_HEADER)?;
        let bytes = outline.layers.iter().map(|(shape, _)| shape.bytes).sum();
        room(bytes, bytes)?;
        Ok(outline.build())
    }
}

impl ModuleValue for Bloom {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, _samples: usize) -> usize {
        let arrays: usize = self.arrays().map(Pages::size_bytes).sum();
        block_bytes(self.layers.capacity() * size_of::<Layer>()) + arrays
    }

    fn free_effort(&self) -> usize {
        self.arrays().map(Pages::free_effort).sum()
    }

    fn mix_into(&self, digest: &mut Digest) {
        mix_numbers(digest, [self.items, self.options.into(), self.expansion().unwrap_or(0).into()]);
        for Layer { shape, items, bitmap, .. } in &self.layers {
            let Shape { capacity, error_rate, hashes, bits, bytes, power, .. } = *shape;
            mix_numbers(digest, [capacity, error_rate.to_bits(), hashes, bits, bytes, power, *items]);
            bitmap.mix_into(digest);
        }
    }

    fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        if part == 0 && at == 0 {
            mover.vector(&mut self.layers);
        }
        self.move_layer(part, at, mover)
    }

    fn rebuild(&self, key: &[u8], write: &mut dyn FnMut(&[&[u8]])) -> bool {
        self.rebuild_with(b"BF.LOADCHUNK", key, write)
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        for number in [self.items, self.layers.len() as u64, self.options.into(), self.expansion.into()] {
            fields.unsigned(number);
        }
        for Layer { shape, items, bitmap, .. } in &self.layers {
            fields.unsigned(shape.capacity);
            fields.double(shape.error_rate);
            fields.unsigned(shape.hashes);
            fields.double(shape.bits_per_item);
            fields.unsigned(shape.bits);
            fields.unsigned(shape.power);
            bitmap.save(fields);
            fields.unsigned(*items);
        }
    }
}
