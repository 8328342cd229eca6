//! Tests that move blocks while commands change the keys.

use super::{KeyCounts, Pass};
use crate::data_digest::keyspace_digest;
use crate::database::Layout;
use crate::mover::{Block, DensePages, Heap, Mover};
use crate::testing::Fixture;
use shoal_state_machine::Rng;

/// Wants to move every block, or about every second one.
struct Restless {
    wants_all: bool,
}

impl Heap for Restless {
    fn is_worth_moving(&self, block: Block) -> bool {
        self.wants_all || block.address().addr().count_ones().is_multiple_of(2)
    }

    fn set_cache(&self, _is_on: bool) {}
}

/// `N` is a number, and `V` a value of any size. With `#` in its key, a command uses one of many small
/// values.
const COMMANDS: &[&str] = &[
    "SET string# V",
    "APPEND string# V",
    "EXPIRE string# 1000",
    "DEL string#",
    "RPUSH list V V",
    "LPOP list",
    "RPUSH list# N",
    "SADD set V N",
    "SREM set N",
    "SADD set# N",
    "HSET hash N V",
    "HEXPIRE hash 1000 FIELDS 1 N",
    "HSET hash# N N",
    "ZADD zset N N 1 N N V",
    "ZREM zset N",
    "ZRANK zset N",
    "ZRANGE zset 60 130",
    "ZADD zset# N N",
    "ARSET array N V N",
    "ARMSET array 1#000 V 2#00 N",
    "ARDEL array N",
    "ARGET array N",
    "XADD stream * f V",
    "XREADGROUP GROUP group reader# COUNT 1 STREAMS stream >",
    "XPENDING stream group",
];

fn random_words(rng: &mut Rng) -> Vec<String> {
    let words = COMMANDS[rng.index(COMMANDS.len())].split(' ').map(|word| match word {
        "N" => rng.index(600).to_string(),
        "V" => {
            rng.index(10).to_string().repeat([1, 80, 250, 500, 2000, 9000][rng.index(6).min(rng.index(6))])
        }
        word => word.replace('#', &rng.index(100).to_string()),
    });
    words.collect()
}

#[test]
#[ignore = "long"]
fn moves_change_no_reply_and_no_value() {
    for (seed, layout) in (0..).zip([Layout::Single, Layout::PerSlot]) {
        let mut rng = Rng::new(seed);
        let [mut moved, mut still] = [(); 2].map(|()| Fixture::new(layout));
        for fixture in [&mut moved, &mut still] {
            fixture.options.limits.list_compress_depth = seed as u32;
            fixture.check("XGROUP CREATE stream group 0 MKSTREAM", "+OK");
        }
        let heap = Restless { wants_all: seed == 0 };
        let mut pass = Pass::default();
        let mut passes = 0;
        for number in 0..6000 {
            let words = random_words(&mut rng);
            assert_eq!(moved.run_words(&words), still.run_words(&words), "seed {seed}, command {number}");
            let dense_pages = &mut DensePages::new(1 << 30);
            if !pass.step(
                &mut moved.keyspace,
                &mut Mover::new(&heap, dense_pages),
                50,
                &mut KeyCounts::default(),
            ) {
                pass = Pass::default();
                passes += 1;
            }
        }
        assert!(passes > 5, "seed {seed}: {passes} passes");
        assert_eq!(keyspace_digest(&moved.keyspace), keyspace_digest(&still.keyspace), "seed {seed}");
    }
}

#[test]
fn a_large_collection_is_moved_completely_in_short_steps() {
    for (command, is_paired) in [("SADD", false), ("HSET", true), ("ZADD", true)] {
        let mut fixture = Fixture::new(Layout::Single);
        let elements =
            (0..3000).flat_map(|number| [is_paired.then(|| number.to_string()), Some(format!("m{number}"))]);
        fixture.run_words(
            &[command, "key"].map(String::from).into_iter().chain(elements.flatten()).collect::<Vec<_>>(),
        );
        let dense_pages = &mut DensePages::new(0);
        let mut pass = Pass::default();
        let mut mover = Mover::new(&Restless { wants_all: true }, dense_pages);
        let mut before = 0;
        while pass.step(&mut fixture.keyspace, &mut mover, 100, &mut KeyCounts::default()) {
            assert!(mover.moved - before < 400, "{command}");
            before = mover.moved;
        }
        assert!((3000..3400).contains(&mover.moved), "{command}: {}", mover.moved);
    }
}
