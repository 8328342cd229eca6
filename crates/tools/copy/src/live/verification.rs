//! The comparisons of a switch. Each runs in another thread, while the copy follows.

use super::batch::Halt;
use super::fetching::{Fetched, fetch};
use super::follower::Changed;
use crate::choice::{Choice, Key};
use crate::compare::{self, CompareOptions, Difference, Finding, differences, differing, without_large};
use crate::side::Side;
use shoal_manager::Operator;
use shoal_source::{Error, ErrorKind, Outcome, spawn};
use std::collections::BTreeSet;
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

/// The time in which the destination may catch up with a key, while the source takes writes.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// The maximum number of keys that a switch copies again.
const DIFFERENT_MAX: usize = 100_000;
/// While clients still write, the changed keys are compared again until only this many are left, but at most
/// `ROUNDS_MAX` times.
const FEW_KEYS: usize = 2000;
const ROUNDS_MAX: usize = 5;
/// The time of the pause that changed keys may take, if their changes were applied exactly.
const PAUSED_TIME: Duration = Duration::from_millis(200);
const READ_TOGETHER: usize = 128;

pub(super) type Switching<T = ()> = Result<T, Stop>;

pub(super) enum Stop {
    /// The switch fails, and the copy continues.
    Failed(Error),
    Halted(Halt),
}

/// The copy, as a comparison sees it.
pub(super) trait Following {
    /// Applies one batch, or waits a moment.
    fn pulse(&mut self) -> Switching;

    /// The keys that batches have changed since the last call.
    fn take_changed(&mut self) -> Changed;
}

pub(super) struct Verification {
    /// The source and the destination. A thread has them while it compares.
    sides: Option<[Side; 2]>,
    choice: Choice,
    /// `None` while the pause must compare all keys.
    found: Option<Found>,
    /// The keys that have changed since their last comparison, or have differed in it.
    unsettled: BTreeSet<Key>,
    /// Further keys have changed.
    has_unknown: bool,
    /// See [`Changed::is_inexact`].
    is_inexact: bool,
}

/// The result of a comparison of all keys.
struct Found {
    compared: u64,
    different: BTreeSet<Key>,
    /// The keys that kept changing, and were never seen equal. `None` if there are too many.
    unproven: Option<Vec<Key>>,
}

/// The result of the comparison in the pause.
pub(super) struct Verified {
    pub compared: u64,
    /// Some changed keys were not compared again.
    pub has_skipped: bool,
    pub different: Vec<Key>,
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<Halt> for Stop {
    fn from(halt: Halt) -> Self {
        Self::Halted(halt)
    }
}

impl Verification {
    /// It compares nothing before [`Self::set_sides`].
    pub fn new(choice: &Choice) -> Self {
        Self {
            sides: None,
            choice: choice.clone(),
            found: None,
            unsettled: BTreeSet::new(),
            has_unknown: false,
            is_inexact: false,
        }
    }

    pub fn set_sides(&mut self, sides: [Side; 2]) {
        self.sides = Some(sides);
    }

    /// Compares all keys under writes, and then those that have changed meanwhile.
    /// Returns the number of all keys.
    pub fn prepare(&mut self, copy: &mut dyn Following) -> Switching<u64> {
        copy.take_changed();
        let choice = self.choice.clone();
        let found = self.beside(copy, move |sides| compare_all(sides, choice, CATCH_UP_TIME))?;
        let mut last_count = usize::MAX;
        for _ in 0..ROUNDS_MAX {
            self.take_changed(copy);
            let count = self.unsettled.len();
            if count <= FEW_KEYS || count > last_count / 4 * 3 {
                break;
            }
            let keys = Vec::from_iter(std::mem::take(&mut self.unsettled));
            self.unsettled = self.beside(copy, move |sides| differing(sides, &keys))?.into_iter().collect();
            last_count = count;
        }
        Ok(self.found.insert(found).compared)
    }

    /// The source must be paused, and the destination must have all its writes.
    /// Without `is_exact`, any changed key can differ.
    pub fn finish(&mut self, copy: &mut dyn Following, is_exact: bool) -> Switching<Verified> {
        self.take_changed(copy);
        let is_exact = is_exact && !self.is_inexact;
        let mut found = self.found.take();
        if !is_exact && self.has_unknown || found.as_ref().is_some_and(|found| found.unproven.is_none()) {
            found = None;
        }
        let choice = self.choice.clone();
        let unsettled = std::mem::take(&mut self.unsettled);
        let has_unknown = self.has_unknown;
        self.beside(copy, move |sides| {
            let began_at = Instant::now();
            let is_prepared = found.is_some();
            let found = found.map_or_else(|| compare_all(sides, choice, Duration::ZERO), Ok)?;
            let mut compared = if is_prepared { found.different.len() as u64 } else { found.compared };
            let mut different = Vec::from_iter(found.different);
            // Nothing shows that these were ever right, so neither their size nor the time excuses them.
            let unproven = Vec::from_iter(BTreeSet::from_iter(found.unproven.unwrap_or_default()));
            different.extend(differing(sides, &unproven)?);
            compared += if is_prepared { unproven.len() as u64 } else { 0 };
            let unsettled =
                Vec::from_iter(unsettled.into_iter().filter(|key| unproven.binary_search(key).is_err()));
            let mut has_skipped = is_prepared && has_unknown;
            let to_compare = if is_prepared { unsettled.as_slice() } else { &[] };
            let mut rest = to_compare.chunks(READ_TOGETHER).peekable();
            while let Some(keys) = rest.next_if(|_| !is_exact || began_at.elapsed() < PAUSED_TIME) {
                let chosen = if is_exact { without_large(&mut sides[1], keys)? } else { keys.to_vec() };
                different.extend(differing(sides, &chosen)?);
                compared += chosen.len() as u64;
                has_skipped |= chosen.len() < keys.len();
            }
            has_skipped |= rest.peek().is_some();
            // A key can expire between its two reads, so each one is read again.
            let different = differing(sides, &Vec::from_iter(BTreeSet::from_iter(different)))?;
            Ok(Verified { compared, has_skipped, different })
        })
    }

    /// The steps that give these keys the values of the source. In Shoal, an equal series keeps its value
    /// when its aggregates are replaced, because its open buckets may be more exact than new ones.
    pub fn repairs(
        &mut self,
        copy: &mut dyn Following,
        keys: Vec<Key>,
        is_to_shoal: bool,
    ) -> Switching<Fetched> {
        let choice = self.choice.clone();
        self.beside(copy, move |sides| {
            let mut fetched = fetch(&mut sides[0], &choice, &keys)?;
            if is_to_shoal {
                let different = BTreeSet::from_iter(differing(sides, &fetched.added_sources)?);
                let equal = fetched.added_sources.iter().filter(|key| !different.contains(*key));
                let equal = equal.cloned().collect();
                fetched.leave_out(&equal);
            }
            Ok(fetched)
        })
    }

    pub fn differences(
        &mut self,
        copy: &mut dyn Following,
        keys: Vec<Key>,
    ) -> Switching<Vec<(Key, Difference)>> {
        self.beside(copy, move |sides| differences(sides, &keys))
    }

    fn take_changed(&mut self, copy: &mut dyn Following) {
        let mut changed = copy.take_changed();
        self.unsettled.append(&mut changed.keys);
        self.has_unknown |= changed.is_incomplete;
        self.is_inexact |= changed.is_inexact;
    }

    /// Does work in another thread, while the copy follows.
    /// After an error of the copy, the thread ends by itself.
    pub fn beside<T: Send + 'static>(
        &mut self,
        copy: &mut dyn Following,
        work: impl FnOnce(&mut [Side; 2]) -> Outcome<T> + Send + 'static,
    ) -> Switching<T> {
        let ended = || ErrorKind::Local.error("The comparison has ended without a result.");
        let mut sides = self.sides.take().ok_or_else(ended)?;
        let (sender, receiver) = mpsc::sync_channel(1);
        spawn("compare", move || {
            let result = work(&mut sides);
            _ = sender.send((sides, result));
        })?;
        loop {
            copy.pulse()?;
            match receiver.try_recv() {
                Ok((sides, result)) => {
                    self.sides = Some(sides);
                    return Ok(result?);
                }
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Err(ended().into()),
            }
        }
    }
}

/// Compares all keys. Differences of libraries are ignored, because the switch corrects them in any case.
fn compare_all(sides: &mut [Side; 2], choice: Choice, wait: Duration) -> Outcome<Found> {
    let options = CompareOptions { choice, wait, expiry_tolerance: Duration::ZERO };
    let mut found = Found { compared: 0, different: BTreeSet::new(), unproven: Some(Vec::new()) };
    let mut see = |Finding { database, name, difference, .. }| {
        let Some(database) = database else { return };
        if difference.is_some() && found.different.len() <= DIFFERENT_MAX {
            found.different.insert((database, name));
        } else if let Some(unproven) = &mut found.unproven {
            unproven.push((database, name));
            found.unproven.take_if(|unproven| unproven.len() > DIFFERENT_MAX);
        }
    };
    let summary = compare::everything(sides, &options, &Operator::default(), &mut see)?;
    if found.different.len() > DIFFERENT_MAX {
        let text = format!(
            "{} keys differ. `shoal compare` names them, and `shoal copy reset` begins again.",
            summary.different
        );
        return Err(ErrorKind::Refused.error(text));
    }
    Ok(Found { compared: summary.keys, ..found })
}
