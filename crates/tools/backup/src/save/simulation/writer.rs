//! One process of `shoal backup --follow` with its lease.
//! It connects a [`Rehearsal`] to the modelled primaries.

use super::primary::Primary;
use super::{ERROR_MS, KEEP_MS};
use crate::Storage;
use crate::archive::Archive;
use crate::save::lease::{Lease, Process, RENEWAL_MS};
use crate::save::rehearsal::{Clocks, Connection, Options, Rehearsal, TimedStatus};
use shoal_client::Address;
use shoal_manager::Operator;
use shoal_source::tap::Contents;
use shoal_source::view::{self, SourceView};
use shoal_source::{ErrorKind, Outcome, fail};
use shoal_state_machine::Rng;
use shoal_stream::ReaderId;
use std::collections::BTreeMap;

const SNAPSHOT_AGE_MS: u64 = 50_000;
const PROBE_MS: u64 = 500;
/// The number of bytes that a reader gets in one tick, so a backlog takes time.
const READ_BYTES: usize = 1500;

pub(super) struct Writer {
    pub stopped_until_ms: u64,
    rng: Rng,
    id: u64,
    lease: Lease,
    renewal_due_ms: u64,
    running: Option<Running>,
}

struct Running {
    rehearsal: Rehearsal,
    began_ms: u64,
    readers: BTreeMap<ReaderId, Reader>,
}

struct Reader {
    shard: usize,
    replication_id: String,
    offset: usize,
}

impl Writer {
    pub fn new(mut rng: Rng) -> Self {
        let id = rng.next_u64();
        Self {
            stopped_until_ms: 0,
            rng,
            id,
            lease: Lease::new(id, Process::default()),
            renewal_due_ms: 0,
            running: None,
        }
    }

    /// The newest true time that this process has stored. The times of an earlier one can reach into its
    /// first moments.
    pub fn stored_ms(&self) -> Option<u64> {
        let running = self.running.as_ref()?;
        running.rehearsal.stored_ms().filter(|stored_ms| *stored_ms >= running.began_ms + ERROR_MS)
    }

    pub fn release(self, storage: &Storage) {
        self.lease.release(storage);
    }

    /// The true time serves as the monotonic clock. An error ends the process.
    pub fn tick(
        &mut self,
        now_ms: u64,
        own_error_ms: i64,
        primaries: &mut [Primary],
        storage: &Storage,
    ) -> Outcome {
        if now_ms < self.stopped_until_ms {
            return Ok(());
        }
        if now_ms >= self.renewal_due_ms {
            self.renewal_due_ms = match self.lease.renew(storage, || now_ms, |_| false) {
                Ok(true) => now_ms + RENEWAL_MS,
                Err(error) if error.kind == ErrorKind::Taken || self.running.is_none() => return Err(error),
                _ => now_ms + 500,
            };
        }
        let may_write = now_ms < self.lease.valid_until_ms();
        let wall_ms = now_ms.saturating_add_signed(own_error_ms);
        if self.running.is_none() && may_write {
            self.running = Some(self.start(now_ms, wall_ms, primaries, storage)?);
        }
        let Some(running) = &mut self.running else { return Ok(()) };
        running.rehearsal.tick(now_ms, wall_ms, false)?;
        running.rehearsal.see_survey(Ok(survey(now_ms, primaries)));
        running.keep_readers(now_ms, primaries);
        running.read(now_ms, primaries);
        if may_write {
            running.rehearsal.store_next(storage);
            if self.rng.chance(1, 4) {
                running.rehearsal.do_slow_job(storage);
            }
        }
        Ok(())
    }

    fn start(
        &mut self,
        now_ms: u64,
        wall_ms: u64,
        primaries: &[Primary],
        storage: &Storage,
    ) -> Outcome<Running> {
        self.lease.set_predecessor(Archive::open(storage)?.catalog.writer);
        let options = Options {
            operator: Operator::default(),
            follows: true,
            keep_ms: KEEP_MS,
            set_aside_max: 3,
            snapshot_age_ms: SNAPSHOT_AGE_MS,
            writer: self.id,
        };
        let primaries_ms = primaries.iter().map(|primary| primary.clock_ms(now_ms)).collect();
        let clocks = Clocks { now_ms, wall_ms, primaries_ms };
        let rehearsal = Rehearsal::start(options, storage, survey(now_ms, primaries), &clocks)?;
        Ok(Running { rehearsal, began_ms: now_ms, readers: BTreeMap::new() })
    }
}

impl Running {
    fn keep_readers(&mut self, now_ms: u64, primaries: &mut [Primary]) {
        for connection in self.rehearsal.take_connections() {
            match connection {
                Connection::Open { id, address, .. } => {
                    let shard = (0..primaries.len()).find(|shard| address_of(*shard) == address).unwrap();
                    if let Err(error) = self.connect(id, shard, &mut primaries[shard], now_ms) {
                        self.rehearsal.end_reader(id, error);
                    }
                }
                Connection::Close(id) => _ = self.readers.remove(&id),
            }
        }
    }

    fn connect(&mut self, id: ReaderId, shard: usize, primary: &mut Primary, now_ms: u64) -> Outcome {
        if now_ms < primary.down_until_ms {
            fail!(Server: "it is down");
        }
        let replication_id = primary.id();
        let offset = match self.rehearsal.greet(id, status_of(primary, now_ms), true)? {
            Some(point) => {
                self.rehearsal.continue_stream(id, None)?;
                point.offset as usize
            }
            None => {
                self.rehearsal.begin_snapshot(id, primary.id(), primary.stream.len() as u64)?;
                let contents = Contents {
                    keys: primary.keys(),
                    lineage: primary.lineage.clone(),
                    ..Contents::default()
                };
                self.rehearsal.end_snapshot(id, primary.snapshot(), Some(contents))?;
                primary.stream.len()
            }
        };
        self.readers.insert(id, Reader { shard, replication_id, offset });
        Ok(())
    }

    fn read(&mut self, now_ms: u64, primaries: &[Primary]) {
        for (&id, reader) in &mut self.readers {
            if let Err(error) = reader.read(id, &mut self.rehearsal, &primaries[reader.shard], now_ms) {
                self.rehearsal.end_reader(id, error);
            }
        }
    }
}

impl Reader {
    fn read(&mut self, id: ReaderId, rehearsal: &mut Rehearsal, primary: &Primary, now_ms: u64) -> Outcome {
        // A stopped process can miss the whole time in which a primary is down.
        if now_ms < primary.down_until_ms || self.replication_id != primary.id() {
            fail!(Server: "the connection has ended");
        }
        let bytes = primary.stream[self.offset..].chunks(READ_BYTES).next().unwrap_or_default();
        self.offset += bytes.len();
        rehearsal.take_stream(id, bytes, now_ms)?;
        if now_ms.is_multiple_of(PROBE_MS) {
            rehearsal.see_probe(id, status_of(primary, now_ms))?;
        }
        Ok(())
    }
}

fn address_of(shard: usize) -> Address {
    Address::Tcp { host: "shard".to_owned(), port: shard as i64 + 1 }
}

fn survey(now_ms: u64, primaries: &[Primary]) -> SourceView {
    let listed = (0..primaries.len()).filter(|shard| primaries[*shard].is_listed(now_ms));
    let mut view = SourceView::default();
    view.primaries = listed.map(|shard| view::Primary::alone(address_of(shard))).collect();
    view.fingerprint.add_id("cluster");
    view
}

fn status_of(primary: &Primary, now_ms: u64) -> TimedStatus {
    TimedStatus { status: primary.status(now_ms), asked_ms: now_ms, answered_ms: now_ms }
}
