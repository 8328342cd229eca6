//! Runs every target with all inputs of its corpus, and with a few thousand changed inputs.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use shoal_fuzz::memory::{bound, peak_of};
use shoal_fuzz::{Mutator, TARGETS, Target, corpus};

/// Each seed has its own thread, because one target takes most of the time.
const SEEDS: [u64; 2] = [7, 8];
const CHANGED_PER_SEED: usize = 1500;

#[test]
fn corpora_are_replayed() {
    for target in TARGETS {
        let inputs = corpus(target).unwrap();
        assert!(!inputs.is_empty(), "{} has a corpus", target.name);
        for (name, input) in &inputs {
            println!("{} {name}", target.name);
            (target.run)(input);
        }
    }
}

#[test]
fn changed_inputs_pass() {
    std::thread::scope(|scope| {
        for target in TARGETS {
            for seed in SEEDS {
                scope.spawn(move || run_changed_inputs(target, seed));
            }
        }
    });
}

fn run_changed_inputs(target: &Target, seed: u64) {
    let inputs = corpus(target).unwrap();
    let mut mutator = Mutator::new(seed);
    for number in 0..CHANGED_PER_SEED {
        let input = mutator.draw(&inputs);
        let outcome = std::panic::catch_unwind(|| {
            let peak = peak_of(|| (target.run)(&input));
            assert!(peak <= bound(input.len()), "{peak} bytes");
        });
        assert!(outcome.is_ok(), "{}, seed {seed}, input {number}: {}", target.name, input.escape_ascii());
    }
}
