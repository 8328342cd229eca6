//! The requests of connections: clients, the links between primaries and replicas, and the sources of slot
//! migrations.
//!
//! The replies on links are not sent. An error reply means that the datasets may differ.
//! A reply to a replica would corrupt the stream.

use crate::base::{Base, Needs, inspects_keys};
use crate::context::{Caller, Source};
use crate::host::{Crash, Host};
use crate::node::Node;
use crate::requests::Path;
use shoal_config::{LogLevel, PropagationErrorBehavior};
use shoal_protocol::{CommandId, ErrorCode, OwnedRequest, Request};
use shoal_script_store::Libraries;
use shoal_server_core::{ClientKind, Close, Handle, RequestStatus, Session, held_bytes};
use shoal_state_machine::Now;

/// The maximum length of an error in the log.
const ERROR_MAX_BYTES: usize = 4096;

const OUT_OF_MEMORY: &str = "Ran out of memory (OOM) during slot import";

const FAILED_COMMAND: &str =
    "Failed to process command during slot migration. Check logs for more information";

impl Node {
    /// Carries out a client's request. Replies go to the session's output.
    pub fn execute(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        request: Request<'_>,
    ) -> RequestStatus {
        let Some(mut session) = self.base.core_mut().clients.take(handle) else { return RequestStatus::Done };
        let path = self.requests.path(handle);
        let key_command = (path != Path::Full)
            .then(|| self.requests.fast_path_command(&self.base.core().names, &request))
            .flatten();
        if let (Path::Fast, Some(command)) = (path, key_command) {
            match self.execute_on_fast_path(now, host, handle, session, command, request) {
                Ok(status) => return status,
                Err(returned) => session = returned,
            }
        } else if let (Path::Transaction, Some(command)) = (path, key_command) {
            if self.queue_on_fast_path(now, host, &mut session, command, request) {
                return self.end_queueing(now, host, handle, session);
            }
        } else if let Some(command) = key_command
            && self.run_guarded(now, host, handle, &mut session, command, request)
        {
            let is_closing = self.base.core_mut().end_request(now, host, handle, session, false);
            if is_closing || self.base.observers().has_ready() {
                self.settle(now, host);
                self.check_fast_path(handle);
            }
            return if is_closing { RequestStatus::Blocked } else { RequestStatus::Done };
        }
        if session.identity.is_forwarding {
            // Other nodes do not know the fieldsets of this connection.
            let is_import = !session.fieldsets.is_empty()
                && self.base.core().names.find(&request).is_ok_and(|found| found.id == CommandId::HimportSet);
            let expanded = is_import.then(|| session.fieldsets.expand(&request)).flatten();
            let request = expanded.as_ref().map_or(request, OwnedRequest::as_request);
            return self.forward(now, host, handle, session, request, None);
        }
        self.execute_on_full_path(now, host, handle, session, request)
    }

    /// Puts a session back after a command has joined its transaction.
    #[inline(never)]
    fn end_queueing(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        session: Box<Session>,
    ) -> RequestStatus {
        if self.base.core_mut().end_request(now, host, handle, session, true) {
            self.requests.leave_short_paths();
            return RequestStatus::Blocked;
        }
        RequestStatus::Done
    }

    /// Runs a request with all checks, and puts the session back.
    pub(super) fn execute_on_full_path(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        mut session: Box<Session>,
        request: Request<'_>,
    ) -> RequestStatus {
        let mark = session.output.mark();
        let grown_bytes = self.base.budget().pace.is_slowing().then(|| self.base.backlog_growth_bytes());
        let status = match session.kind {
            ClientKind::Normal => match self.replication.quorum.holding() {
                None => self.dispatch(now, host, connection(handle, &mut session), request),
                Some(abdications) => {
                    self.process_at_member(now, host, handle, &mut session, request, abdications)
                }
            },
            ClientKind::Import => self.process_import(now, host, handle, &mut session, request),
            _ => self.process_link(now, host, handle, &mut session, request),
        };
        if status != RequestStatus::Deferred {
            session.memory.disk_waits = 0;
        }
        // The entry of a deferred request has the present time of its client.
        if let Some(earlier_bytes) = grown_bytes
            && status != RequestStatus::Deferred
        {
            let bytes = self.base.backlog_growth_bytes().saturating_sub(earlier_bytes);
            self.base.budget().pace.charge(now.monotonic, &mut session, bytes);
        }
        let is_closing = self.base.core_mut().put_back(now, host, handle, session, mark);
        self.settle(now, host);
        self.check_fast_path(handle);
        if is_closing { RequestStatus::Blocked } else { status }
    }

    /// Runs the request of a client while replies are held.
    /// A reply that shows no data need not wait, so that PING, INFO and CONFIG work without a majority.
    #[inline(never)]
    fn process_at_member(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        session: &mut Session,
        request: Request<'_>,
        abdications: u64,
    ) -> RequestStatus {
        let command = self.base.core().names.find(&request).ok();
        let is_free = session.output.is_approved()
            && command.is_none_or(|command| {
                let needs = Needs::new(session, command, request, command.flags);
                needs.access(session).is_none() && !inspects_keys(command, &request)
            });
        let changed_until = self.base.stream().changed_until();
        let status = self.dispatch(now, host, connection(handle, session), request);
        let quorum = &self.replication.quorum;
        // The open slots are a part of the shard's state.
        let has_changed = self.base.stream().changed_until() != changed_until
            || command.is_some_and(|command| command.id == CommandId::ClusterSetslot);
        if quorum.abdications() != abdications && !is_free {
            session.close = Close::Now;
        } else if quorum.holding().is_none() {
            session.output.release(usize::MAX);
        } else if is_free && !has_changed {
            session.output.approve_new();
        }
        status
    }

    /// Runs a request that arrived on a link.
    fn process_link(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        session: &mut Session,
        request: Request<'_>,
    ) -> RequestStatus {
        let mark = session.output.mark();
        let kind = session.kind;
        let verdict = self.dispatch(now, host, connection(handle, session), request);
        let reply = session.output.written_after(mark);
        if reply.is_empty() {
            return verdict;
        }
        let error = error_in(reply);
        if kind != ClientKind::Replica && error.is_none() {
            return verdict;
        }
        let command = self.base.core().names.find(&request).ok().map_or("<unknown>", |command| command.name);
        if kind == ClientKind::Replica {
            session.output.truncate(mark);
            session.close = Close::Now;
            let text = format!(
                "Replica generated a reply to command '{command}', disconnecting it: {}",
                String::from_utf8_lossy(&self.base.core().line_for_log(now, session))
            );
            host.log(LogLevel::Warning, &text);
        }
        if let Some(error) = error {
            record_link_error(&mut self.base, host, kind, &error, command);
        }
        verdict
    }

    /// Runs a request of a source.
    fn process_import(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        session: &mut Session,
        request: Request<'_>,
    ) -> RequestStatus {
        let mark = session.output.mark();
        let size_bytes = request.encoded_bytes() as u64;
        let is_library =
            self.base.core().names.find(&request).is_ok_and(|command| command.id == CommandId::FunctionLoad);
        if is_library
            && has_own_library(&self.base.dataset().libraries, host, request.argument(request.len() - 1))
        {
            return RequestStatus::Done;
        }
        let status = self.dispatch(now, host, connection(handle, session), request);
        if status == RequestStatus::Deferred {
            return status;
        }
        let stats = self.base.stats_mut();
        stats.slot_import_bytes += size_bytes;
        stats.slot_import_peak_bytes = stats.slot_import_peak_bytes.max(held_bytes(session) as u64);
        let Some(facts) = self.cluster.migrations.imports.import_of(handle) else { return status };
        facts.progress.bytes += size_bytes;
        let name = facts.name;
        let error = error_in(session.output.written_after(mark));
        if session.last_command.is_none_or(|command| command.id != CommandId::ClusterSyncslots)
            || error.is_some()
        {
            session.output.truncate(mark);
        }

        if let Some(error) = error.as_ref()
            && is_library
        {
            host.log(
                LogLevel::Warning,
                &format!("A library of slot migration {name} cannot be loaded: {error}"),
            );
        } else if let Some(error) = error {
            let text = format!("A command of slot migration {name} has failed: {error}");
            host.log(LogLevel::Warning, &text);
            let is_full = ErrorCode::of(error.as_bytes()) == ErrorCode::OutOfMemory;
            let reason = if is_full { OUT_OF_MEMORY } else { FAILED_COMMAND };
            self.cluster.migrations.abort_import(&mut self.base.below(now, host), handle, session, reason);
        }
        status
    }
}

fn connection(handle: Handle, session: &mut Session) -> Caller<'_> {
    Caller { handle, session, source: Source::Connection }
}

/// Whether this node has a library of this name. It stays, because the keys of other slots rely on it.
fn has_own_library(libraries: &Libraries, host: &mut dyn Host, code: &[u8]) -> bool {
    let Err(error) = libraries.check_is_new(code) else { return false };
    if libraries.iter().all(|(_, library)| library.code != code) {
        let reason = String::from_utf8_lossy(error.reason());
        host.log(
            LogLevel::Warning,
            &format!("{reason} with other code than the source of a slot migration has. It stays as it is."),
        );
    }
    true
}

/// Logs and counts the error of a command on a link.
fn record_link_error(base: &mut Base, host: &mut dyn Host, kind: ClientKind, error: &str, command: &str) {
    let (from, to) = if kind == ClientKind::Primary { ("replica", "master") } else { ("master", "replica") };
    base.stats_mut().unexpected_errors += 1;
    let text = format!(
        "== CRITICAL == This {from} is sending an error to its {to}: '{error}' after processing the command \
             '{command}'"
    );
    host.log(LogLevel::Warning, &text);
    let gives_up = matches!(
        base.config().propagation_error_behavior,
        PropagationErrorBehavior::Panic | PropagationErrorBehavior::PanicOnReplicas
    );
    if gives_up && kind == ClientKind::Primary && base.config().replica_read_only {
        host.process().crash(Crash::Panic);
    }
}

/// Returns the text of an error reply, at most [`ERROR_MAX_BYTES`] long. `None` if the reply is not an error.
fn error_in(reply: &[u8]) -> Option<String> {
    let text = reply.strip_prefix(b"-")?;
    let line = text.split(|&byte| byte == b'\r').next().unwrap_or_default();
    Some(String::from_utf8_lossy(&line[..line.len().min(ERROR_MAX_BYTES)]).into_owned())
}
