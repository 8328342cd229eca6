//! Decides whether a command can run now. The order of the checks is the same as in Redis.
//!
//! The source of a request decides which checks apply. The connection of an ordinary client gets all of them:
//!
//! - `admit_connection` applies `maxclients` and the memory limit of clients, waits for the shared settings,
//!   and evicts keys.
//! - `check` tests authentication, permissions, the slot, the majority of a durable shard, and `maxmemory`.
//! - `check_state` tests the disk, the role, loading, and busy scripts.
//! - `waits::find` then looks for a reason to wait, such as CLIENT PAUSE.
//!
//! For the primary, `check` ends after the permissions. For the source of a slot migration, it then tests
//! only `maxmemory` and the releases of the shard's nodes. A blocked command that runs again gets only
//! `check` and `check_state`, without the test of `maxmemory`.
//!
//! A command from the append-only file is not checked. A command that EXEC runs gets only a second check of
//! its permissions. A script has its own rules.

use super::waits::{self, Wait};
use super::{Admission, Refusal};
use crate::base::{Base, Hold, Needs, Pressure, Runs, inspects_keys};
use crate::cluster::{Knowledge, Misroute, RequestKeys, UNINFORMED};
use crate::commands::needs_shared_settings;
use crate::context::{Caller, Source};
use crate::host::Host;
use crate::node::Node;
use crate::replication::LoadKind;
use crate::scripts::Conditions;
use shoal_acl::{DenialReason, LogContext};
use shoal_config::Config;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::{Command, CommandId, ErrorReply, Outcome, Request, errors};
use shoal_server_core::{ClientCore, ClientKind, Close, Handle, ReplyMode, Session, check_subscriber};
use shoal_state_machine::{Now, record_situation};

impl Node {
    /// Applies the checks of the caller's source.
    pub(super) fn admit(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        caller: &mut Caller<'_>,
        keys: &RequestKeys<'_>,
    ) -> Result<Admission, Refusal> {
        let command = keys.command;
        let session = &mut *caller.session;
        match &mut caller.source {
            Source::Connection => return self.admit_connection(now, host, caller.handle, session, keys),
            Source::File => return Ok(run_or_queue(session, command, command.flags)),
            Source::Unblocked(..) => {
                let needs = keys.needs(session, command.flags);
                self.check(now, session, keys, &needs, false)?;
            }
            Source::Transaction(_) => {
                check_queued_permissions(self.base.core_mut(), now, session, command, &keys.request)?;
            }
            Source::FastTransaction(_) => {}
            Source::Script(rules) => {
                let conditions = Conditions {
                    persistence: &self.persistence,
                    replication: &self.replication,
                    cluster: &self.cluster,
                };
                rules.check(&mut self.base, conditions, now, session, keys)?;
            }
        }
        Ok(Admission::Run)
    }

    fn admit_connection(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        session: &mut Session,
        keys: &RequestKeys<'_>,
    ) -> Result<Admission, Refusal> {
        let command = keys.command;
        let base = &mut self.base;
        base.core_mut().check_connection_limit(session, command, &keys.request)?;
        let needs = &keys.needs(session, base.dataset().flags_of(command, &keys.request));
        if session.is_stopped && uses_keys_now(session, needs) {
            return Err(Refusal::Stopped);
        }
        if !limit_clients(base, now, host, handle, session, true) {
            return Ok(Admission::Closed);
        }
        // A node that loads its data replies with LOADING instead.
        if self.cluster.knowledge() != Knowledge::Informed
            && needs_shared_settings(session, needs)
            && !base.is_loading()
        {
            let is_overdue = self.cluster.knowledge() == Knowledge::Overdue;
            return if is_overdue {
                Err(UNINFORMED.into())
            } else {
                Ok(Admission::Wait(Wait::SharedSettings))
            };
        }
        let may_evict = self.eviction.is_due(base, host) && !base.is_script_running();
        let is_out_of_memory =
            may_evict && self.evict(now, host, Some((handle, session))) == Pressure::Failed;
        let base = &mut self.base;
        prepare_tracking(base, handle, session, command);
        self.scripts.set_out_of_memory(is_out_of_memory);
        let wait = match self.check(now, session, keys, needs, is_out_of_memory) {
            Ok(()) => waits::find(self, now, host, handle, session, keys, needs)?,
            Err(refusal) => Some(self.wait_instead_of(refusal)?),
        };
        Ok(wait.map_or_else(|| run_or_queue(session, command, needs.own_flags), Admission::Wait))
    }

    /// Turns a refusal into a wait if its cause will end soon.
    fn wait_instead_of(&self, refusal: Refusal) -> Result<Wait, Refusal> {
        match refusal {
            Refusal::Gate if self.base.pauses().gate().is_some_and(|gate| !gate.refuses) => {
                Ok(Wait::Majority)
            }
            Refusal::Redirect(_) if self.replication.is_failing_over() => Ok(Wait::Promotion),
            refusal => Err(refusal),
        }
    }

    /// The error that SET of this key would get now.
    /// It changes nothing, and does not include the reasons for a wait.
    #[cfg(any(test, feature = "testing"))]
    pub fn refusal_of_write(&mut self, now: Now, key: &str) -> Option<String> {
        let mut session = Session::new(0, shoal_server_core::Identity::default(), now);
        session.is_authenticated = true;
        let request = shoal_protocol::OwnedRequest::new(["SET", key, ""]);
        let command = self.base.core().names.find(&request.as_request()).ok()?;
        let keys = RequestKeys::new(command, request.as_request());
        let needs = keys.needs(&session, command.flags);
        let error = match self.check(now, &session, &keys, &needs, self.eviction.has_failed()).err()? {
            Refusal::Route(misroute) => misroute.reply(&self.base, &session),
            Refusal::Gate if self.base.pauses().gate().is_some_and(|gate| gate.refuses) => {
                crate::base::NO_MAJORITY
            }
            Refusal::Gate | Refusal::Stopped => return None,
            Refusal::Redirect(error) | Refusal::Error(error) => error,
        };
        Some(error.to_string())
    }

    fn check(
        &mut self,
        now: Now,
        session: &Session,
        keys: &RequestKeys<'_>,
        needs: &Needs<'_>,
        is_out_of_memory: bool,
    ) -> Result<(), Refusal> {
        let command = needs.command;
        let flags = needs.own_flags;
        self.base.core().check_login(session, flags)?;
        check_protected(self.config(), session, command)?;
        self.base.core_mut().check_permissions(now, session, command, &keys.request)?;
        let lacks_memory = is_out_of_memory && needs.wants_memory();
        match session.kind {
            ClientKind::Import if lacks_memory => return Err(errors::OUT_OF_MEMORY.into()),
            ClientKind::Import => return Ok(self.check_releases(session, needs)?),
            ClientKind::Primary => return Ok(()),
            _ => {}
        }
        if session.choices.follows_redirects
            && needs_primary(session, needs)
            && let Some(error) = self.replication.redirection(&self.base, session)
        {
            return Err(Refusal::Redirect(error));
        }
        let route =
            self.base.is_cluster().then(|| self.cluster.router.check(&self.base, now, session, keys, flags));
        let misroute = route.and_then(Result::err);
        // The gate stops commands while no majority could confirm their replies. It also stops those that
        // would get ASK or TRYAGAIN, because these errors reveal whether a key exists.
        if let Some(gate) = self.base.pauses().gate()
            && !self.base.is_loading()
            && matches!(
                misroute,
                None | Some(
                    Misroute::HalfMoved | Misroute::StrayCopy | Misroute::Elsewhere { is_ask: true, .. }
                )
            )
            && needs
                .access(session)
                .or(inspects_keys(command, &keys.request).then_some(Hold::All))
                .is_some_and(|needed| needed <= gate.stops)
        {
            record_situation("a command on a migrating slot waits for the members", || misroute.is_some());
            return Err(Refusal::Gate);
        }
        if let Some(misroute) = misroute {
            return Err(Refusal::Route(misroute));
        }
        if lacks_memory {
            return Err(errors::OUT_OF_MEMORY.into());
        }
        Ok(self.check_state(session, needs)?)
    }

    /// Checks the disk, the role, and work that keeps the node busy.
    fn check_state(&self, session: &Session, needs: &Needs<'_>) -> Outcome {
        let command = needs.command;
        let config = self.config();
        let writes = needs.writes();
        if writes || command.id == CommandId::Ping {
            self.persistence.check_disk(config)?;
        }
        if session.kind == ClientKind::Replica
            && (needs.any_flags.contains(Flags::READONLY) || needs.may_write)
        {
            return Err(ErrorReply::new("ERR Replica can't interact with the keyspace"));
        }
        // A destination of `shoal copy` refuses the writes of clients while it is closed. This command is an
        // exception, because a new shard of the destination needs the search indexes of the others.
        if command.id == CommandId::FtShardMerge && session.choices.copy_token == 0 {
            self.replication.check_writable(config)?;
        } else if writes {
            self.replication.check_write(&self.base, session)?;
        }
        self.check_releases(session, needs)?;
        check_subscriber(session, command)?;
        if self.replication.has_replaced_data() && needs.access(session).is_some() {
            return Err(ErrorReply::new(
                "MASTERDOWN This former primary has not caught up with the new one.",
            ));
        }
        if self.replication.quorum.is_damaged() && needs.access(session).is_some() {
            return Err(ErrorReply::new(
                "MASTERDOWN This member has damaged files, and has not caught up yet.",
            ));
        }
        if self.replication.quorum.is_in_doubt()
            && (needs.access(session).is_some() || inspects_keys(command, &needs.request))
        {
            return Err(ErrorReply::new(
                "MASTERDOWN No majority has confirmed the last writes of this replica.",
            ));
        }
        if self.replication.is_stale(config) && !needs.common_flags.contains(Flags::STALE) {
            return Err(errors::MASTER_DOWN);
        }
        // The kind is also `Hidden` if no snapshot arrives from a primary.
        let refuses_while_loading = match self.replication.load_kind() {
            LoadKind::Hidden => self.base.is_loading() && !needs.common_flags.contains(Flags::LOADING),
            LoadKind::Blocking => !needs.common_flags.contains(Flags::LOADING),
            LoadKind::Async => needs.any_flags.contains(Flags::NO_ASYNC_LOADING),
        };
        if refuses_while_loading {
            return Err(errors::LOADING);
        }
        self.scripts.check_busy(command, &needs.request)?;
        if session.transaction.is_some() && needs.own_flags.contains(Flags::NO_MULTI) {
            return Err(ErrorReply::new("ERR Command not allowed inside a transaction"));
        }
        Ok(())
    }

    /// Refuses a command whose data a node of this shard could not load, because it runs an older release.
    /// EXEC checks its queue again, because such a node may have joined since MULTI.
    fn check_releases(&self, session: &Session, needs: &Needs<'_>) -> Outcome {
        let outdated = &self.replication.outdated;
        if outdated.is_empty() {
            return Ok(());
        }
        needs
            .commands(session)
            .try_for_each(|(command, request)| outdated.check(&self.base, command, &request))
    }
}

/// Whether a replica redirects a request: all writes, and the reads of a client without READONLY.
fn needs_primary(session: &Session, needs: &Needs<'_>) -> bool {
    needs.writes() || needs.any_flags.contains(Flags::READONLY) && !session.choices.is_readonly
}

/// Whether the request would use keys at once. EXEC does not if one of its commands was refused, because it
/// then only replies with an error.
fn uses_keys_now(session: &Session, needs: &Needs<'_>) -> bool {
    match needs.runs {
        Runs::Itself => !needs.command.key_specs.is_empty(),
        Runs::Queue => session.transaction.as_ref().is_some_and(|transaction| !transaction.is_spoilt),
        Runs::Nothing => false,
    }
}

fn run_or_queue(session: &Session, command: &Command, flags: Flags) -> Admission {
    if session.transaction.is_some() && !command.has(Properties::NOT_QUEUED) {
        Admission::Queue(flags)
    } else {
        Admission::Run
    }
}

/// Checks a queued command again when EXEC runs it, because the rules may have changed since the transaction
/// began.
fn check_queued_permissions(
    core: &mut ClientCore,
    now: Now,
    session: &Session,
    command: &'static Command,
    request: &Request<'_>,
) -> Outcome {
    let Some(denial) = core.find_denial(session, command, request) else { return Ok(()) };
    let client = core.line_for_log(now, session);
    core.record_denial(now, session, (command, request), denial, LogContext::Multi, client);
    let reason = match denial.reason {
        DenialReason::Database => "no permission to access the specified database",
        DenialReason::Command => "no permission to execute the command or subcommand",
        DenialReason::Key => "no permission to touch the specified keys",
        DenialReason::Channel => "no permission to access one of the channels used as arguments",
    };
    Err(ErrorReply::from(format!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command \
             is no longer allowed for the following reason: {reason}"
    )))
}

fn check_protected(config: &Config, session: &Session, command: &Command) -> Result<(), ErrorReply> {
    use shoal_config::ProtectedAction;
    let (name, setting) = match command.id {
        CommandId::Debug => ("DEBUG", config.enable_debug_command),
        CommandId::ModuleLoad | CommandId::ModuleLoadex | CommandId::ModuleUnload => {
            ("MODULE", config.enable_module_command)
        }
        _ => return Ok(()),
    };
    let is_allowed = match setting {
        ProtectedAction::Yes => true,
        ProtectedAction::Local => session.identity.is_local,
        ProtectedAction::No => false,
    };
    if is_allowed {
        return Ok(());
    }
    Err(ErrorReply::from(format!(
        "ERR {name} command not allowed. If the enable-{}-command option is set to \"local\", you can run it from a \
             local connection, otherwise you need to set this option in the configuration file, and then restart the \
             server.",
        name.to_lowercase()
    )))
}

/// Disconnects the largest clients if all together use too much memory. Returns false if this client is among
/// them. With `is_measured`, the memory of this client is measured first.
#[inline]
pub(super) fn limit_clients(
    base: &mut Base,
    now: Now,
    host: &mut dyn Host,
    handle: Handle,
    session: &mut Session,
    is_measured: bool,
) -> bool {
    if !base.core().client_memory_is_limited() {
        return true;
    }
    if is_measured {
        base.core_mut().record_own_memory(session);
    }
    base.core_mut().evict_clients(now, host, Some((handle, session)));
    session.close == Close::No
}

/// Applies the limit of the table of tracked keys before a command, because `CONFIG SET` may have lowered it.
/// As in Redis, the messages about keys that were removed by this step or by eviction precede the reply.
#[inline]
pub(super) fn prepare_tracking(base: &mut Base, handle: Handle, session: &mut Session, command: &Command) {
    if base.observers().tracking.is_empty() {
        return;
    }
    let (observers, mut audience) = base.observers_with(Some((handle, session)));
    observers.tracking.apply_limit(&mut audience);
    // Suppressing a reply drops all output since the beginning of the command.
    // In that case, the messages are sent later.
    let may_suppress_reply =
        session.reply_mode != ReplyMode::On || matches!(command.id, CommandId::ClientReply | CommandId::Exec);
    if !base.core().pushes_after_reply.is_empty() && !may_suppress_reply {
        session.output.append(&mut base.core_mut().pushes_after_reply);
    }
}
