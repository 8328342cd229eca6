//! Checks whether a script, and each command in it, may run. The order of the checks and the error texts are those of Redis
//! 7.2.

use super::Scripts;
use crate::base::{Base, Below, may_write};
use crate::clients::is_obeyed;
use crate::cluster::{ClusterState, Misroute, RequestKeys};
use crate::dataset::ScriptFlags;
use crate::persistence::Persistence;
use crate::replication::Replication;
use crate::requests::may_use_fast_path;
use shoal_acl::LogContext;
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, ErrorReply, errors};
use shoal_server_core::Session;
use shoal_state_machine::Now;

/// The subsystems whose state can forbid a command.
#[derive(Clone, Copy)]
pub(crate) struct Conditions<'a> {
    pub persistence: &'a Persistence,
    pub replication: &'a Replication,
    pub cluster: &'a ClusterState,
}

/// The permissions of a running script, and its state for later checks.
#[derive(Debug)]
pub(crate) struct Rules {
    is_read_only: bool,
    /// Memory is used up, and the script does not have the flag `allow-oom`.
    denies_memory: bool,
    allows_cross_slot: bool,
    /// The slot of its keys so far.
    slot: Option<u16>,
    /// The script has run a write command. From then on, the state of the server no longer prevents its commands.
    has_written: bool,
    may_call_all: bool,
    /// The line of the caller for the log of refused requests. It is empty if the caller has all rights.
    caller_line: Vec<u8>,
    /// The key commands of the script can use the fast path.
    uses_fast_path: bool,
}

impl Rules {
    /// Checks whether a script may start. `keys` has the request of the caller.
    pub fn new(
        below: &Below<'_>,
        conditions: Conditions<'_>,
        scripts: &Scripts,
        (session, keys): (&Session, &RequestKeys<'_>),
        flags: ScriptFlags,
    ) -> Result<Self, ErrorReply> {
        let (config, is_read_only) = (&below.core.config, keys.command.flags.contains(Flags::READONLY));
        let has_declared = !flags.contains(ScriptFlags::UNDECLARED);
        let (is_obeyed, is_stale) = (is_obeyed(session), conditions.replication.is_stale(config));
        let writes = !flags.contains(ScriptFlags::NO_WRITES);
        if has_declared {
            if flags.contains(ScriptFlags::NO_CLUSTER) && below.is_cluster() {
                return Err(ErrorReply::new("ERR Can not run script on cluster, 'no-cluster' flag is set."));
            }
            if is_stale && !flags.contains(ScriptFlags::ALLOW_STALE) {
                return Err(ErrorReply::new(
                    "MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' \
                     flag is not set on the script.",
                ));
            }
            if writes {
                check_writing_script(below, conditions, is_obeyed, is_read_only)?;
            }
            if scripts.is_out_of_memory && writes && !flags.contains(ScriptFlags::ALLOW_OOM) {
                return Err(ErrorReply::new(
                    "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
                ));
            }
        } else if is_stale {
            return Err(errors::MASTER_DOWN);
        }
        Ok(Self {
            is_read_only: is_read_only || has_declared && !writes,
            denies_memory: scripts.is_out_of_memory
                && !is_obeyed
                && !(has_declared && flags.contains(ScriptFlags::ALLOW_OOM)),
            allows_cross_slot: !has_declared || flags.contains(ScriptFlags::ALLOW_CROSS_SLOT),
            slot: below.is_cluster().then(|| keys.slot(below, session)).flatten(),
            has_written: false,
            may_call_all: scripts.may_call_all,
            caller_line: if below.core.is_unrestricted(session) {
                Vec::new()
            } else {
                below.core.line_for_log(below.now, session)
            },
            uses_fast_path: false,
        })
    }

    pub fn has_written(&self) -> bool {
        self.has_written
    }

    pub fn allow_fast_path(&mut self, is_allowed: bool) {
        self.uses_fast_path = is_allowed;
    }

    /// Whether this command can use the fast path. One that cannot may change its conditions for all later ones.
    pub fn keeps_fast_path(&mut self, command: &Command) -> bool {
        self.uses_fast_path &= may_use_fast_path(command);
        self.uses_fast_path
    }

    /// Checks whether the script may run a command. `session` belongs to the script and has the user of the caller.
    pub fn check(
        &mut self,
        base: &mut Base,
        conditions: Conditions<'_>,
        now: Now,
        session: &Session,
        keys: &RequestKeys<'_>,
    ) -> Result<(), ErrorReply> {
        let (command, request) = (keys.command, &keys.request);
        let flags = command.flags;
        if flags.contains(Flags::NOSCRIPT) && !self.may_call_all {
            return Err(ErrorReply::new("ERR This Redis command is not allowed from script"));
        }
        if !flags.contains(Flags::STALE) && conditions.replication.is_stale(&base.core.config) {
            return Err(ErrorReply::new("ERR Can not execute the command on a stale replica"));
        }
        if let Some(denial) = base.core.find_denial(session, command, request) {
            base.core.record_denial(
                now,
                session,
                (command, request),
                denial,
                LogContext::Lua,
                self.caller_line.clone(),
            );
            let reason = base.core.explain_denial(session, command, denial);
            return Err(ErrorReply::with_words("ERR ACL failure in script: {}", &[&reason]));
        }
        if self.is_read_only && may_write(command, flags) {
            return Err(ErrorReply::new("ERR Write commands are not allowed from read-only scripts."));
        }
        let is_obeyed = is_obeyed(session);
        if !self.has_written {
            if flags.contains(Flags::WRITE) && !is_obeyed {
                if base.is_replica() && base.core.config.replica_read_only {
                    return Err(errors::READ_ONLY);
                }
                conditions.persistence.check_disk(&base.core.config)?;
                conditions.replication.check_writable(&base.core.config)?;
            }
            if self.denies_memory && flags.contains(Flags::DENYOOM) {
                return Err(errors::OUT_OF_MEMORY);
            }
            self.has_written = flags.contains(Flags::WRITE);
        }
        if base.is_cluster() && !is_obeyed {
            conditions.cluster.router.check(base, now, session, keys, flags).map_err(misroute_error)?;
            if !self.allows_cross_slot
                && keys.slot(base, session).is_some_and(|slot| *self.slot.get_or_insert(slot) != slot)
            {
                return Err(ErrorReply::new(
                    "ERR Script attempted to access keys that do not hash to the same slot",
                ));
            }
        }
        Ok(())
    }
}

/// Checks whether a script may start that declares flags without `no-writes`.
fn check_writing_script(
    base: &Base,
    conditions: Conditions<'_>,
    is_obeyed: bool,
    is_read_only: bool,
) -> Result<(), ErrorReply> {
    if !is_obeyed {
        if base.is_replica() && base.core.config.replica_read_only {
            return Err(ErrorReply::new("READONLY Can not run script with write flag on readonly replica"));
        }
        if let Err(error) = conditions.persistence.check_disk(&base.core.config) {
            let hint = "Writable scripts are blocked. Use 'no-writes' flag for read only scripts.";
            return Err(ErrorReply::from(format!("{error} {hint}")));
        }
    }
    if is_read_only {
        return Err(ErrorReply::new("ERR Can not execute a script with write flag using *_ro command."));
    }
    if is_obeyed { Ok(()) } else { conditions.replication.check_writable(&base.core.config) }
}

fn misroute_error(misroute: Misroute) -> ErrorReply {
    ErrorReply::new(match misroute {
        Misroute::DownForWrites => {
            "ERR Script attempted to execute a write command while the cluster is down and readonly"
        }
        Misroute::Down => "ERR Script attempted to execute a command while the cluster is down",
        _ => "ERR Script attempted to access a non local key in a cluster node",
    })
}
