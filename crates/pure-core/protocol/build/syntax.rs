//! Turns the syntax of a command into the arguments of COMMAND DOCS.
//!
//! | form | meaning |
//! |---|---|
//! | `key`, `source-key` | a key |
//! | `name`, `count:integer`, `rate:double` | a value |
//! | `NX` | a keyword |
//! | `[ … ]`, `< … >` | an optional or a required group |
//! | `a \| b` | alternatives in a group |
//! | `...` | the argument or group before it can be repeated |

use serde_json::{Value, json};
use std::iter::Peekable;
use std::str::SplitWhitespace;

struct Parser<'a> {
    words: Peekable<SplitWhitespace<'a>>,
    key_specs: usize,
    keys_seen: usize,
}

pub fn arguments(syntax: &str, key_specs: usize) -> Value {
    let spaced = ["[", "]", "<", ">", "|", "..."]
        .iter()
        .fold(syntax.to_owned(), |text, sign| text.replace(sign, &format!(" {sign} ")));
    let mut parser = Parser { words: spaced.split_whitespace().peekable(), key_specs, keys_seen: 0 };
    let arguments = parser.sequence();
    assert!(parser.words.next().is_none(), "unbalanced syntax: {syntax}");
    arguments.into()
}

impl Parser<'_> {
    fn sequence(&mut self) -> Vec<Value> {
        let mut arguments = Vec::new();
        while let Some(word) = self.words.next_if(|word| !["]", ">", "|"].contains(word)) {
            let mut argument = if ["[", "<"].contains(&word) { self.group() } else { self.word(word) };
            if word == "[" {
                add_flag(&mut argument, "optional");
            }
            if self.words.next_if_eq(&"...").is_some() {
                add_flag(&mut argument, "multiple");
            }
            arguments.push(argument);
        }
        arguments
    }

    fn group(&mut self) -> Value {
        let mut choices = vec![block(self.sequence())];
        while self.words.next().expect("a group has an end") == "|" {
            choices.push(block(self.sequence()));
        }
        match <[Value; 1]>::try_from(choices) {
            Ok([only]) => only,
            Err(choices) => {
                json!({"name": name_after(&choices, "choice"), "type": "oneof", "arguments": choices})
            }
        }
    }

    fn word(&mut self, word: &str) -> Value {
        let (name, kind) = word.split_once(':').unwrap_or((word, "string"));
        if !word.bytes().any(|byte| byte.is_ascii_lowercase()) {
            let name = word.to_lowercase();
            json!({"name": name, "type": "pure-token", "display_text": name, "token": word})
        } else if (name == "key" || name.ends_with("-key")) && self.key_specs > 0 {
            self.keys_seen += 1;
            let index = self.keys_seen.min(self.key_specs) - 1;
            json!({"name": name, "type": "key", "display_text": name, "key_spec_index": index})
        } else {
            json!({"name": name, "type": kind, "display_text": name})
        }
    }
}

/// One argument for a sequence. A keyword before a single value becomes its token.
fn block(mut parts: Vec<Value>) -> Value {
    let is_keyword = |part: &Value| part["type"] == "pure-token" && part["flags"].is_null();
    let takes_token =
        |part: &Value| part["token"].is_null() && !crate::strings(&part["flags"]).contains(&"optional");
    match &mut parts[..] {
        [only] => only.take(),
        [keyword, value] if is_keyword(keyword) && takes_token(value) => {
            value["token"] = keyword["token"].take();
            value.take()
        }
        _ => json!({"name": name_after(&parts, "block"), "type": "block", "arguments": parts}),
    }
}

fn name_after(parts: &[Value], suffix: &str) -> String {
    format!("{}-{suffix}", parts.first().map_or("", |part| crate::text(&part["name"])))
}

fn add_flag(argument: &mut Value, flag: &str) {
    let mut flags = crate::strings(&argument["flags"]);
    flags.push(flag);
    argument["flags"] = json!(flags);
}
