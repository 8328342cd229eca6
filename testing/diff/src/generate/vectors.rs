//! Draws the commands of vector sets from patterns.
//!
//! The numbers are random, so that two elements do not get the same score. Sets of bits have many equal scores, and are not
//! searched.

use super::{Generator, own_key};

/// The name of the family. It is drawn only if it is named, because Redis cannot copy these values.
pub const FAMILY: &str = "vectors";
pub const COMMANDS: &[(u64, &str)] = &[
    (30, "vadd"),
    (30, "vsim"),
    (10, "vrem"),
    (6, "vsetattr"),
    (6, "vemb"),
    (6, "vrange"),
    (3, "vgetattr"),
    (2, "vcard"),
    (2, "vdim"),
    (2, "vinfo"),
    (2, "vismember"),
    (2, "vlinks"),
    (2, "vrandmember"),
];

/// `|` separates choices, and `,` the words of a choice. `$0` to `$2` are keys. The other words with `$` are random values.
const PATTERNS: &[&str] = &[
    // VINFO of Redis 8.8 does not count the attributes that came together with CAS.
    "vadd $0 VALUES 5 $n $n $n $n $n $e |CAS|SETATTR,$a|SETATTR,$a|SETATTR,$a ||||Q8|EF,50|EF,0|M,3|other",
    "vadd $1 REDUCE 4 VALUES 5 $n $n $n $n $n $e NOQUANT M 32 |SETATTR,$a",
    "vadd $2 VALUES,2,$n,$n|FP32,abcAefgA|FP32,abc|VALUES,1,$n $e BIN|BIN|BIN|BIN,M,8|Q8",
    "vsim $0|$1 ELE,$e|VALUES,5,$n,$n,$n,$n,$n |WITHSCORES |WITHATTRIBS ||COUNT,3|COUNT,30|EPSILON,0.3 |TRUTH|NOTHREAD",
    "vsim $0|$1 ELE,$e COUNT 30 FILTER $f |TRUTH",
    "vsim $0|$1 ELE,$e|VALUES,1,$n|other,1 COUNT,0|EF,0|EPSILON,0|FILTER-EF,0|FILTER,(1|FILTER,1=1|COUNT",
    "vrem $0|$1|$2 $e",
    "vsetattr $0|$1|$2 $e $a",
    "vemb $0|$1|$2 $e ||RAW|RAW|other",
    "vrange $0|$1|$2 -|-|[e1|(e2|e|+ +|+|[e7|(e5|( ||3|0|-1|x",
    "vgetattr $0|$1|$2 $e",
    "vcard $0|$1|$2",
    "vdim $0|$1|$2",
    "vinfo $0|$1|$2",
    "vismember $0|$1|$2 $e",
    "vlinks $0|$1|$2 $e |WITHSCORES",
    "vrandmember $0|$1|$2 |0|3|-5|100|x",
];
const ELEMENTS: u64 = 20;
const VALUES: &[&str] =
    &["0", "1", "2.5", "-3", r#""red""#, r#""1""#, r#""""#, r#"[1,"red"]"#, r#"["e"]"#, "null"];
const OPERATORS: &[&str] =
    &["and", "or", "==", "!=", "<", "<=", ">", ">=", "in", "+", "-", "*", "/", "%", "**"];
const FILTER_DEPTH: u32 = 2;

impl Generator {
    /// Draws the arguments, if the command belongs to vector sets.
    pub(super) fn vector_command(&mut self, name: &str, words: &mut Vec<Vec<u8>>) -> bool {
        let patterns = Vec::from_iter(
            PATTERNS.iter().filter_map(|pattern| pattern.strip_prefix(name)?.strip_prefix(' ')),
        );
        if patterns.is_empty() {
            return false;
        }
        for choices in self.word_among(&patterns).split(' ') {
            for word in self.word_among(&Vec::from_iter(choices.split('|'))).split_terminator(',') {
                words.push(self.vector_word(word).into_bytes());
            }
        }
        true
    }

    fn vector_word(&mut self, word: &str) -> String {
        match word.as_bytes() {
            [b'$', digit @ b'0'..=b'2'] => {
                self.choice.tag().to_owned() + &own_key(FAMILY, (digit - b'0').into())
            }
            b"$n" => (self.rng.below(20_000) as f64 / 1000.0 - 10.0).to_string(),
            b"$e" => format!("e{}", self.rng.below(ELEMENTS)),
            b"$a" => format!(
                r#"{{"a":{},"{}":{}}}"#,
                self.word_among(VALUES),
                self.word_among(&["a", "b", "b"]),
                self.word_among(VALUES)
            ),
            b"$f" => self.vector_filter(FILTER_DEPTH),
            _ => word.to_owned(),
        }
    }

    fn vector_filter(&mut self, depth: u32) -> String {
        if depth == 0 || self.rng.chance(1, 4) {
            let constant = self.word_among(VALUES);
            return self.word_among(&[".a", ".b", constant, constant]).to_owned();
        }
        let [left, right] = [(); 2].map(|()| self.vector_filter(depth - 1));
        let text = format!("{left} {} {right}", self.word_among(OPERATORS));
        if self.rng.chance(1, 2) { text } else { format!("{}( {text} )", self.word_among(&["", "not "])) }
    }

    fn word_among<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.rng.index(choices.len())]
    }
}
