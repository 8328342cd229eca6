//! Keeps the search catalogues equal in the background. A primary with slots compares its catalogues with one
//! other node at a time, and new nodes come first. A primary without slots asks all shards, and forgets a
//! catalogue with records that they lack.

use super::exchange::{Exchange, primaries};
use super::touches::Touches;
use crate::spanning::calls::CallContext;
use crate::spanning::links::{Links, Owner};
use crate::spanning::myself;
use crate::surroundings::Below;
use shoal_search::DatabaseIndexes;
use shoal_spanning::Peer;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// The time between two comparisons with nodes that seem to agree.
const REPEAT_MS: u64 = 1000;

#[derive(Default)]
pub(in crate::spanning) struct Comparisons {
    running: Option<(usize, Exchange)>,
    /// The time of the last exchange for each node and database.
    compared_at: BTreeMap<(Peer, usize), Monotonic>,
    repeat_at: Monotonic,
    touches: Touches,
}

impl Comparisons {
    pub fn tick(&mut self, below: &mut Below<'_>, links: &mut Links) {
        self.advance(below, links);
        self.touches.tick(below, links);
        // A node that returns after a flush believes for a moment that it has its old slots.
        let is_current = below.view().is_some_and(|view| view.is_ok && !view.is_stale(below.now.monotonic));
        if self.running.is_some() || below.keys().indexed().is_empty() || below.is_loading() || !is_current {
            return;
        }
        let nodes = primaries(below.base);
        let keys = below.keys();
        let now = below.now.monotonic;
        let Some(&own) = nodes.iter().find(|node| Some(node.peer) == myself(below.base)) else { return };
        let others = BTreeMap::from_iter(
            nodes
                .iter()
                .filter(|node| !node.is_failing && node.peer != own.peer)
                .map(|node| (node.peer, *node)),
        );
        self.compared_at.retain(|(peer, _), _| others.contains_key(peer));
        let is_used = |number: &&usize| {
            DatabaseIndexes::of(keys.database(**number)).is_some_and(DatabaseIndexes::has_records)
        };
        let pairs = keys
            .indexed()
            .iter()
            .filter(is_used)
            .flat_map(|&number| others.keys().map(move |&peer| (peer, number)));
        let oldest = pairs.min_by_key(|pair| self.compared_at.get(pair));
        if let Some((peer, database)) =
            oldest.filter(|pair| now >= self.repeat_at || !self.compared_at.contains_key(pair))
        {
            self.compared_at.insert((peer, database), now);
            self.repeat_at = now.plus_ms(REPEAT_MS);
            let context = &mut CallContext { below, links, owner: Owner::Catalogues, database };
            let asked = if own.has_slots { vec![own, others[&peer]] } else { nodes };
            self.running = Some((database, Exchange::begin(context, &asked)));
        }
    }

    pub fn advance(&mut self, below: &mut Below<'_>, links: &mut Links) {
        let ended = self.running.take_if(|(database, exchange)| {
            exchange.advance(&mut CallContext { below, links, owner: Owner::Catalogues, database: *database })
        });
        if let Some((database, exchange)) = ended
            && exchange.has_foreign_record()
            && below.may_change_catalogue()
            && below.view().and_then(|view| view.my_facts()).is_some_and(|own| own.slots.is_empty())
        {
            below.notice("This node has no slots, and had search definitions that the shards lack. It now takes theirs.");
            below.base.forget_catalogue(below.now, database);
        }
    }
}
