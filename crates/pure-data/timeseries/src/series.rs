//! The value of a key.

use crate::labels::Labels;
use crate::question::Topic;
use crate::rule::{Interruption, Rule, Update};
use crate::samples::Samples;
use crate::settings::Settings;
use crate::{Sample, stored};
use shoal_protocol::block_bytes;
use shoal_store::digest::Digest;
use shoal_store::module::{FieldWriter, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};

/// The digest takes the samples in blocks of this size.
const DIGEST_BLOCK_BYTES: usize = 4096;

/// Changes for destinations, each with the name of its key.
pub(crate) type Updates = Vec<(Box<[u8]>, Update)>;

#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub samples: Samples,
    pub labels: Labels,
    /// The key whose rule fills this series. The link can dangle, see `commands/lookup.rs`.
    pub source: Option<Box<[u8]>>,
    pub rules: Vec<Rule>,
}

impl Series {
    pub fn new(settings: Settings, labels: Labels) -> Self {
        Self { samples: Samples::new(settings), labels, source: None, rules: Vec::new() }
    }

    pub fn rule_for(&self, destination: &[u8]) -> Option<&Rule> {
        self.rules.iter().find(|rule| *rule.destination == *destination)
    }

    /// `last_aggregate` is the last sample of the destination, which an earlier source may have written.
    pub fn add_rule(&mut self, mut rule: Rule, last_aggregate: Option<Sample>) {
        let older = last_aggregate.into_iter().chain(self.samples.last());
        rule.own_from_ms = older.map(|last| last.time_ms.saturating_add(1)).max().unwrap_or(0);
        self.rules.reserve_exact(1);
        self.rules.push(rule);
    }

    /// Stores a sample, and lets the rules follow. `old` is the value that its time had.
    #[inline]
    pub fn put(&mut self, sample: Sample, old: Option<f64>, updates: &mut Updates) {
        if old.is_some_and(|old| old.to_bits() == sample.value.to_bits()) {
            return;
        }
        if self.rules.is_empty() {
            self.samples.put(sample);
        } else {
            self.put_with_rules(sample, old, updates);
        }
    }

    #[inline(never)]
    fn put_with_rules(&mut self, sample: Sample, old: Option<f64>, updates: &mut Updates) {
        let previous = self.samples.last();
        self.samples.put(sample);
        for rule in &mut self.rules {
            if previous.is_none_or(|previous| previous.time_ms < sample.time_ms) {
                let own = rule.append(sample, previous, self.samples.floor_ms());
                updates.extend(own.map(|update| (rule.destination.clone(), update)));
            } else {
                let own = rule.correct(&self.samples, sample, old);
                updates.extend(own.into_iter().map(|update| (rule.destination.clone(), update)));
            }
        }
    }

    /// Deletes the samples within inclusive bounds, and lets the rules follow. Returns their number.
    pub fn remove(&mut self, from_ms: i64, to_ms: i64, updates: &mut Updates) -> usize {
        let Some(removed) = self.samples.remove(from_ms, to_ms) else { return 0 };
        for rule in &mut self.rules {
            let own = rule.revise(&self.samples, removed.first_ms, removed.last_ms);
            updates.extend(own.into_iter().map(|update| (rule.destination.clone(), update)));
        }
        removed.count
    }

    /// Follows the rule of the source. Returns whether anything has changed.
    pub fn apply(&mut self, update: Update) -> bool {
        match update {
            Update::Removed(from_ms, to_ms) => self.samples.remove(from_ms, to_ms).is_some(),
            Update::Closed(sample) if self.samples.value_at(sample.time_ms).is_some() => false,
            Update::Closed(sample) | Update::Corrected(sample) => {
                let is_kept = sample.time_ms >= self.samples.floor_ms();
                if is_kept {
                    self.samples.put(sample);
                }
                is_kept
            }
        }
    }

    fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.source.iter().chain(self.rules.iter().map(|rule| &rule.destination)).map(|name| &**name)
    }
}

impl ModuleValue for Series {
    fn module_type(&self) -> &'static ModuleType {
        &stored::TYPE
    }

    fn size_bytes(&self, samples: usize) -> usize {
        let name_bytes: usize = self.names().map(|name| block_bytes(name.len())).sum();
        let interruptions = self.rules.iter().filter(|rule| rule.interruption.is_some()).count();
        let rule_bytes = block_bytes(self.rules.capacity() * size_of::<Rule>())
            + interruptions * block_bytes(size_of::<Interruption>());
        self.samples.size_bytes(samples == 0) + self.labels.size_bytes() + rule_bytes + name_bytes
    }

    fn free_effort(&self) -> usize {
        2 * self.samples.chunk_count() + self.rules.len()
    }

    /// The rules are links, and the DUMP of Redis omits them. So they are not in the digest.
    fn mix_into(&self, digest: &mut Digest) {
        let Settings {
            retention_ms,
            chunk_bytes,
            is_compressed,
            policy,
            ignored_time_ms,
            ignored_difference,
        } = *self.samples.settings();
        let settings = (retention_ms, chunk_bytes, is_compressed, ignored_time_ms, ignored_difference);
        digest.mix(format!("{settings:?} {}", policy.map_or("none", |policy| policy.name())).as_bytes());
        self.labels.iter().flat_map(<[_; 2]>::from).for_each(|text| digest.mix(text));
        let mut block = Vec::new();
        for Sample { time_ms, value } in self.samples.scan(0, i64::MAX, false) {
            block.extend_from_slice(&time_ms.to_le_bytes());
            // The sign of a computed NaN depends on the processor.
            block.extend_from_slice(&if value.is_nan() { f64::NAN } else { value }.to_le_bytes());
            if block.len() == DIGEST_BLOCK_BYTES {
                digest.mix(&block);
                block.clear();
            }
        }
        digest.mix(&block);
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        if at == 0 {
            self.labels.move_blocks(mover);
            mover.vector(&mut self.rules);
            self.rules
                .iter_mut()
                .filter_map(|rule| rule.interruption.as_mut())
                .for_each(|own| mover.boxed(own));
            let names = self.source.iter_mut().chain(self.rules.iter_mut().map(|rule| &mut rule.destination));
            names.for_each(|name| mover.flat(name, |name| name));
        }
        self.samples.move_blocks(at, mover)
    }

    fn prefetch(&self, level: usize) {
        self.samples.prefetch(level);
    }

    fn save(&self, key: &[u8], fields: &mut FieldWriter<'_>) {
        stored::save(self, key, fields);
    }

    fn for_each_label(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.labels.iter().for_each(|(name, value)| visit(name, value));
    }

    fn linked_keys(&self) -> Vec<&[u8]> {
        self.names().collect()
    }

    fn answer(&self, question: &[u8]) -> Option<Vec<u8>> {
        let (topic, key) = Topic::decode(question)?;
        Some(topic.answer(key, self)?.encode())
    }

    fn rename_link(&mut self, old: &[u8], new: &[u8]) {
        // A dangling rule for the new name would count again.
        self.rules.retain(|rule| *rule.destination != *new);
        let names = self.source.iter_mut().chain(self.rules.iter_mut().map(|rule| &mut rule.destination));
        names.filter(|name| ***name == *old).for_each(|name| *name = new.into());
    }
}
