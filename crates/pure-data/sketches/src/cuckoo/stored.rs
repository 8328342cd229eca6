//! The forms of a cuckoo filter in snapshots and in SCANDUMP.

use super::{Cuckoo, LAYERS_MAX, Layer, Mark, Settings};
use crate::filter::{Filter, Room, take_number};
use crate::pages::{Pages, mix_numbers};
use shoal_formats::rdb::filter_header;
use shoal_protocol::{ErrorReply, block_bytes};
use shoal_store::digest::Digest;
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::snapshot::BadValue;

pub(crate) static TYPE: ModuleType =
    ModuleType { name: "MBbloomCF", version: 4, readable_versions: &[4], load };

const INVALID: BadValue =
    BadValue::Malformed("a cuckoo filter has an invalid size, or one that is not a power of two");
const BAD_HEADER: ErrorReply = ErrorReply::new("Invalid header");

fn load(_version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let layer_count = fields.count()?;
    let buckets = fields.unsigned()?;
    let items = fields.unsigned()?;
    let deletions = fields.unsigned()?;
    let numbers = [fields.unsigned()?, fields.unsigned()?, fields.unsigned()?];
    let settings = checked_settings(layer_count, buckets, numbers).ok_or(INVALID)?;
    let mut layers = Vec::with_capacity(layer_count);
    for index in 0..layer_count {
        let buckets = fields.unsigned()?;
        let slots = fields.text()?;
        let bucket_size = usize::from(settings.bucket_size);
        if settings.buckets_of(index) != Some(buckets) || slots.len() != buckets as usize * bucket_size {
            return Err(INVALID);
        }
        let mut layer = Layer::new(buckets, settings.bucket_size);
        layer.write(0, slots);
        layers.push(layer);
    }
    Ok(Module::new(Cuckoo { layers, settings, items, deletions }))
}

fn checked_settings(
    layers: usize,
    buckets: u64,
    [size, iterations, expansion]: [u64; 3],
) -> Option<Settings> {
    let is_valid = (1..=LAYERS_MAX).contains(&layers) && (expansion == 0 || expansion.is_power_of_two());
    is_valid.then_some(Settings {
        buckets,
        bucket_size: size.try_into().ok()?,
        iterations_max: iterations.try_into().ok()?,
        expansion: expansion.try_into().ok()?,
    })
}

/// Returns a filter without layers, and the buckets of each layer.
fn parse_header(mut header: &[u8]) -> Option<(Cuckoo, Vec<u64>)> {
    let mut take = |bytes| take_number(&mut header, bytes);
    let [items, buckets, deletions, layer_count] = [take(8)?, take(8)?, take(8)?, take(8)?];
    let settings = checked_settings(layer_count as usize, buckets, [take(2)?, take(2)?, take(2)?])?;
    let layers = (0..layer_count as usize).map(|index| settings.buckets_of(index)).collect::<Option<_>>()?;
    // Older versions of Redis append 8 bytes without a meaning.
    matches!(header.len(), 0 | 8)
        .then_some((Cuckoo { layers: Vec::new(), settings, items, deletions }, layers))
}

impl Cuckoo {
    /// The numbers at the beginning of the stored form.
    fn numbers(&self) -> [u64; 7] {
        let Settings { buckets, bucket_size, iterations_max, expansion } = self.settings;
        let layers = self.layers.len() as u64;
        [
            layers,
            buckets,
            self.items,
            self.deletions,
            bucket_size.into(),
            iterations_max.into(),
            expansion.into(),
        ]
    }
}

impl Filter for Cuckoo {
    fn contains(&self, item: &[u8]) -> bool {
        let mark = Mark::of(item);
        self.layers.iter().any(|layer| layer.find(mark, mark.fingerprint).is_some())
    }

    fn arrays(&self) -> impl Iterator<Item = &Pages> {
        self.layers.iter().map(|layer| &layer.slots)
    }

    fn array_mut(&mut self, layer: usize) -> Option<&mut Pages> {
        self.layers.get_mut(layer).map(|layer| &mut layer.slots)
    }

    fn write(&mut self, layer: usize, offset: usize, bytes: &[u8]) {
        self.layers[layer].write(offset, bytes);
    }

    fn header(&self) -> Vec<u8> {
        filter_header::cuckoo(&self.numbers())
    }

    fn from_header(header: &[u8], room: Room<'_>) -> Result<Self, ErrorReply> {
        let (filter, layers) = parse_header(header).ok_or(BAD_HEADER)?;
        let bucket_size = filter.settings.bucket_size;
        let bytes = layers.iter().sum::<u64>() * u64::from(bucket_size);
        room(bytes, bytes)?;
        Ok(Self {
            layers: layers.iter().map(|buckets| Layer::new(*buckets, bucket_size)).collect(),
            ..filter
        })
    }
}

impl ModuleValue for Cuckoo {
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
        mix_numbers(digest, self.numbers());
        for layer in &self.layers {
            mix_numbers(digest, [layer.buckets]);
            layer.slots.mix_into(digest);
        }
    }

    fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        if part == 0 && at == 0 {
            mover.vector(&mut self.layers);
        }
        self.move_layer(part, at, mover)
    }

    fn rebuild(&self, key: &[u8], write: &mut dyn FnMut(&[&[u8]])) -> bool {
        self.rebuild_with(b"CF.LOADCHUNK", key, write)
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        self.numbers().into_iter().for_each(|number| fields.unsigned(number));
        for layer in &self.layers {
            fields.unsigned(layer.buckets);
            layer.slots.save(fields);
        }
    }
}
