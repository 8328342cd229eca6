//! The names and the syntax of the commands, with which the page completes a line.

use super::{name_of, reading, rules};
use serde::Serialize;
use shoal_protocol::command::{COMMANDS, Command};
use shoal_terminal::syntax::syntax_of;

#[derive(Serialize)]
pub(crate) struct Reply {
    commands: Vec<Hint>,
}

#[derive(Serialize)]
struct Hint {
    name: String,
    syntax: String,
    summary: &'static str,
    /// The position of the first key, of the last key, and the distance between two.
    /// See [`Command::first_key`].
    keys: (i16, i16, i16),
}

/// Describes the commands that this console runs.
pub(crate) fn hints(allows_changes: bool) -> Reply {
    let is_offered = |command: &&Command| {
        let is_internal = command.group == "sentinel"
            || command.doc_flags.contains(&"syscmd")
            || command.name.contains("._");
        (!is_internal || command.name == "ft._list")
            && command.subcommand_count == 0
            && rules::refusal(command, &[]).is_none()
            && (allows_changes || reading::is_reading(command))
    };
    let hint = |command: &Command| Hint {
        name: name_of(command),
        syntax: syntax_of(command),
        summary: command.summary,
        keys: (command.first_key, command.last_key, command.key_step),
    };
    Reply { commands: COMMANDS.iter().filter(is_offered).map(hint).collect() }
}
