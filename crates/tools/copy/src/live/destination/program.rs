//! The differences between the two programs that can be a destination: Shoal, and Redis or Valkey.

use super::{Change, Claim, Committed, Note, Status};
use crate::links::Link;
use crate::live::position::{MinReplicas, StreamPosition};
use crate::side::Side;
use shoal_source::Outcome;
use std::collections::BTreeSet;

/// The work of a [`Destination`](super::Destination) that depends on its program.
pub(super) trait Program {
    fn abilities(&self) -> Abilities;

    fn claim(&self, side: &mut Side, claim: Claim, has_redis_source: bool) -> Outcome;

    /// Without a change, it only reads the record.
    fn apply(
        &mut self,
        side: &mut Side,
        witnesses: &BTreeSet<String>,
        change: Option<Change<'_>>,
    ) -> Outcome<Committed>;

    fn status(&self, link: &mut Link) -> Outcome<Status>;

    fn leave_note(&self, link: &mut Link, note: Note, text: &str) -> Outcome;

    /// Deletes the notes of an open destination, if clients could see them.
    fn forget_notes(&self, side: &mut Side) -> Outcome;

    /// Moves `position` to the present end of the primary's own replication stream.
    fn origin(&self, link: &mut Link, position: StreamPosition) -> Outcome<StreamPosition>;

    fn set_aside(&self, side: &mut Side, reason: &str) -> Outcome<Vec<String>>;

    /// Checks that the destination cannot evict copied keys.
    fn require_no_eviction(&self, side: &mut Side) -> Outcome;

    /// Whether a search index is in its initial indexing.
    fn is_indexing(&self, side: &mut Side) -> Outcome<bool>;

    /// Does the work that remains after a batch has stored an open record. Returns warnings.
    fn finish_opening(&self, side: &Side, min_replicas: &MinReplicas) -> Outcome<Vec<String>>;
}

/// The differences that matter outside of a batch.
#[derive(Clone, Copy)]
pub(in crate::live) struct Abilities {
    /// Its record closes it. Otherwise a directive does, which only a cutover sets, and a restart can lose.
    pub is_closed_by_record: bool,
    /// Without snapshots, it gets keys one by one, and a failed change waits for the next cutover.
    pub takes_snapshots: bool,
    /// It takes the directives and users of `--settings`.
    pub takes_settings: bool,
    /// These definitions are the libraries of functions and the search definitions.
    pub takes_definitions_while_closed: bool,
    /// Only the batches change its keys. Otherwise it also expires keys by its own clock.
    pub is_exact: bool,
    /// `shoal status` can read the state of the copy there. Otherwise the copy reports it to the source.
    pub shows_status: bool,
}
