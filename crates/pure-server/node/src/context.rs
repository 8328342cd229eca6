//! The context in which a command runs that needs more than the keyspace.

use crate::host::Host;
use crate::node::{Node, Parts};
use crate::scripts::Rules;
use shoal_cluster::command::CLUSTER_DISABLED;
use shoal_cluster::{ClusterCommand, ClusterView, CommandResult};
use shoal_config::LogLevel;
use shoal_protocol::{Arguments, Command, ErrorReply, Outcome, Reply, Request, errors};
use shoal_server_core::{ConnectionContext, Handle, RequestStatus, Session, reply_help, subcommand_syntax};
use shoal_state_machine::Now;
use shoal_store::{KeyContext, Keyspace};
use std::sync::Arc;

/// The origin of a request. It decides which checks apply.
pub(crate) enum Source<'a> {
    /// A connection: a client, a replica, the primary, or the source of a slot migration.
    Connection,
    /// The append-only file.
    File,
    /// A command that has waited for a key, with the time that its earlier attempts took.
    Unblocked(&'static Command, u64),
    /// A queued command that EXEC runs.
    Transaction(&'static Command),
    /// The same, while the conditions of the fast path hold.
    FastTransaction(&'static Command),
    Script(&'a mut Rules),
}

/// The sender of a request.
pub(crate) struct Caller<'a> {
    pub handle: Handle,
    /// The session is not in the table of clients while its command runs.
    pub session: &'a mut Session,
    pub source: Source<'a>,
}

/// The function that takes the requests of all sources.
pub(crate) type Dispatch = fn(&mut Node, Now, &mut dyn Host, Caller<'_>, Request<'_>) -> RequestStatus;

/// The context of a running command.
pub(crate) struct NodeContext<'a> {
    pub node: &'a mut Node,
    /// The session of the client. It is not in the table of clients while its command runs.
    pub session: &'a mut Session,
    /// The client's index in the table.
    pub handle: Handle,
    pub host: &'a mut dyn Host,
    /// The time when the command began.
    pub now: Now,
    pub command: &'static Command,
    /// Runs the commands of transactions, scripts and files.
    pub dispatch: Dispatch,
}

/// The handler of a command. The arguments begin after the name of the command or subcommand.
pub(crate) type NodeHandler = for<'a, 'q> fn(&'a mut NodeContext<'_>, Arguments<'q>) -> Outcome;

impl NodeContext<'_> {
    /// Runs a function on the keyspace, with the same context as data commands.
    pub(crate) fn with_store<R>(&mut self, run: impl FnOnce(&mut KeyContext<'_, '_>) -> R) -> R {
        let access = self.node.base.access(self.session, true);
        let database = self.session.database;
        self.node.base.with_keys(self.now, database, &mut self.session.reply(), access, run)
    }

    pub fn reply(&mut self) -> Reply<'_> {
        self.session.reply()
    }

    /// Ends a command with the reply OK.
    pub fn reply_ok(&mut self) -> Outcome {
        self.reply().ok();
        Ok(())
    }

    /// Ends a command with a text for people, such as that of INFO.
    pub fn reply_text(&mut self, text: &str) -> Outcome {
        self.reply().verbatim("txt", text.as_bytes());
        Ok(())
    }

    pub fn parts(&mut self) -> Parts<'_> {
        self.node.parts(self.now, self.host)
    }

    pub fn notice(&mut self, text: &str) {
        self.host.log(LogLevel::Notice, text);
    }

    pub fn warn(&mut self, text: &str) {
        self.host.log(LogLevel::Warning, text);
    }

    pub fn keys(&self) -> &Keyspace {
        self.node.keyspace()
    }

    /// Runs a CLUSTER command that changes state, and waits for its result.
    pub fn run_cluster_command(&mut self, command: ClusterCommand) -> CommandResult {
        let Parts { below, persistence, replication, cluster, .. } = &mut self.parts();
        cluster.run_command(below, persistence, replication, command)
    }

    /// The view. Returns an error if this server is not a cluster node.
    pub fn view(&self) -> Result<Arc<ClusterView>, ErrorReply> {
        self.require_cluster()?;
        self.node.base.view().cloned().ok_or(errors::CLUSTER_DOWN)
    }

    pub fn require_cluster(&self) -> Outcome {
        if self.node.base.is_cluster() { Ok(()) } else { Err(ErrorReply::new(CLUSTER_DISABLED)) }
    }

    /// The context for a command that needs no keys.
    pub fn connection(&mut self) -> ConnectionContext<'_> {
        ConnectionContext {
            core: self.node.base.core_mut(),
            session: self.session,
            handle: self.handle,
            now: self.now,
            command: self.command,
        }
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
