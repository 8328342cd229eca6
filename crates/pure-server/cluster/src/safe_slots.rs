//! The slots that a durable shard can serve without asking other shards.
//!
//! The leader keeps them in the state of its members, so each later leader knows them. A slot enters after
//! the primaries have confirmed its claim, and before it is served. It leaves before it is granted to another
//! shard. So a slot is safe in at most one shard. `docs/development/durability.md` has the whole design.

use crate::SlotSet;
use crate::slot_migration::EPOCHS_GRANTED;
use shoal_protocol::slot::SLOT_COUNT;
use shoal_replication::quorum::Rule;
use std::fmt;

const FIRST_FIELD: &str = "safe";
/// The distance of a ratified epoch from all known ones. Lost nodes may have granted or won epochs in
/// between.
const RATIFICATION_GAP: u64 = 4 * EPOCHS_GRANTED;

/// See the module's comment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SafeSlots {
    pub slots: SlotSet,
    /// The shard has claimed all of the slots with this config epoch.
    pub claimed_in: u64,
    /// The config epoch of the last provisional primary or ratification, which may not be announced yet.
    /// 0 without one.
    pub reserved_epoch: u64,
}

impl SafeSlots {
    /// Returns the next state. The leader owns the `confirmed` slots, and may soon give the `leaving` ones
    /// away.
    #[must_use]
    pub fn revised(&self, confirmed: &SlotSet, leaving: &SlotSet, config_epoch: u64) -> Self {
        let slots = if Rule::ReleaseFirst.applies() { confirmed.minus(leaving) } else { confirmed.clone() };
        let has_grown = !slots.minus(&self.slots).is_empty();
        let claimed_in = if has_grown { self.claimed_in.max(config_epoch) } else { self.claimed_in };
        Self { slots, claimed_in, reserved_epoch: self.reserved_epoch }
    }

    /// Whether a leader whose members have saved this state may grant these slots.
    pub fn allows_grant(&self, slots: &SlotSet) -> bool {
        self.slots.is_disjoint(slots) || !Rule::ReleaseFirst.applies()
    }

    /// The epoch that the claim of a granted slot must exceed.
    pub fn epoch_to_exceed(&self, config_epoch: u64) -> u64 {
        if Rule::ReserveEpoch.applies() { config_epoch.max(self.reserved_epoch) } else { config_epoch }
    }

    /// Chooses the config epoch of a provisional primary. Its shard has this `rank` among all `shards`, so
    /// provisional primaries of other shards choose other epochs.
    #[must_use]
    pub fn with_new_epoch(&self, current_epoch: u64, rank: u64, shards: u64) -> Self {
        let known = self.epoch_to_exceed(current_epoch.max(self.claimed_in));
        let round = known.saturating_add(1).checked_next_multiple_of(shards).unwrap_or(known);
        Self { reserved_epoch: round.saturating_add(rank), ..self.clone() }
    }

    /// Records the epoch of a ratification, so that later leaders confirm no older claim.
    #[must_use]
    pub fn with_ratification(&self, epoch: u64) -> Self {
        Self { reserved_epoch: self.reserved_epoch.max(epoch), ..self.clone() }
    }

    /// The slots that a provisional primary claims. Its own table gives `of_primary` to the replaced primary.
    pub fn for_provisional_primary(&self, of_primary: &SlotSet) -> SlotSet {
        if Rule::OnlySafeSlots.applies() { self.slots.clone() } else { self.slots.union(of_primary) }
    }

    /// Parses the word of [`fmt::Display`].
    pub fn parse(word: &str) -> Option<Self> {
        let mut fields = word.split(':');
        fields.next().filter(|first| *first == FIRST_FIELD)?;
        let claimed_in = fields.next()?.parse().ok()?;
        let reserved_epoch = fields.next()?.parse().ok()?;
        let mut slots = SlotSet::empty();
        let mut next = 0;
        for range in fields.next()?.split_terminator('+') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let first: u16 = first.parse().ok().filter(|first| *first >= next)?;
            let last: u16 = last.parse().ok().filter(|last| (first..SLOT_COUNT).contains(last))?;
            slots.insert_range(first, last);
            next = last + 1;
        }
        Some(Self { slots, claimed_in, reserved_epoch })
    }
}

/// The first epoch for which a primary asks all shards.
pub fn epoch_to_ratify(current_epoch: u64) -> u64 {
    current_epoch.saturating_add(RATIFICATION_GAP)
}

impl fmt::Display for SafeSlots {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.slots.ranges().texts().join("+");
        write!(formatter, "{FIRST_FIELD}:{}:{}:{ranges}", self.claimed_in, self.reserved_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_is_read_as_it_was_written() {
        for word in ["safe:3:0:", "safe:3:9:0-5460+5470+16383"] {
            assert_eq!(SafeSlots::parse(word).unwrap().to_string(), word);
            assert_eq!(crate::KeyMove::parse(word), None, "earlier versions skip it");
        }
        for word in ["", "safe:3:9", "safe:3:9:16384", "safe:3:9:7-5", "safe:3:9:0-9+0-9", "other:3:9:1"] {
            assert_eq!(SafeSlots::parse(word), None, "{word}");
        }
    }

    #[test]
    fn provisional_primaries_of_different_shards_choose_different_epochs() {
        let safe = SafeSlots { claimed_in: 7, ..SafeSlots::default() };
        let epochs = [(9, 0), (3, 1), (8, 2)].map(|(known, rank)| safe.with_new_epoch(known, rank, 3));
        assert_eq!(epochs.map(|safe| safe.reserved_epoch), [12, 10, 11]);
    }
}
