//! Draws the arguments of array commands.
//!
//! Elements get only low indexes, because DEBUG DIGEST of Redis takes a step for each gap. Commands that write are therefore not
//! changed at random.

use super::{Generator, decimal};

/// Indexes at which no command can write.
const INVALID: &[&str] = &["-1", "x", "", "1.0", "1 ", "18446744073709551616"];
const ODD: &[&str] = &["+1", "01", " 2", "-0"];
const HIGH: &[&str] =
    &["1000000", "4294967296", "9223372036854775808", "18446744073709551614", "18446744073709551615"];
const NUMBERS: &[&str] = &[
    "0.5",
    "-2.25",
    "0.1",
    "1.50",
    "100.0",
    "1e3",
    "0x10",
    "007",
    "3.141592653589793",
    "0.30000000000000004",
    "1e400",
    "inf",
    "-inf",
    "nan",
    "9223372036854775807",
    "-9223372036854775808",
    "2305843009213693952",
    "9007199254740993.5",
    "1e-7",
];
const GLOBS: &[&str] = &["*", "m*", "?", "*1*", "[a-c]*", "M[^1]*", "\\*", ""];
const EXPRESSIONS: &[&str] = &[
    "^m[0-9]+$",
    "1|2",
    "^-",
    "\\d\\d",
    "^.[0-9]$",
    "[[:alpha:]]{2,}",
    "(a|b)+c?",
    "\\.5$",
    "[^0-9.-]",
    "\\bm1",
    "M",
    "(?i)A",
    "",
    "(",
    "[a",
    "a{2,1}",
    "(a)\\1",
    "a**",
    "[z-a]",
];

impl Generator {
    /// Draws the arguments of a command that changes elements or the cursor. Returns false for all other commands.
    pub(super) fn array_write(&mut self, name: &str, words: &mut Vec<Vec<u8>>) -> bool {
        if !["arset", "armset", "arinsert", "arring", "arseek"].contains(&name) {
            return false;
        }
        words.push(self.key());
        match name {
            "arset" | "arseek" => words.push(self.low_index()),
            "arring" => words.push(self.pick(&[
                "1",
                "3",
                "8",
                "8",
                "8",
                "50",
                "300",
                "0",
                "x",
                "9223372036854775807",
            ])),
            _ => {}
        }
        let count = if self.rng.chance(1, 12) { 300 } else { 4 };
        for _ in 0..if name == "arseek" { 0 } else { 1 + self.rng.below(count) } {
            if name == "armset" {
                words.push(self.low_index());
            }
            words.push(self.array_element());
        }
        if self.rng.chance(1, 30) {
            words.pop();
        }
        true
    }

    /// Draws an argument of another command.
    pub(super) fn array_value(&mut self, name: &str, command: &str) -> Vec<u8> {
        match name {
            "start" | "end" if command == "argrep" && self.rng.chance(1, 2) => self.pick(&["-", "+"]),
            "index" | "start" | "end" if self.rng.chance(1, 8) => self.pick(HIGH),
            "index" | "start" | "end" => self.low_index(),
            "pattern" if self.rng.chance(1, 2) => self.pick(GLOBS),
            "pattern" => self.pick(EXPRESSIONS),
            "string" | "value" => self.array_element(),
            _ => self.integer(),
        }
    }

    fn low_index(&mut self) -> Vec<u8> {
        match self.rng.below(200) {
            0 => self.pick(INVALID),
            1..=4 => self.pick(ODD),
            5..=14 => decimal(self.rng.below(9000) as i64),
            15..=24 => decimal(4090 + self.rng.below(12) as i64),
            25..=60 => decimal(self.rng.below(300) as i64),
            _ => decimal(self.rng.below(12) as i64),
        }
    }

    fn array_element(&mut self) -> Vec<u8> {
        match self.rng.below(12) {
            0 => self.pick(NUMBERS),
            1..=2 => format!("{}.{}", self.rng.below(2000) as i64 - 1000, self.rng.below(1000)).into_bytes(),
            _ => self.element(),
        }
    }
}
