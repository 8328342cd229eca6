//! Runs the logic of backups with clocks that jump, primaries that pause or lose their keys, writers that are
//! killed, stopped or doubled, and a store that fails or loses objects. Each restore must be right, or
//! refuse.
//!
//! ```text
//!  Primary ─▶ Writer: the shipped decisions ─▶ MemoryStore ─▶ the shipped restore ─▶ checks
//! ```
//!
//! `SHOAL_BACKUP_SEEDS=0..500 cargo test -p shoal-backup
//! simulation` runs other seeds. A failure prints its seed and its events.

mod checks;
mod primary;
mod store;
mod writer;

use crate::archive::{Archive, BATCHES, PACKS, SNAPSHOTS};
use crate::audit::Audit;
use crate::{Storage, batches};
use primary::Primary;
use shoal_state_machine::Rng;
use store::{Health, MemoryStore};
use writer::Writer;

const TICK_MS: u64 = 100;
const START_MS: u64 = 1_800_000_000_000;
/// The time with faults, and the time without them that follows.
const FAULTS_MS: u64 = 240_000;
const CALM_MS: u64 = 70_000;
const CHECK_MS: u64 = 30_000;
const KEEP_MS: u64 = 150_000;
/// The accepted error of a time.
const ERROR_MS: u64 = 1500;
const CLOCK_ERRORS_MS: [i64; 4] = [3000, 20_000, 3_600_000, 31_536_000_000];

struct World {
    rng: Rng,
    /// The true time.
    now_ms: u64,
    primaries: [Primary; 2],
    /// The error of the writers' clock.
    own_error_ms: i64,
    /// The second one is started by mistake. The faults hit the one that has the lease.
    writers: [Option<Writer>; 2],
    /// The supervisor starts the first writer from this time on.
    restart_ms: u64,
    store: MemoryStore,
    storage: Storage,
    /// The faults that end, with their times.
    endings: Vec<(u64, Ending)>,
    /// Most clocks are right at each moment, so each time of the backup must be true.
    has_right_majority: bool,
    /// Objects can be deleted or damaged. A restore may then lack what was stored.
    has_vandal: bool,
    /// The newest true time that a writer has reported as stored.
    promised_ms: u64,
    first_promised_ms: Option<u64>,
    /// The newest true and steady time at the last check.
    checked_ms: Option<(u64, u64)>,
    events: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    ClockErrors,
    Outage,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let store = MemoryStore::default();
        Self {
            has_right_majority: rng.chance(2, 3),
            has_vandal: rng.chance(1, 3),
            rng,
            now_ms: START_MS,
            primaries: [Primary::new("b", "0-8191"), Primary::new("a", "8192-16383")],
            own_error_ms: 0,
            writers: [None, None],
            restart_ms: 0,
            storage: Storage::of("memory".to_owned(), store.clone()),
            store,
            endings: Vec::new(),
            promised_ms: 0,
            first_promised_ms: None,
            checked_ms: None,
            events: vec![format!("seed {seed}")],
        }
    }

    fn run(&mut self) {
        while self.now_ms < START_MS + FAULTS_MS {
            if self.rng.chance(1, 150) {
                self.add_fault();
            }
            self.tick();
            if (self.now_ms - START_MS).is_multiple_of(CHECK_MS) {
                self.check_restores();
            }
        }
        self.endings.iter_mut().for_each(|(time_ms, _)| *time_ms = 0);
        self.primaries.iter_mut().for_each(|primary| primary.down_until_ms = 0);
        self.writers.iter_mut().flatten().for_each(|writer| writer.stopped_until_ms = 0);
        self.restart_ms = 0;
        self.run_calm(CALM_MS);
        self.check_restores();
        self.check_recovery();
    }

    fn run_calm(&mut self, time_ms: u64) {
        (0..time_ms / TICK_MS).for_each(|_| self.tick());
    }

    fn tick(&mut self) {
        self.now_ms += TICK_MS;
        for (_, ending) in
            self.endings.extract_if(.., |(time_ms, _)| *time_ms <= self.now_ms).collect::<Vec<_>>()
        {
            self.note(&format!("end of {ending:?}"));
            match ending {
                Ending::ClockErrors => self.set_clock_errors([true; 3], 0),
                Ending::Outage => _ = self.store.set_health(Health::Good),
            }
        }
        self.primaries.iter_mut().for_each(|primary| primary.tick(self.now_ms, &mut self.rng));
        if self.writers[0].is_none() && self.now_ms >= self.restart_ms {
            self.writers[0] = Some(Writer::new(self.rng.fork()));
        }
        for index in 0..self.writers.len() {
            let Some(writer) = &mut self.writers[index] else { continue };
            match writer.tick(self.now_ms, self.own_error_ms, &mut self.primaries, &self.storage) {
                Ok(()) => {
                    self.promised_ms = self.promised_ms.max(writer.stored_ms().unwrap_or(0));
                    self.first_promised_ms = self.first_promised_ms.or(writer.stored_ms());
                }
                Err(error) => {
                    self.note(&format!("writer {index} ends: {error}"));
                    self.writers[index].take().into_iter().for_each(|writer| writer.release(&self.storage));
                    self.restart_ms = self.restart_ms.max(self.now_ms + 5000);
                }
            }
        }
    }

    fn add_fault(&mut self) {
        if self.writers[1].as_ref().is_some_and(|second| second.stored_ms().is_some()) {
            self.writers.swap(0, 1);
        }
        let length_ms =
            *self.rng.choose(&[1000, 4000, 15_000, 45_000]).unwrap() + self.rng.below(20) * TICK_MS;
        let end_ms = self.now_ms + length_ms;
        let shard = self.rng.index(2);
        let is_open = |ending| self.endings.iter().any(|(_, open)| *open == ending);
        let text = match self.rng.below(12) {
            0..=2 if !is_open(Ending::ClockErrors) => {
                let error_ms =
                    self.rng.choose(&CLOCK_ERRORS_MS).unwrap() * self.rng.choose(&[1, -1]).unwrap();
                let one = self.rng.index(3);
                let clocks =
                    [0, 1, 2].map(|index| index == one || !self.has_right_majority && self.rng.chance(2, 3));
                self.set_clock_errors(clocks, error_ms);
                self.endings.push((end_ms, Ending::ClockErrors));
                format!("the clocks {clocks:?} are off by {error_ms} ms")
            }
            3 | 4 if !is_open(Ending::Outage) => {
                let health = *self
                    .rng
                    .choose(&[Health::Down, Health::LosesReplies, Health::RefusesDeletions])
                    .unwrap();
                self.store.set_health(health);
                self.endings.push((end_ms, Ending::Outage));
                format!("the store is {health:?}")
            }
            5 | 6 => {
                self.writers[0] = None;
                self.restart_ms = end_ms;
                "the writer is killed".to_owned()
            }
            7 => {
                self.writers[0].iter_mut().for_each(|writer| writer.stopped_until_ms = end_ms);
                self.writers[1].get_or_insert_with(|| Writer::new(self.rng.fork()));
                "the writer is stopped, and a second one starts".to_owned()
            }
            8 | 9 => {
                let primary = &mut self.primaries[shard];
                primary.down_until_ms = end_ms;
                format!("primary {shard} is down, and {}", primary.fail(self.now_ms, &mut self.rng))
            }
            10 | 11 if self.has_vandal => self.store.harm(&mut self.rng),
            _ => return,
        };
        self.note(&format!("{text} ({length_ms} ms)"));
    }

    /// The last clock is that of the writers.
    fn set_clock_errors(&mut self, clocks: [bool; 3], error_ms: i64) {
        let errors = self
            .primaries
            .iter_mut()
            .map(|primary| &mut primary.clock_error_ms)
            .chain([&mut self.own_error_ms]);
        errors.zip(clocks).filter(|(_, is_meant)| *is_meant).for_each(|(error, _)| *error = error_ms);
    }

    fn note(&mut self, text: &str) {
        self.events.push(format!("{:>7} {text}", self.now_ms - START_MS));
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.events.join("\n"));
        }
    }
}

#[test]
fn the_history_returns_with_a_folder_that_was_absent() {
    for (folder, has_writer) in [(SNAPSHOTS, true), (PACKS, true), (SNAPSHOTS, false)] {
        let mut world = World::new(0);
        world.has_vandal = false;
        world.run_calm(75_000);
        let put_back = world.store.hide(folder.0);
        world.run_calm(30_000);
        put_back();
        if has_writer {
            world.run_calm(30_000);
        }
        for time_ms in [10_000, 40_000, 70_000] {
            world.check_time(START_MS + time_ms);
        }
        world.check_restores();
    }
}

#[test]
fn the_changes_after_the_last_catalog_return_with_a_batch_that_was_absent_at_a_start() {
    let mut world = World::new(0);
    world.run_calm(45_000);
    world.writers[0].take().unwrap().release(&world.storage);
    let put_back = world.store.hide(&BATCHES.name(20));
    world.primaries.iter_mut().for_each(|primary| primary.replication_id += 1);
    world.run_calm(30_000);
    put_back();
    world.run_calm(30_000);
    world.check_time(START_MS + 40_000);
}

#[test]
fn the_history_returns_with_a_volume_that_has_missed_some_batches() {
    let mut world = World::new(0);
    world.run_calm(30_000);
    let mount = world.store.hide("");
    world.run_calm(45_000);
    drop(world.store.hide(""));
    mount();
    world.run_calm(45_000);
    world.check_time(START_MS + 20_000);
}

#[test]
fn the_earlier_timeline_serves_a_time_whose_new_snapshot_is_missing() {
    let mut world = World::new(0);
    world.run_calm(58_000);
    drop(world.store.hide(&SNAPSHOTS.name(2)));
    world.check_time(START_MS + 52_500);
}

#[test]
fn an_object_that_a_listing_lacks_is_not_missing() {
    let mut world = World::new(0);
    world.run_calm(30_000);
    let catalog = Archive::open(&world.storage).unwrap().catalog;
    world.store.lag_listings(&[BATCHES.0, SNAPSHOTS.0]);
    let findings = Audit::of(&catalog).run(&world.storage).unwrap();
    assert!(findings.harms.is_empty(), "{findings:?}");
}

#[test]
fn a_merge_ends_when_its_pack_is_listed() {
    let mut world = World::new(0);
    world.run_calm(30_000);
    // The merge lists the packs once to find its batches.
    world.store.lag_listings(&[PACKS.0; 2]);
    batches::merge(&world.storage, 0..5).unwrap();
    assert_eq!(batches::packs(&world.storage, 0).unwrap().first(), Some(&(0..5)));
}

#[test]
fn a_restore_is_right_or_refuses() {
    let seeds = std::env::var("SHOAL_BACKUP_SEEDS").unwrap_or_else(|_| "0..4".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let fails = |seed: &u64| std::panic::catch_unwind(|| World::new(*seed).run()).is_err();
    let failed: Vec<u64> = (first.parse().unwrap()..end.parse().unwrap()).filter(fails).collect();
    assert!(failed.is_empty(), "the seeds {failed:?} of {seeds} fail");
}
