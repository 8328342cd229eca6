//! Keeps a storage location without locks to one writer. It needs no conditional writes, and no agreement of
//! clocks.
//!
//! Each writer first writes a *bid* under a name of its own, and then lists all bids. So of two writers,
//! at least one sees the other. A writer holds the lease once it sees no other living bid. It then changes
//! its bid regularly. A bid is dead after it has not changed for [`DEATH_MS`], and its writer stops
//! writing earlier than that.
//!
//! A holder that could not renew in time must win the lease again.
//! It loses if another writer has stored a catalog meanwhile.

use crate::Storage;
use crate::archive::{self, CATALOGS};
use serde::{Deserialize, Serialize};
use shoal_source::{ErrorKind, Outcome};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const FOLDER: &str = "leases";
/// The time between two renewals.
pub(super) const RENEWAL_MS: u64 = 4000;
/// The time after the start of a renewal in which the holder can begin a write.
const VALID_MS: u64 = 14_000;
pub(super) const DEATH_MS: u64 = 20_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bid {
    pub writer: u64,
    pub process: Process,
    renewals: u64,
    has_held: bool,
    /// The writer has ended, and could not delete its bid.
    is_released: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Process {
    pub host: String,
    /// Processes with the same text here can look each other up by their IDs. It is empty if that is unknown.
    pub space: String,
    pub id: u32,
}

pub(super) struct Lease {
    own: Bid,
    valid_until_ms: u64,
    /// The writer of the catalog that this one continues.
    predecessor: Option<u64>,
    /// The bytes of the other bids, and the time at which they were first read.
    seen: BTreeMap<String, (Vec<u8>, u64)>,
}

impl Lease {
    pub fn new(writer: u64, process: Process) -> Self {
        let own = Bid { writer, process, ..Bid::default() };
        Self { own, valid_until_ms: 0, predecessor: None, seen: BTreeMap::new() }
    }

    /// No write may begin from this time on.
    pub fn valid_until_ms(&self) -> u64 {
        self.valid_until_ms
    }

    pub fn set_predecessor(&mut self, writer: u64) {
        self.predecessor = Some(writer);
    }

    /// Renews the lease, or takes one step to win it. Returns whether it is held. `clock` must be monotonic.
    ///
    /// # Errors
    /// [`ErrorKind::Taken`] is final. After other errors, the caller can try again.
    pub fn renew(
        &mut self,
        storage: &Storage,
        clock: impl Fn() -> u64,
        has_ended: impl Fn(&Process) -> bool,
    ) -> Outcome<bool> {
        let began_ms = clock();
        self.write(storage)?;
        if clock() >= self.valid_until_ms {
            let is_alone = self.read_other_bids(storage, &clock, has_ended)?;
            self.check_catalog(storage)?;
            if !is_alone {
                return Ok(false);
            }
            self.own.has_held = true;
            self.write(storage)?;
        }
        self.valid_until_ms = began_ms + VALID_MS;
        Ok(clock() < self.valid_until_ms)
    }

    /// Lets the next writer begin at once. Without this, it only waits longer.
    pub fn release(mut self, storage: &Storage) {
        if storage.delete(&[self.name()]).is_err() {
            self.own.is_released = true;
            _ = self.write(storage);
        }
    }

    fn name(&self) -> String {
        format!("{FOLDER}/{:016x}", self.own.writer)
    }

    fn write(&mut self, storage: &Storage) -> Outcome {
        self.own.renewals += 1;
        storage.replace(&self.name(), &serde_json::to_vec(&self.own).unwrap_or_default())
    }

    /// Returns whether all other bids are dead.
    fn read_other_bids(
        &mut self,
        storage: &Storage,
        clock: impl Fn() -> u64,
        has_ended: impl Fn(&Process) -> bool,
    ) -> Outcome<bool> {
        let mut earlier = self.seen.clone();
        let mut dead = Vec::new();
        let own_name = self.name();
        let mut seen = BTreeMap::new();
        let is_other = |name: &String| *name != own_name && name.len() == own_name.len();
        for name in storage.list(FOLDER, None)?.into_iter().filter(is_other) {
            let before_ms = clock();
            let bytes = match storage.read(&name) {
                Err(error) if error.kind == ErrorKind::Missing => continue,
                read => read?,
            };
            let bid: Bid = serde_json::from_slice(&bytes).unwrap_or_default();
            let rank = |bid: &Bid| (bid.has_held, Reverse(bid.writer));
            match earlier.remove(&name) {
                _ if bid.is_released || has_ended(&bid.process) => dead.push(name),
                Some((old, since_ms)) if old == bytes && before_ms >= since_ms + DEATH_MS => dead.push(name),
                Some(unchanged) if unchanged.0 == bytes => _ = seen.insert(name, unchanged),
                Some(_) if rank(&bid) > rank(&self.own) => {
                    let Process { host, id, .. } = bid.process;
                    return Err(storage
                        .taken()
                        .reworded(|text| format!("{text} It is process {id} on {host}.")));
                }
                _ => _ = seen.insert(name, (bytes, clock())),
            }
        }
        // The credentials may lack the permission to delete. A dead bid then only delays each start.
        _ = storage.delete(&dead);
        let is_alone = seen.is_empty();
        self.seen.retain(|name, _| dead.contains(name));
        self.seen.append(&mut seen);
        Ok(is_alone)
    }

    fn check_catalog(&self, storage: &Storage) -> Outcome {
        let Some(predecessor) = self.predecessor else { return Ok(()) };
        let Some((number, name)) = CATALOGS.list(storage, 0)?.pop() else { return Ok(()) };
        match archive::read_catalog(storage, number, &name) {
            Ok(catalog) if ![predecessor, self.own.writer].contains(&catalog.writer) => {
                Err(storage.taken().reworded(|text| format!("{text} It has written {name}.")))
            }
            Err(error) if !error.is_loss() => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;

    fn renew(lease: &mut Lease, storage: &Storage, now_ms: u64) -> Result<bool, ErrorKind> {
        lease.renew(storage, || now_ms, |process| process.id == 9).map_err(|error| error.kind)
    }

    fn lease(writer: u32) -> Lease {
        Lease::new(writer.into(), Process { id: writer, ..Process::default() })
    }

    #[test]
    fn a_newcomer_is_refused_while_the_holder_lives() {
        let directory = tempfile::tempdir().unwrap();
        let storage = &Storage::at(directory.path());
        let mut holder = lease(2);
        let mut newcomer = lease(1);
        assert_eq!([renew(&mut holder, storage, 0), renew(&mut newcomer, storage, 0)], [Ok(true), Ok(false)]);
        assert_eq!(renew(&mut holder, storage, RENEWAL_MS), Ok(true));
        assert_eq!(renew(&mut newcomer, storage, RENEWAL_MS), Err(ErrorKind::Taken));
        newcomer.release(storage);
        holder.release(storage);
        assert_eq!(
            [renew(&mut lease(9), storage, 0), renew(&mut lease(3), storage, 0)],
            [Ok(true), Ok(true)]
        );
    }

    #[test]
    fn a_silent_holder_is_replaced_and_cannot_return() {
        let directory = tempfile::tempdir().unwrap();
        let storage = &Storage::at(directory.path());
        let mut old = lease(1);
        let mut new = lease(2);
        assert_eq!(renew(&mut old, storage, 0), Ok(true));
        old.set_predecessor(0);
        assert_eq!(
            [0, DEATH_MS - 1, DEATH_MS].map(|now_ms| renew(&mut new, storage, now_ms)),
            [Ok(false), Ok(false), Ok(true)]
        );
        assert!(old.valid_until_ms() < DEATH_MS);
        let catalog = crate::object::encode(0, &Catalog { writer: 2, ..Catalog::default() }, &[]).unwrap();
        storage.write(&CATALOGS.name(0), &catalog).unwrap();
        new.release(storage);
        assert_eq!(renew(&mut old, storage, 2 * DEATH_MS), Err(ErrorKind::Taken));
    }
}
