//! The reports that a node is unreachable.

use crate::view::NodeKey;
use shoal_state_machine::Monotonic;

/// The number of age steps of a report. A report does not store its exact time.
const AGES: usize = 4;

/// Primaries that report a node as unreachable.
///
/// Most nodes have no reports, and every gossip entry checks this.
/// Therefore the type has the size of one machine word.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureReports(Option<Box<Reports>>);

/// All reports about one node, as one bit per report. When half of a large cluster fails, each node keeps
/// hundreds of reports about each of hundreds of nodes, and every message refers to all of them. Bits instead
/// of timestamps keep the reports in the CPU cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Reports {
    /// The blocks in ascending order of their numbers. Neither the list nor any block is empty.
    blocks: Vec<Block>,
    /// The start of the current age step, which collects the newest reports.
    newest_since: Monotonic,
}

/// The reports of 64 nodes with consecutive keys. `number` is the key divided by 64.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Block {
    number: u32,
    /// One bit per reporter, in the word for the age of its report. The newest reports come first.
    reporters: [u64; AGES],
}

impl Block {
    fn all(&self) -> u64 {
        self.reporters.iter().fold(0, |all, word| all | word)
    }
}

impl FailureReports {
    /// Returns the number of reports, including old ones.
    pub fn len(&self) -> usize {
        let blocks = self.0.iter().flat_map(|reports| &reports.blocks);
        blocks.map(|block| block.all().count_ones() as usize).sum()
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Adds a report. Returns whether the node had no report before, or only one older than `validity_ms`.
    pub fn insert(&mut self, reporter: NodeKey, now: Monotonic, validity_ms: u64) -> bool {
        self.drop_old(now, validity_ms);
        let reports =
            self.0.get_or_insert_with(|| Box::new(Reports { blocks: Vec::new(), newest_since: now }));
        let (number, bit) = position(reporter);
        let index = match reports.blocks.binary_search_by_key(&number, |block| block.number) {
            Ok(index) => index,
            Err(index) => {
                reports.blocks.insert(index, Block { number, reporters: [0; AGES] });
                index
            }
        };
        let [newest, older @ ..] = &mut reports.blocks[index].reporters;
        if *newest & bit != 0 {
            return false;
        }
        *newest |= bit;
        let had_older = older.iter().any(|word| word & bit != 0);
        older.iter_mut().for_each(|word| *word &= !bit);
        !had_older
    }

    pub fn remove(&mut self, reporter: NodeKey) -> bool {
        let Some(reports) = &mut self.0 else { return false };
        let (number, bit) = position(reporter);
        let Ok(index) = reports.blocks.binary_search_by_key(&number, |block| block.number) else {
            return false;
        };
        let block = &mut reports.blocks[index];
        let was_there = block.all() & bit != 0;
        block.reporters.iter_mut().for_each(|word| *word &= !bit);
        if block.all() == 0 {
            reports.blocks.remove(index);
        }
        self.free_if_empty();
        was_there
    }

    /// Removes all reports that are older than `validity_ms` at the time `now`.
    /// It removes some reports earlier, by up to a quarter of that time.
    pub fn drop_old(&mut self, now: Monotonic, validity_ms: u64) {
        let Some(reports) = &mut self.0 else { return };
        let step_ms = (validity_ms / AGES as u64).max(1);
        let steps = now.ms_since(reports.newest_since) / step_ms;
        if steps == 0 {
            return;
        }
        reports.newest_since = reports.newest_since.plus_ms(steps * step_ms);
        let steps = usize::try_from(steps).unwrap_or(AGES).min(AGES);
        for block in &mut reports.blocks {
            block.reporters.rotate_right(steps);
            block.reporters[..steps].fill(0);
        }
        reports.blocks.retain(|block| block.all() != 0);
        self.free_if_empty();
    }

    fn free_if_empty(&mut self) {
        self.0.take_if(|reports| reports.blocks.is_empty());
    }
}

/// The number of the block of a reporter, and its bit there.
const fn position(reporter: NodeKey) -> (u32, u64) {
    (reporter.0 / u64::BITS, 1 << (reporter.0 % u64::BITS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;
    use std::collections::BTreeMap;

    #[test]
    fn one_report_of_each() {
        let mut reports = FailureReports::default();
        for reporter in [5, 2, 900, 5000] {
            assert!(reports.insert(NodeKey(reporter), Monotonic::from_ms(10), 100));
        }
        assert!(!reports.insert(NodeKey(5), Monotonic::from_ms(40), 100));
        assert_eq!(reports.len(), 4);
        reports.drop_old(Monotonic::from_ms(110), 100);
        assert_eq!((reports.len(), reports.remove(NodeKey(2))), (1, false));
        assert!(reports.remove(NodeKey(5)));
        assert!(reports.is_empty() && reports == FailureReports::default());
    }

    /// A report counts for at least three quarters of `VALIDITY_MS`, and never longer than `VALIDITY_MS`.
    #[test]
    #[ignore = "long"]
    fn reports_grow_old() {
        const VALIDITY_MS: u64 = 1000;
        let mut rng = Rng::new(3);
        let mut reports = FailureReports::default();
        let mut model: BTreeMap<u32, u64> = BTreeMap::new();
        let mut now_ms = 1;
        for _ in 0..20_000 {
            now_ms += rng.below(20);
            let now = Monotonic::from_ms(now_ms);
            let reporter = rng.below(200) as u32;
            let age_ms = |at: Option<&u64>| at.map_or(u64::MAX, |at| now_ms - at);
            let known_ms = age_ms(model.get(&reporter));
            if rng.chance(4, 5) {
                let is_new = reports.insert(NodeKey(reporter), now, VALIDITY_MS);
                model.insert(reporter, now_ms);
                assert!(if is_new { known_ms > VALIDITY_MS * 3 / 4 } else { known_ms <= VALIDITY_MS });
            } else {
                reports.drop_old(now, VALIDITY_MS);
                let was_there = reports.remove(NodeKey(reporter));
                model.remove(&reporter);
                assert!(if was_there { known_ms <= VALIDITY_MS } else { known_ms > VALIDITY_MS * 3 / 4 });
            }
            let younger = |ms: u64| model.values().filter(|&at| age_ms(Some(at)) <= ms).count();
            assert!((younger(VALIDITY_MS * 3 / 4)..=younger(VALIDITY_MS)).contains(&reports.len()));
        }
    }
}
