//! Every version that the processor has, against the scalar one.

use super::scalar::SCALAR;
use super::*;
use proptest::prelude::*;
use shoal_state_machine::Rng;

/// More than two of the longest steps of any loop.
const LENGTH_MAX: usize = 1100;
/// The size of the widest vector.
const ALIGNMENTS: usize = 64;
/// More bytes than the narrow counters of any loop can count.
const LONG_BYTES: usize = 70_000;

/// The operations, with the definition of each.
const OPERATIONS: [(Logic, Operation); 6] = [
    (Logic::And, |left, right| left & right),
    (Logic::Or, |left, right| left | right),
    (Logic::Xor, |left, right| left ^ right),
    (Logic::Nor, |left, right| !left & !right),
    (Logic::LeftOnly, |left, right| (left | right) ^ right),
    (Logic::RightOnly, |left, right| (left | right) ^ left),
];

type Operation = fn(u8, u8) -> u8;

fn random_bytes(rng: &mut Rng, mask: u8) -> Vec<u8> {
    (0..LENGTH_MAX + ALIGNMENTS).map(|_| rng.next_u64() as u8 & mask).collect()
}

/// Calls `check` with each version, for each length at a random alignment and each alignment at a random
/// length.
fn for_all_places(rng: &mut Rng, mut check: impl FnMut(Version, std::ops::Range<usize>, &mut Rng)) {
    let mut places: Vec<_> = (0..=LENGTH_MAX).map(|length| (rng.index(ALIGNMENTS), length)).collect();
    places.extend((0..ALIGNMENTS).map(|start| (start, rng.index(LENGTH_MAX))));
    for (start, length) in places {
        available().for_each(|version| check(version, start..start + length, rng));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]

    #[test]
    fn versions_count_and_search_alike(seed: u64) {
        let rng = &mut Rng::new(seed);
        let bytes = random_bytes(rng, 0xff);
        for_all_places(rng, |version, range, rng| {
            let byte = rng.next_u64() as u8;
            let run = rng.index(range.len() + 1);
            let mut same = vec![byte; range.end + 1];
            // SAFETY: the versions are available.
            unsafe {
                let part = &bytes[range.clone()];
                assert_eq!((version.count_ones)(part), (SCALAR.count_ones)(part), "{range:?}");
                assert_eq!((version.run_length)(&same[range.clone()], byte), range.len());
                same[range.start + run] ^= 1 << rng.index(8);
                assert_eq!((version.run_length)(&same[range], byte), run);
            }
        });
    }

    #[test]
    fn versions_combine_alike(seed: u64) {
        let rng = &mut Rng::new(seed);
        let left = random_bytes(rng, 0xff);
        let right = random_bytes(rng, 0xff);
        for_all_places(rng, |version, range, rng| {
            let (logic, operation) = OPERATIONS[rng.index(OPERATIONS.len())];
            let right = &right[rng.index(ALIGNMENTS)..][..range.len()];
            let mut expected = left.clone();
            for (left, right) in expected[range.clone()].iter_mut().zip(right) {
                *left = operation(*left, *right);
            }
            let mut combined = left.clone();
            let mut appended = left[..range.start].to_vec();
            // SAFETY: the version is available.
            unsafe {
                (version.combine)(logic, &mut combined[range.start..], right);
                (version.append_combined)(logic, &left[range.start..], right, &mut appended);
            }
            assert_eq!(combined, expected, "{logic:?} {range:?}");
            assert_eq!(appended, expected[..range.end], "{logic:?} {range:?}");
        });
    }

    #[test]
    fn versions_treat_registers_alike(seed: u64) {
        let rng = &mut Rng::new(seed);
        let registers = random_bytes(rng, 0x3f);
        let packed = random_bytes(rng, 0xff);
        let few_values: Vec<u8> = registers.iter().map(|value| [17, 18, 20][usize::from(value % 3)]).collect();
        for_all_places(rng, |version, range, rng| {
            let groups = range.len() / 4;
            let start = rng.index(ALIGNMENTS);
            let unpacked_part = range.start..range.start + groups * 4;
            let packed_part = start..start + groups * 3;
            let counted = if rng.chance(1, 20) { &registers[range.clone()] } else { &few_values[range.clone()] };
            let results = |version: Version| {
                let mut raised = registers.clone();
                let mut written = packed.clone();
                // SAFETY: the versions are available.
                unsafe {
                    (version.raise_registers)(&mut raised[unpacked_part.clone()], &packed[packed_part.clone()]);
                    (version.pack_registers)(&registers[unpacked_part.clone()], &mut written[packed_part.clone()]);
                    (raised, written, (version.histogram)(counted))
                }
            };
            assert_eq!(results(version), results(SCALAR), "{range:?}");
        });
    }
}

#[test]
fn narrow_counters_do_not_overflow() {
    for version in available() {
        // SAFETY: the version is available.
        unsafe {
            assert_eq!((version.count_ones)(&vec![0xff; LONG_BYTES]), 8 * LONG_BYTES as u64);
            assert_eq!((version.histogram)(&vec![63; LONG_BYTES])[63], LONG_BYTES as u32);
        }
    }
}
