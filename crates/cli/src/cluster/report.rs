//! The output for scripts. With `--json`, every command prints one JSON object.
//!
//! The output for people is captured and becomes the field `messages`. A command records further results here while it runs.
//! `docs/manager-schema.json` describes the objects.

use crate::console;
use crate::exit::{Exit, Step};
use serde_json::{Map, Value as Json, json};
use std::cell::RefCell;

thread_local! {
    static NOTES: RefCell<Map<String, Json>> = RefCell::new(Map::new());
}

/// Records a result of the running command. `name` is a name of the schema.
pub(super) fn record(name: &str, value: Json) {
    NOTES.with_borrow_mut(|notes| notes.insert(name.to_owned(), value));
}

/// Runs a command and prints one JSON object in place of its output.
pub(super) fn as_json(command: &str, body: impl FnOnce() -> Step<i32>) -> Step<i32> {
    console::capture();
    let result = body();
    let printed = console::end_capture();
    let (Ok(code) | Err(Exit(code))) = result;
    let notes = NOTES.take();
    // Some commands print their own JSON object.
    let own = printed.lines().last().and_then(|line| serde_json::from_str::<Json>(line).ok());
    let object = own.filter(Json::is_object).unwrap_or_else(|| enveloped(command, code, &printed, notes));
    console::write_out(format_args!("{object}\n"));
    Ok(code)
}

fn enveloped(command: &str, code: i32, printed: &str, notes: Map<String, Json>) -> Json {
    json!({"command": command, "ok": code == 0, "exit_code": code, "messages": messages(printed), "result": notes})
}

/// The lines of captured output, without colours and empty lines.
pub(super) fn messages(printed: &str) -> Vec<String> {
    printed.lines().map(without_colours).filter(|line| !line.trim().is_empty()).collect()
}

fn without_colours(line: &str) -> String {
    let mut pieces = line.split("\x1b[");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |text, piece| text + piece.split_once('m').map_or(piece, |(_, rest)| rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::out;

    #[test]
    fn output_becomes_messages() {
        let body = || {
            record("node", json!("abc"));
            out!(">>> one\n\n\x1b[32;1m[OK] two\n\x1b[0m");
            Err(Exit(1))
        };
        console::capture();
        let result = as_json("add-node", body);
        let printed = console::end_capture();
        assert_eq!(result, Ok(1));
        let expected = json!({
            "command": "add-node", "ok": false, "exit_code": 1,
            "messages": [">>> one", "[OK] two"], "result": {"node": "abc"},
        });
        assert_eq!(serde_json::from_str::<Json>(&printed).unwrap(), expected);
    }

    #[test]
    fn json_objects_of_commands_are_kept() {
        console::capture();
        let result = as_json("check", || {
            out!("{{\"ok\":true}}\n");
            Ok(0)
        });
        assert_eq!((result, console::end_capture().as_str()), (Ok(0), "{\"ok\":true}\n"));
    }
}
