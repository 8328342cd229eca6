//! The form of a t-digest in snapshots. As in Redis, all nodes are saved as merged ones.

use super::nodes::{Node, Nodes};
use super::{COMPRESSION_MAX, TDigest, WEIGHT_MAX, capacity};
use crate::pages::mix_numbers;
use shoal_store::digest::Digest;
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::snapshot::BadValue;

pub(crate) static TYPE: ModuleType =
    ModuleType { name: "TDIS-TYPE", version: 0, readable_versions: &[0], load };

const INVALID: BadValue = BadValue::Malformed("a t-digest has an invalid compression, mean or weight");

fn load(_version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let compression = whole(fields.double()?, COMPRESSION_MAX).ok_or(INVALID)?;
    let [min, max] = [fields.double()?, fields.double()?];
    let _capacity = fields.unsigned()?;
    let [merged, unmerged, compressions] = [fields.unsigned()?, fields.unsigned()?, fields.unsigned()?];
    let _weights = [fields.double()?, fields.double()?];
    let mut numbers: Vec<f64> = std::iter::from_fn(|| fields.double().ok()).collect();
    // Redis 8.8 does not merge a single observation, and can omit its node.
    if (merged, unmerged) == (0, 1) && numbers.is_empty() {
        numbers = vec![min, 1.0];
    }
    let count = merged.saturating_add(unmerged);
    if count > capacity(compression) || numbers.len() as u64 != 2 * count {
        return Err(INVALID);
    }
    let (means, weights) = numbers.split_at(count as usize);
    let mut digest = TDigest { compressions, ..TDigest::new(compression) };
    let mut room = WEIGHT_MAX;
    let mut nodes = Vec::with_capacity(means.len());
    for (&mean, &weight) in means.iter().zip(weights) {
        if !mean.is_finite() || !min.is_finite() || !max.is_finite() {
            return Err(INVALID);
        }
        let node = Node { mean, weight: whole(weight, room).ok_or(INVALID)? };
        room -= node.weight;
        digest.widen(min, max);
        digest.widen(mean, mean);
        nodes.push(node);
    }
    // Adding 0 gives both zeros the same sign, so that they keep their order.
    nodes.sort_by(|one, other| (one.mean + 0.0).total_cmp(&(other.mean + 0.0)));
    digest.nodes = Nodes::from_sorted(&nodes);
    digest.merged = (count, digest.weight());
    Ok(Module::new(digest))
}

/// A whole number from 1 to `max`.
fn whole(number: f64, max: u64) -> Option<u64> {
    Some(number as u64).filter(|whole| *whole as f64 == number && (1..=max).contains(whole))
}

impl ModuleValue for TDigest {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, samples: usize) -> usize {
        self.nodes.size_bytes(samples)
    }

    fn free_effort(&self) -> usize {
        self.nodes.free_effort()
    }

    /// Compresses the nodes by the rule of Redis, because Redis compresses before it saves.
    fn mix_into(&self, digest: &mut Digest) {
        mix_numbers(digest, [self.compression, self.min.to_bits(), self.max.to_bits()]);
        for node in self.compressed(1.0) {
            mix_numbers(digest, [node.mean.to_bits(), node.weight]);
        }
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        Next::or_end(self.nodes.move_run(at, mover))
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        for number in [self.compression as f64, self.min, self.max] {
            fields.double(number);
        }
        for number in [capacity(self.compression), self.nodes.len(), 0, self.compressions] {
            fields.unsigned(number);
        }
        fields.double(self.weight() as f64);
        fields.double(0.0);
        self.nodes.iter().for_each(|node| fields.double(node.mean));
        self.nodes.iter().for_each(|node| fields.double(node.weight as f64));
    }
}
