//! The disk tier in a keyspace: what it frees, what it costs, and that nothing else notices it.

use super::*;
use crate::Census;
use crate::batch::Batch;
use crate::compression::Mode;
use crate::data_digest::keyspace_digest;
use crate::database::{Layout, assert_tally};
use crate::digest::Digest;
use crate::eviction::tests::{evict_one, policy};
use crate::eviction::{EvictionPool, Ranking};
use crate::snapshot::{BuildOptions, LoadOptions, Loader, Snapshot, SnapshotOptions};
use crate::testing::{Fixture, GivenUp, TestDisk};
use shoal_protocol::OwnedRequest;
use shoal_state_machine::Rng;

const VALUE_BYTES: usize = 1000;

/// A keyspace with its disk.
struct Rig {
    fixture: Fixture,
    disk: TestDisk,
}

/// A snapshot that is being taken, and the digest of the data when it began.
struct Running {
    census: Census,
    batches: Vec<Batch>,
    digest: Digest,
}

impl Rig {
    fn new(size_bytes: u64) -> Self {
        let mut rig = Self { fixture: Fixture::default(), disk: TestDisk::default() };
        rig.resize(size_bytes);
        rig
    }

    /// All keys are cold, and on the disk.
    fn filled(keys: usize) -> Self {
        let mut rig = Self::new(4 << 20);
        (0..keys).for_each(|number| rig.set(number));
        rig.move_all();
        rig
    }

    fn resize(&mut self, size_bytes: u64) {
        self.fixture.keyspace.set_tier(Settings {
            disk: Arc::new(self.disk.clone()),
            directory: "tier".to_owned(),
            size_bytes,
            limit_bytes: 1024,
            used_bytes: || 0,
            is_eager: false,
        });
    }

    fn move_to(&mut self, directory: &str) {
        let settings = self.fixture.keyspace.tier().unwrap().settings().clone();
        self.fixture.keyspace.set_tier(Settings { directory: directory.to_owned(), ..settings });
    }

    fn run(&mut self, words: &[&str]) -> Vec<u8> {
        self.fixture.run_unchecked(&OwnedRequest::new(words))
    }

    fn set(&mut self, number: usize) {
        self.run(&["SET", &number.to_string(), &format!("{number:VALUE_BYTES$}")]);
    }

    fn move_all(&mut self) {
        self.fixture.keyspace.relieve_fully();
        self.fixture.keyspace.with_tier(|tier, _| tier.writer.files.write_tail());
        self.rest();
    }

    /// One turn of a server.
    fn work(&mut self) -> bool {
        let work = |tier: &mut Tier, data: &mut Data<'_>| {
            tier.exchange(data);
            tier.work(data, false, u64::MAX / 2)
        };
        self.fixture.keyspace.with_tier(work) == Some(true)
    }

    fn rest(&mut self) {
        self.fixture.keyspace.with_tier(|tier, _| tier.pass_time(REVIEW_US));
        assert!((0..100_000).any(|_| self.disk.end_all() == 0 && !self.work() && self.disk.running() == 0));
    }

    fn balance(&self) -> Balance {
        self.fixture.keyspace.tier_balance().unwrap()
    }

    fn traffic(&self) -> Traffic {
        self.fixture.keyspace.tier().unwrap().traffic()
    }

    fn fetch(&mut self, key: &str) -> Demand {
        let mut demand = Demand::default();
        let index = self.fixture.database_index;
        self.fixture.keyspace.with_tier(|tier, data| tier.fetch(data, index, key.as_bytes(), 0, &mut demand));
        demand
    }

    fn begin_snapshot(&mut self) -> Running {
        let digest = keyspace_digest(&self.fixture.keyspace);
        Running { census: self.fixture.keyspace.begin_walk(None), batches: Vec::new(), digest }
    }

    /// Returns true at its end.
    fn continue_snapshot(&mut self, running: &mut Running) -> bool {
        self.fixture.keyspace.continue_walk(2000, &mut |batch| running.batches.push(batch))
    }

    fn check_snapshot(&self, running: Running) {
        let options = SnapshotOptions::new(self.fixture.now(), self.fixture.options);
        let file = Snapshot::of_walk(running.census, &mut running.batches.into_iter(), &options).to_vec();
        assert_eq!(self.digest_of_file(&file), running.digest);
    }

    fn digest_of_file(&self, file: &[u8]) -> Digest {
        let mut keyspace = Fixture::new(Layout::Single).keyspace;
        let build = BuildOptions::new(&self.fixture.options, keyspace.hasher());
        assert_eq!(
            Loader::new(LoadOptions::new(self.fixture.now(), build)).feed(&mut keyspace, file),
            Ok(true)
        );
        keyspace_digest(&keyspace)
    }
}

fn random_request(rng: &mut Rng) -> String {
    let key = rng.below(120);
    let other = rng.below(120);
    let text = |rng: &mut Rng| {
        let words = [3, 8, 8, 40, 300, 1500][rng.index(6)];
        String::from_iter((0..words).map(|_| format!("word{:04x}", rng.below(50))))
    };
    match rng.below(300) {
        0 => "FLUSHDB".to_owned(),
        1..3 => format!("SWAPDB {} {}", rng.below(3), rng.below(3)),
        3..9 => format!("SELECT {}", rng.below(3)),
        9..100 => format!("SET {key} {}", text(rng)),
        100..120 => format!("HSET h{key} f{} {other:x<60}", other % 5),
        120..135 => format!("RPUSH l{key} {}", text(rng)),
        135..145 => format!("ZADD z{key} {other} {other:m<40}"),
        145..155 => format!("SADD s{key} {} {}", rng.next_u64() >> 1, rng.next_u64() >> 1),
        155..165 => format!("APPEND {key} x"),
        165..175 => format!("RENAME {key} {other}"),
        175..182 => format!("COPY h{key} h{other} REPLACE"),
        182..190 => format!("MOVE {key} {}", rng.below(3)),
        190..200 => format!("EXPIRE {key} 1000"),
        200..220 => format!("DEL {key} l{key}"),
        220..230 => format!("HGETALL h{key}"),
        230..240 => format!("LRANGE l{key} 0 -1"),
        240..245 => format!("ZRANGE z{key} 0 -1"),
        245..250 => format!("SINTERSTORE s{other} s{key}"),
        250..260 => format!("OBJECT ENCODING {}{key}", ["", "h", "l", "s", "z"][rng.index(5)]),
        _ => format!("MGET {key} {other}"),
    }
}

/// The disk is slow, full or failing at random times, while commands, reads, compaction and snapshots run.
fn run_beside_a_plain_keyspace(seed: u64) {
    let rng = &mut Rng::new(seed);
    let mut plain = Fixture::default();
    let mut rig = Rig::new(1 << 20);
    let mut snapshot = None;
    rig.fixture.keyspace.count_memory(rng.chance(1, 2));
    rig.fixture.keyspace.set_compression([Mode::Off, Mode::On, Mode::Eager][rng.index(3)]);
    for step in 0..3000 {
        let line = random_request(rng);
        let request = OwnedRequest::new(line.split(' '));
        assert!(
            rig.fixture.run_unchecked(&request) == plain.run_unchecked(&request),
            "seed {seed}, step {step}"
        );
        match rng.below(200) {
            0 => rig.disk.set_error(rng.chance(1, 3).then_some("Input/output error")),
            1 => rig.disk.set_room(rng.chance(1, 3).then(|| rng.below(1 << 20))),
            2 => rig.resize([0, 1 << 20, 1 << 20, 2 << 20][rng.index(4)]),
            3 => rig.move_to(&format!("tier{}", rng.below(2))),
            4..6 => _ = rig.fixture.keyspace.with_tier(|tier, _| tier.pass_time(REVIEW_US)),
            6..9 => _ = rig.disk.damage_reads(1),
            9 if snapshot.is_none() => snapshot = Some(rig.begin_snapshot()),
            10..40 => {
                let need = Need { bytes: rng.below(20_000), awaited: Awaited::None, ..Need::ALL };
                rig.fixture.keyspace.relieve(Need { blocks: rng.chance(1, 4), ..need });
            }
            40..60 => _ = rig.fetch(&rng.below(120).to_string()),
            60..120 if rig.disk.running() > 0 => rig.disk.end(rng.index(rig.disk.running())),
            _ => _ = rig.work(),
        }
        if let Some(running) = snapshot.take_if(|running| rig.continue_snapshot(running)) {
            rig.check_snapshot(running);
        }
    }
    let digest = keyspace_digest(&plain.keyspace);
    let options = SnapshotOptions::new(plain.now(), plain.options);
    assert_eq!(
        rig.digest_of_file(&Snapshot::new(&rig.fixture.keyspace, &options).to_vec()),
        digest,
        "seed {seed}"
    );
    rig.fixture.keyspace.databases().for_each(assert_tally);
    assert!(rig.traffic().written_bytes > 0, "seed {seed}");

    drop(snapshot);
    rig.fixture.keyspace.abandon_walk();
    rig.fixture.keyspace.continue_walk(u64::MAX, &mut drop);
    drop(rig.fixture.keyspace.take_garbage());
    rig.disk.set_error(None);
    rig.resize(0);
    rig.rest();
    rig.rest();
    assert_eq!((rig.balance().state, rig.disk.used_bytes()), (State::Off, 0), "seed {seed}");
    assert_eq!(keyspace_digest(&rig.fixture.keyspace), digest, "seed {seed}");
}

#[test]
fn faults_of_the_disk_change_no_reply_and_no_snapshot() {
    (0..3).for_each(run_beside_a_plain_keyspace);
}

#[test]
#[ignore = "long"]
fn faults_of_the_disk_change_no_reply_and_no_snapshot_with_many_seeds() {
    (3..40).for_each(run_beside_a_plain_keyspace);
}

#[test]
fn a_cold_value_keeps_little_memory() {
    let rig = Rig::filled(100);
    let key = b"a key of 16 byte";
    let plain = Entry::new(key, crate::NewValue::Bytes(&[b'x'; VALUE_BYTES]), None);
    assert_eq!(ColdSize::of(&plain), Some(ColdSize { memory_bytes: 48, record_bytes: 1020 }));
    rig.fixture.keyspace.database(0).for_each(|entry| {
        assert_eq!(entry.size_bytes(0) as u64, entry.with_plain(ColdSize::of).unwrap().memory_bytes);
    });
    assert_eq!((rig.balance().values, rig.balance().record_bytes), (100, 102_000));
}

#[test]
fn a_value_leaves_the_memory_only_when_it_is_written() {
    let mut rig = Rig::new(4 << 20);
    (0..2000).for_each(|number| rig.set(number));
    let digest = keyspace_digest(&rig.fixture.keyspace);
    let need = Need { blocks: false, ..Need::ALL };
    let relief =
        std::iter::repeat_with(|| rig.fixture.keyspace.relieve(need)).find(|own| *own != Relief::Continues);
    assert_eq!(relief, Some(Relief::AwaitsDisk));
    rig.fixture.keyspace.with_tier(|tier, _| (0..2).for_each(|_| tier.pass_time(STALL_US)));
    assert_eq!(rig.balance().state, State::Stalled);

    rig.disk.set_error(Some("Input/output error"));
    rig.move_all();
    assert_eq!((rig.balance().state, rig.disk.used_bytes()), (State::Failing, 0));
    assert_eq!(keyspace_digest(&rig.fixture.keyspace), digest);

    rig.disk.set_error(None);
    rig.rest();
    rig.rest();
    rig.move_all();
    assert_eq!((rig.balance().state, rig.balance().values), (State::Ready, 2000));
    assert_eq!(keyspace_digest(&rig.fixture.keyspace), digest);
}

#[test]
fn a_read_is_used_only_if_its_entry_has_not_changed() {
    let mut rig = Rig::filled(10);
    let mut demands = ["1", "2"].map(|key| rig.fetch(key));
    rig.run(&["SET", "1", &"new".repeat(100)]);
    rig.fixture.keyspace.relieve_fully();
    rig.rest();
    assert!(demands.iter_mut().all(Demand::is_met));
    assert_eq!(rig.run(&["GETRANGE", "1", "0", "2"]), b"$3\r\nnew\r\n");
    assert_eq!(rig.run(&["GETRANGE", "2", "-1", "-1"]), b"$1\r\n2\r\n");
    assert_eq!((rig.traffic().reads, rig.traffic().blocking_reads), (2, 0));
}

#[test]
fn damaged_bytes_are_read_again_and_then_end_the_process() {
    let mut rig = Rig::filled(10);
    rig.disk.damage_reads(1);
    assert_eq!(rig.run(&["GETRANGE", "2", "-1", "-1"]), b"$1\r\n2\r\n");
    let readers: [fn(&mut Rig); 3] = [
        |rig| _ = rig.run(&["GET", "3"]),
        |rig| _ = keyspace_digest(&rig.fixture.keyspace),
        |rig| {
            rig.fetch("4");
            rig.rest();
        },
    ];
    for read in readers {
        rig.disk.damage_reads(3);
        let end = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| read(&mut rig))).unwrap_err();
        assert_eq!(end.downcast_ref::<GivenUp>().unwrap().0, "its checksum is wrong");
    }
}

#[test]
fn damage_in_the_record_of_a_deleted_key_ends_nothing() {
    for position in [5, 500] {
        let mut rig = Rig::filled(100);
        let database = rig.fixture.keyspace.database(0);
        let offset = database.entry(database.find(b"7").unwrap()).cold().unwrap().extent.offset as usize;
        rig.run(&["DEL", "7"]);
        let digest = keyspace_digest(&rig.fixture.keyspace);
        let mut distances = [offset + position].into_iter();
        rig.disk.damage_files(|| distances.next().unwrap_or(1 << 30));
        assert_eq!(keyspace_digest(&rig.fixture.keyspace), digest);
        rig.resize(0);
        rig.rest();
        assert_eq!((rig.balance().state, keyspace_digest(&rig.fixture.keyspace)), (State::Off, digest));
    }
}

#[test]
fn writers_wait_for_the_room_that_a_snapshot_holds_after_a_flush() {
    let mut rig = Rig::filled(3000);
    let mut running = rig.begin_snapshot();
    rig.run(&["FLUSHALL"]);
    drop(rig.fixture.keyspace.take_garbage());
    (0..3000).for_each(|number| rig.set(number));
    rig.move_all();
    assert!(rig.balance().values < 1000);
    assert_eq!(rig.fixture.keyspace.relieve(Need { blocks: false, ..Need::ALL }), Relief::AwaitsDisk);
    assert_eq!(rig.balance().state, State::Held);
    while !rig.continue_snapshot(&mut running) {
        rig.disk.end_all();
    }
    rig.check_snapshot(running);
    drop(rig.fixture.keyspace.take_garbage());
    rig.move_all();
    assert_eq!(rig.balance().values, 3000);
}

#[test]
fn another_directory_ends_a_failure_and_takes_all_values() {
    let mut rig = Rig::filled(1000);
    rig.disk.set_error(Some("Input/output error"));
    (1000..2000).for_each(|number| rig.set(number));
    rig.move_all();
    assert_eq!(rig.balance().state, State::Failing);
    let digest = keyspace_digest(&rig.fixture.keyspace);
    let written_bytes = rig.traffic().written_bytes;
    rig.disk.set_error(None);
    rig.move_to("other");
    assert_eq!(rig.balance().state, State::Ready);
    rig.move_all();
    rig.move_all();
    assert_eq!((rig.balance().values, keyspace_digest(&rig.fixture.keyspace)), (2000, digest));
    assert!(rig.traffic().written_bytes - written_bytes >= rig.balance().record_bytes);
}

#[test]
fn eviction_spares_the_cold_keys_of_a_failing_tier() {
    let mut rig = Rig::filled(2000);
    rig.disk.set_error(Some("Input/output error"));
    rig.fixture.now_ms += 10_000;
    rig.run(&["SELECT", "1"]);
    (2000..3500).for_each(|number| rig.set(number));
    rig.move_all();
    let values = rig.balance().values;
    assert!(values < 3300, "{values}");
    let pool = &mut EvictionPool::default();
    for _ in 0..100 {
        evict_one(&mut rig.fixture, pool, policy(Ranking::LeastRecentlyUsed, false)).unwrap();
    }
    assert_eq!(rig.balance().values, values);
}

#[test]
fn a_disk_that_has_lost_room_gives_up_its_keys_in_turn_with_the_others() {
    let mut rig = Rig::filled(2000);
    rig.disk.set_room(Some(rig.disk.used_bytes()));
    rig.rest();
    rig.fixture.now_ms += 10_000;
    (2000..2300).for_each(|number| rig.set(number));
    let pool = &mut EvictionPool::default();
    for _ in 0..128 {
        evict_one(&mut rig.fixture, pool, policy(Ranking::LeastRecentlyUsed, false)).unwrap();
    }
    assert!((1920..1960).contains(&rig.balance().values), "{:?}", rig.balance());
}

#[test]
fn a_tier_with_hardly_any_room_is_full_and_rests() {
    let mut rig = Rig::new(4 << 20);
    rig.disk.set_room(Some(40 << 10));
    rig.rest();
    (0..100).for_each(|number| rig.set(number));
    let need = Need { blocks: true, ..Need::ALL };
    assert!((0..1000).any(|_| rig.fixture.keyspace.relieve(need) == Relief::Exhausted));
    rig.rest();
    assert_eq!((rig.balance().state, rig.traffic().copied_bytes), (State::Full, 0));
}

#[test]
fn the_size_for_large_values_lets_them_move() {
    let mut rig = Rig::new(size_for(2 * 100_020, 100_020));
    rig.run(&["MSET", "a", &"a".repeat(100_000), "b", &"b".repeat(100_000)]);
    rig.move_all();
    assert_eq!(rig.balance().values, 2);
}

#[test]
fn the_hand_spares_the_values_in_use_until_no_other_is_left() {
    let mut rig = Rig::new(4 << 20);
    for number in 0..1000 {
        rig.set(number);
        rig.run(&["STRLEN", "0"]);
        if number >= 50 {
            let need = Need { bytes: 1000, ..Need::ALL };
            assert!((0..3).any(|_| rig.fixture.keyspace.relieve(need) == Relief::Enough));
        }
    }
    let database = rig.fixture.keyspace.database(0);
    assert!(database.entry(database.find(b"0").unwrap()).cold().is_none());
    assert_eq!(rig.balance().values, 950);
    rig.move_all();
    assert_eq!(rig.balance().values, 1000);
}

#[test]
fn overwrites_write_little_twice_and_deletions_free_the_disk() {
    const KEYS: usize = 2500;
    let mut rig = Rig::filled(KEYS);
    let mut rng = Rng::new(1);
    let before = rig.traffic();
    for _ in 0..4 * KEYS / 50 {
        (0..50).for_each(|_| rig.set(rng.index(KEYS)));
        rig.fixture.keyspace.relieve_fully();
        assert_eq!(rig.balance().values, KEYS as u64);
        assert!(rig.disk.used_bytes() <= 4 << 20);
    }
    let written_bytes = rig.traffic().written_bytes - before.written_bytes;
    assert!(written_bytes < (2 * 4 * KEYS * VALUE_BYTES) as u64, "{written_bytes}");
    assert_eq!(rig.traffic().blocking_reads, 0);

    (KEYS / 10..KEYS).for_each(|number| _ = rig.run(&["DEL", &number.to_string()]));
    rig.rest();
    assert!(rig.disk.used_bytes() < 600_000, "{}", rig.disk.used_bytes());
    rig.run(&["FLUSHALL"]);
    drop(rig.fixture.keyspace.take_garbage());
    rig.rest();
    assert_eq!(rig.disk.used_bytes(), 0);
}

#[test]
fn a_full_disk_keeps_room_for_compaction() {
    let mut rig = Rig::new(1 << 30);
    rig.disk.set_room(Some(2 << 20));
    rig.rest();
    for round in 0..6 {
        (0..2000).filter(|number| round == 0 || number % 6 == round).for_each(|number| rig.set(number));
        rig.move_all();
        assert_eq!((rig.balance().state, rig.balance().freeable_bytes), (State::Full, 0), "round {round}");
        assert!(rig.balance().values > 1600);
    }
}

#[test]
fn a_snapshot_reads_whole_blocks_and_opens_nothing() {
    let mut rig = Rig::filled(1000);
    let mut running = rig.begin_snapshot();
    let mut transfers = 0;
    while !rig.continue_snapshot(&mut running) {
        transfers += rig.disk.end_all();
    }
    // The batches have the values themselves.
    rig.disk.damage_reads(u32::MAX);
    rig.check_snapshot(running);
    assert_eq!((transfers, rig.balance().open_bytes), (8, 0));
}

#[test]
fn a_command_that_reads_many_values_itself_keeps_few_open() {
    let mut rig = Rig::filled(3000);
    for number in 0..3000 {
        rig.run(&["RPUSH", "list", &number.to_string()]);
    }
    assert_eq!(
        rig.run(&["SORT", "list", "BY", "*", "ALPHA", "DESC", "LIMIT", "0", "1"]),
        b"*1\r\n$4\r\n2999\r\n"
    );
    assert_eq!(rig.traffic().blocking_reads, 3000);
    assert!(rig.balance().open_bytes <= UNANNOUNCED_MAX_BYTES as u64);
}

#[test]
fn open_values_that_a_flush_has_left_do_not_stop_the_hand() {
    let mut rig = Rig::filled(10);
    rig.run(&["GET", "1"]);
    rig.run(&["FLUSHALL", "ASYNC"]);
    rig.fixture.keyspace.relieve_fully();
    assert_eq!(rig.balance().open_bytes, VALUE_BYTES as u64);
    (0..5).for_each(|number| rig.set(number));
    rig.fixture.keyspace.relieve_fully();
    assert_eq!(rig.balance().values, 5);
}
