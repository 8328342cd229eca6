//! Draws the values for commands and options that are newer than Redis 7.2.

use super::{Generator, Reference, decimal, own_key, values};
use shoal_protocol::command::{Argument, ArgumentKind};

/// The time in the identifiers of idempotent messages. After such an entry, `*` does not depend on the clock.
pub const FUTURE_MS: u64 = 9_000_000_000_000;

/// The digests of some values, and mistakes.
const DIGESTS: &[&str] = &[
    "eaf06c6480b2cd11",
    "06eed105b82285fa",
    "2d06800538d394c2",
    "1982e3a7bb241055",
    "0000000000000000",
    "sixteen letters.",
    "7",
];
const PRODUCERS: &[&str] = &["p", "p", "p", "q", "7", ""];
const MESSAGES: &[&str] = &["m1", "m2", "m3", "m4", "1", "2", ""];

impl Generator {
    /// Draws a value if the usual ones would seldom fit.
    pub(super) fn newer_value(&mut self, command: &str, argument: &Argument) -> Option<Vec<u8>> {
        Some(match argument.name {
            "numfields" | "numids" | "num-vertices" => {
                let count = self.rng.below(3) + if argument.name == "num-vertices" { 3 } else { 1 };
                self.announced = Some(count);
                if self.rng.chance(1, 25) { self.integer() } else { decimal(count as i64) }
            }
            "ifdeq-digest" | "ifdne-digest" => self.pick(DIGESTS),
            "ifeq-value" | "ifne-value" | "comparison-value" => self.pick(&values::VALUES[..4]),
            "value"
                if matches!(command, "set" | "delifeq") && self.is_newer_peer() && self.rng.chance(1, 2) =>
            {
                self.pick(&values::VALUES[..4])
            }
            "lowerbound" | "upperbound" if self.rng.chance(1, 4) => self.pick(values::DOUBLES),
            "lowerbound" | "upperbound" => self.integer(),
            "idmp-duration" => self.pick(&["100", "100", "100", "5000", "86400", "86401", "0", "x"]),
            "idmp-maxsize" => self.pick(&["100", "3", "3", "1", "10000", "10001", "0", "x"]),
            // Redis counts an expired field until it deletes it, so fields never get the shortest time to live.
            "milliseconds" if self.family == "hash" => self.pick(values::MILLISECONDS),
            "field" if self.is_newer_peer() && self.family == "hash" && self.rng.chance(2, 3) => {
                self.pick(&values::ELEMENTS[..4])
            }
            _ if command == "xnack" && argument.kind == ArgumentKind::Integer => {
                self.pick(&["0", "1", "7", "-1"])
            }
            _ => return None,
        })
    }

    /// Draws the arguments of idempotent messages. Returns false for all other commands.
    pub(super) fn newer_special(&mut self, name: &str, words: &mut Vec<Vec<u8>>) -> bool {
        if self.choice.peer != Reference::Redis8 {
            return false;
        }
        let key = self.tagged(&own_key("stream", 0));
        match name {
            "xadd" if self.rng.chance(1, 5) => {
                let is_automatic = self.rng.chance(1, 2);
                words.extend([
                    key,
                    if is_automatic { "IDMPAUTO" } else { "idmp" }.into(),
                    self.pick(PRODUCERS),
                ]);
                if !is_automatic {
                    words.push(self.pick(MESSAGES));
                }
                if self.rng.chance(1, 5) {
                    words.extend([b"MAXLEN".to_vec(), self.integer()]);
                }
                words.push(b"*".to_vec());
                (0..2 + 2 * self.rng.below(2)).for_each(|_| words.push(self.pick(&["a", "b"])));
            }
            "xidmprecord" => {
                let id = format!("{FUTURE_MS}-{}", self.rng.below(20)).into_bytes();
                let key = if self.rng.chance(1, 5) { self.key() } else { key };
                words.extend([key, self.pick(PRODUCERS), self.pick(MESSAGES), id]);
            }
            _ => return false,
        }
        true
    }

    /// Sometimes moves the options of a hash command behind its fields, which only Redis 8 accepts.
    pub(super) fn move_options(&mut self, name: &str, words: &mut [Vec<u8>]) {
        let first = match name {
            _ if self.choice.peer != Reference::Redis8 => return,
            "hgetex" | "hsetex" => 2,
            "hexpire" | "hpexpire" | "hexpireat" | "hpexpireat" => 3,
            _ => return,
        };
        let Some(options) = words.get_mut(first..).filter(|_| self.rng.chance(1, 3)) else { return };
        options
            .rotate_left(options.iter().position(|word| word.eq_ignore_ascii_case(b"fields")).unwrap_or(0));
    }

    /// Sometimes adds the option CLAIM to XREADGROUP.
    pub(super) fn claim_option(&mut self, words: &mut Vec<Vec<u8>>) {
        if self.choice.peer == Reference::Redis8 && self.rng.chance(1, 3) {
            words.extend([b"CLAIM".to_vec(), self.pick(values::IDLE_TIMES)]);
        }
    }

    fn is_newer_peer(&self) -> bool {
        matches!(self.choice.peer, Reference::Redis8 | Reference::Valkey | Reference::Previous)
    }
}
