//! Makes the catalogues of some primaries equal. It reads all, and then sends each the records that it lacks.

use super::messages::records_unless;
use super::touches::Touches;
use crate::base::{Base, Below};
use crate::spanning::calls::{Calls, Line, is_failing, is_passing};
use crate::spanning::links::{Links, Owner};
use crate::spanning::myself;
use shoal_cluster::NodeFlags;
use shoal_formats::catalogue::Record;
use shoal_protocol::encoded::is_null;
use shoal_protocol::scanner::{bulk, elements};
use shoal_search::shard::merge_words;
use shoal_search::{Catalogue, DatabaseIndexes};
use shoal_spanning::Peer;
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const REPLY_MS: u64 = 3000;
/// The time between two comparisons with nodes that seem to agree.
const REPEAT_MS: u64 = 1000;

#[derive(Clone, Copy)]
pub(super) struct Primary {
    pub peer: Peer,
    /// A flush of all shards misses a node without slots, so its records do not count.
    pub has_slots: bool,
    pub is_failing: bool,
}

pub(super) struct Exchange {
    reading: Calls<Primary>,
    writing: Calls<Primary>,
    /// The records of each node. `None` if they are those of `catalogue`.
    found: Vec<(Primary, Option<BTreeSet<Record>>)>,
    /// The catalogue of this node, and then the common one.
    catalogue: Arc<Catalogue>,
    pub has_source: bool,
    pub lacks_shard: bool,
    /// The error of a shard. A lasting one is preferred.
    pub refusal: Option<Vec<u8>>,
}

/// The regular exchanges of a primary, each with one other node. New nodes come first.
#[derive(Default)]
pub(in crate::spanning) struct Comparisons {
    running: Option<(usize, Exchange)>,
    /// The time of the last exchange for each node and database.
    compared_at: BTreeMap<(Peer, usize), Monotonic>,
    repeat_at: Monotonic,
    touches: Touches,
}

pub(super) fn primaries(base: &Base) -> Vec<Primary> {
    let nodes = base.view().into_iter().flat_map(|view| &view.nodes);
    let known =
        nodes.filter(|node| node.flags.has(NodeFlags::PRIMARY) && !node.flags.has(NodeFlags::HANDSHAKE));
    known
        .map(|node| Primary {
            peer: Peer(*node.id.as_bytes()),
            has_slots: !node.slots.is_empty(),
            is_failing: is_failing(node),
        })
        .collect()
}

pub(super) fn records_in(reply: &[u8]) -> Option<BTreeSet<Record>> {
    elements(reply)?.into_iter().map(|record| Record::decode(bulk(record)?)).collect()
}

impl Exchange {
    pub fn begin(line: &mut Line<'_, '_>, nodes: &[Primary]) -> Self {
        let catalogue = DatabaseIndexes::catalogue_of(line.below.keys().database(line.database));
        let words = records_unless(&catalogue);
        let mut reading = Calls::new();
        for node in nodes.iter().filter(|node| !node.is_failing) {
            reading.send(line, node.peer, &words, REPLY_MS, *node);
        }
        let lacks_shard = nodes.iter().any(|node| node.is_failing && node.has_slots);
        Self {
            reading,
            writing: Calls::new(),
            found: Vec::new(),
            catalogue,
            has_source: false,
            lacks_shard,
            refusal: None,
        }
    }

    /// Also finds the shards that take no writes now. They would miss a change, and then fail each query.
    pub fn before_change(line: &mut Line<'_, '_>, nodes: &[Primary]) -> Self {
        let mut exchange = Self::begin(line, nodes);
        for node in nodes.iter().filter(|node| node.has_slots && !node.is_failing) {
            exchange.writing.send(line, node.peer, &merge_words([], false), REPLY_MS, *node);
        }
        exchange
    }

    /// Sends the records of a change to the nodes that have answered. The others get them in a later exchange.
    pub fn spread(&mut self, line: &mut Line<'_, '_>, records: &BTreeSet<Record>) {
        let words = merge_words(records, true);
        for (node, _) in self.found.iter().filter(|_| !records.is_empty()) {
            self.writing.send(line, node.peer, &words, REPLY_MS, *node);
        }
    }

    /// Returns true at the end.
    pub fn advance(&mut self, line: &mut Line<'_, '_>) -> bool {
        while let Some((node, reply)) = self.reading.next(line) {
            match reply {
                Some(reply) if is_null(&reply) => self.found.push((node, None)),
                Some(ref reply) if let Some(records) = records_in(reply) => {
                    self.found.push((node, Some(records)));
                }
                _ => self.record_failure(node, reply),
            }
            if self.reading.is_empty() {
                self.correct(line);
            }
        }
        while let Some((node, reply)) = self.writing.next(line) {
            if reply.as_ref().is_none_or(|reply| reply.starts_with(b"-")) {
                self.record_failure(node, reply);
            }
        }
        self.reading.is_empty() && self.writing.is_empty()
    }

    /// The common catalogue, after the end.
    pub fn take_catalogue(&mut self) -> Arc<Catalogue> {
        std::mem::take(&mut self.catalogue)
    }

    pub fn cancel(&mut self, line: &mut Line<'_, '_>) {
        self.reading.cancel(line);
        self.writing.cancel(line);
    }

    fn record_failure(&mut self, node: Primary, reply: Option<Vec<u8>>) {
        self.lacks_shard |= node.has_slots;
        let refusals = self.refusal.take().into_iter().chain(reply.filter(|_| node.has_slots));
        self.refusal = refusals.min_by_key(|reply| is_passing(reply));
    }

    fn correct(&mut self, line: &mut Line<'_, '_>) {
        let sources = self.found.iter().filter(|(node, _)| node.has_slots).map(|(_, records)| records);
        self.has_source = sources.clone().next().is_some();
        let own = self.catalogue.clone();
        if sources.clone().all(Option::is_some) {
            self.catalogue = Arc::default();
        }
        for record in sources.flatten().flatten() {
            Arc::make_mut(&mut self.catalogue).merge(record);
        }
        for (node, records) in &self.found {
            let known: BTreeSet<&Record> = match records {
                Some(records) => records.iter().collect(),
                None if own.digest() == self.catalogue.digest() => continue,
                None => own.records().collect(),
            };
            let missing = Vec::from_iter(self.catalogue.records().filter(|record| !known.contains(record)));
            if !missing.is_empty() {
                self.writing.send(line, node.peer, &merge_words(missing, false), REPLY_MS, *node);
            }
        }
    }
}

impl Comparisons {
    pub fn tick(&mut self, below: &mut Below<'_>, links: &mut Links) {
        self.advance(below, links);
        self.touches.tick(below, links);
        if self.running.is_some() || below.keys().indexed().is_empty() || below.is_loading() {
            return;
        }
        let (nodes, keys, now) = (primaries(below), below.keys(), below.now.monotonic);
        let Some(own) = nodes.iter().find(|node| node.has_slots && Some(node.peer) == myself(below)) else {
            return;
        };
        let others = BTreeMap::from_iter(
            nodes
                .iter()
                .filter(|node| !node.is_failing && node.peer != own.peer)
                .map(|node| (node.peer, *node)),
        );
        self.compared_at.retain(|(peer, _), _| others.contains_key(peer));
        let used = keys
            .indexed()
            .iter()
            .filter(|&&number| DatabaseIndexes::catalogue_of(keys.database(number)).digest() != 0);
        let pairs = used.flat_map(|&number| others.keys().map(move |&peer| (peer, number)));
        let oldest = pairs.min_by_key(|pair| self.compared_at.get(pair));
        if let Some((peer, database)) =
            oldest.filter(|pair| now >= self.repeat_at || !self.compared_at.contains_key(pair))
        {
            self.compared_at.insert((peer, database), now);
            self.repeat_at = now.plus_ms(REPEAT_MS);
            let line = &mut Line { below, links, owner: Owner::Catalogues, database };
            self.running = Some((database, Exchange::begin(line, &[*own, others[&peer]])));
        }
    }

    pub fn advance(&mut self, below: &mut Below<'_>, links: &mut Links) {
        self.running.take_if(|(database, exchange)| {
            exchange.advance(&mut Line { below, links, owner: Owner::Catalogues, database: *database })
        });
    }
}
