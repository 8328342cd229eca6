//! Compares catalogues page by page, so that a large dictionary stalls no node.
//!
//! The pages begin with the indexes, and each kind with its newest record.
//! They end when the digests show that the rest is equal.

use super::{Catalogue, hash_of};
use shoal_formats::catalogue::{Kind, Record};
use shoal_protocol::Reply;
use shoal_protocol::encoded::integer;
use shoal_protocol::scanner::{bulk, elements};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

const PAGE_RECORDS: usize = 256;

/// A record, in the order of the pages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OrderedRecord(Kind, Reverse<u64>, Arc<Record>);

#[derive(Clone, Debug)]
pub struct Page {
    /// The digest of the whole catalogue.
    digest: u64,
    places: BTreeSet<OrderedRecord>,
}

/// Turns a catalogue into the union of those of some nodes, the *sources*. `N` names a node.
#[derive(Debug)]
pub struct Merger<N> {
    pub common: Catalogue,
    /// The end of the pages so far.
    after: Option<OrderedRecord>,
    /// For each node, the digest of the differences that no page has shown yet.
    unseen: BTreeMap<N, u64>,
    /// The first catalogue had a record that no source has.
    pub has_dropped: bool,
}

impl OrderedRecord {
    pub fn of(record: Arc<Record>) -> Self {
        Self(record.name.kind, Reverse(record.version), record)
    }
}

impl Page {
    pub(crate) fn of(catalogue: &Catalogue, after: Option<&Record>) -> Self {
        let start = after
            .map_or(Bound::Unbounded, |record| Bound::Excluded(OrderedRecord::of(record.clone().into())));
        let places = catalogue.places.range((start, Bound::Unbounded)).take(PAGE_RECORDS).cloned().collect();
        Self { digest: catalogue.digest, places }
    }

    pub(crate) fn write(&self, reply: &mut Reply<'_>) {
        reply.array(2);
        reply.integer(self.digest.cast_signed());
        reply.bulks(self.places.iter().map(|place| place.2.encode()));
    }

    /// Reads the reply to `FT._SHARD PAGE`.
    pub fn read(reply: &[u8]) -> Option<Self> {
        let [digest, records] = elements(reply)?[..] else { return None };
        let place = |record| Some(OrderedRecord::of(Record::decode(bulk(record)?)?.into()));
        let places = elements(records)?.into_iter().map(place).collect::<Option<_>>()?;
        Some(Self { digest: integer(digest)?.cast_unsigned(), places })
    }

    /// `None` for the last page.
    fn end(&self) -> Option<&OrderedRecord> {
        if self.places.len() >= PAGE_RECORDS { self.places.last() } else { None }
    }
}

impl<N: Ord + Copy> Merger<N> {
    pub fn new(own: Catalogue) -> Self {
        Self { common: own, after: None, unseen: BTreeMap::new(), has_dropped: false }
    }

    /// The record after which the next pages begin. `None` before the first pages, and after the last ones.
    pub fn after(&self) -> Option<&Record> {
        self.after.as_ref().map(|place| &*place.2)
    }

    /// Takes the next page of each node, or `None` if the node has the common digest.
    /// Returns the records that the nodes lack.
    pub fn take(
        &mut self,
        pages: Vec<(N, Option<Page>)>,
        is_source: impl Fn(&N) -> bool,
    ) -> Vec<(N, Vec<Arc<Record>>)> {
        if pages.iter().all(|(_, page)| page.is_none()) {
            self.after = None;
            return Vec::new();
        }
        let mut own = Page::of(&self.common, self.after());
        let mut pages =
            Vec::from_iter(pages.into_iter().map(|(node, page)| (node, page.unwrap_or_else(|| own.clone()))));
        let end = pages.iter().map(|(_, page)| page).chain([&own]).filter_map(Page::end).min().cloned();
        for page in pages.iter_mut().map(|(_, page)| page).chain([&mut own]) {
            page.places.retain(|place| end.as_ref().is_none_or(|end| place <= end));
        }
        let mut has_unseen = false;
        for (node, page) in &pages {
            let unseen = self.unseen.entry(*node).or_insert(page.digest ^ own.digest);
            page.places.symmetric_difference(&own.places).for_each(|place| *unseen ^= hash_of(&place.2));
            has_unseen |= *unseen != 0;
        }
        self.after = if has_unseen { end } else { None };
        let sources = pages.iter().filter(|(node, _)| is_source(node));
        let union = BTreeSet::from_iter(sources.flat_map(|(_, page)| &page.places).cloned());
        self.replace(&own.places, &union);
        let lacking = |page: &Page| {
            let records = union.difference(&page.places).map(|place| place.2.clone());
            Vec::from_iter(records.filter(|record| self.common.records.contains(record)))
        };
        pages
            .iter()
            .map(|(node, page)| (*node, lacking(page)))
            .filter(|(_, records)| !records.is_empty())
            .collect()
    }

    fn replace(&mut self, old: &BTreeSet<OrderedRecord>, new: &BTreeSet<OrderedRecord>) {
        old.difference(new).for_each(|place| self.common.count(&place.2, false));
        new.difference(old).for_each(|place| _ = self.common.merge(&place.2));
        let is_superseded = |record: &Arc<Record>| self.common.find(record.name.clone()) > Some(record);
        self.has_dropped |= old.difference(new).any(|place| !is_superseded(&place.2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_formats::catalogue::Name;

    fn add(catalogue: &mut Catalogue, words: impl IntoIterator<Item = u64>, later_us: u64) {
        for word in words {
            let name = Name::new(Kind::Word, b"d", &word.to_be_bytes());
            catalogue.merge(&Record { name, version: word + later_us, words: Some(Vec::new()) });
        }
    }

    /// Node 0 compares, and the others are the sources. Returns the number of rounds too.
    fn exchange(nodes: &mut [Catalogue]) -> (Merger<usize>, usize) {
        let mut merger = Merger::new(nodes[0].clone());
        let rounds = (1..100).find(|_| {
            let page = |node: &Catalogue| {
                (node.digest != merger.common.digest).then(|| Page::of(node, merger.after()))
            };
            for (node, records) in merger.take(nodes.iter().map(page).enumerate().collect(), |node| *node > 0)
            {
                records.iter().for_each(|record| _ = nodes[node].merge(record));
            }
            merger.after().is_none()
        });
        (merger, rounds.unwrap())
    }

    #[test]
    fn pages_give_the_union_and_end_after_the_last_difference() {
        let mut nodes = vec![Catalogue::default(); 3];
        let mut all = Catalogue::default();
        for (node, step, later_us) in [(1, 2, 0), (2, 3, 700)] {
            add(&mut nodes[node], (0..3000).step_by(step), later_us);
            add(&mut all, (0..3000).step_by(step), later_us);
        }
        let (merger, rounds) = exchange(&mut nodes);
        assert!(rounds > 4 && nodes.iter().chain([&merger.common]).all(|node| node.digest == all.digest));
        for (node, word, expected) in [(1, 9000, (1, false)), (2, 0, (2, false)), (0, 9001, (1, true))] {
            add(&mut nodes[node], [word], 9000);
            let (merger, rounds) = exchange(&mut nodes);
            assert_eq!((rounds, merger.has_dropped), expected);
            assert!(nodes[1..].iter().all(|node| node.digest == merger.common.digest));
        }
    }
}
