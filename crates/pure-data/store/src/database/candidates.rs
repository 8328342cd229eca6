//! The entries that compression has not tried since their last change, in the order of their last use.
//!
//! ```text
//!  a change ──▶ │ fresh │ ripening │ ripe │ ──▶ compression
//!                   ▲                 │
//!                   └── used again ───┘
//! ```
//!
//! The queue has only hashes. An entry has two marks: that it is *waiting*, and that it was used since it has
//! joined the queue. So a use or a deletion does not search the queue, and a hash without a waiting entry is
//! skipped. This is the algorithm "second chance".

use super::{Database, Found, HashedKey};
use crate::entry::{COMPRESSED_MAX_BYTES, Entry, Flat};
use crate::table::Item;
use crate::types::chain::{self, Chain};
use shoal_protocol::slot::SLOT_COUNT;
use std::collections::VecDeque;

/// The queue grows and shrinks by this many handles.
const CHUNK_LENGTH: usize = 512;
/// All handles are ripe if the stale ones outnumber the others by this many. That bounds the queue.
const STALE_MAX: usize = 8192;
const SLOT_MASK: u64 = SLOT_COUNT as u64 - 1;

/// The upper bits of a key's hash, and its slot. Unlike a [`Found`], it outlasts changes of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handle(u64);

#[derive(Debug, Default)]
pub(crate) struct Candidates {
    chunks: VecDeque<VecDeque<Handle>>,
    length: usize,
    /// The number of handles at the front that have waited long enough, and of those that will be next.
    ripe: usize,
    ripening: usize,
    /// The number of waiting entries, and the plain size of their untried parts.
    waiting: usize,
    waiting_bytes: u64,
    /// An entry with fewer untried bytes does not wait.
    min_bytes: usize,
}

impl Handle {
    pub(super) fn of(place: HashedKey) -> Self {
        Self(place.hash & !SLOT_MASK | u64::from(place.slot))
    }

    pub fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    pub fn to_bits(self) -> u64 {
        self.0
    }

    /// A number that differs for different keys.
    pub fn identity(self) -> u64 {
        self.0 / u64::from(SLOT_COUNT)
    }
}

impl Candidates {
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    pub fn has_ripe(&self) -> bool {
        self.ripe > 0
    }

    /// A handle is ripe after two calls.
    pub fn ripen(&mut self) {
        self.ripe = self.ripe.max(self.ripening);
        self.ripening = self.length;
    }

    pub fn first(&self) -> Option<Handle> {
        self.chunks.front()?.front().copied()
    }

    pub fn pop(&mut self) {
        if self.chunks.front_mut().and_then(VecDeque::pop_front).is_some() {
            self.length -= 1;
            self.ripe = self.ripe.saturating_sub(1);
            self.ripening = self.ripening.saturating_sub(1);
        }
        if self.chunks.pop_front_if(|chunk| chunk.is_empty()).is_some() {
            self.chunks.shrink_to(4 * self.chunks.len());
        }
    }

    fn push(&mut self, handle: Handle) {
        match self.chunks.back_mut() {
            // A queue of jobs that is often empty is often created again.
            Some(chunk) if chunk.back() == Some(&handle) => return,
            Some(chunk) if chunk.len() < CHUNK_LENGTH => chunk.push_back(handle),
            _ => self.chunks.push_back(VecDeque::from([handle])),
        }
        self.length += 1;
        if self.length > 2 * self.waiting + STALE_MAX {
            self.ripe = self.length;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { min_bytes: self.min_bytes, ..Self::default() };
    }

    /// Precedes each change or removal of an entry. Returns whether the entry was waiting.
    #[inline]
    pub(super) fn leave(&mut self, entry: &Entry) -> bool {
        if entry.is_waiting() {
            self.waiting -= 1;
            self.waiting_bytes -= untried_bytes(entry) as u64;
        }
        entry.is_waiting()
    }

    /// Follows each change or insertion. An entry that was waiting keeps its handle.
    #[inline]
    pub(super) fn enter(&mut self, entry: &mut Entry, place: HashedKey, was_waiting: bool) {
        let bytes = untried_bytes(entry);
        let is_waiting = bytes >= self.min_bytes;
        entry.set_marks(is_waiting, is_waiting && was_waiting);
        if is_waiting {
            self.waiting += 1;
            self.waiting_bytes += bytes as u64;
            if !was_waiting {
                self.push(Handle::of(place));
            }
        }
    }
}

impl Database {
    #[inline]
    pub(crate) fn candidates(&self) -> Option<&Candidates> {
        self.candidates.as_deref()
    }

    pub(crate) fn candidates_mut(&mut self) -> Option<&mut Candidates> {
        self.candidates.as_deref_mut()
    }

    /// From now on, changed entries with this many untried bytes wait. `min_bytes` is not 0.
    pub(crate) fn collect_candidates(&mut self, min_bytes: usize) {
        self.candidates.get_or_insert_default().min_bytes = min_bytes;
    }

    /// The queue must be empty, so that no entry has a mark.
    pub(crate) fn drop_candidates(&mut self) {
        debug_assert!(self.candidates().is_none_or(Candidates::is_empty));
        self.candidates = None;
    }

    pub(crate) fn find_handle(&self, handle: Handle) -> Option<Found> {
        let slot = (handle.0 & SLOT_MASK) as u16;
        self.find_near(handle, |entry| {
            Handle::of(HashedKey { hash: self.hasher.hash(entry.key()), slot }) == handle
        })
    }

    /// Finds an entry that `is_wanted` accepts among those that can have this handle.
    pub(crate) fn find_near(&self, handle: Handle, is_wanted: impl Fn(&Entry) -> bool) -> Option<Found> {
        let slot = (handle.0 & SLOT_MASK) as u16;
        let table = self.table(slot)?;
        let position = table.find_where(handle.0, is_wanted)?;
        Some(Found::new(HashedKey { hash: self.hasher.hash(table.item(position).key()), slot }, position))
    }

    /// Lets an unchanged entry wait, as if it were new.
    pub(crate) fn enlist(&mut self, found: Found) {
        if !self.entry(found).is_waiting() {
            self.enter_candidates(found, false);
        }
    }

    /// Moves the first handle, which is that of this entry, to the end of the queue.
    pub(crate) fn postpone(&mut self, found: Found) {
        self.leave_candidates(found);
        self.candidates.iter_mut().for_each(|candidates| candidates.pop());
        self.enter_candidates(found, false);
    }

    /// Ends the wait of an entry, and gives it another form of the same value if there is one.
    pub(crate) fn reform(&mut self, found: Found, replacement: Option<Entry>) {
        self.leave_candidates(found);
        match replacement {
            Some(replacement) => self.with_residents(found, |entry| *entry = replacement),
            None => self.entry_to_reform(found).set_marks(false, false),
        }
    }

    /// Changes the form of the nodes of a list or a stream.
    pub(crate) fn reform_chain<R>(
        &mut self,
        found: Found,
        edit: impl FnOnce(&mut dyn Chain) -> R,
    ) -> Option<R> {
        let was_waiting = self.leave_candidates(found);
        let mut entry = self.tables[usize::from(found.slot())].as_mut()?.item_mut(found.position());
        let result = chain::of_mut(entry.value_mut()).map(edit);
        self.tally.remove_memory(&entry);
        self.tally.add_memory(&mut entry);
        drop(entry);
        self.enter_candidates(found, was_waiting);
        result
    }

    /// See [`Candidates::leave`].
    #[inline]
    pub(super) fn leave_candidates(&mut self, found: Found) -> bool {
        self.candidates.is_some() && self.with_candidates(found, |own, entry| own.leave(entry))
    }

    /// See [`Candidates::enter`].
    #[inline]
    pub(super) fn enter_candidates(&mut self, found: Found, was_waiting: bool) {
        if self.candidates.is_some() {
            self.with_candidates(found, |own, entry| own.enter(entry, found.place(), was_waiting));
        }
    }

    #[inline(never)]
    fn with_candidates<R: Default>(
        &mut self,
        found: Found,
        run: impl FnOnce(&mut Candidates, &mut Entry) -> R,
    ) -> R {
        match (&mut self.candidates, &mut self.tables[usize::from(found.slot())]) {
            (Some(candidates), Some(table)) => run(candidates, &mut table.item_mut(found.position())),
            _ => R::default(),
        }
    }

    /// Compares the sums of the candidates with a full count, and finds a handle for each waiting entry.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn assert_candidates(&self) {
        let empty = Candidates::default();
        let candidates = self.candidates().unwrap_or(&empty);
        let handles =
            std::collections::BTreeSet::from_iter(candidates.chunks.iter().flatten().map(|own| own.0));
        let mut waiting = 0;
        let mut waiting_bytes = 0;
        self.for_each(|entry| {
            if entry.is_waiting() {
                assert!(handles.contains(&Handle::of(self.compute(entry.key())).0), "{entry:?}");
                waiting += 1;
                waiting_bytes += untried_bytes(entry) as u64;
            }
            if let Some(chain) = entry.plain_value().and_then(chain::of) {
                let places =
                    std::iter::successors(chain.place_from(0, 0), |place| chain.place_from(*place, 1));
                assert_eq!(
                    places.filter(|place| !chain.is_tried(*place)).count(),
                    chain.untried_len(),
                    "{entry:?}"
                );
            }
        });
        assert_eq!((candidates.waiting, candidates.waiting_bytes), (waiting, waiting_bytes), "candidates");
    }
}

/// The plain size of the parts that compression could try.
#[inline]
fn untried_bytes(entry: &Entry) -> usize {
    let Some(value) = entry.plain_value() else { return 0 };
    match chain::of(value) {
        Some(chain) => chain.untried_len() * chain.node_bytes().clamp(1, COMPRESSED_MAX_BYTES),
        None => Flat::compressible_size_of(value),
    }
}
