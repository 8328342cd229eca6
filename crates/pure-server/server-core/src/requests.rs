//! The steps before and after a command that are the same in all programs.

use crate::client_core::ClientCore;
use crate::clients::Handle;
use crate::host::CoreHost;
use crate::limits::UNCHECKED_OUTPUT_BYTES;
use crate::session::{Close, ReplyMode, Session};
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::reply::OutputPosition;
use shoal_protocol::{Command, ErrorReply, Outcome, Request};
use shoal_state_machine::Now;

/// A command that has run. See [`ClientCore::complete`].
#[derive(Clone, Copy)]
pub struct FinishedCommand<'a> {
    pub command: &'static Command,
    pub request: &'a Request<'a>,
    pub outcome: &'a Outcome,
    /// The time that the command has taken.
    pub duration_us: u64,
}

impl ClientCore {
    /// Finds the command of a request, for a program without keys. `None` if the client may not run it.
    /// The reply then says why.
    pub fn admit(
        &mut self,
        now: Now,
        session: &mut Session,
        request: &Request<'_>,
    ) -> Option<&'static Command> {
        let (command, refusal) = match self.names.find(request) {
            Ok(command) => {
                session.last_command = Some(command);
                let checked = self.check_connection_limit(session, command, request);
                let checked = checked.and_then(|()| self.check_client(now, session, command, request));
                (Some(command), checked.err())
            }
            Err((command, error)) => (command, Some(error)),
        };
        let Some(error) = refusal else { return command };
        self.stats.count_error(&error.code());
        if let Some(command) = command {
            self.stats.command(command.id).rejected_calls += 1;
        }
        session.reply().error(&error);
        None
    }

    /// Checks whether a client may run a command that needs no keys.
    fn check_client(
        &mut self,
        now: Now,
        session: &Session,
        command: &'static Command,
        request: &Request<'_>,
    ) -> Outcome {
        self.check_login(session, command.flags)?;
        self.check_permissions(now, session, command, request)?;
        check_subscriber(session, command)
    }

    /// Counts a command that has run, for a program without keys. Writes its error, if it has failed.
    pub fn complete(
        &mut self,
        now: Now,
        handle: Handle,
        session: &mut Session,
        finished: FinishedCommand<'_>,
    ) {
        let FinishedCommand { command, request, outcome, duration_us } = finished;
        if let Err(error) = outcome {
            session.reply().error(error);
            self.stats.count_error(&error.code());
            self.stats.command(command.id).failed_calls += 1;
        }
        self.account(command, duration_us);
        if !command.flags.intersects(Flags(Flags::SKIP_MONITOR.0 | Flags::ADMIN.0)) {
            self.show_to_monitors(now, handle, session, command, request);
        }
        self.record_duration(now, session, command, request, duration_us);
        session.traffic.commands += 1;
    }

    /// Puts a session back after its command has run. `mark` is the position before the reply.
    /// Returns true if the connection must end.
    pub fn put_back(
        &mut self,
        now: Now,
        host: &mut dyn CoreHost,
        handle: Handle,
        mut session: Box<Session>,
        mark: OutputPosition,
    ) -> bool {
        // A waiting command has no reply yet.
        if session.reply_mode != ReplyMode::On && !session.is_blocked {
            suppress_reply(&mut session, mark);
        }
        self.end_request(now, host, handle, session, true)
    }

    /// Like [`ClientCore::put_back`], for a client that receives all its replies.
    /// Unless `is_measured`, the memory of the client is only recorded if it has much output.
    #[inline(always)]
    pub fn end_request(
        &mut self,
        now: Now,
        host: &mut dyn CoreHost,
        handle: Handle,
        mut session: Box<Session>,
        is_measured: bool,
    ) -> bool {
        if !self.pushes_after_reply.is_empty() {
            session.output.append(&mut self.pushes_after_reply);
        }
        let has_much_output = session.output.len() > UNCHECKED_OUTPUT_BYTES;
        if has_much_output {
            self.check_own_output(now, host, &mut session);
        }
        if is_measured || has_much_output {
            self.record_own_memory(&mut session);
        }
        if !self.over_output_limit.is_empty() {
            self.check_output_limits(now, host);
        }
        let is_closing = session.close != Close::No;
        self.clients.put_back(handle, session);
        is_closing
    }
}

/// Returns an error if the client has subscriptions, and the command cannot run beside them.
///
/// # Errors
/// The error for the client.
#[inline]
pub fn check_subscriber(session: &Session, command: &Command) -> Outcome {
    if session.is_subscriber_only() && !command.has(Properties::FOR_SUBSCRIBERS) {
        return Err(not_for_subscribers(command));
    }
    Ok(())
}

/// The error for a command that cannot run beside subscriptions.
pub fn not_for_subscribers(command: &Command) -> ErrorReply {
    ErrorReply::from(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        command.name
    ))
}

/// Removes a reply that the client has turned off.
fn suppress_reply(session: &mut Session, mark: OutputPosition) {
    match session.reply_mode {
        ReplyMode::On => {}
        ReplyMode::Off | ReplyMode::SkipThis => session.output.truncate(mark),
        ReplyMode::SkipNext => {
            session.output.truncate(mark);
            session.reply_mode = ReplyMode::SkipThis;
            return;
        }
    }
    if session.reply_mode == ReplyMode::SkipThis {
        session.reply_mode = ReplyMode::On;
    }
}
