//! Counts the memory that belongs to no key: the old values of snapshots and long reads, and values that wait
//! to be freed.
//!
//! A [`Booking`] begins before its memory is allocated or taken over, and ends after that memory is free, on
//! any thread. Large values take long to measure, so an [`Account`] watches them:
//!
//! ```text
//!  frozen           counts as data
//!    ▼  its key changes
//!  partly shared    claims the parts left to it
//!    ▼  its key ends
//!  unmeasured       claims its smallest size
//!    ▼  Account::measure
//!  measured         claims its size
//! ```

#![allow(unsafe_code, reason = "two threads read the same entries")]

use crate::entry::Entry;
use crate::garbage::Garbage;
use crate::sharing::Since;
use crate::table::{Item, ItemRef};
use shoal_protocol::size_class;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The number of elements or keys from which a size is estimated.
pub(crate) const SAMPLES: usize = 8;
/// The smallest block, and the pointer to it.
const ALLOCATION_MIN_BYTES: usize = 16;
/// The memory for watching one value, without the name of its key.
const WATCH_BYTES: usize = size_of::<Kept>() + size_of::<Booking>() + 2 * size_of::<FrozenValue>();

/// The memory of one owner. Clones are the same account.
#[derive(Clone, Debug, Default)]
pub struct Account(Arc<Books>);

#[derive(Debug, Default)]
struct Books {
    bytes: AtomicUsize,
    /// Only the executor uses these lists. Each review removes the values that are free.
    watched: Mutex<Watched>,
}

#[derive(Debug, Default)]
struct Watched {
    frozen: Vec<FrozenValue>,
    unmeasured: Vec<Watch>,
    /// Another thread began to free these values before they were measured.
    vanishing: Vec<Weak<Booking>>,
}

/// Bytes that count for an account until the booking is dropped.
#[derive(Debug)]
pub struct Booking {
    account: Account,
    bytes: AtomicUsize,
}

/// Entries that do not change any more, with their booking.
#[derive(Debug)]
pub struct Kept {
    contents: Garbage,
    /// This field is dropped after the contents.
    booking: Arc<Booking>,
}

// SAFETY: entries and tables own all that they point to, and change nothing through a shared reference.
unsafe impl Sync for Kept {}

#[derive(Debug)]
struct Watch {
    kept: Weak<Kept>,
    booking: Weak<Booking>,
    least_bytes: usize,
    measured_bytes: usize,
    /// The place at which [`Garbage::measure`] continues.
    part: usize,
    cursor: u64,
}

/// A value that its key still had at the last review, at least in parts.
#[derive(Debug)]
struct FrozenValue {
    database: usize,
    key: Box<[u8]>,
    identity: Option<usize>,
    since: Since,
    /// The estimated size of the parts that the value can share with its changed key.
    shared_bytes: usize,
    watch: Watch,
}

impl Account {
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Acquire) as u64
    }

    pub fn book(&self, bytes: usize) -> Booking {
        let booking = Booking { account: self.clone(), bytes: AtomicUsize::new(0) };
        booking.raise_to(bytes);
        booking
    }

    /// Takes over entries that the keyspace has given up.
    pub(crate) fn keep(&self, contents: Garbage) -> Arc<Kept> {
        let (kept, watch) = self.watch(contents, WATCH_BYTES);
        self.watched().adopt(watch);
        kept
    }

    /// Takes the result of [`Entry::freeze`]. Its value counts as far as the key does not have it any more.
    pub(crate) fn borrow(&self, database: usize, twin: Entry) -> Arc<Kept> {
        let key: Box<[u8]> = twin.key().into();
        let identity = twin.value_identity();
        let shared_bytes = if twin.text().is_some() { 0 } else { twin.size_bytes(SAMPLES) };
        let (kept, watch) = self.watch(Garbage::Entry(twin), WATCH_BYTES + 2 * size_class(key.len()));
        self.watched().frozen.push(FrozenValue {
            database,
            key,
            identity,
            since: Since::now(),
            shared_bytes,
            watch,
        });
        kept
    }

    /// A recent result of [`Account::borrow`] with the same value as this twin.
    pub(crate) fn find_view(&self, twin: &Entry) -> Option<Arc<Kept>> {
        const SEARCHED_MAX: usize = 64;
        let watched = self.watched();
        let recent = watched.frozen.iter().rev().take(SEARCHED_MAX);
        let identity = Some(twin.value_identity()?);
        recent
            .filter(|frozen_value| frozen_value.identity == identity)
            .find_map(|frozen_value| frozen_value.watch.kept.upgrade())
    }

    /// Stops watching the frozen values of keys that have none of their parts any more.
    /// The arguments are a database and a key.
    pub(crate) fn end_frozen_values(&self, is_meant: impl Fn(usize, &[u8]) -> bool) {
        let watched = &mut *self.watched();
        let ended: Vec<FrozenValue> = watched
            .frozen
            .extract_if(.., |frozen_value| is_meant(frozen_value.database, &frozen_value.key))
            .collect();
        ended.into_iter().for_each(|frozen_value| watched.adopt(frozen_value.watch));
    }

    /// Finds the frozen values that their keys have changed or given up.
    /// `find` returns the present entry for a database and a key.
    pub(crate) fn review_frozen_values<'k>(&self, find: impl Fn(usize, &[u8]) -> Option<ItemRef<'k, Entry>>) {
        let watched = &mut *self.watched();
        let ended: Vec<FrozenValue> = watched.frozen.extract_if(.., |frozen| !frozen.review(&find)).collect();
        ended.into_iter().for_each(|frozen_value| watched.adopt(frozen_value.watch));
    }

    pub(crate) fn forget_freed(&self) {
        let watched = &mut *self.watched();
        watched.unmeasured.retain(|watch| !watch.is_over());
        watched.unmeasured.shrink_to_fit();
        watched.vanishing.retain(|booking| booking.strong_count() > 0);
        watched.frozen.shrink_to_fit();
    }

    /// Measures one value, or some keys of a table. Returns false if none are left. `garbage` receives the
    /// value if its owner has dropped it meanwhile.
    pub(crate) fn measure(&self, garbage: &mut Vec<Garbage>) -> bool {
        let watched = &mut *self.watched();
        let Some(mut watch) = watched.unmeasured.pop() else { return false };
        let Some(kept) = watch.kept.upgrade() else {
            watched.vanishing.push(watch.booking);
            return true;
        };
        let (bytes, has_more) = kept.contents.measure(&mut watch.part, &mut watch.cursor);
        watch.measured_bytes += bytes;
        kept.booking.raise_to(watch.measured_bytes);
        watched.unmeasured.extend(has_more.then_some(watch));
        garbage.extend(Arc::into_inner(kept).map(|kept| kept.contents));
        true
    }

    /// Whether the size of all values is known.
    pub(crate) fn is_complete(&self) -> bool {
        let watched = &mut *self.watched();
        watched.vanishing.retain(|booking| booking.strong_count() > 0);
        watched.vanishing.is_empty() && watched.unmeasured.is_empty()
    }

    fn watch(&self, contents: Garbage, own_bytes: usize) -> (Arc<Kept>, Watch) {
        let least_bytes = match &contents {
            Garbage::Entry(entry) if entry.is_string() => entry.size_bytes(0),
            _ => contents.cost() * ALLOCATION_MIN_BYTES,
        };
        let kept = Arc::new(Kept { contents, booking: Arc::new(self.book(own_bytes)) });
        let watch = Watch {
            kept: Arc::downgrade(&kept),
            booking: Arc::downgrade(&kept.booking),
            least_bytes: own_bytes + least_bytes,
            measured_bytes: own_bytes,
            part: 0,
            cursor: 0,
        };
        (kept, watch)
    }

    fn watched(&self) -> MutexGuard<'_, Watched> {
        self.0.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watched {
    fn adopt(&mut self, watch: Watch) {
        if let Some(booking) = watch.booking.upgrade() {
            booking.raise_to(watch.least_bytes);
            self.unmeasured.push(watch);
        }
    }
}

impl FrozenValue {
    /// Claims the parts that changes have left to the value.
    /// Returns false if the key may have none of its parts.
    fn review<'k>(&mut self, find: impl Fn(usize, &[u8]) -> Option<ItemRef<'k, Entry>>) -> bool {
        let Some(booking) = self.watch.booking.upgrade() else { return false };
        let Some(entry) = find(self.database, &self.key) else { return false };
        if entry.value_identity() == self.identity {
            self.since = Since::now();
            return true;
        }
        let left_bytes = self.since.left_bytes();
        let is_partly_shared = left_bytes < self.shared_bytes;
        if is_partly_shared {
            booking.raise_to(self.watch.measured_bytes + left_bytes);
        }
        is_partly_shared
    }
}

impl Watch {
    fn is_over(&self) -> bool {
        self.booking.strong_count() == 0
    }
}

impl Booking {
    pub fn account(&self) -> &Account {
        &self.account
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) == 0
    }

    #[inline]
    pub fn raise_to(&self, bytes: usize) {
        if bytes > self.bytes.load(Ordering::Relaxed) {
            let before = self.bytes.fetch_max(bytes, Ordering::Relaxed);
            self.account.0.bytes.fetch_add(bytes.saturating_sub(before), Ordering::AcqRel);
        }
    }
}

impl Drop for Booking {
    fn drop(&mut self) {
        self.account.0.bytes.fetch_sub(*self.bytes.get_mut(), Ordering::AcqRel);
    }
}

impl Kept {
    pub(crate) fn contents(&self) -> &Garbage {
        &self.contents
    }

    /// Ends the use of a view. Returns it as garbage if it may be the last owner of its value.
    pub(crate) fn release(kept: Arc<Self>) -> Option<Garbage> {
        let has_other_owner = Arc::strong_count(&kept) > 1
            || matches!(&kept.contents, Garbage::Entry(entry) if entry.is_frozen());
        (!has_other_owner).then_some(Garbage::Counted(kept))
    }

    /// The memory that would be free without these entries, as far as it is known.
    pub(crate) fn booked_bytes(&self) -> usize {
        self.booking.bytes.load(Ordering::Relaxed)
    }
}
