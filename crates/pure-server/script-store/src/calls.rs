//! The rules and error texts for the call of a script, and for the commands in it. They are the same on one
//! node and across shards.

use crate::cache::{Digest, digest_text};
use shoal_acl::LogContext;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::{Arguments, Command, ErrorReply, Request};
use shoal_server_core::{ClientCore, Session};
use shoal_state_machine::Now;

/// The error for a command that scripts may not use.
pub const NOT_IN_SCRIPTS: ErrorReply = ErrorReply::new("ERR This Redis command is not allowed from script");

/// The error for a script that declares writes while the memory is full.
pub const NEEDS_MEMORY: ErrorReply = ErrorReply::new(
    "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
);

/// The script or function that is run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ScriptName {
    Script(Digest),
    Function(Vec<u8>),
}

/// The error for the client of a script that was killed.
pub fn killed_error(is_function: bool) -> &'static str {
    if is_function {
        "ERR Script killed by user with FUNCTION KILL."
    } else {
        "ERR Script killed by user with SCRIPT KILL."
    }
}

impl ScriptName {
    /// Whether it was called with FCALL.
    pub fn is_function(&self) -> bool {
        matches!(self, Self::Function(_))
    }

    /// The name in error messages and in FUNCTION STATS.
    pub fn text(&self) -> String {
        match self {
            Self::Script(digest) => digest_text(digest),
            Self::Function(name) => String::from_utf8_lossy(name).into_owned(),
        }
    }

    /// The error that other clients get while the script is running.
    pub fn busy_error(&self) -> ErrorReply {
        ErrorReply::new(match self {
            Self::Script(_) => {
                "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
            }
            Self::Function(_) => {
                "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
            }
        })
    }
}

/// Checks the permissions of a script's user, and the script's promise to only read. `caller_line` is for the
/// log.
pub fn check_permission(
    core: &mut ClientCore,
    now: Now,
    session: &Session,
    command: &'static Command,
    request: &Request<'_>,
    is_read_only: bool,
    caller_line: &[u8],
) -> Result<(), ErrorReply> {
    if let Some(denial) = core.find_denial(session, command, request) {
        core.record_denial(now, session, (command, request), denial, LogContext::Lua, caller_line.to_vec());
        let reason = core.explain_denial(session, command, denial);
        return Err(ErrorReply::with_words("ERR ACL failure in script: {}", &[&reason]));
    }
    if is_read_only && may_write(command, command.flags) {
        return Err(ErrorReply::new("ERR Write commands are not allowed from read-only scripts."));
    }
    Ok(())
}

/// Reads the number of keys. At least this many words must follow.
pub fn take_key_count(name: &ScriptName, arguments: &mut Arguments<'_>) -> Result<usize, ErrorReply> {
    let count = arguments.take_i64().map_err(|error| match name {
        ScriptName::Script(_) => error,
        ScriptName::Function(_) => ErrorReply::new("ERR Bad number of keys provided"),
    })?;
    let count =
        usize::try_from(count).map_err(|_| ErrorReply::new("ERR Number of keys can't be negative"))?;
    if count > arguments.remaining() {
        return Err(ErrorReply::new("ERR Number of keys can't be greater than number of args"));
    }
    Ok(count)
}

/// The error for a command of a script that the table of names has refused.
pub fn unknown_call(is_known: bool) -> ErrorReply {
    ErrorReply::new(if is_known {
        "ERR Wrong number of args calling Redis command from script"
    } else {
        "ERR Unknown Redis command called from script"
    })
}

/// Whether a command can reach the replicas, so that a pause of writes defers it.
/// For a script, `flags` include those that it declares (see [`crate::ScriptFlags::of_command`]).
#[inline]
pub fn may_write(command: &Command, flags: Flags) -> bool {
    flags.contains(Flags::WRITE)
        || command.has(Properties::PROPAGATES)
        || command.has(Properties::SCRIPT) && !flags.contains(Flags::READONLY)
}
