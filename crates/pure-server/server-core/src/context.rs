//! The context in which a command about connections runs.

use crate::client_core::ClientCore;
use crate::clients::Handle;
use crate::session::{ClientKind, Close, Session};
use shoal_protocol::{Arguments, Command, ErrorReply, Outcome, Reply};
use shoal_state_machine::Now;

/// The context of a running command that needs no keys.
pub struct ConnectionContext<'a> {
    pub core: &'a mut ClientCore,
    /// The session of the client. It is not in the table of clients while its command runs.
    pub session: &'a mut Session,
    /// The client's index in the table.
    pub handle: Handle,
    /// The time when the command began.
    pub now: Now,
    pub command: &'static Command,
}

/// The handler of a command. The arguments begin after the name of the command or subcommand.
pub type ConnectionHandler = for<'a, 'q> fn(&'a mut ConnectionContext<'_>, Arguments<'q>) -> Outcome;

impl ConnectionContext<'_> {
    pub fn reply(&mut self) -> Reply<'_> {
        self.session.reply()
    }

    /// All clients in the order of their ids, including this one.
    pub fn clients(&self) -> Vec<(Handle, &Session)> {
        all_clients(self.core, self.handle, self.session)
    }

    /// The error for an unknown subcommand or a wrong number of arguments.
    pub fn subcommand_syntax(&self, word: &[u8]) -> ErrorReply {
        subcommand_syntax(self.command, word)
    }

    /// Replies with the help text of a command: a heading, the given lines, and the lines about HELP itself.
    pub fn reply_help(&mut self, lines: &[&str]) {
        reply_help(self.session, self.command, lines);
    }
}

/// All clients in the order of their ids, with the one whose command is running.
/// Connections that end in this turn of the event loop are left out.
pub fn all_clients<'a>(
    core: &'a ClientCore,
    own: Handle,
    own_session: &'a Session,
) -> Vec<(Handle, &'a Session)> {
    let others = core
        .clients
        .iter()
        .filter(|(_, session)| session.close != Close::Now && session.kind != ClientKind::Server);
    let mut clients: Vec<(Handle, &Session)> = others.collect();
    clients.push((own, own_session));
    clients.sort_by_key(|(_, session)| session.id);
    clients
}

/// The error for an unknown subcommand of `command`, or a wrong number of arguments.
pub fn subcommand_syntax(command: &Command, word: &[u8]) -> ErrorReply {
    let container = command.parent.map_or(command.name, |parent| parent.row().name);
    ErrorReply::with_words(
        "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
        &[word, container.to_uppercase().as_bytes()],
    )
}

/// Replies with the help text of a command: a heading, the given lines, and the lines about HELP itself.
pub fn reply_help(session: &mut Session, command: &Command, lines: &[&str]) {
    let container = command.parent.map_or(command.name, |parent| parent.row().name).to_uppercase();
    session.reply().help(&container, lines);
}
