//! The meaning of the commands in a replication stream.

use shoal_protocol::{Command, Request};

/// Returns `None` if the name is unknown, or the number of words is wrong.
pub fn command_of(request: &Request<'_>) -> Option<&'static Command> {
    let command = Command::lookup(request.argument(0))?;
    let command = command.subcommand(request.argument(1)).unwrap_or(command);
    command.arity_fits(request.len()).then_some(command)
}
