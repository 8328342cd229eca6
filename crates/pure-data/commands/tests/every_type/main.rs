//! The promises that each type of a built-in module keeps.
//! The commands come from `testing/exercise/families`.

mod heap;

use heap::{Counting, growth_bytes};
use shoal_exercise::{Exercise, Words};
use shoal_protocol::command::{COMMANDS, Flags};
use shoal_protocol::modules::{FAMILIES, Family};
use shoal_protocol::value::Decoder;
use shoal_protocol::{Command, OwnedRequest};
use shoal_state_machine::Rng;
use shoal_store::context::Propagation;
use shoal_store::data_digest::{content_digest, keyspace_digest};
use shoal_store::defragmentation::{KeyCounts, Pass};
use shoal_store::digest::Digest;
use shoal_store::mover::{DensePages, Mover};
use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader, Snapshot, SnapshotOptions, dump};
use shoal_store::table::Item;
use shoal_store::testing::Fixture;
use std::collections::{BTreeMap, BTreeSet};

/// From this size on, a clone must share nearly all memory with its original.
const LARGE_BYTES: usize = 100_000;

/// A primary with the random commands of one family.
struct Primary {
    fixture: Fixture,
    exercise: Exercise,
    rng: Rng,
}

impl Primary {
    fn new(family: &Family, seed: u64) -> Self {
        Self { fixture: empty(), exercise: Exercise::of(family.name), rng: Rng::new(seed) }
    }

    fn with_large_values(family: &Family) -> Self {
        let mut primary = Self::new(family, 1);
        for words in primary.exercise.setup("", &mut |end| primary.rng.below(end)) {
            let reply = primary.fixture.run_unchecked(&OwnedRequest::new(&words));
            assert!(!reply.starts_with(b"-"), "{}: {}", show(&words), reply.escape_ascii());
        }
        primary.run_many(300);
        primary
    }

    fn run(&mut self) -> (Words, Vec<u8>) {
        let words = self.exercise.draw("", &mut |end| self.rng.below(end));
        self.fixture.now_ms += 7;
        let reply = self.fixture.run_words(&words);
        (words, reply)
    }

    fn run_many(&mut self, count: usize) {
        (0..count).for_each(|_| drop(self.run()));
    }

    /// Runs further commands here and on twins, which must answer and end alike.
    fn compare_futures(&mut self, twins: &mut [Fixture], mut before_each: impl FnMut(&mut Fixture)) {
        for _ in 0..300 {
            let (words, reply) = self.run();
            for twin in twins.iter_mut() {
                before_each(twin);
                twin.now_ms = self.fixture.now_ms;
                let other = twin.run_words(&words);
                // The memory of a value depends on its history.
                let shows_memory = ["memoryUsage", "Memory usage"].iter().any(|name| contains(&reply, name))
                    || show(&words).contains("MEMORY");
                assert!(shows_memory || other == reply, "{}: {}", show(&words), other.escape_ascii());
            }
        }
        twins.iter().for_each(|twin| assert_same(twin, &self.fixture, "a twin"));
    }
}

fn empty() -> Fixture {
    Fixture::with_families(shoal_commands::FAMILIES)
}

fn show(words: &Words) -> String {
    words.join(&b' ').escape_ascii().to_string()
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

fn payloads(fixture: &Fixture) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut payloads = BTreeMap::new();
    fixture.keyspace.database(0).for_each(|entry| {
        payloads.insert(entry.key().to_vec(), dump(entry.key(), entry.value(), &fixture.options));
    });
    payloads
}

fn digest_of(fixture: &Fixture, key: &[u8]) -> Option<Digest> {
    let database = fixture.keyspace.database(0);
    database.find(key).map(|found| content_digest(database.entry(found).value()))
}

#[track_caller]
fn assert_same(one: &Fixture, other: &Fixture, name: &str) {
    let own = payloads(one);
    let others = payloads(other);
    let differing = own.keys().chain(others.keys()).find(|key| own.get(*key) != others.get(*key));
    assert_eq!(differing.map(|key| key.escape_ascii().to_string()), None, "{name} differs in a key");
    assert_eq!(keyspace_digest(&one.keyspace), keyspace_digest(&other.keyspace), "{name}");
}

fn load(file: &[u8]) -> Fixture {
    let mut fixture = empty();
    let build = BuildOptions::new(&fixture.options, fixture.keyspace.hasher());
    let mut loader = Loader::new(LoadOptions::new(fixture.now(), build));
    file.chunks(1000).for_each(|piece| _ = loader.feed(&mut fixture.keyspace, piece).expect("it loads"));
    assert!(loader.is_done());
    fixture
}

fn rewritten(original: &Fixture) -> Fixture {
    let usual = SnapshotOptions::new(original.now(), original.options);
    let options = SnapshotOptions { as_commands: true, aof_base: true, checksum: false, ..usual };
    let mut fixture = empty();
    let mut decoder = Decoder::new();
    decoder.feed(&Snapshot::new(&original.keyspace, &options).to_vec());
    while let Some(request) = decoder.next_value().expect("it is RESP") {
        let words = request.as_elements().into_iter().flatten().filter_map(|word| word.as_bytes());
        let reply = fixture.run_unchecked(&OwnedRequest::new(words));
        assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
    }
    fixture
}

fn a_replica_with_other_settings_gets_the_same_data(family: &Family) {
    let mut written = BTreeSet::new();
    let mut types = BTreeSet::new();
    for seed in 0..4 {
        let mut primary = Primary::new(family, seed);
        let mut replica = empty();
        replica.access.from_primary = true;
        replica.rng = Rng::new(99);
        replica.now_ms = 5;
        let options = &mut replica.options;
        options.filters.bloom_capacity = 7;
        options.filters.bloom_error_rate = 0.2;
        options.filters.cuckoo_capacity = 8;
        options.filters.cuckoo_expansions_max = 1;
        options.series.retention_ms = 3;
        options.series.duplicate_policy = "sum";
        for _ in 0..600 {
            let (words, _) = primary.run();
            let effects = &mut primary.fixture.effects;
            let mut requests: Vec<_> =
                effects.expired_deletions.drain(..).map(|(_, request)| request).collect();
            if effects.dirty > 0 {
                written.extend(Command::of_words(&words).map(|command| command.name));
                match std::mem::take(&mut effects.propagation) {
                    Propagation::Verbatim => requests.push(OwnedRequest::new(&words)),
                    Propagation::Instead(instead) => requests.extend(instead),
                }
            }
            for request in &requests {
                let reply = replica.run_unchecked(request);
                assert!(
                    !contains(&[b"\n", &reply[..]].concat(), "\n-ERR"),
                    "{}: {}",
                    show(&words),
                    reply.escape_ascii()
                );
            }
            primary.fixture.keyspace.database(0).for_each(|entry| _ = types.insert(entry.type_name()));
        }
        assert_same(&replica, &primary.fixture, &format!("the replica of seed {seed}"));
    }
    let own = COMMANDS.iter().filter(|row| row.family.is_some_and(|own| own.name == family.name));
    // The writes without keys concern search indexes, which are not values.
    for command in own.filter(|row| row.flags.contains(Flags::WRITE) && !row.key_specs.is_empty()) {
        // The pieces for LOADCHUNK come from replies, so the tests of the family cover it.
        let is_covered = written.contains(command.name) || command.name.ends_with("loadchunk");
        assert!(is_covered, "no line of the exercise changes data with {}", command.name);
    }
    family.types.iter().for_each(|row| assert!(types.contains(row.name), "{} is missing", row.name));
}

fn files_give_the_same_data_and_the_same_future(family: &Family) {
    let mut primary = Primary::with_large_values(family);
    let options = SnapshotOptions::new(primary.fixture.now(), primary.fixture.options);
    let file = Snapshot::new(&primary.fixture.keyspace, &options).to_vec();
    let mut twins = [load(&file), rewritten(&primary.fixture)];
    twins.iter().for_each(|twin| assert_same(twin, &primary.fixture, "a loaded file"));
    primary.compare_futures(&mut twins, |_| {});
}

fn copies_and_frozen_views_keep_their_value(family: &Family) {
    let mut primary = Primary::with_large_values(family);
    let mut copies = Vec::new();
    for (key, payload) in payloads(&primary.fixture) {
        let [copy, restored] = [b"copy:", b"load:"].map(|prefix| [prefix, &key[..]].concat());
        assert_eq!(primary.fixture.run_words(&[b"COPY", &key[..], &copy]), b":1\r\n");
        assert_eq!(primary.fixture.run_words(&[b"RESTORE", &restored[..], b"0", &payload]), b"+OK\r\n");
        copies.extend([copy, restored].map(|name| (name, digest_of(&primary.fixture, &key))));
    }
    let before = keyspace_digest(&primary.fixture.keyspace);
    let census = primary.fixture.keyspace.begin_walk(None);
    let mut batches = Vec::new();
    primary.run_many(300);
    assert!(primary.fixture.keyspace.continue_walk(u64::MAX, &mut |batch| batches.push(batch)));
    primary.run_many(300);
    let options = SnapshotOptions::new(primary.fixture.now(), primary.fixture.options);
    let file = Snapshot::of_walk(census, &mut batches.into_iter(), &options).to_vec();
    assert_eq!(keyspace_digest(&load(&file).keyspace), before);
    assert_ne!(keyspace_digest(&primary.fixture.keyspace), before);
    for (name, digest) in copies {
        assert_eq!(digest_of(&primary.fixture, &name), digest, "{}", name.escape_ascii());
    }
}

fn memory_is_counted_and_large_values_are_shared(family: &Family) {
    let Primary { mut fixture, .. } = Primary::with_large_values(family);
    let mut large = BTreeSet::new();
    for key in payloads(&fixture).into_keys() {
        let database = fixture.keyspace.database_mut(0);
        let entry = database.remove(database.find(&key).expect("it was listed"), true);
        let name = key.escape_ascii();
        let counted = entry.size_bytes(0);
        let estimate = entry.size_bytes(5);
        assert!(estimate <= counted * 2 && counted <= estimate * 2, "{name}: {estimate} of {counted}");
        if counted >= LARGE_BYTES {
            let mut copy = None;
            let copied = growth_bytes(|| copy = Some(entry.copied(b"copy")));
            assert!(copied <= counted as i64 / 8, "{name}: a clone takes {copied} of {counted} bytes");
            large.insert(entry.type_name());
        }
        let freed = -growth_bytes(|| drop(entry));
        assert!(freed.abs_diff(counted as i64) <= 64 + counted as u64 / 8, "{name}: {counted} of {freed}");
    }
    family.types.iter().for_each(|row| assert!(large.contains(row.name), "no {} is large", row.name));
}

fn defragmentation_changes_nothing(family: &Family) {
    let mut primary = Primary::with_large_values(family);
    let twin = Primary::with_large_values(family);
    let mut twins = [twin.fixture];
    let mut pass = Pass::default();
    let mut step = |fixture: &mut Fixture| {
        let pages = &mut DensePages::new(0);
        let mut mover = Mover::new(&Counting, pages);
        let continues = pass.step(&mut fixture.keyspace, &mut mover, 50, &mut KeyCounts::default());
        if !continues {
            pass = Pass::default();
        }
        continues.then_some(mover.moved_bytes)
    };
    let moved_bytes: u64 = std::iter::from_fn(|| step(&mut twins[0])).take(100_000).sum();
    let mut all_bytes = 0;
    twins[0].keyspace.database(0).for_each(|entry| all_bytes += entry.size_bytes(0) as u64);
    assert!(moved_bytes >= all_bytes / 2, "one pass moves {moved_bytes} of {all_bytes} bytes");
    primary.compare_futures(&mut twins, |fixture| _ = step(fixture));
}

fn a_damaged_payload_is_refused_or_gives_a_usable_value(family: &Family) {
    let mut primary = Primary::new(family, 5);
    primary.fixture.options.skip_checksum = true;
    primary.fixture.options.compress = false;
    primary.fixture.options.value_max_bytes = 1 << 24;
    primary.run_many(200);
    let originals = Vec::from_iter(payloads(&primary.fixture));
    let mut refused = 0;
    for _ in 0..400 {
        let (key, mut payload) = originals[primary.rng.below(originals.len() as u64) as usize].clone();
        // The sizes are at the beginning.
        let at = 10 + primary.rng.below(payload.len().min(120) as u64 - 10) as usize;
        payload[at] = primary.rng.below(256) as u8;
        let reply = primary.fixture.run_words(&[b"RESTORE", &key[..], b"0", &payload, b"REPLACE"]);
        refused += usize::from(reply.starts_with(b"-"));
        primary.run_many(5);
    }
    assert!(refused > 0);
}

#[test]
fn a_reserved_value_has_its_memory_before_the_first_item() {
    for (reserve, add) in [
        ("BF.RESERVE k 0.01 6000000", "BF.ADD k #"),
        ("CF.RESERVE k 8000000", "CF.ADD k #"),
        ("CMS.INITBYDIM k 1000000 2", "CMS.INCRBY k # 1"),
        ("TOPK.RESERVE k 5 500000 2 0.9", "TOPK.ADD k #"),
    ] {
        let mut fixture = empty();
        let mut growth_of =
            |line: &str| growth_bytes(|| _ = fixture.run_unchecked(&OwnedRequest::new(line.split(' '))));
        let reserved = growth_of(reserve);
        let added: i64 = (0..500).map(|item| growth_of(&add.replace('#', &item.to_string()))).sum();
        assert!((8_000_000..8_500_000).contains(&reserved), "{reserve}: {reserved}");
        assert!(added.abs() < 20_000, "{add}: {added}");
    }
}

macro_rules! for_each_family {
    ($($test:ident),*) => {
        mod each_family {
            $(
                #[test]
                fn $test() {
                    super::FAMILIES.iter().for_each(super::$test);
                }
            )*
        }
    };
}

for_each_family!(
    a_replica_with_other_settings_gets_the_same_data,
    files_give_the_same_data_and_the_same_future,
    copies_and_frozen_views_keep_their_value,
    memory_is_counted_and_large_values_are_shared,
    defragmentation_changes_nothing,
    a_damaged_payload_is_refused_or_gives_a_usable_value
);
