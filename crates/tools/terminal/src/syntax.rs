//! The syntax of commands, as the documentation of Redis writes it.

use shoal_protocol::command::{Argument, ArgumentKind, Command};

/// The arguments of a command, without its name.
pub fn syntax_of(command: &Command) -> String {
    join(command.arguments, " ")
}

fn join(arguments: &[Argument], separator: &str) -> String {
    arguments.iter().map(syntax).collect::<Vec<_>>().join(separator)
}

/// Formats an argument as in the documentation, for example `[EX seconds|PX milliseconds]` or
/// `key [key ...]`.
fn syntax(argument: &Argument) -> String {
    let name = if argument.display_text.is_empty() { argument.name } else { argument.display_text };
    let body = match argument.kind {
        ArgumentKind::PureToken => String::new(),
        ArgumentKind::Oneof => join(argument.arguments, "|"),
        ArgumentKind::Block => join(argument.arguments, " "),
        _ => or_quotes(name).to_owned(),
    };
    let token = match argument.token {
        None => String::new(),
        Some(token) if argument.kind == ArgumentKind::PureToken => or_quotes(token).to_owned(),
        Some(token) => format!("{} ", or_quotes(token)),
    };
    let mut text = format!("{token}{body}");
    if argument.multiple {
        let repeated_token = if argument.multiple_token { token.as_str() } else { "" };
        text.push_str(&format!(" [{repeated_token}{body} ...]"));
    }
    if argument.optional { format!("[{text}]") } else { text }
}

fn or_quotes(text: &str) -> &str {
    if text.is_empty() { "\"\"" } else { text }
}
