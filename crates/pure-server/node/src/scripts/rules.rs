//! Checks whether a script, and each command in it, may run.
//! The order of the checks and the error texts are those of Redis 7.2.

use super::Scripts;
use crate::base::{Base, Below, Verdict};
use crate::clients::is_obeyed;
use crate::cluster::{ClusterState, Misroute, RequestKeys};
use crate::persistence::Persistence;
use crate::replication::Replication;
use crate::requests::may_use_fast_path;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, ErrorReply, SlotRanges, errors, keys};
use shoal_script_store::{NEEDS_MEMORY, NOT_IN_SCRIPTS, ScriptFlags, check_permission, may_write};
use shoal_server_core::Session;
use shoal_spanning::plans::{reads_other_keys, uses_all_keys};
use shoal_state_machine::Now;
use shoal_upstream::CROSS_SHARD;
use std::collections::BTreeSet;

pub(crate) const KEY_LOCKED: ErrorReply = ErrorReply::new(
    "TRYAGAIN Script attempted to access an undeclared key that a transaction across shards has locked",
);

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
    /// The slot of its declared keys.
    slot: Option<u16>,
    /// That slot, or that of the first key that it has used.
    first_slot: Option<u16>,
    /// Its declared keys, if ASK has led it to this node.
    arrived_keys: Option<BTreeSet<Vec<u8>>>,
    /// The script has run a write command. From then on, the state of the server no longer prevents its
    /// commands.
    has_written: bool,
    may_call_all: bool,
    /// The line of the caller for the log of refused requests. It is empty if the caller has all permissions.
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
        session: &Session,
        keys: &RequestKeys<'_>,
        flags: ScriptFlags,
    ) -> Result<Self, ErrorReply> {
        let config = below.config();
        let is_read_only = keys.command.flags.contains(Flags::READONLY);
        let has_declared = !flags.contains(ScriptFlags::UNDECLARED);
        let is_obeyed = is_obeyed(session);
        let is_stale = conditions.replication.is_stale(config);
        let writes = !flags.contains(ScriptFlags::NO_WRITES);
        if has_declared {
            if flags.contains(ScriptFlags::NO_CLUSTER) && below.is_cluster() && !session.takes_trials() {
                return Err(ErrorReply::new("ERR Can not run script on cluster, 'no-cluster' flag is set."));
            }
            if is_stale && !flags.contains(ScriptFlags::ALLOW_STALE) {
                return Err(ErrorReply::new(
                    "MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' \
                     flag is not set on the script.",
                ));
            }
            if writes {
                check_writing_script(below, conditions, session, is_read_only)?;
            }
            if scripts.is_out_of_memory && writes && !flags.contains(ScriptFlags::ALLOW_OOM) {
                return Err(NEEDS_MEMORY);
            }
        } else if is_stale {
            return Err(errors::MASTER_DOWN);
        }
        let slot = below.is_cluster().then(|| keys.slot(below, session)).flatten();
        Ok(Self {
            is_read_only: is_read_only || has_declared && !writes,
            denies_memory: scripts.is_out_of_memory
                && !is_obeyed
                && !(has_declared && flags.contains(ScriptFlags::ALLOW_OOM)),
            allows_cross_slot: !has_declared || flags.contains(ScriptFlags::ALLOW_CROSS_SLOT),
            slot,
            first_slot: slot,
            arrived_keys: session.is_asking.then(|| named_keys(keys)),
            has_written: false,
            may_call_all: scripts.may_call_all,
            caller_line: if below.core().is_unrestricted(session) {
                Vec::new()
            } else {
                below.core().line_for_log(below.now, session)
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

    /// Whether this command can use the fast path.
    /// One that cannot may change its conditions for all later ones.
    pub fn keeps_fast_path(&mut self, command: &Command) -> bool {
        self.uses_fast_path &= may_use_fast_path(command);
        self.uses_fast_path
    }

    /// Checks whether the script may run a command.
    /// `session` belongs to the script and has the user of the caller.
    pub fn check(
        &mut self,
        base: &mut Base,
        conditions: Conditions<'_>,
        now: Now,
        session: &Session,
        keys: &RequestKeys<'_>,
    ) -> Result<(), ErrorReply> {
        let flags = keys.command.flags;
        if flags.contains(Flags::NOSCRIPT) && !self.may_call_all {
            return Err(NOT_IN_SCRIPTS);
        }
        if !flags.contains(Flags::STALE) && conditions.replication.is_stale(base.config()) {
            return Err(ErrorReply::new("ERR Can not execute the command on a stale replica"));
        }
        check_permission(
            base.core_mut(),
            now,
            session,
            keys.command,
            &keys.request,
            self.is_read_only,
            &self.caller_line,
        )?;
        let is_obeyed = is_obeyed(session);
        if !is_obeyed {
            conditions.replication.outdated.check(base, keys.command, &keys.request)?;
        }
        if !self.has_written {
            if flags.contains(Flags::WRITE) && !is_obeyed {
                if base.is_replica() && base.config().replica_read_only {
                    return Err(errors::READ_ONLY);
                }
                conditions.persistence.check_disk(base.config())?;
                conditions.replication.check_write(base, session)?;
            }
            if self.denies_memory && flags.contains(Flags::DENYOOM) {
                return Err(errors::OUT_OF_MEMORY);
            }
            self.has_written = flags.contains(Flags::WRITE);
        }
        if base.is_cluster() && !is_obeyed {
            let checked = self.check_slot(base, conditions.cluster, now, session, keys);
            let awaited = checked.is_ok().then(|| awaited_slots(base, now, keys)).flatten();
            let checked = if awaited.is_some() { Err(KEY_LOCKED) } else { checked };
            if let Some(trial) = base.trial_mut()
                && checked.is_err()
            {
                trial.verdict = if trial.is_forwarded {
                    Some(Verdict::GivenBack(CROSS_SHARD))
                } else {
                    awaited.map(Verdict::Locked)
                };
            }
            return checked;
        }
        Ok(())
    }

    /// Checks whether this node can serve the keys of a command now.
    fn check_slot(
        &mut self,
        base: &Base,
        cluster: &ClusterState,
        now: Now,
        session: &Session,
        keys: &RequestKeys<'_>,
    ) -> Result<(), ErrorReply> {
        let command = keys.command;
        cluster.router.check(base, now, session, keys, command.flags).map_err(misroute_error)?;
        if !self.allows_cross_slot
            && keys.slot(base, session).is_some_and(|slot| *self.first_slot.get_or_insert(slot) != slot)
        {
            return Err(ErrorReply::new(
                "ERR Script attempted to access keys that do not hash to the same slot",
            ));
        }
        let is_held = || {
            keys.slot(base, session)
                .is_some_and(|slot| base.pauses().hold_of(slot).is_some() && Some(slot) != self.slot)
        };
        if base.trial().is_some_and(|trial| trial.is_forwarded)
            && (uses_all_keys(command)
                || reads_other_keys(command, &keys.request)
                || self.may_miss(base, keys)
                || base.pauses().holds_slots() && is_held())
        {
            return Err(misroute_error(Misroute::Split));
        }
        Ok(())
    }

    /// Whether a command uses an undeclared key that can still be at the source of a move.
    fn may_miss(&self, base: &Base, keys: &RequestKeys<'_>) -> bool {
        let Some((arrived, view)) = self.arrived_keys.as_ref().zip(base.view()) else { return false };
        named_keys(keys).difference(arrived).any(|key| view.importing.contains_key(&key_slot(key)))
    }
}

/// The slots for which a command of a script would have to wait.
/// The script has waited only for its declared keys.
fn awaited_slots(base: &Base, now: Now, keys: &RequestKeys<'_>) -> Option<SlotRanges> {
    let command = keys.command;
    let dataset = base.dataset();
    if !base.has_locks() {
        return None;
    }
    if command.has(Properties::FLUSH) {
        return dataset.spans.has_locks().then(SlotRanges::all);
    }
    let slots = dataset.taken_slots(now, command, &keys.request, !may_write(command, command.flags));
    (!slots.is_empty()).then_some(slots)
}

fn named_keys(request: &RequestKeys<'_>) -> BTreeSet<Vec<u8>> {
    let mut named = BTreeSet::new();
    keys::for_each(request.command, &request.request, |key| _ = named.insert(key.to_vec()));
    named
}

/// Checks whether a script may start that declares flags without `no-writes`.
fn check_writing_script(
    base: &Base,
    conditions: Conditions<'_>,
    session: &Session,
    is_read_only: bool,
) -> Result<(), ErrorReply> {
    let is_obeyed = is_obeyed(session);
    if !is_obeyed {
        if base.is_replica() && base.config().replica_read_only {
            return Err(ErrorReply::new("READONLY Can not run script with write flag on readonly replica"));
        }
        if let Err(error) = conditions.persistence.check_disk(base.config()) {
            let hint = "Writable scripts are blocked. Use 'no-writes' flag for read only scripts.";
            return Err(ErrorReply::from(format!("{error} {hint}")));
        }
    }
    if is_read_only {
        return Err(ErrorReply::new("ERR Can not execute a script with write flag using *_ro command."));
    }
    if is_obeyed { Ok(()) } else { conditions.replication.check_write(base, session) }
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
