//! The form of a top-k sketch in snapshots.
//!
//! | bytes of a place in the heap | content |
//! |---|---|
//! | 0 to 7 | the fingerprint and the length of the item |
//! | 8 to 15 | in Redis, a useless pointer; here, the first place has the state of the random numbers |
//! | 16 to 23 | the count, and padding |

use super::{Heap, PLACE_BYTES, Settings, TopK};
use crate::pages::{Pages, mix_numbers};
use shoal_store::digest::Digest;
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::snapshot::BadValue;

pub(crate) static TYPE: ModuleType =
    ModuleType { name: "TopK-TYPE", version: 0, readable_versions: &[0], load };

const BAD_SIZE: BadValue = BadValue::Malformed("a top-k sketch has an invalid size or decay");
const BAD_ITEM: BadValue = BadValue::Malformed("a top-k sketch has an invalid or repeated item");

fn load(_version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let mut dimension = || u32::try_from(fields.unsigned()?).map_err(|_| BAD_SIZE);
    let [k, width, depth] = [dimension()?, dimension()?, dimension()?];
    let settings = Settings { k, width, depth, decay: fields.double()? };
    let buckets = fields.text()?;
    let places = fields.text()?;
    if settings.stored_bytes() != Some([buckets.len() as u64, places.len() as u64]) {
        return Err(BAD_SIZE);
    }
    let words = places.as_chunks().0;
    let mut heap = Heap::new(k);
    for (place, [first, _, last]) in words.as_chunks().0.iter().enumerate() {
        let [fingerprint, count] = [first, last].map(|word| u64::from_le_bytes(*word) as u32);
        let text = fields.text()?.strip_suffix(&[0]).ok_or(BAD_ITEM)?;
        if fingerprint == 0 && count == 0 && text.is_empty() {
            continue;
        }
        if heap.contains(fingerprint, text) {
            return Err(BAD_ITEM);
        }
        heap.restore(place, fingerprint, text, count);
    }
    let random_state = u64::from_le_bytes(words[1]);
    Ok(Module::new(TopK { settings, buckets: Pages::from_bytes(buckets), heap, random_state }))
}

impl ModuleValue for TopK {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, samples: usize) -> usize {
        self.buckets.size_bytes() + self.heap.size_bytes(samples)
    }

    fn free_effort(&self) -> usize {
        self.buckets.free_effort() + self.heap.len()
    }

    fn mix_into(&self, digest: &mut Digest) {
        let Settings { k, width, depth, decay } = self.settings;
        mix_numbers(digest, [k.into(), width.into(), depth.into(), decay.to_bits()]);
        self.buckets.mix_into(digest);
        for (place, (count, item)) in self.heap.places().enumerate() {
            if let Some(item) = item {
                mix_numbers(digest, [place as u64, count.into()]);
                digest.mix(&item.text);
            }
        }
    }

    fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        match part {
            0 => Next::or_part(self.buckets.move_page(at, mover)),
            _ => self.heap.move_blocks(part - 1, at, mover),
        }
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        let Settings { k, width, depth, decay } = self.settings;
        [k, width, depth].into_iter().for_each(|number| fields.unsigned(number.into()));
        fields.double(decay);
        self.buckets.save(fields);
        let mut random_state = self.random_state;
        fields.text_in_pieces(k as usize * PLACE_BYTES, |write| {
            for (count, item) in self.heap.places() {
                let first =
                    item.map_or(0, |item| u64::from(item.fingerprint) | (item.text.len() as u64) << 32);
                let words = [first, std::mem::take(&mut random_state), count.into()];
                write(words.map(u64::to_le_bytes).as_flattened());
            }
        });
        for (_, item) in self.heap.places() {
            let text = item.map_or(&[][..], |item| &item.text);
            fields.text_in_pieces(text.len() + 1, |write| [text, &[0]].into_iter().for_each(write));
        }
    }
}
