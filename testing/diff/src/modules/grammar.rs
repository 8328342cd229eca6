//! Draws commands from the grammars in the folder `grammars`.
//!
//! A line such as `name:` begins a symbol. Each indented line after it is one of its texts, and `5* text` is
//! drawn five times as often. A command is a text of the symbol `command`, and spaces separate its words.
//!
//! | in a text | meaning |
//! |---|---|
//! | `<name>` | a text of this symbol |
//! | `<a\|b\|>`, `<0..9>` | one of the choices; a number within inclusive bounds |
//! | `<clock>`, `<recent>`, `<past>` | a time after all earlier ones; a slightly older time; any older time |
//! | `%20`, `%_`, `%` | a byte in hexadecimal; an empty word; no word |

use crate::compare::is_named;
use shoal_state_machine::Rng;
use std::collections::BTreeMap;

/// The longest step of `<clock>`, and the greatest age of `<recent>`.
const STEP_MAX_MS: u64 = 4;
const RECENT_MAX_MS: u64 = 12;
/// All keys are deleted at this time, so that replies stay short.
const CLOCK_MAX_MS: u64 = 400;
/// One of this many commands gets a changed word.
const SPOILED_EVERY: u64 = 15;
/// One of this many commands makes both servers reload their data.
const RELOAD_EVERY: u64 = 1000;

/// The commands of one module.
pub struct Family {
    /// The name for `--group`.
    pub name: &'static str,
    /// A server with this command has the module.
    pub command: &'static str,
    pub grammar: &'static str,
}

pub const FAMILIES: &[Family] = &[
    Family { name: "json", command: "JSON.SET", grammar: include_str!("grammars/json.txt") },
    Family { name: "sketches", command: "BF.ADD", grammar: include_str!("grammars/sketches.txt") },
    Family { name: "timeseries", command: "TS.ADD", grammar: include_str!("grammars/timeseries.txt") },
];

pub struct Grammar {
    /// A text is listed as often as its weight says.
    symbols: BTreeMap<&'static str, Vec<&'static str>>,
    rng: Rng,
    clock_ms: u64,
}

impl Grammar {
    pub fn new(grammar: &'static str, seed: u64) -> Self {
        let mut symbols = BTreeMap::<_, Vec<_>>::new();
        let mut name = "";
        for line in grammar.lines() {
            let Some(text) = line.strip_prefix("  ") else {
                name = line.trim_end_matches(':');
                continue;
            };
            let weighted =
                text.split_once("* ").and_then(|(weight, rest)| Some((weight.parse().ok()?, rest)));
            let (weight, text) = weighted.unwrap_or((1, text));
            symbols.entry(name).or_default().extend(std::iter::repeat_n(text, weight));
        }
        Self { symbols, rng: Rng::new(seed), clock_ms: 0 }
    }

    pub fn next(&mut self) -> Vec<Vec<u8>> {
        if self.clock_ms > CLOCK_MAX_MS {
            self.clock_ms = 0;
            return self.words("FLUSHALL");
        }
        if self.rng.chance(1, RELOAD_EVERY) {
            return self.words("DEBUG RELOAD");
        }
        loop {
            let mut words = self.words("<command>");
            if words[0].contains(&b'.') && self.rng.chance(1, SPOILED_EVERY) {
                self.spoil(&mut words);
            }
            if !harms_redis(&words) {
                return words;
            }
        }
    }

    /// Removes, repeats, replaces or adds a word.
    fn spoil(&mut self, words: &mut Vec<Vec<u8>>) {
        let at = 1 + self.rng.index(words.len() - 1);
        let junk = self.words("<junk>").concat();
        match self.rng.below(4) {
            // Without the key, another word would become a key that the comparison does not know.
            0 if at > 1 => drop(words.remove(at)),
            1 => words.push(words[at].clone()),
            2 if at > 1 => words[at] = junk,
            _ => words.push(junk),
        }
    }

    fn words(&mut self, text: &'static str) -> Vec<Vec<u8>> {
        let mut line = String::new();
        self.expand(text, &mut line);
        line.split_whitespace().filter(|word| *word != "%").map(decode).collect()
    }

    fn expand(&mut self, mut text: &'static str, line: &mut String) {
        while let Some((plain, rest)) = text.split_once('<') {
            line.push_str(plain);
            let choices;
            (choices, text) = split_choices(rest);
            match choices[..] {
                [name] => self.symbol(name, line),
                _ => {
                    let choice = choices[self.rng.index(choices.len())];
                    self.expand(choice, line);
                }
            }
        }
        line.push_str(text);
    }

    fn symbol(&mut self, name: &str, line: &mut String) {
        let number = match (name, name.split_once("..")) {
            ("clock", _) => {
                self.clock_ms += 1 + self.rng.below(STEP_MAX_MS);
                self.clock_ms
            }
            ("recent", _) => self.clock_ms.saturating_sub(self.rng.below(RECENT_MAX_MS)),
            ("past", _) => self.rng.below(self.clock_ms + 1),
            (_, Some(bounds)) => {
                let [low, high] = <[_; 2]>::from(bounds).map(|bound| bound.parse::<u64>().expect("a bound"));
                low + self.rng.below(high - low + 1)
            }
            _ => {
                let texts = &self.symbols[name];
                let text = texts[self.rng.index(texts.len())];
                return self.expand(text, line);
            }
        };
        line.push_str(&number.to_string());
    }
}

/// Splits the text after a `<` into its choices, and the text after the matching `>`.
fn split_choices(text: &str) -> (Vec<&str>, &str) {
    let mut choices = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'<' => depth += 1,
            b'>' if depth > 0 => depth -= 1,
            b'|' | b'>' if depth == 0 => {
                choices.push(&text[start..at]);
                start = at + 1;
                if byte == b'>' {
                    break;
                }
            }
            _ => {}
        }
    }
    (choices, &text[start..])
}

fn decode(word: &str) -> Vec<u8> {
    let mut parts = word.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let rest = part.strip_prefix('_').unwrap_or_else(|| {
            bytes.push(u8::from_str_radix(&part[..2], 16).expect("two hexadecimal digits"));
            &part[2..]
        });
        bytes.extend(rest.bytes());
    }
    bytes
}

/// Whether Redis would not reply, or would later lose an item or use all memory.
fn harms_redis(words: &[Vec<u8>]) -> bool {
    let is_increment =
        |word: &Vec<u8>| word.len() < 6 && !word.is_empty() && word.iter().all(u8::is_ascii_digit);
    let before_last = words[..words.len() - 1].iter().skip(3);
    if is_named(words, "ts.incrby") || is_named(words, "ts.decrby") {
        // The time of the server is far from the others, and EMPTY reports each bucket between them.
        return !before_last.into_iter().any(|word| word == b"TIMESTAMP");
    }
    // Redis loads an empty item as no item.
    if words[0].starts_with(b"TOPK.") && words.iter().any(Vec::is_empty) {
        return true;
    }
    if is_named(words, "topk.incrby") {
        // The reply ends after an invalid increment, although it has announced more elements.
        return !before_last.step_by(2).all(is_increment);
    }
    let has = |text: &[u8]| words.iter().any(|word| word.windows(text.len()).any(|part| part == text));
    // With `twa` and a filter, Redis 8.8 can compute a huge number of empty buckets.
    has(b"EMPTY") && (has(b"extreme:") || has(b"twa") && has(b"FILTER_BY_"))
}

#[cfg(test)]
mod tests {
    use super::{FAMILIES, Grammar};
    use shoal_protocol::command::Command;
    use std::collections::BTreeSet;

    #[test]
    fn each_grammar_gives_known_commands_and_follows_its_seed() {
        for family in FAMILIES {
            let draw = || {
                let mut grammar = Grammar::new(family.grammar, 1);
                Vec::from_iter((0..5000).map(|_| grammar.next()))
            };
            let commands = draw();
            assert_eq!(commands, draw());
            let names = BTreeSet::from_iter(commands.iter().map(|words| &words[0]));
            assert!(
                names.len() > 20 && names.iter().all(|name| Command::lookup(name).is_some()),
                "{}",
                family.name
            );
        }
    }
}
