//! The slow commands of all nodes, from SLOWLOG.

use super::greatest;
use crate::nodes::{CLIENT_NAME, Peer, ask_all, cause};
use crate::text::{SHOWN_BYTES_MAX, bytes_of, count, elements, quoted, shown};
use serde_json::{Value as Json, json};
use shoal_manager::Access;
use shoal_protocol::Command;
use shoal_protocol::secrets::secret_words;
use shoal_protocol::value::Value;

/// The number of entries that each node is asked for. This is the default length of its log.
const ENTRIES_ASKED: &str = "128";
/// The number of entries in the result. The slowest ones stay.
const ROWS_MAX: usize = 500;

pub(crate) fn slow_commands(access: &Access, servers: &[Peer]) -> Json {
    let answers = ask_all(servers, |peer| {
        let reply = peer.open(access, 0)?.run(&["SLOWLOG", "GET", ENTRIES_ASKED]).map_err(cause)?;
        Ok(elements(&reply).iter().filter_map(|entry| row(entry, &peer.address)).collect::<Vec<_>>())
    });
    let rows = greatest(answers.found.into_iter().flat_map(|(_, rows)| rows), "duration_us", ROWS_MAX);
    json!({"rows": rows, "missing": answers.missing})
}

/// Returns `None` for the console's own commands, so that they do not hide those of applications.
fn row(entry: &Value, node: &str) -> Option<Json> {
    let [_, time, duration, words, client @ ..] = elements(entry) else { return None };
    let text = |index: usize| client.get(index).map(|value| shown(bytes_of(value)));
    let row = json!({
        "node": node, "at_ms": count(Some(time)).saturating_mul(1000), "duration_us": count(Some(duration)),
        "command": command_line(elements(words).iter().map(|word| bytes_of(word).to_vec()).collect()),
        "client": text(0), "name": text(1),
    });
    (row["name"] != CLIENT_NAME).then_some(row)
}

/// Writes a command without its passwords. Older servers keep them in their log.
fn command_line(mut words: Vec<Vec<u8>>) -> String {
    let secrets =
        Command::of_words(&words).map(|command| secret_words(command, words.iter().map(Vec::as_slice)));
    for (_, word) in words
        .iter_mut()
        .enumerate()
        .filter(|(index, _)| secrets.iter().flatten().any(|secret| secret == index))
    {
        *word = b"(redacted)".to_vec();
    }
    let mut line = words.iter().map(|word| argument(word)).collect::<Vec<_>>().join(" ");
    if line.len() > SHOWN_BYTES_MAX {
        line.truncate(line.floor_char_boundary(SHOWN_BYTES_MAX));
        line.push('…');
    }
    line
}

/// Writes a word as the command line reads it. A remark of the server, such as `... (5 more arguments)`, gets
/// no quotes.
fn argument(word: &[u8]) -> String {
    let text = quoted(word);
    let is_remark = word.starts_with(b"... (") && word.ends_with(b")");
    let is_one_word =
        !word.is_empty() && !text.contains(|character: char| character.is_whitespace() || character == '\'');
    if !text.contains('\\') && (is_remark || is_one_word) { shown(word) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_argument_appears_as_one() {
        let words = ["HSET", "ü", "User 169", "", "a\"b", "it's", "... (2 more arguments)"];
        assert_eq!(
            command_line(words.map(Vec::from).into()),
            r#"HSET ü "User 169" "" "a\"b" "it's" ... (2 more arguments)"#
        );
    }

    #[test]
    fn passwords_are_removed() {
        let line = |text: &str| command_line(text.split(' ').map(Vec::from).collect());
        assert_eq!(line("config set port 1 masterauth secret"), "config set port 1 masterauth (redacted)");
        assert_eq!(line("AUTH secret"), "AUTH (redacted)");
        assert_eq!(line("SET auth value"), "SET auth value");
        assert_eq!(command_line(Vec::new()), "");
    }
}
