//! The commands and options that the other server has. The generator draws only these.

use shoal_protocol::command::{Argument, ArgumentKind, Command};
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The commands and options of a server.
#[derive(Clone, Debug, Default)]
pub enum Vocabulary {
    /// Those of the command table up to version 7.0.
    #[default]
    Redis70,
    /// The names of commands, each with the words of its options.
    Documented(BTreeMap<String, BTreeSet<String>>),
}

impl Vocabulary {
    /// Reads a reply of COMMAND DOCS in RESP2.
    pub fn documented(docs: &Value) -> Self {
        let mut commands = BTreeMap::new();
        add_commands(docs, &mut commands);
        Self::Documented(commands)
    }

    pub fn has_command(&self, row: &Command) -> bool {
        match self {
            Self::Redis70 => !is_newer(row.since),
            Self::Documented(commands) => commands.contains_key(row.name),
        }
    }

    /// Whether `command` has an option with this word. Always false for 7.0, so ask only for newer options.
    pub fn has_option(&self, command: &str, token: &str) -> bool {
        matches!(self, Self::Documented(commands) if commands.get(command).is_some_and(|tokens| tokens.contains(token)))
    }

    pub fn has_argument(&self, command: &str, argument: &Argument) -> bool {
        match self {
            // Only Shoal has this word.
            _ if command == "replicaof" && argument.token == Some("FORCE") => false,
            // The table gives no version for WITHSCORE, which is from 7.2.
            Self::Redis70 => !is_newer(argument.since) && argument.token != Some("WITHSCORE"),
            Self::Documented(_) => {
                // The word of a block can be at its first part.
                let first = argument.arguments.first().filter(|_| argument.kind == ArgumentKind::Block);
                argument
                    .token
                    .or(first.and_then(|first| first.token))
                    .is_none_or(|token| self.has_option(command, token))
            }
        }
    }
}

/// Whether a command or an argument of this version is newer than Redis 7.0.
pub fn is_newer(since: &str) -> bool {
    let mut numbers = since.split('.').map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) > (7, 0)
}

fn add_commands(docs: &Value, commands: &mut BTreeMap<String, BTreeSet<String>>) {
    for (name, description) in pairs(docs) {
        let mut tokens = BTreeSet::new();
        add_tokens(description, &mut tokens);
        commands.insert(name, tokens);
        for (_, subcommands) in pairs(description).filter(|(field, _)| field == "subcommands") {
            add_commands(subcommands, commands);
        }
    }
}

/// `description` is that of a command or of an argument.
fn add_tokens(description: &Value, tokens: &mut BTreeSet<String>) {
    for (field, value) in pairs(description) {
        match field.as_str() {
            "token" => tokens.extend(value.as_text().map(|token| token.to_uppercase())),
            "arguments" => {
                value.as_elements().unwrap_or_default().iter().for_each(|inner| add_tokens(inner, tokens));
            }
            _ => {}
        }
    }
}

fn pairs(map: &Value) -> impl Iterator<Item = (String, &Value)> {
    let (pairs, _) = map.as_elements().unwrap_or_default().as_chunks();
    pairs.iter().map(|[name, value]| (name.as_text().unwrap_or_default().into_owned(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_found_at_any_depth() {
        let text = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let with_arguments = |inner| Value::Array(vec![text("arguments"), Value::Array(vec![inner])]);
        let option = with_arguments(with_arguments(Value::Array(vec![text("token"), text("IFEQ")])));
        let vocabulary = Vocabulary::documented(&Value::Array(vec![text("set"), option]));
        assert!(vocabulary.has_option("set", "IFEQ"));
        assert!(!vocabulary.has_option("set", "IFNE") && !vocabulary.has_option("get", "IFEQ"));
        assert!(vocabulary.has_command(Command::lookup(b"set").unwrap()));
        assert!(!vocabulary.has_command(Command::lookup(b"get").unwrap()));
    }
}
