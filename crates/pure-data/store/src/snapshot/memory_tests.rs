//! The memory that snapshots need.

use super::{BuildOptions, CHUNK_BYTES, LoadOptions, Loader, Snapshot, SnapshotOptions};
use crate::batch::Batch;
use crate::testing::Fixture;
use shoal_state_machine::Rng;

const LARGE_BYTES: u64 = 1 << 20;

/// A long string and a hash whose samples miss its large field. A snapshot has both, or has not reached them.
fn walked(budget_bytes: u64) -> (Fixture, Vec<Batch>) {
    let mut fixture = Fixture::default();
    let large = "v".repeat(LARGE_BYTES as usize - 100);
    (0..300).for_each(|field| drop(fixture.run(&format!("HSET hash {field} v"))));
    fixture.run_words(&["HSET", "hash", "large", &large]);
    fixture.run_words(&["SET", "string", &large]);
    fixture.keyspace.begin_walk(None);
    let mut batches = Vec::new();
    fixture.keyspace.continue_walk(budget_bytes, &mut |batch| batches.push(batch));
    (fixture, batches)
}

#[test]
fn old_values_count_until_they_are_written() {
    for budget_bytes in [0, u64::MAX] {
        for (line, values) in [
            ("STRLEN string", 0),
            ("SETBIT string 1 0", 1),
            ("SET string v", 1),
            ("HSET hash a b", 0),
            ("HSET hash large b", 1),
            ("DEL hash string", 2),
            ("FLUSHALL", 2),
        ] {
            let (mut fixture, batches) = walked(budget_bytes);
            fixture.run(line);
            let keys = &mut fixture.keyspace;
            drop(keys.take_garbage());
            assert!(keys.measure_accounts(u64::MAX));
            let bytes = keys.accounted_bytes();
            assert!(
                (values * LARGE_BYTES..values * LARGE_BYTES + 20_000).contains(&bytes),
                "{line}: {bytes}"
            );
            drop(batches);
            keys.continue_walk(u64::MAX, &mut drop);
            assert_eq!(keys.accounted_bytes(), 0, "{line}");
        }
    }
}

#[test]
fn long_strings_are_written_in_pieces() {
    let mut rng = Rng::new(1);
    let mut fixture = Fixture::default();
    let mut reads = Vec::new();
    for (letters, length) in [(1, 600_000), (3, 600_001), (256, 600_002), (3, CHUNK_BYTES + 1)] {
        let value: Vec<u8> = (0..length).map(|_| rng.below(letters) as u8).collect();
        for (write, read) in [("SET s#", "GET s#"), ("HSET h# f", "HGET h# f"), ("RPUSH l#", "LINDEX l# 0")] {
            let write = write.replace('#', &length.to_string());
            fixture.run_words(&write.split(' ').map(str::as_bytes).chain([&value[..]]).collect::<Vec<_>>());
            reads.push(read.replace('#', &length.to_string()));
        }
    }
    for (compress, as_commands) in [(true, false), (false, false), (false, true)] {
        let mut options =
            SnapshotOptions { as_commands, ..SnapshotOptions::new(fixture.now(), fixture.options) };
        options.store.compress = compress;
        let mut copy = Fixture::default();
        let build = BuildOptions::new(&copy.options, copy.keyspace.hasher());
        let mut loader = Loader::new(LoadOptions::new(copy.now(), build));
        let written = Snapshot::new(&fixture.keyspace, &options).write_to(&mut |chunk| {
            assert!(chunk.bytes.len() <= 3 * CHUNK_BYTES);
            as_commands || loader.feed(&mut copy.keyspace, chunk.bytes).is_ok()
        });
        assert_eq!(written.unwrap().bytes < 4_000_000, compress);
        if as_commands {
            continue;
        }
        for read in &reads {
            let words: Vec<_> = read.split(' ').collect();
            assert!(copy.run_words(&words) == fixture.run_words(&words), "{read}");
        }
    }
}
