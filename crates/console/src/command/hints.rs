//! The names and the syntax of the commands, with which the page completes a line.

use super::{name_of, reading, rules};
use serde::Serialize;
use shoal_protocol::command::{Argument, ArgumentKind, COMMANDS, Command};

#[derive(Serialize)]
pub(crate) struct Reply {
    commands: Vec<Hint>,
}

#[derive(Serialize)]
struct Hint {
    name: String,
    syntax: String,
    summary: &'static str,
    /// The position of the first key, of the last key, and the distance between two. See [`Command::first_key`].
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
        syntax: join(command.arguments, " "),
        summary: command.summary,
        keys: (command.first_key, command.last_key, command.key_step),
    };
    Reply { commands: COMMANDS.iter().filter(is_offered).map(hint).collect() }
}

fn join(arguments: &[Argument], separator: &str) -> String {
    arguments.iter().map(syntax).collect::<Vec<_>>().join(separator)
}

/// Writes an argument as the documentation of Redis does, for example `[EX seconds|PX milliseconds]` or `key [key ...]`.
fn syntax(argument: &Argument) -> String {
    let body = match argument.kind {
        ArgumentKind::PureToken => String::new(),
        ArgumentKind::Oneof => join(argument.arguments, "|"),
        ArgumentKind::Block => join(argument.arguments, " "),
        _ if argument.display_text.is_empty() => argument.name.to_owned(),
        _ => argument.display_text.to_owned(),
    };
    let once = format!("{} {body}", argument.token.unwrap_or_default()).trim().to_owned();
    let repeated = if argument.multiple_token { &once } else { &body };
    let text = if argument.multiple { format!("{once} [{repeated} ...]") } else { once };
    if argument.optional { format!("[{text}]") } else { text }
}
