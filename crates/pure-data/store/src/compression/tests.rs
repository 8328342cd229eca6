//! Compression in a keyspace: what it saves, and that nothing else notices it.

use super::*;
use crate::data_digest::{content_digest, keyspace_digest};
use crate::database::assert_tally;
use crate::snapshot::{BuildOptions, LoadOptions, Loader, Snapshot, SnapshotOptions};
use crate::table::Item as _;
use crate::testing::Fixture;
use shoal_protocol::OwnedRequest;
use shoal_state_machine::Rng;

const PERIOD_US: u64 = 100_000;
const KEYS: usize = 4000;
const ROOM_BYTES: u64 = 1 << 30;

/// A value of about 400 bytes. The shape chooses the names of its fields.
fn record(shape: u64, number: usize) -> String {
    let mut names = Rng::new(shape);
    let mut values = Rng::new(number as u64);
    String::from_iter((0..18).map(|_| format!("{:016x}:{},", names.next_u64(), values.below(1000))))
}

fn run(fixture: &mut Fixture, words: &[&str]) -> Vec<u8> {
    fixture.run_unchecked(&OwnedRequest::new(words))
}

/// Writes strings and hashes in turn.
fn fill(fixture: &mut Fixture, shape: u64) {
    for number in 0..KEYS {
        let key = format!("{shape}:{number}");
        let value = record(shape, number);
        match number % 2 {
            0 => run(fixture, &["SET", &key, &value, "EX", "100000"]),
            _ => run(fixture, &["HSET", &key, "id", "17", "body", &value]),
        };
    }
}

fn filled() -> Fixture {
    let mut fixture = Fixture::default();
    fixture.keyspace.count_memory(true);
    fixture.keyspace.set_compression(Mode::On);
    fill(&mut fixture, 1);
    fixture
}

/// Lets time pass as the node does.
fn pass(fixture: &mut Fixture, seconds: u64, room_bytes: u64) {
    for _ in 0..seconds * 1_000_000 / PERIOD_US {
        fixture.now_ms += PERIOD_US / 1000;
        let keyspace = &mut fixture.keyspace;
        keyspace.begin_compression_period(PERIOD_US, room_bytes);
        while keyspace.compression().is_some_and(Compression::has_work) {
            keyspace.compress();
        }
        keyspace.compression_mut().and_then(Compression::take_training).iter().for_each(Training::run);
    }
}

fn compressed() -> Fixture {
    let mut fixture = filled();
    pass(&mut fixture, 20, ROOM_BYTES);
    fixture
}

fn usage(fixture: &Fixture) -> Usage {
    fixture.keyspace.compression_balance().usage
}

fn size_bytes(fixture: &Fixture) -> usize {
    let mut bytes = 0;
    fixture.keyspace.database(0).for_each(|entry| bytes += entry.size_bytes(0));
    bytes
}

#[test]
#[ignore = "long"]
fn only_cold_values_are_compressed_and_an_idle_server_finishes() {
    let mut fixture = filled();
    let plain_bytes = size_bytes(&fixture);
    let digest = keyspace_digest(&fixture.keyspace);
    for _ in 0..15 {
        run(&mut fixture, &["GET", "1:0"]);
        pass(&mut fixture, 1, ROOM_BYTES);
    }
    assert_eq!(usage(&fixture).values, KEYS as u64 - 1);
    fixture.check("OBJECT IDLETIME 1:2", ":15");
    pass(&mut fixture, 15, ROOM_BYTES);
    assert!(!fixture.keyspace.compression_balance().is_running);
    assert!(size_bytes(&fixture) < plain_bytes * 2 / 5, "{} of {plain_bytes}", size_bytes(&fixture));
    assert_eq!(keyspace_digest(&fixture.keyspace), digest);
    assert_tally(fixture.keyspace.database(0));
    assert_eq!((usage(&fixture).values, usage(&fixture).open_bytes), (KEYS as u64, 0));
}

#[test]
fn commands_get_the_same_replies() {
    let mut plain = filled();
    let mut packed = compressed();
    plain.now_ms = packed.now_ms;
    let lines = "GET 1:0; STRLEN 1:2; APPEND 1:4 x; SETRANGE 1:6 3 abc; SETBIT 1:8 1 1; GETDEL 1:10; INCR 1:12; \
        OBJECT ENCODING 1:14; PERSIST 1:16; RENAME 1:18 a; COPY 1:20 b; DUMP 1:22; BITOP NOT c 1:24; SET 1:26 1; \
        HGETALL 1:1; HSET 1:3 id 18; HDEL 1:5 body; HEXPIRE 1:7 100 FIELDS 1 id; OBJECT ENCODING 1:9; EXPIRE 1:11 99; \
        MOVE 1:13 1; DUMP 1:15; LPUSH 1:17 a; GET 1:19; TYPE 1:21; SET 1:23 a; COPY 1:25 d; HINCRBY d id 1; HLEN 1:25";
    for line in lines.split("; ") {
        assert_eq!(packed.run(line), plain.run(line), "{line}");
    }
    assert_eq!(keyspace_digest(&packed.keyspace), keyspace_digest(&plain.keyspace));
    packed.keyspace.databases().for_each(assert_tally);
}

#[test]
#[ignore = "long"]
fn reads_keep_only_a_few_values_open() {
    let mut fixture = compressed();
    let closed_bytes = size_bytes(&fixture);
    for number in 0..KEYS {
        run(&mut fixture, &[if number % 2 == 0 { "GET" } else { "HGETALL" }, &format!("1:{number}")]);
    }
    assert!((20_000..256 << 10).contains(&usage(&fixture).open_bytes), "{:?}", usage(&fixture));
    pass(&mut fixture, 15, ROOM_BYTES);
    assert_eq!(size_bytes(&fixture), closed_bytes);
}

#[test]
#[ignore = "long"]
fn a_scan_closes_no_popular_value() {
    let mut fixture = compressed();
    for _ in 0..3 {
        (0..100).step_by(2).for_each(|number| _ = run(&mut fixture, &["GET", &format!("1:{number}")]));
    }
    (100..KEYS).step_by(2).for_each(|number| _ = run(&mut fixture, &["GET", &format!("1:{number}")]));
    let database = fixture.keyspace.database(0);
    let is_open = |number: usize| {
        let found = database.find(format!("1:{number}").as_bytes()).unwrap();
        database.entry(found).compressed().is_some_and(|compressed| compressed.is_open)
    };
    assert!((0..100).step_by(2).all(is_open));
    assert!((100..1100).step_by(2).filter(|number| is_open(*number)).count() < 10);
}

#[test]
#[ignore = "long"]
fn a_snapshot_opens_nothing_and_loads_compressed() {
    let mut fixture = compressed();
    fill(&mut fixture, 2);
    fill(&mut fixture, 3);
    let options = SnapshotOptions::new(fixture.now(), fixture.options);
    let file = Snapshot::new(&fixture.keyspace, &options).to_vec();
    let mut walked = std::collections::BTreeMap::new();
    fixture.keyspace.begin_walk(None);
    fixture.keyspace.continue_walk(u64::MAX, &mut |batch| {
        batch.for_each(|record| {
            _ = walked.insert(record.key.to_vec(), (content_digest(record.value), record.expiry_ms));
        });
    });
    assert_eq!((walked.len(), usage(&fixture).open_bytes), (3 * KEYS, 0));
    fixture.keyspace.database(0).for_each(|entry| {
        let digest = entry.with_plain(|plain| content_digest(plain.value()));
        assert_eq!(walked[entry.key()], (digest, entry.expiry_ms()));
    });
    let mut loaded = fixture.keyspace.empty_like();
    let build = BuildOptions::new(&fixture.options, loaded.hasher());
    assert_eq!(Loader::new(LoadOptions::new(fixture.now(), build)).feed(&mut loaded, &file), Ok(true));
    assert_eq!(keyspace_digest(&loaded), keyspace_digest(&fixture.keyspace));
    // The values before a dictionary for their shape may still wait for a review.
    assert!(loaded.compression().unwrap().usage().values > 6000);
}

#[test]
fn a_relief_takes_hot_values_until_none_is_left() {
    let mut fixture = filled();
    let plain_bytes = size_bytes(&fixture);
    fixture.keyspace.relieve_fully();
    assert_eq!(usage(&fixture).values, KEYS as u64);
    assert!(size_bytes(&fixture) < plain_bytes * 2 / 5);
}

#[test]
fn the_work_for_a_new_value_does_not_depend_on_the_other_keys() {
    let mut fixture = filled();
    fixture.keyspace.relieve_fully();
    let work = |fixture: &Fixture| fixture.keyspace.compression().unwrap().treatment.work();
    let before = work(&fixture);
    run(&mut fixture, &["SET", "new", &record(1, 0)]);
    let balance = fixture.keyspace.compression_balance();
    assert_eq!(balance.waiting_bytes, record(1, 0).len() as u64);
    assert!((1..balance.waiting_bytes).contains(&balance.freeable_bytes), "{balance:?}");
    let need = Need { awaited: Awaited::None, ..Need::ALL };
    assert_eq!(fixture.keyspace.relieve(Need { spared_bytes: 1000, ..need }), Relief::Exhausted);
    assert_eq!(usage(&fixture).values, KEYS as u64);
    assert_eq!(fixture.keyspace.relieve(need), Relief::Exhausted);
    assert_eq!(usage(&fixture).values, KEYS as u64 + 1);
    assert!(work(&fixture) - before < 200, "{}", work(&fixture) - before);
}

#[test]
fn keys_that_come_and_go_do_not_fill_the_queue() {
    let mut fixture = Fixture::default();
    fixture.keyspace.set_compression(Mode::On);
    let value = record(1, 0);
    for number in 0..9000 {
        let key = (number % 3).to_string();
        run(&mut fixture, &["SET", &key, &value]);
        run(&mut fixture, &["DEL", &key]);
    }
    pass(&mut fixture, 1, ROOM_BYTES);
    assert!(!fixture.keyspace.databases().any(has_candidates));
}

/// The requests use lists and streams of many small nodes, and small collections.
fn random_request(rng: &mut Rng, step: u64) -> String {
    let text = format!(
        "{}-of-a-long-and-also-rather-repetitive-text-{}",
        "element".repeat(rng.index(4)),
        rng.below(9)
    );
    let [one, other] = [rng.below(60), rng.below(300)];
    let [id, later] = [rng.below(step + 1), rng.below(step + 1)];
    let many_ids = Vec::from_iter((0..70).map(|count| format!("{}-0", id + 9 * count))).join(" ");
    match rng.below(64) {
        0..=7 => format!("LPUSH list {text} {text}"),
        8..=15 => format!("RPUSH list {text} {}", text.repeat(1 + 200 * rng.index(20) / 19)),
        16 => format!("LPOP list {}", one / 8),
        17 => format!("RPOP list {}", one / 8),
        18 => format!("LSET list {other} {text}"),
        19 => format!("LINSERT list BEFORE {text} new-{text}"),
        20 => format!("LREM list {} {text}", rng.below(7).cast_signed() - 3),
        21 => format!("LTRIM list {} -{}", one / 10, 1 + other / 50),
        22 => format!("LRANGE list {one} {other}"),
        23 => format!("LPOS list {text} RANK -2"),
        24..=43 => format!("XADD stream {step}-0 field {text}"),
        44 => format!("XDEL stream {id}-0 {later}-0"),
        45 => format!("XDEL stream {many_ids}"),
        46 => format!("XTRIM stream MINID {} {}", ["=", "~"][rng.index(2)], id / 3),
        47 => format!("XTRIM stream MAXLEN {} ACKED", 200 + other),
        48 => format!("XRANGE stream {id} + COUNT 9"),
        49 => format!("XREVRANGE stream {id} - COUNT 9"),
        50 => format!("XREADGROUP GROUP group consumer COUNT {one} STREAMS stream >"),
        51 => format!("XAUTOCLAIM stream group other 0 {id} COUNT 5"),
        52 => format!("XACK stream group {many_ids}"),
        53 => ["COPY list copy REPLACE", "COPY stream copy REPLACE", "DUMP copy"][rng.index(3)].to_owned(),
        54 => format!("SADD set {}", &text[text.len() - 40..]),
        55 => format!("SADD integers {one} {other}"),
        56 => format!("ZADD sorted {one} {}", &text[text.len() - 40..]),
        57 => format!("LMOVE list short LEFT {}", ["LEFT", "RIGHT"][rng.index(2)]),
        58 => "LTRIM short 0 2".to_owned(),
        59 => format!("ZRANGE sorted 0 {one} WITHSCORES"),
        60 => "SINTERCARD 2 set integers".to_owned(),
        _ => format!("OBJECT ENCODING {}", ["list", "set", "integers", "sorted", "short"][rng.index(5)]),
    }
}

#[test]
fn collections_give_the_same_replies_in_each_form() {
    let mut rng = Rng::new(7);
    let [mut plain, mut packed] =
        [(); 2].map(|()| Fixture::after(&["XGROUP CREATE stream group 0 MKSTREAM"]));
    for fixture in [&mut plain, &mut packed] {
        fixture.options.limits.list_max_listpack_size = 4;
        fixture.options.limits.stream_node_max_entries = 3;
    }
    let mut most_values = 0;
    for step in 1..3000 {
        let line = random_request(&mut rng, step);
        let words = Vec::from_iter(line.split(' '));
        assert_eq!(run(&mut packed, &words), run(&mut plain, &words), "step {step}: {line}");
        match rng.below(200) {
            0 => packed.keyspace.set_compression(Mode::Off),
            1..=2 => packed.keyspace.set_compression(Mode::On),
            3..=6 => packed.keyspace.set_compression(Mode::Eager),
            7..=40 => pass(&mut packed, 1, ROOM_BYTES),
            41..=50 => packed.keyspace.relieve_fully(),
            _ => continue,
        }
        packed.now_ms = plain.now_ms;
        packed.keyspace.databases().for_each(assert_tally);
        most_values = most_values.max(usage(&packed).values);
    }
    assert!(most_values > 150, "{most_values}");
    let file = |fixture: &Fixture| {
        Snapshot::new(&fixture.keyspace, &SnapshotOptions::new(fixture.now(), fixture.options)).to_vec()
    };
    assert!(file(&packed) == file(&plain));
}

#[test]
fn a_long_list_is_compressed_while_it_is_built() {
    let mut fixture = Fixture::default();
    fixture.options.limits.list_max_listpack_size = 8;
    (0..KEYS).for_each(|number| _ = run(&mut fixture, &["RPUSH", "list", &record(1, number)]));
    let plain_bytes = size_bytes(&fixture);
    let digest = keyspace_digest(&fixture.keyspace);
    let file =
        Snapshot::new(&fixture.keyspace, &SnapshotOptions::new(fixture.now(), fixture.options)).to_vec();
    fixture.keyspace.clear_all();
    let build =
        BuildOptions { compresses: true, ..BuildOptions::new(&fixture.options, fixture.keyspace.hasher()) };
    assert_eq!(
        Loader::new(LoadOptions::new(fixture.now(), build)).feed(&mut fixture.keyspace, &file),
        Ok(true)
    );
    assert!(size_bytes(&fixture) < plain_bytes / 2, "{} of {plain_bytes}", size_bytes(&fixture));
    assert_eq!(keyspace_digest(&fixture.keyspace), digest);
}

#[test]
#[ignore = "long"]
fn a_relief_learns_each_new_shape_and_outlasts_the_setting() {
    let mut fixture = compressed();
    let first_bytes = size_bytes(&fixture);
    for shape in 2..5 {
        fill(&mut fixture, shape);
        fixture.keyspace.relieve_fully();
    }
    assert!(size_bytes(&fixture) < first_bytes * 9 / 2, "{} after {first_bytes}", size_bytes(&fixture));
    fixture.keyspace.set_compression(Mode::Off);
    run(&mut fixture, &["HDEL", "1:1", "absent"]);
    fixture.keyspace.relieve_fully();
    assert_eq!(usage(&fixture).values, 4 * KEYS as u64);
}

#[test]
#[ignore = "long"]
fn a_new_dictionary_serves_the_old_and_the_new_shape() {
    let mut fixture = compressed();
    let first_bytes = size_bytes(&fixture);
    fill(&mut fixture, 2);
    pass(&mut fixture, 20, ROOM_BYTES);
    assert!(size_bytes(&fixture) < first_bytes * 22 / 10, "{} after {first_bytes}", size_bytes(&fixture));
}

#[test]
#[ignore = "long"]
fn values_become_plain_only_with_room() {
    let mut fixture = compressed();
    let closed_bytes = size_bytes(&fixture);
    fixture.keyspace.set_compression(Mode::Off);
    pass(&mut fixture, 15, 0);
    assert_eq!(size_bytes(&fixture), closed_bytes);
    run(&mut fixture, &["DEL", "absent"]);
    pass(&mut fixture, 15, ROOM_BYTES);
    assert!(fixture.keyspace.compression().is_none());
    assert_eq!(keyspace_digest(&fixture.keyspace), keyspace_digest(&filled().keyspace));
}

#[test]
#[ignore = "long"]
fn a_flush_drops_the_dictionaries_that_have_learned_from_its_database() {
    let mut fixture = compressed();
    fixture.check_all(&[
        ("MOVE 1:0 1", ":1"),
        ("SELECT 2", "+OK"),
        ("SET a 1", "+OK"),
        ("FLUSHDB SYNC", "+OK"),
    ]);
    assert_eq!(usage(&fixture).dictionaries, 1);
    fixture.check_all(&[("SELECT 0", "+OK"), ("FLUSHDB SYNC", "+OK"), ("SELECT 1", "+OK")]);
    pass(&mut fixture, 15, ROOM_BYTES);
    assert_eq!(usage(&fixture).dictionaries, 0);
    fixture.check("GET 1:0", &format!("\"{}\"", record(1, 0)));
}

#[test]
#[ignore = "long"]
fn random_bytes_stay_plain() {
    let mut fixture = Fixture::default();
    fixture.keyspace.set_compression(Mode::On);
    let mut rng = Rng::new(5);
    for number in 0..KEYS {
        let value = Vec::from_iter((0..50).flat_map(|_| rng.next_u64().to_le_bytes()));
        fixture.run_unchecked(&OwnedRequest::new([b"SET", number.to_string().as_bytes(), &value]));
    }
    pass(&mut fixture, 20, ROOM_BYTES);
    assert_eq!((usage(&fixture).values, usage(&fixture).dictionaries), (0, 0));
    assert!(!fixture.keyspace.compression_balance().is_running);
}

#[test]
fn copies_that_share_their_nodes_do_not_grow() {
    let mut fixture = Fixture::default();
    fixture.keyspace.set_compression(Mode::On);
    for number in 0..200 {
        run(&mut fixture, &["RPUSH", "list", &record(1, number)]);
        run(&mut fixture, &["XADD", "stream", "*", "field", &record(1, number)]);
    }
    for copy in 0..20 {
        fixture.check_all(&[
            (&format!("COPY list list{copy}"), ":1"),
            (&format!("COPY stream stream{copy}"), ":1"),
        ]);
    }
    fixture.keyspace.relieve_fully();
    // The 21 frames of a node replace its one plain block only if they are smaller. A later dictionary can
    // make them a little larger again.
    let Balance { usage, waiting_bytes, .. } = fixture.keyspace.compression_balance();
    assert!(usage.held_bytes() <= usage.plain_bytes / 21 * 5 / 4 && waiting_bytes == 0, "{usage:?}");
    assert_tally(fixture.keyspace.database(0));
}

#[test]
#[ignore = "long"]
fn the_flush_of_another_database_takes_no_memory_that_is_not_free() {
    for room_bytes in [0, 400 << 10, ROOM_BYTES] {
        let mut fixture = Fixture::default();
        fixture.keyspace.set_compression(Mode::On);
        for number in 0..1000 {
            let page = String::from_iter((0..10).map(|part| record(number % 50 * 10 + part, 0)))
                + &record(1, number as usize);
            run(&mut fixture, &["SET", &number.to_string(), &page]);
        }
        fixture.check("SELECT 1", "+OK");
        run(&mut fixture, &["SET", "other", &record(1, 0)]);
        pass(&mut fixture, 10, ROOM_BYTES);
        let before = usage(&fixture);
        fixture.check("FLUSHDB SYNC", "+OK");
        pass(&mut fixture, 10, room_bytes);
        assert!(
            usage(&fixture).held_bytes() < before.held_bytes() * 11 / 10,
            "{before:?}, {:?}",
            usage(&fixture)
        );
        assert!(!fixture.keyspace.compression_balance().is_running);
    }
}

#[test]
fn a_list_that_has_grown_in_its_middle_is_compressed() {
    let mut fixture = Fixture::default();
    fixture.keyspace.set_compression(Mode::On);
    (0..100).for_each(|_| _ = run(&mut fixture, &["RPUSH", "list", "x"]));
    (0..100)
        .for_each(|index| _ = run(&mut fixture, &["LSET", "list", &index.to_string(), &record(1, index)]));
    fixture.keyspace.relieve_fully();
    assert!(usage(&fixture).values >= 3, "{:?}", usage(&fixture));
}

#[test]
fn values_that_were_shared_are_compressed_before_a_key_is_evicted() {
    let mut fixture = Fixture::default();
    fixture.keyspace.set_compression(Mode::On);
    let copies = |number: usize| (0..40).map(move |copy| format!("{number}:{copy}"));
    for number in 0..5 {
        let key = number.to_string();
        run(
            &mut fixture,
            &["SET", &key, &String::from_iter((0..100).map(|line| record(1, 100 * number + line)))],
        );
        copies(number).for_each(|copy| _ = run(&mut fixture, &["COPY", &key, &copy]));
    }
    pass(&mut fixture, 20, ROOM_BYTES);
    (0..5).flat_map(copies).for_each(|copy| _ = run(&mut fixture, &["DEL", &copy]));
    pass(&mut fixture, 20, ROOM_BYTES);
    fixture.keyspace.relieve_fully();
    assert_eq!(usage(&fixture).values, 5);
}

#[test]
fn the_flush_of_another_database_keeps_the_exemplars_that_values_need() {
    let page =
        |number: usize| String::from_iter((0..20).map(|part| record(part + 20 * (number as u64 % 10), 0)));
    let mut fixture = Fixture::default();
    fixture.keyspace.set_compression(Mode::On);
    let write = |fixture: &mut Fixture, numbers: std::ops::Range<usize>| {
        numbers.for_each(|number| _ = run(fixture, &["SET", &number.to_string(), &page(number)]));
        fixture.keyspace.relieve_fully();
        usage(fixture).held_bytes()
    };
    write(&mut fixture, 0..50);
    fixture.check("SELECT 1", "+OK");
    let held_bytes = write(&mut fixture, 0..200);
    fixture.keyspace.clear(0);
    drop(fixture.keyspace.take_garbage());
    assert!(write(&mut fixture, 0..100) <= held_bytes);
    fixture.keyspace.clear_all();
    drop(fixture.keyspace.take_garbage());
    assert_eq!(usage(&fixture).exemplars, 0);
}

#[test]
#[ignore = "long"]
fn a_survey_finds_one_list_among_many_keys() {
    for key in ["a", "b", "c"] {
        let mut fixture = Fixture::default();
        fixture.keyspace.set_compression(Mode::On);
        (0..210_000).for_each(|number| _ = run(&mut fixture, &["INCR", &number.to_string()]));
        (0..2000)
            .for_each(|number| _ = run(&mut fixture, &["RPUSH", key, &record(number as u64 % 50, number)]));
        fixture.keyspace.relieve_fully();
        assert_eq!(usage(&fixture).dictionaries, 1, "{key}");
    }
}
