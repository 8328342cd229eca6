//! Asks the primaries of the source how far their streams are, and where their data come from.

use super::position::{Position, Process, Progress, Size, StreamPosition};
use super::streaming::LEASE_S;
use crate::databases::shows_keys;
use crate::links::Link;
use crate::side::{Shard, Side};
use shoal_copy_control::Primary;
use shoal_protocol::SlotRanges;
use shoal_protocol::info::{info_count, info_field};
use shoal_replication::Lineage;
use shoal_source::Outcome;
use shoal_source::probe::{has_past, keys_in, myself_in};

/// The answers of all primaries.
#[derive(Default)]
pub(super) struct SourceState {
    /// The lineage of each primary names only the present stream and the one before it, unless the value
    /// comes from [`SourceState::with_lineages`].
    pub primaries: Vec<Primary>,
    /// These positions include all changes that were read from the source before these answers.
    pub points: Vec<StreamPosition>,
    pub sizes: Vec<Size>,
}

impl SourceState {
    pub fn at(source: &mut Side) -> Outcome<Self> {
        let mut state = Self::default();
        for shard in source.serving() {
            source.at(&shard, |link| state.add(&shard, link))?;
        }
        Ok(state)
    }

    /// Also gets the whole lineages of the primaries that run Shoal.
    pub fn with_lineages(source: &mut Side) -> Outcome<Self> {
        let mut state = Self::at(source)?;
        for (shard, primary) in source.serving().iter().zip(&mut state.primaries) {
            let reply = source.at(shard, |link| Ok(link.client.call(&["INFO", "lineage"])?))?;
            let info = reply.as_text().unwrap_or_default();
            if let Some(lineage) =
                info_field(&info, "lineage").and_then(|text| Lineage::parse(text.trim().as_bytes()))
            {
                primary.lineage = lineage;
            }
        }
        Ok(state)
    }

    /// Makes these answers the origin of the data.
    pub fn store_in(self, position: &mut Position) {
        position.progress = Progress::Points(self.points);
        position.sizes = self.sizes;
    }

    fn add(&mut self, shard: &Shard, link: &mut Link) -> Outcome {
        let info = link.client.text(&["INFO"])?;
        let process = Process::of(&info, &shard.address);
        // The judge accepts the loss of an empty shard, so an unknown number must not count as 0.
        let keys = if shows_keys(&info) { keys_in(&info) } else { 1 };
        self.primaries.push(Primary {
            part: shard.part,
            slots: shard.slots.clone().unwrap_or_else(SlotRanges::all),
            lineage: Lineage::of_info(&info),
            run: process.run,
            address: process.address,
            keys,
            has_past: has_past(&info),
        });
        let mut position = StreamPosition { process, ..StreamPosition::of_shard(shard, false) };
        if position.is_of_cluster {
            // The offset says nothing about a slot that has left since the survey.
            let own = myself_in(&link.client.text(&["CLUSTER", "NODES"])?).slots;
            position.held = position.held.intersection(&SlotRanges::from_iter(own));
            if position.held.is_empty() {
                return Ok(());
            }
        }
        position.is_uncounted = info_count(&info, "repl_backlog_active") == 0;
        let id = info_field(&info, "master_replid").unwrap_or_default().trim();
        self.sizes.push(Size { part: shard.part, slots: position.held.clone(), keys, process });
        self.points.push(position.at(id.to_owned(), info_count(&info, "master_repl_offset")));
        Ok(())
    }
}

/// Lets the primaries that run Shoal count the offsets of their streams, as PSYNC would.
/// Only then their lineages can prove a clean restart. Other servers refuse the command.
pub(super) fn begin_streams(source: &mut Side) -> Outcome {
    for shard in source.serving() {
        source
            .at(&shard, |link| Ok(link.client.call(&["DESTINATION", "ORIGIN", &LEASE_S.to_string()])?))?;
    }
    Ok(())
}
