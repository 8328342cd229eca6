//! A count-min sketch (Cormode and Muthukrishnan, 2005). Its counters of 32 bits stop at their maximum.

#[cfg(test)]
mod tests;

use crate::hash::cell;
use crate::pages::{PAGE_BYTES, Pages, mix_numbers, table_bytes};
use shoal_store::digest::Digest;
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::snapshot::BadValue;

pub(crate) static TYPE: ModuleType =
    ModuleType { name: "CMSk-TYPE", version: 0, readable_versions: &[0], load };

pub(crate) const COUNTER_BYTES: usize = 4;
/// The limit for the sum of a merge's weights, without their signs. So a sum of counters fits into 64 bits.
const WEIGHTS_MAX: u128 = u32::MAX as u128;

/// The treatment of a merge whose weights or sums are out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overflow {
    Fails,
    /// Each counter gets the low 32 bits of its sum. So a sum that fits is exact with any weights.
    Wraps,
}

#[derive(Clone, Debug)]
pub(crate) struct CountMin {
    width: u32,
    depth: u32,
    /// The sum of all increments.
    total: u64,
    /// Row by row.
    counters: Pages,
}

impl CountMin {
    /// `table_bytes` must accept the dimensions.
    pub fn new(width: u32, depth: u32) -> Self {
        Self {
            width,
            depth,
            total: 0,
            counters: Pages::zeroed(width as usize * depth as usize * COUNTER_BYTES),
        }
    }

    /// The width and the depth.
    pub fn dimensions(&self) -> (u32, u32) {
        (self.width, self.depth)
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the new count of the item.
    pub fn increase(&mut self, item: &[u8], increment: u64) -> u32 {
        self.total = self.total.saturating_add(increment);
        let increment = u32::try_from(increment).unwrap_or(u32::MAX);
        let counts = (0..self.depth).map(|row| {
            let counter = self.counters.cell_mut(cell(item, row, self.width));
            let count = u32::from_le_bytes(*counter).saturating_add(increment);
            *counter = count.to_le_bytes();
            count
        });
        counts.min().unwrap_or(0)
    }

    pub fn count(&self, item: &[u8]) -> u32 {
        let counters = (0..self.depth).map(|row| self.counters.cell(cell(item, row, self.width)));
        counters.map(u32::from_le_bytes).min().unwrap_or(0)
    }

    /// The weighted sum of sketches with equal dimensions. Returns `None` if an overflow fails.
    pub fn sum(sources: &[(&Self, i64)], overflow: Overflow) -> Option<Self> {
        if let [(only, 1)] = sources {
            return Some((*only).clone());
        }
        let is_checked = overflow == Overflow::Fails;
        let weights = sources.iter().map(|(_, weight)| u128::from(weight.unsigned_abs()));
        if is_checked && weights.sum::<u128>() > WEIGHTS_MAX {
            return None;
        }
        let totals = sources.iter().map(|(source, weight)| i128::from(source.total) * i128::from(*weight));
        let (width, depth) = sources.first()?.0.dimensions();
        let total = totals.fold(0, i128::wrapping_add);
        let total = if is_checked { total.try_into().ok()? } else { total as u64 };
        let mut merged = Self { total, ..Self::new(width, depth) };
        let mut sums = [0; PAGE_BYTES / COUNTER_BYTES];
        let mut page = [[0; COUNTER_BYTES]; PAGE_BYTES / COUNTER_BYTES];
        for range in merged.counters.page_ranges() {
            let mut is_used = false;
            for (source, weight) in sources {
                if let Some(counters) = source.counters.used_page(&range) {
                    add_weighted(&mut sums, counters, *weight);
                    is_used = true;
                }
            }
            if is_used {
                // A negative sum has wrapped around, and also has high bits.
                let mut all_bits = 0;
                for (sum, counter) in sums.iter_mut().zip(&mut page).take(range.len() / COUNTER_BYTES) {
                    all_bits |= *sum;
                    *counter = (std::mem::take(sum) as u32).to_le_bytes();
                }
                if is_checked && all_bits > u64::from(u32::MAX) {
                    return None;
                }
                merged.counters.write(range.start, &page.as_flattened()[..range.len()]);
            }
        }
        Some(merged)
    }
}

/// Both factors have 32 bits, so the compiler can use vector instructions.
fn add_weighted(sums: &mut [u64], counters: &[u8], weight: i64) {
    let factor = u64::from(weight.unsigned_abs() as u32);
    let products = counters.as_chunks().0.iter().map(|bytes| u64::from(u32::from_le_bytes(*bytes)) * factor);
    if weight < 0 {
        sums.iter_mut().zip(products).for_each(|(sum, product)| *sum = sum.wrapping_sub(product));
    } else {
        sums.iter_mut().zip(products).for_each(|(sum, product)| *sum = sum.wrapping_add(product));
    }
}

fn load(_version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let [width, depth, total] = [fields.unsigned()?, fields.unsigned()?, fields.unsigned()?];
    let counters = fields.text()?;
    if table_bytes(width, depth, COUNTER_BYTES) != Some(counters.len() as u64) {
        return Err(BadValue::Malformed("the counters of a count-min sketch do not match its dimensions"));
    }
    let counters = Pages::from_bytes(counters);
    Ok(Module::new(CountMin { width: width as u32, depth: depth as u32, total, counters }))
}

impl ModuleValue for CountMin {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, _samples: usize) -> usize {
        self.counters.size_bytes()
    }

    fn free_effort(&self) -> usize {
        self.counters.free_effort()
    }

    fn mix_into(&self, digest: &mut Digest) {
        mix_numbers(digest, [self.width.into(), self.depth.into(), self.total]);
        self.counters.mix_into(digest);
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        Next::or_end(self.counters.move_page(at, mover))
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        fields.unsigned(self.width.into());
        fields.unsigned(self.depth.into());
        fields.unsigned(self.total);
        self.counters.save(fields);
    }
}
