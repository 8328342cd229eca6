//! Tests for the clones of collections, and for the removal of their ranges. COPY makes the clones.

use crate::database::Layout;
use crate::garbage::Garbage;
use crate::sharing::Since;
use crate::testing::Fixture;
use shoal_state_machine::Rng;

/// Commands with placeholders. `K` is the key, `V` a value, `?` a random number and `#` a rising one.
type Templates<'a> = &'a [&'a str];

fn fill(template: &str, step: usize, rng: &mut Rng) -> String {
    let word = |word: &str| match word {
        "V" => "v".repeat([1, 9, 30, 70][rng.index(4)]),
        _ => word.replace('#', &step.to_string()).replace('?', &rng.below(step as u64 / 2 + 1).to_string()),
    };
    template.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Changes and copies four keys at random. Each must behave like a key that had the same commands and was
/// never shared.
fn check_random_clones(first: Templates<'_>, templates: Templates<'_>) {
    for seed in 0..4 {
        println!("seed {seed}");
        let new_fixture = || {
            let mut fixture = Fixture::new(Layout::Single);
            let limits = &mut fixture.options.limits;
            limits.list_max_listpack_size = 4;
            limits.list_compress_depth = seed % 2;
            limits.quicklist_packed_threshold_bytes = 60;
            limits.stream_node_max_entries = 1 + seed as usize;
            limits.hash_max_listpack_entries = 2;
            limits.zset_max_listpack_entries = 2;
            limits.set_max_intset_entries = 2;
            limits.set_max_listpack_entries = 2;
            fixture
        };
        let mut rng = Rng::new(seed.into());
        let mut fixture = new_fixture();
        let mut histories: [Vec<(String, String)>; 4] = Default::default();
        for step in 0..1000 {
            let key = if step < 300 { 0 } else { rng.index(4) };
            let other = rng.index(4);
            if rng.chance(1, 8) && fixture.run(&format!("COPY k{key} k{other} REPLACE")) == ":1" {
                histories[other] = histories[key].clone();
            }
            let template = first.get(step).unwrap_or(&templates[rng.index(templates.len())]);
            let line = fill(template, step, &mut rng);
            let reply = fixture.run(&line.replace(" K ", &format!(" k{key} ")));
            histories[key].push((line, reply.replace(&format!("k{key}"), "K")));
        }
        for (key, history) in histories.iter().enumerate() {
            let mut alone = new_fixture();
            history.iter().for_each(|(line, reply)| assert_eq!(alone.run(line), *reply, "{line}"));
            assert_eq!(alone.run_words(&["DUMP", "K"]), fixture.run_words(&["DUMP", &format!("k{key}")]));
        }
    }
}

#[test]
#[ignore = "long"]
fn clones_of_a_list_are_independent() {
    let additions = ["LPUSH K V # V", "RPUSH K # V #", "LINSERT K BEFORE ? V", "LSET K ? V"];
    let removals = ["LPOP K 2", "RPOP K 1", "LREM K -2 V", "LREM K 0 ?", "LTRIM K 1 -2"];
    check_random_clones(&[], &[&additions[..], &additions, &removals].concat());
}

#[test]
#[ignore = "long"]
fn clones_of_a_hash_are_independent() {
    let addition = "HSET K a# V b# V c# # d? V e? #";
    check_random_clones(
        &[],
        &[addition, addition, "HDEL K a? b? c? d?", "HINCRBY K c? 1", "HEXPIRE K ?000 FIELDS 1 a?"],
    );
}

#[test]
#[ignore = "long"]
fn clones_of_a_set_are_independent() {
    check_random_clones(&[], &["SADD K a# b# c# d? e?", "SADD K f# g# h#", "SREM K a? b? c? d? e?"]);
}

#[test]
#[ignore = "long"]
fn clones_of_a_sorted_set_are_independent() {
    let addition = "ZADD K ? a# ? b# # c# ? d? 0 e? -0 f?";
    let others = ["ZREM K a? b? c?", "ZINCRBY K 1 c?", "ZPOPMIN K 3", "ZREMRANGEBYSCORE K ? ?", "ZRANK K b?"];
    check_random_clones(&[], &[&[addition; 8][..], &others].concat());
}

#[test]
fn clones_of_an_array_are_independent() {
    let templates = [
        "ARSET K ? V # V",
        "ARSET K ?000 V #",
        "ARSET K ?0000000000 V",
        "ARDEL K ? ?000",
        "ARDELRANGE K ?0 ?0",
    ];
    check_random_clones(&[], &templates);
}

#[test]
#[ignore = "long"]
fn clones_of_a_stream_are_independent() {
    let additions = ["XADD K #-0 f V", "XADD K #-0 f V", "XADD K IDMP p? m# * f V"];
    let others = [
        "XREADGROUP GROUP g c? COUNT 3 STREAMS K >",
        "XREADGROUP GROUP g c? COUNT 2 CLAIM 0 STREAMS K >",
        "XACK K g ?-0",
        "XGROUP DELCONSUMER K g c?",
        "XDEL K ?-0",
        "XTRIM K MINID ?",
        "XTRIM K MINID ? DELREF",
        "XTRIM K MINID ? ACKED",
    ];
    check_random_clones(
        &["XGROUP CREATE K g 0 MKSTREAM"],
        &[&additions[..2], &additions[..2], &others].concat(),
    );
    check_random_clones(&[], &additions[2..]);
}

/// A fixture after `count` rounds of the commands.
fn large(templates: Templates<'_>, count: usize) -> Fixture {
    let mut fixture = Fixture::new(Layout::Single);
    let mut rng = Rng::new(0);
    // The fixture checks a small dataset after each command, which takes long.
    (0..1000).for_each(|number| _ = fixture.run(&format!("SET {number} 0")));
    fixture.options.limits.list_max_listpack_size = 10;
    fixture.options.limits.stream_node_max_entries = 10;
    for step in 1..=count {
        templates.iter().for_each(|template| _ = fixture.run(&fill(template, step, &mut rng)));
    }
    fixture
}

fn check_left_bytes(fixture: &mut Fixture, lines: Templates<'_>, max_bytes: usize) {
    for line in lines {
        fixture.run("DEL view");
        fixture.keyspace.take_garbage();
        fixture.check("COPY K view", ":1");
        let since = Since::now();
        assert!(!fixture.run(line).starts_with('-'), "{line}");
        assert!((1..max_bytes).contains(&since.left_bytes()), "{line}: {}", since.left_bytes());
    }
}

#[test]
#[ignore = "long"]
fn a_change_copies_only_the_parts_that_it_touches() {
    let lines = ["LPUSH K a", "RPOP K", "LSET K 999 a", "LREM K 0 2500", "LINSERT K AFTER 1500 a"];
    check_left_bytes(&mut large(&["RPUSH K # V"], 5000), &lines, 2000);
    check_left_bytes(&mut large(&["HSET K # V"], 20_000), &["HSET K 7 a", "HSET K new a", "HDEL K 9"], 2500);
    check_left_bytes(&mut large(&["SADD K m#"], 20_000), &["SADD K new", "SREM K m9"], 2500);
    check_left_bytes(
        &mut large(&["ZADD K # #"], 20_000),
        &["ZADD K 0 9999", "ZREM K 9", "ZPOPMAX K"],
        12_000,
    );
    let lines = ["ARSET K 5000 a", "ARDEL K 900000", "ARDELRANGE K 1 1000 2001 2999"];
    check_left_bytes(&mut large(&["ARSET K #000 #"], 5000), &lines, 5000);
    let round = ["XADD K #-0 f V", "XGROUP CREATE K g 0", "XREADGROUP GROUP g c STREAMS K >"];
    let lines = ["XADD K * f v", "XDEL K 2500-0", "XACK K g 2500-0", "XTRIM K MINID 3"];
    check_left_bytes(&mut large(&round, 10_000), &lines, 16_000);
    check_left_bytes(&mut large(&["XADD K IDMP p# m * f v"], 5000), &["XADD K IDMP p7 n * f v"], 20_000);
}

#[test]
#[ignore = "long"]
fn only_large_removals_leave_garbage() {
    for (addition, small, large_removals) in [
        ("RPUSH K #", "LTRIM K 50 -1", &["LTRIM K 1000 -1000", "LPOP K 2000"][..]),
        (
            "ZADD K # #",
            "ZREMRANGEBYRANK K 0 99",
            &["ZREMRANGEBYRANK K 10 2000", "ZREMRANGEBYSCORE K 150 9990"],
        ),
        ("ARSET K #000 #", "ARDELRANGE K 0 500000", &["ARDELRANGE K 0 8000000"]),
        (
            "XADD K #-0 f v",
            "XTRIM K MINID 50",
            &["XTRIM K MINID 1000", "XTRIM K MINID 3000 DELREF", "XADD K MAXLEN 5 * f v"],
        ),
    ] {
        let mut fixture = large(&[addition], 10_000);
        fixture.run(small);
        assert!(fixture.keyspace.take_garbage().is_empty(), "{small}");
        for line in large_removals {
            fixture.run(line);
            assert!(fixture.keyspace.take_garbage().iter().map(Garbage::cost).sum::<usize>() > 0, "{line}");
        }
    }
}
