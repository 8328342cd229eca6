//! Detects commands from the primary, or from an append-only file, that fail here.
//! They succeeded on the server that wrote them, so the datasets differ after such a failure.

use shoal_protocol::command::{Categories, Flags};
use shoal_protocol::{Command, CommandId, ErrorCode, ErrorReply, Request};
use shoal_store::snapshot::MORE_DATABASES;
use std::fmt;

/// The maximum length of a command name in a message.
const NAME_MAX_BYTES: usize = 128;

/// A failed command that should have changed data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedEffect {
    name: String,
    /// The command exists here.
    is_known: bool,
    error: ErrorReply,
}

impl FailedEffect {
    /// Describes a command. `command` is `None` if the command is unknown. Returns `None` for commands that
    /// may fail: those that do not change data, and scripts, which fail here at the same point as on the
    /// other server.
    pub fn of(command: Option<&Command>, request: &Request<'_>, error: &ErrorReply) -> Option<Self> {
        let matters = command.is_none_or(|command| {
            let changes_data = command.flags.contains(Flags::WRITE) || command.id == CommandId::Select;
            changes_data && !command.categories.contains(Categories::SCRIPTING)
        });
        matters.then(|| {
            let name = request.argument(0);
            let name = String::from_utf8_lossy(&name[..name.len().min(NAME_MAX_BYTES)]).into_owned();
            Self { name, is_known: command.is_some(), error: error.clone() }
        })
    }

    /// Whether this server did not understand the command.
    /// Errors with their own code, such as `WRONGTYPE`, depend on the data.
    pub fn is_unknown(&self) -> bool {
        self.code().is_general()
    }

    /// Whether this server lacks a command, and the command has this name.
    pub fn lacks_command(&self, name: &[u8]) -> bool {
        !self.is_known && self.name.as_bytes().eq_ignore_ascii_case(name)
    }

    /// Whether the other server has more databases.
    pub fn lacks_database(&self) -> bool {
        self.name.eq_ignore_ascii_case("select")
            || matches!(self.code(), ErrorCode::NoSuchDatabase | ErrorCode::MoveInCluster)
    }

    /// Whether the failure can have its cause in a server's own data, which clients of a writable replica
    /// change.
    pub fn can_depend_on_data(&self) -> bool {
        self.is_known && self.code() != ErrorCode::Syntax
    }

    fn code(&self) -> ErrorCode {
        ErrorCode::of(self.error.as_bytes())
    }
}

impl fmt::Display for FailedEffect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, error, .. } = self;
        if self.lacks_database() {
            write!(formatter, "Command '{name}' failed with '{error}' {MORE_DATABASES}")
        } else if self.is_known {
            write!(formatter, "Command '{name}' failed with '{error}'")
        } else {
            write!(formatter, "Unknown command '{name}'")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::{OwnedRequest, errors};

    #[test]
    fn only_a_missing_database_gets_the_advice_to_add_more() {
        for (name, error, has_advice) in [
            ("MOVE", errors::DB_OUT_OF_RANGE, true),
            ("MOVE", ErrorReply::new("ERR MOVE is not allowed in cluster mode"), true),
            ("SWAPDB", ErrorReply::new("ERR SWAPDB is not allowed in cluster mode"), false),
            ("COPY", errors::SYNTAX, false),
        ] {
            let request = OwnedRequest::new([name]);
            let failure =
                FailedEffect::of(Command::lookup(name.as_bytes()), &request.as_request(), &error).unwrap();
            assert_eq!(failure.to_string().contains("raise `databases`"), has_advice, "{failure}");
        }
    }
}
