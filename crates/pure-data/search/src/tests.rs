//! The commands and the upkeep, on the keys of one server.

use crate::upkeep::{Delay, Upcoming};
use crate::{Catalogue, DatabaseIndexes, FAMILY, Room, upkeep};
use shoal_protocol::{Arguments, OwnedRequest};
use shoal_query::{Kind, Settings};
use shoal_store::family::Family;
use shoal_store::snapshot::Loaded;
use shoal_store::testing::Fixture;
use shoal_store::{Keyspace, Layout};

static FAMILIES: &[&Family] = &[&FAMILY, &shoal_json::FAMILY];
const ROOM: Room = Room { used_bytes: 0, limit_bytes: u64::MAX, refuses_writes: true, is_replica: false };

fn fixture(layout: Layout, lines: &str) -> Fixture {
    let mut fixture = Fixture::with_families(FAMILIES);
    fixture.keyspace = Keyspace::new(2, layout, fixture.keyspace.hasher());
    run(&mut fixture, lines);
    fixture
}

fn run(fixture: &mut Fixture, lines: &str) {
    for line in lines.split("; ") {
        let reply = fixture.run(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

#[test]
fn an_index_follows_each_kind_of_change() {
    for (lines, expected) in [
        ("HSET d:2 t x; HSET e t x; HSET d:0 t x", r#"[:3 "d:1" "d:2" "d:0"]"#),
        ("HSET d:1 t y", "[:0]"),
        ("HDEL d:1 t", "[:0]"),
        (r#"HIMPORT SET d:1 "\x00fields\x00\x01\x00\x00\x00u" x"#, "[:0]"),
        (r#"HIMPORT SET d:2 "\x00fields\x00\x01\x00\x00\x00t" x"#, r#"[:2 "d:1" "d:2"]"#),
        ("SET d:1 x", "[:0]"),
        ("DEL d:1; JSON.SET d:1 $ 1", "[:0]"),
        ("RENAME d:1 d:2", r#"[:1 "d:2"]"#),
        ("RENAME d:1 e", "[:0]"),
        ("MOVE d:1 1", "[:0]"),
        ("COPY d:1 d:2", r#"[:2 "d:1" "d:2"]"#),
        ("SWAPDB 0 1; SELECT 1; HSET d:2 t x", r#"[:2 "d:1" "d:2"]"#),
        ("PEXPIRE d:1 5; FT.INFO i", "[:0]"),
        ("PEXPIRE d:1 5; FT.INFO i; PERSIST d:1", r#"[:1 "d:1"]"#),
        ("HPEXPIRE d:1 5 FIELDS 1 t; FT.INFO i", "[:0]"),
        ("HPEXPIRE d:1 5 FIELDS 1 u; FT.INFO i", r#"[:1 "d:1"]"#),
        ("FT.DROPINDEX i; FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG", "[:0]"),
        ("FT.DROPINDEX i; FT.CREATE i SCHEMA u TAG; FT.ALTER i SCHEMA ADD t TAG", r#"[:1 "d:1"]"#),
        ("FT.DROPINDEX i DD; FT.CREATE i SCHEMA t TAG", "[:0]"),
        ("FT.DROPINDEX i; HPEXPIRE d:1 5 FIELDS 1 u; FT.CREATE i FILTER exists(@u) SCHEMA t TAG", "[:0]"),
        (
            "FT.DROPINDEX i; HPEXPIRE d:1 5 FIELDS 1 u; FT.CREATE i FILTER !exists(@u) SCHEMA t TAG",
            r#"[:1 "d:1"]"#,
        ),
        ("DEL d:1; FLUSHDB; FT.CREATE i SCHEMA t TAG", "[:0]"),
    ] {
        let mut fixture = fixture(Layout::Single, "HSET d:1 t x u y; FT.CREATE i PREFIX 1 d: SCHEMA t TAG");
        run(&mut fixture, lines);
        fixture.now_ms += 10;
        assert_eq!(fixture.run("FT.SEARCH i @t:{x} NOCONTENT"), expected, "{lines}");
        assert_eq!(upkeep::totals(&fixture.keyspace).indexes, 1, "{lines}");
    }
}

#[test]
fn records_give_the_same_catalogue_in_any_order() {
    let mut fixture = fixture(Layout::PerSlot, "FT.CREATE old SCHEMA t TEXT");
    let mut history = Vec::new();
    let lines = "FT.ALIASADD a old; FT.SYNUPDATE old g x y; FT.DICTADD d x y; FT.DROPINDEX a; _FT._CREATEIFNX new SCHEMA t TEXT; \
                 FT.ALIASADD a new; FT.SYNUPDATE a g z; FT.ALTER a SCHEMA ADD n NUMERIC; FT.DICTDEL d x";
    for line in lines.split("; ") {
        fixture.now_ms -= 1000;
        run(&mut fixture, line);
        history.extend(DatabaseIndexes::catalogue_of(fixture.keyspace.database(0)).records().cloned());
    }
    let own = DatabaseIndexes::catalogue_of(fixture.keyspace.database(0));
    let mut other = Catalogue::default();
    history.iter().rev().for_each(|record| _ = other.merge(record));
    assert_eq!(
        (own.digest(), own.subject(b"a").unwrap().1),
        (other.digest(), other.subject(b"new").unwrap().1)
    );
    fixture.check_all(&[
        ("FT._LIST", r#"["new"]"#),
        ("FT.DICTDUMP d", r#"["y"]"#),
        ("FT.SYNDUMP a", r#"["z" ["g"]]"#),
    ]);
}

#[test]
fn synonyms_without_a_scan_apply_after_the_next_change() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE i SCHEMA t TEXT; HSET a t bike; HSET b t ΟΔΟΣ; FT.INFO i");
    fixture.now_ms += 1;
    run(&mut fixture, "FT.SYNUPDATE i g SKIPINITIALSCAN οδος road; HSET a t ΟΔΟΣ");
    fixture.check("FT.SEARCH i road NOCONTENT", r#"[:1 "a"]"#);
}

#[test]
fn stored_numbers_keep_their_digits() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE h SCHEMA n NUMERIC; FT.CREATE j ON JSON SCHEMA $[0] AS n NUMERIC");
    for number in ["1700000000.123456", "232787661235170481"] {
        run(&mut fixture, &format!("HSET a n {number}; JSON.SET b $ [{number}]"));
        for line in ["FT.SEARCH ? * RETURN 1 n", "FT.AGGREGATE ? * LOAD 1 @n FILTER @n>9"] {
            assert!(
                ["h", "j"].iter().all(|index| fixture.run(&line.replace('?', index)).contains(number)),
                "{line}"
            );
        }
    }
}

#[test]
fn skipped_keys_are_not_deleted_after_a_restart() {
    let first = fixture(Layout::Single, "FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG");
    let mut restarted = fixture(Layout::Single, "HSET old t x");
    restarted.run_words(&crate::shard::merge_words(
        DatabaseIndexes::catalogue_of(first.keyspace.database(0)).records(),
        false,
    ));
    assert!(restarted.run("FT.DROPINDEX i DD").contains("SKIPINITIALSCAN"));
    restarted.check_all(&[("FT.DROPINDEX i", "+OK"), ("EXISTS old", ":1")]);
}

#[test]
fn the_idle_time_of_an_index_begins_when_its_node_leads() {
    let mut fixture = fixture(Layout::Single, "FT.CREATE i TEMPORARY 5 SCHEMA t TAG");
    for (passed_ms, is_leading, expected) in [(9000, false, false), (4000, true, false), (1000, true, true)] {
        fixture.now_ms += passed_ms;
        let now = fixture.now();
        upkeep::tick(&mut (&mut fixture.keyspace).into(), now, is_leading);
        let indexes = DatabaseIndexes::of(fixture.keyspace.database(0)).unwrap();
        assert_eq!(indexes.overdue(now).count() == 1, expected);
    }
}

#[test]
fn many_deleted_documents_are_hidden_at_once_and_removed_later() {
    let keys = Vec::from_iter((0..3000).map(|n| format!("d{n}")));
    let mut fixture = fixture(Layout::Single, "FT.CREATE i SCHEMA t TAG");
    keys.iter().for_each(|key| run(&mut fixture, &format!("HSET {key} t x")));
    run(&mut fixture, &format!("FT.INFO i; DEL {}; FT.INFO i; HSET d2999 t y", keys.join(" ")));
    fixture.check_all(&[("FT.SEARCH i * NOCONTENT", r#"[:1 "d2999"]"#), ("FT.TAGVALS i t", r#"["y"]"#)]);
    assert!(upkeep::totals(&fixture.keyspace).documents > 1);
    let now = fixture.now();
    upkeep::work(&mut (&mut fixture.keyspace).into(), now, ROOM, &mut || true);
    assert_eq!(upkeep::totals(&fixture.keyspace).documents, 1);
}

#[test]
fn many_expired_fields_delay_a_query_for_several_slices() {
    let mut fixture = fixture(Layout::Single, "FT.CREATE i SCHEMA t TAG");
    (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} t x u y; HPEXPIRE d{n} 5 FIELDS 1 t")));
    fixture.check("FT.SEARCH i @t:{x} LIMIT 0 0", "[:3000]");
    fixture.now_ms += 10;
    run(&mut fixture, "FT.INFO i; FT.EXPLAIN i *");
    let now = fixture.now();
    let query = Upcoming::Question { index: b"i", encoded: b"" };
    let delays = (0..100).map_while(|_| upkeep::prepare(&mut (&mut fixture.keyspace).into(), 0, query, now));
    assert!((2..100).contains(&delays.count()));
    fixture.check("FT.SEARCH i @t:{x} LIMIT 0 0", "[:0]");
}

#[test]
fn old_fields_answer_during_the_scan_for_a_new_one() {
    let mut fixture = fixture(Layout::Single, "FT.CREATE i SCHEMA t TAG");
    (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} t x new-tag y")));
    run(&mut fixture, "FT.ALTER i SCHEMA ADD new-tag TAG");
    fixture.check("FT.SEARCH i @t:{x} LIMIT 0 0", "[:3000]");
    assert!(
        String::from_utf8_lossy(&fixture.run_words(&["FT.SEARCH", "i", r"@new\-tag:{y}"].map(Vec::from)))
            .contains("NOT_READY")
    );
}

#[test]
fn only_the_queries_that_read_a_new_field_wait_for_its_scan() {
    let mut fixture = fixture(Layout::Single, "FT.CREATE i SCHEMA t TAG old TEXT");
    (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} t x old y words z n 1")));
    run(&mut fixture, "FT.ALTER i SCHEMA ADD words TEXT n NUMERIC");
    let now = fixture.now();
    let settings = Settings::default();
    for (rest, waits) in [
        ("*", false),
        ("@t:{words} RETURN 1 n", false),
        ("@old:y", false),
        ("y INFIELDS 1 old", false),
        ("y", true),
        ("-@words:z", true),
        ("* FILTER n 0 1", true),
        ("* SORTBY n", true),
    ] {
        let line = format!("FT.SEARCH i {rest}");
        let words = OwnedRequest::new(line.split(' '));
        let query = Upcoming::Command(Kind::Search, Arguments::new(words.as_request(), 1), &settings);
        let delay = upkeep::prepare(&mut (&mut fixture.keyspace).into(), 0, query, now);
        assert_eq!(
            (delay == Some(Delay::Scan), fixture.run(&line).contains("NOT_READY")),
            (waits, waits),
            "{rest}"
        );
    }
}

#[test]
fn many_indexes_share_their_scan() {
    let mut fixture = fixture(Layout::Single, "HSET d7:1 t x");
    (0..12_000).for_each(|n| run(&mut fixture, &format!("SET s{n} x")));
    (0..20).for_each(|n| run(&mut fixture, &format!("FT.CREATE i{n} PREFIX 2 d{n}: d{n}:1 SCHEMA t TAG")));
    assert_eq!(upkeep::totals(&fixture.keyspace).scanning, 20);
    let now = fixture.now();
    let mut instalments = 0..8;
    upkeep::work(&mut (&mut fixture.keyspace).into(), now, ROOM, &mut || instalments.next().is_some());
    assert_eq!(upkeep::totals(&fixture.keyspace).scanning, 0);
    fixture.check("FT.SEARCH i7 * NOCONTENT", r#"[:1 "d7:1"]"#);
}

#[test]
fn a_field_without_a_scan_does_not_protect_the_documents() {
    let mut fixture = fixture(
        Layout::PerSlot,
        "HSET a u x; FT.CREATE i SCHEMA t TAG; FT.ALTER i SKIPINITIALSCAN SCHEMA ADD u TAG",
    );
    fixture.check_all(&[("FT.SEARCH i @u:{x}", "[:0]"), ("FT.DROPINDEX i DD", "+OK"), ("EXISTS a", ":0")]);
}

#[test]
fn the_rows_of_a_cursor_are_not_data() {
    let mut fixture = fixture(Layout::Single, "FT.CREATE i SCHEMA t TAG; HSET a t x; HSET b t y");
    run(&mut fixture, "FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 1");
    assert!(fixture.keyspace.view_memory().bytes() > 0);
    run(&mut fixture, "FT.DROPINDEX i");
    assert_eq!(fixture.keyspace.view_memory().bytes(), 0);
}

#[test]
fn pages_that_only_a_snapshot_needs_are_not_data() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE INT8 DIM 100 DISTANCE_METRIC L2");
    (0..300).for_each(|n| run(&mut fixture, &format!("HSET d{n} v {n:0100}")));
    run(&mut fixture, "FT.INFO i");
    let census = fixture.keyspace.begin_walk(None);
    fixture.keyspace.continue_walk(u64::MAX, &mut drop);
    run(&mut fixture, &format!("HSET d0 v {:0100}; FT.INFO i", 999));
    assert!(fixture.keyspace.snapshot_memory().bytes() > 20_000);
    drop(census);
    assert_eq!(fixture.keyspace.snapshot_memory().bytes(), 0);
}

#[test]
fn stored_graphs_are_not_data_while_they_load() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2");
    (0..300).for_each(|n| run(&mut fixture, &format!("HSET d{n} v {n:04}")));
    let now = fixture.now();
    let mut loaded = Loaded::default();
    upkeep::catch_up(&mut (&mut fixture.keyspace).into(), now, true);
    upkeep::work(&mut (&mut fixture.keyspace).into(), now, ROOM, &mut || true);
    fixture
        .keyspace
        .database(0)
        .indexes()
        .unwrap()
        .freeze()
        .save(&mut |field| loaded.search.push((0, field)));
    run(&mut fixture, "FT.DROPINDEX i");
    upkeep::load(&mut (&mut fixture.keyspace).into(), &loaded, now);
    assert!(fixture.keyspace.view_memory().bytes() > 3000);
    upkeep::work(&mut (&mut fixture.keyspace).into(), now, ROOM, &mut || true);
    assert_eq!(fixture.keyspace.view_memory().bytes(), 0);
}

#[test]
fn a_temporary_index_outlives_its_initial_indexing() {
    let mut fixture = fixture(Layout::Single, "HSET a t x");
    (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} t x")));
    run(&mut fixture, "FT.CREATE i TEMPORARY 1 SCHEMA t TAG");
    fixture.now_ms += 2000;
    let now = fixture.now();
    upkeep::tick(&mut (&mut fixture.keyspace).into(), now, true);
    assert_eq!(DatabaseIndexes::of(fixture.keyspace.database(0)).unwrap().overdue(now).count(), 0);
}

#[test]
fn an_open_cursor_keeps_a_temporary_index() {
    let mut fixture = fixture(Layout::Single, "FT.CREATE i TEMPORARY 5 SCHEMA t TAG; HSET a t x; HSET b t y");
    run(&mut fixture, "FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 1 MAXIDLE 10000");
    for overdue in [0, 1] {
        fixture.now_ms += 6000;
        let now = fixture.now();
        upkeep::tick(&mut (&mut fixture.keyspace).into(), now, true);
        assert_eq!(DatabaseIndexes::of(fixture.keyspace.database(0)).unwrap().overdue(now).count(), overdue);
    }
}

#[test]
fn a_skipped_key_stays_out_until_its_value_changes() {
    let mut fixture =
        fixture(Layout::Single, "HSET a t x; HSET b t x; FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG");
    run(&mut fixture, "HGETEX a FIELDS 1 t; HSETNX a t y; HDEL a u; EXPIRE a 100; HSET b t y; HDEL b u");
    assert!(fixture.run("HINCRBY a t 1").starts_with('-'));
    fixture.check_all(&[("FT.DROPINDEX i DD", "+OK"), ("KEYS *", r#"["a"]"#)]);
}

#[test]
fn synonyms_apply_to_later_changes_when_the_clock_is_behind() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE i SCHEMA t TEXT; FT.SYNUPDATE i g SKIPINITIALSCAN car auto");
    fixture.now_ms -= 1000;
    fixture.check_all(&[("HSET a t car", ":1"), ("FT.SEARCH i auto NOCONTENT", r#"[:1 "a"]"#)]);
}

#[test]
fn a_scan_does_not_wait_for_the_graph_of_another_database() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2");
    (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} v {n:04}")));
    run(&mut fixture, "FT.INFO i; SELECT 1");
    (0..12_000).for_each(|n| run(&mut fixture, &format!("SET s{n} x")));
    run(&mut fixture, "FT.CREATE j PREFIX 1 d SCHEMA t TAG");
    assert_eq!(upkeep::totals(&fixture.keyspace).scanning, 1);
    let now = fixture.now();
    let mut instalments = 0..8;
    upkeep::work(&mut (&mut fixture.keyspace).into(), now, ROOM, &mut || instalments.next().is_some());
    assert_eq!(upkeep::totals(&fixture.keyspace).scanning, 0);
}

#[test]
fn phrases_and_hyphens_match_as_they_are_written() {
    let mut fixture = fixture(
        Layout::Single,
        "FT.CREATE i SCHEMA t TEXT u TEXT; HSET a t brand,new u york,t-shirt; HSET b t new,york,has,new,pizza; HSET c u new,new,york,pizza",
    );
    for (query, expected) in [
        (r#""new york""#, "bc"),
        (r#"("new york" pizza)=>{$slop:0}"#, "c"),
        ("@u:t-shirt", "a"),
        ("new -pizza", "a"),
    ] {
        let reply = fixture.run_words(&["FT.SEARCH", "i", query, "NOCONTENT", "DIALECT", "2"].map(Vec::from));
        assert_eq!(
            String::from_iter("abc".chars().filter(|key| reply.contains(&(*key as u8)))),
            expected,
            "{query}"
        );
    }
}

#[test]
fn the_end_of_a_deletion_does_not_drop_a_newer_index() {
    let mut fixture = fixture(Layout::PerSlot, "FT.CREATE i SCHEMA t TAG");
    let end = |fixture: &Fixture| {
        let (_, digest) = DatabaseIndexes::catalogue_of(fixture.keyspace.database(0)).subject(b"i").unwrap();
        format!("FT._SHARD CHANGE FT.DROPINDEX i DD {}", digest.cast_signed())
    };
    let late = end(&fixture);
    run(&mut fixture, "FT.DROPINDEX i; FT.CREATE i SCHEMA t TAG");
    assert!(fixture.run(&late).contains("has changed"));
    let own = end(&fixture);
    run(&mut fixture, &own);
    fixture.check("FT._LIST", "[]");
}

/// Builds all indexes beside keys that take this share of a limit of 1 MB. Returns the size of the indexes.
fn build_beside(fixture: &mut Fixture, keys_percent: u64) -> u64 {
    let size_bytes = |fixture: &Fixture| upkeep::totals(&fixture.keyspace).size_bytes as u64;
    for _ in 0..5000 {
        let room =
            Room { used_bytes: keys_percent * 10_000 + size_bytes(fixture), limit_bytes: 1_000_000, ..ROOM };
        let now = fixture.now();
        let keys = &mut (&mut fixture.keyspace).into();
        upkeep::tick(keys, now, true);
        upkeep::work(keys, now, room, &mut || false);
    }
    size_bytes(fixture)
}

#[test]
fn a_build_that_does_not_fit_leaves_room_for_the_writers() {
    let tags = "FT.CREATE i SCHEMA t TAG";
    let first = fixture(Layout::Single, tags);
    let saved =
        crate::shard::merge_words(DatabaseIndexes::catalogue_of(first.keyspace.database(0)).records(), false);
    for cause in ["a new index", "a new field", "a snapshot"] {
        let mut fixture = fixture(Layout::Single, "SET s x");
        if cause == "a new field" {
            run(&mut fixture, "FT.CREATE i SCHEMA u TAG");
        }
        (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} t {n:0300}")));
        match cause {
            "a new index" => run(&mut fixture, tags),
            "a new field" => run(&mut fixture, "FT.ALTER i SCHEMA ADD t TAG"),
            _ => _ = fixture.run_words(&saved),
        }
        let size_bytes = build_beside(&mut fixture, 50);
        assert!((400_000..500_000).contains(&size_bytes), "{cause}: {size_bytes}");
    }
}

#[test]
fn a_graph_that_does_not_fit_waits_for_memory_and_still_answers() {
    let mut fixture = fixture(Layout::Single, "SET s x");
    (0..3000).for_each(|n| run(&mut fixture, &format!("HSET d{n} v {n:04}")));
    run(
        &mut fixture,
        "FT.CREATE i SCHEMA v VECTOR HNSW 10 TYPE INT8 DIM 4 DISTANCE_METRIC L2 M 64 EF_CONSTRUCTION 1",
    );
    let first_bytes = build_beside(&mut fixture, 30);
    fixture.check("FT.SEARCH i * LIMIT 0 0", "[:3000]");
    assert!(first_bytes < 1_300_000 && upkeep::totals(&fixture.keyspace).linking == 1, "{first_bytes}");
    let now = fixture.now();
    let keys = &mut (&mut fixture.keyspace).into();
    upkeep::tick(keys, now, true);
    upkeep::work(keys, now, ROOM, &mut || true);
    assert_eq!(upkeep::totals(&fixture.keyspace).linking, 0);
}

#[test]
fn small_indexes_also_have_a_limit() {
    let mut fixture = fixture(Layout::Single, "SET s x");
    (0..12_000).for_each(|n| run(&mut fixture, &format!("SET s{n} x")));
    run(&mut fixture, "FT.CREATE i PREFIX 1 d SCHEMA t TAG");
    for (keys_percent, paused) in [(113, 1), (99, 0)] {
        build_beside(&mut fixture, keys_percent);
        assert_eq!(upkeep::totals(&fixture.keyspace).paused, paused);
    }
}

#[test]
fn a_small_index_does_not_wait_for_the_scan_of_a_large_one() {
    for database in [0, 1] {
        let mut fixture = fixture(Layout::Single, "SET s x");
        (0..6000).for_each(|n| run(&mut fixture, &format!("HSET d{n} t a{n},b{n},c{n},d{n}")));
        run(&mut fixture, &format!("FT.CREATE large SCHEMA t TAG; SELECT {database}"));
        let work = |fixture: &mut Fixture| {
            fixture.now_ms += 1;
            let now = fixture.now();
            upkeep::work(&mut (&mut fixture.keyspace).into(), now, ROOM, &mut || false);
            upkeep::totals(&fixture.keyspace).scanning
        };
        (0..12_000).for_each(|n| run(&mut fixture, &format!("SET s{n} x")));
        (0..10).for_each(|_| _ = work(&mut fixture));
        run(&mut fixture, "FT.CREATE small PREFIX 1 none SCHEMA t TAG");
        assert_eq!((0..1000).map(|_| work(&mut fixture)).find(|scanning| *scanning < 2), Some(1));
        fixture.check("FT.SEARCH small *", "[:0]");
    }
}

#[test]
fn the_vectors_of_later_writes_are_linked_in_a_full_memory() {
    let mut fixture =
        fixture(Layout::Single, "FT.CREATE i SCHEMA v VECTOR HNSW 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2");
    (0..300).for_each(|n| run(&mut fixture, &format!("HSET d{n} v {n:04}")));
    run(&mut fixture, "FT.INFO i");
    build_beside(&mut fixture, 95);
    assert_eq!(upkeep::totals(&fixture.keyspace).linking, 0);
}

#[test]
fn definitions_of_other_servers_get_their_databases() {
    use shoal_formats::foreign_search::ForeignDefinition;
    let definition = |database, name: &str, line: &str| ForeignDefinition {
        database,
        name: name.into(),
        commands: (!line.is_empty()).then(|| vec![line.split(' ').map(Vec::from).collect()]),
    };
    let definitions = vec![
        definition(1, "i", "FT.CREATE i SCHEMA t TAG"),
        definition(0, "d", "FT.DICTADD d x"),
        definition(2, "far", "FT.CREATE far SCHEMA t TAG"),
        definition(0, "", ""),
    ];
    let mut loaded = Loaded::default();
    loaded.foreign_search.insert(String::new(), definitions);
    let mut fixture = fixture(Layout::Single, "SELECT 1; HSET k t x");
    let now = fixture.now();
    let warnings = upkeep::load(&mut (&mut fixture.keyspace).into(), &loaded, now);
    assert_eq!(warnings.len(), 2);
    assert!(warnings[0].contains("database 2") && warnings[1].contains("unreadable"));
    fixture.check("FT.SEARCH i @t:{x} NOCONTENT", r#"[:1 "k"]"#);
    run(&mut fixture, "SELECT 0");
    fixture.check("FT.DICTDUMP d", r#"["x"]"#);
}
