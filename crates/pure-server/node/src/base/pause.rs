//! Pauses that defer commands: CLIENT PAUSE, shutdown, manual failover, moving slots, slow scripts and a
//! missing majority.

use super::Base;
use crate::clients::{Own, session_of};
use shoal_cluster::SlotSet;
use shoal_protocol::{Command, CommandId, ErrorReply, Request};
use shoal_server_core::Handle;
use shoal_state_machine::Monotonic;

/// The commands that a pause defers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PauseKind {
    /// Commands that may write.
    Writes,
    /// All commands of clients.
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PauseReason {
    ByClient,
    /// A shutdown that waits for replicas.
    Shutdown,
    /// A failover that waits for a replica.
    Failover,
}

const REASONS: usize = 3;

/// The reply to a command that a [`Gate`] refuses.
pub(crate) const NO_MAJORITY: ErrorReply =
    ErrorReply::new("NOREPLICAS No majority of the shard's members is in step. The command has not run.");

/// Stops commands whose replies no majority could confirm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gate {
    pub stops: Hold,
    /// The commands get an error. Otherwise they wait.
    pub refuses: bool,
}

impl Gate {
    pub const WAIT: Self = Self { stops: Hold::All, refuses: false };
}

/// The commands on data that must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    Writes,
    All,
}

#[derive(Debug, Default)]
pub struct Pauses {
    entries: [Option<(PauseKind, Monotonic)>; REASONS],
    /// Slots for which writes must wait.
    held_writes: Option<Box<SlotSet>>,
    /// Slots for which all commands must wait.
    held_all: Option<Box<SlotSet>>,
    /// Own slots that the other primaries have not confirmed yet. All commands on them must wait.
    unconfirmed: Option<Box<SlotSet>>,
    gate: Option<Gate>,
    is_script_running: bool,
    /// The clients whose command is deferred.
    deferred: Vec<Handle>,
}

impl Pauses {
    /// Starts or extends a pause. The new pause cannot shorten or narrow an existing pause with the same
    /// reason.
    fn begin(&mut self, reason: PauseReason, kind: PauseKind, until: Monotonic) {
        let entry = &mut self.entries[reason as usize];
        let (kind, until) =
            entry.map_or((kind, until), |(old_kind, old)| (kind.max(old_kind), until.max(old)));
        *entry = Some((kind, until));
    }

    /// Ends a pause. Returns true if the pause existed.
    fn end(&mut self, reason: PauseReason) -> bool {
        self.entries[reason as usize].take().is_some()
    }

    /// Ends the pauses whose time has passed. Returns true if there were any.
    fn expire(&mut self, now: Monotonic) -> bool {
        let mut ended = false;
        for entry in &mut self.entries {
            if entry.is_some_and(|(_, until)| until <= now) {
                *entry = None;
                ended = true;
            }
        }
        ended
    }

    /// The widest pause in force.
    #[inline]
    pub fn kind(&self) -> Option<PauseKind> {
        self.entries.iter().flatten().map(|&(kind, _)| kind).max()
    }

    /// The reason and the end of the widest pause in force.
    pub fn reason(&self) -> Option<(PauseReason, Monotonic)> {
        let reasons = [PauseReason::ByClient, PauseReason::Shutdown, PauseReason::Failover];
        let entries =
            reasons.iter().zip(&self.entries).filter_map(|(&reason, entry)| Some((reason, (*entry)?)));
        entries.max_by_key(|(_, (kind, _))| *kind).map(|(reason, (_, until))| (reason, until))
    }

    /// Whether a failover or a shutdown waits for a replica.
    pub fn awaits_replica(&self) -> bool {
        [PauseReason::Shutdown, PauseReason::Failover]
            .iter()
            .any(|reason| self.entries[*reason as usize].is_some())
    }

    /// The pause of CLIENT PAUSE.
    #[inline]
    pub fn by_client(&self) -> Option<PauseKind> {
        self.entries[PauseReason::ByClient as usize].map(|(kind, _)| kind)
    }

    /// Whether a replica may have taken over already, although this node has not learned that yet.
    pub fn may_be_replaced(&self) -> bool {
        self.entries[PauseReason::Failover as usize].is_some()
    }

    /// The time when the next pause ends.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.entries.iter().flatten().map(|&(_, until)| until).min()
    }

    /// Whether the data must not change. Keys must not expire or be evicted then.
    #[inline]
    pub fn holds_data(&self) -> bool {
        self.kind().is_some() || self.holds_slots() || self.is_script_running || self.gate.is_some()
    }

    /// Whether the commands on some slots must wait.
    #[inline]
    pub fn holds_slots(&self) -> bool {
        self.held_writes.is_some() || self.held_all.is_some() || self.unconfirmed.is_some()
    }

    /// The commands on this slot that must wait.
    pub fn hold_of(&self, slot: u16) -> Option<Hold> {
        let has = |set: &Option<Box<SlotSet>>| set.as_ref().is_some_and(|set| set.contains(slot));
        if has(&self.held_all) || has(&self.unconfirmed) {
            Some(Hold::All)
        } else {
            has(&self.held_writes).then_some(Hold::Writes)
        }
    }

    #[inline]
    pub fn gate(&self) -> Option<Gate> {
        self.gate
    }

    /// Removes a client that has disconnected.
    pub(super) fn forget(&mut self, handle: Handle) {
        self.deferred.retain(|&other| other != handle);
    }
}

impl Base {
    /// See [`Pauses::begin`].
    pub fn begin_pause(&mut self, reason: PauseReason, kind: PauseKind, until: Monotonic) {
        self.pauses.begin(reason, kind, until);
    }

    pub fn end_pause(&mut self, reason: PauseReason) {
        if self.pauses.end(reason) {
            self.resume_deferred();
        }
    }

    /// Ends the pauses whose time has passed.
    pub fn expire_pauses(&mut self, now: Monotonic) {
        if self.pauses.expire(now) {
            self.resume_deferred();
        }
    }

    /// Stops commands on data, or lets them run again.
    pub fn set_gate(&mut self, gate: Option<Gate>) {
        if std::mem::replace(&mut self.pauses.gate, gate) != gate {
            self.resume_deferred();
        }
    }

    /// Sets the moving slots for which writes must wait, and those for which all commands must wait.
    pub fn hold_slots(&mut self, writes: Option<Box<SlotSet>>, all: Option<Box<SlotSet>>) {
        self.pauses.held_writes = writes;
        self.pauses.held_all = all;
    }

    /// Sets the own slots that the other primaries have not confirmed yet.
    pub fn hold_unconfirmed(&mut self, slots: Option<Box<SlotSet>>) {
        if std::mem::replace(&mut self.pauses.unconfirmed, slots) != self.pauses.unconfirmed {
            self.resume_deferred();
        }
    }

    /// Whether a slow script is suspended. The data may be half changed, so other commands must not use it.
    #[inline]
    pub fn is_script_running(&self) -> bool {
        self.pauses.is_script_running
    }

    pub fn set_script_running(&mut self, is_running: bool) {
        self.pauses.is_script_running = is_running;
    }

    /// Defers the request of a client until a pause ends. `own` is the client whose command is about to run.
    pub fn defer(&mut self, handle: Handle, own: &mut Own<'_>) {
        if let Some(session) = session_of(&mut self.core, own, handle) {
            session.is_deferred = true;
            self.pauses.deferred.push(handle);
        }
    }

    /// Resumes the clients whose command was deferred.
    /// If another pause still applies, their commands are deferred again.
    pub fn resume_deferred(&mut self) {
        std::mem::take(&mut self.pauses.deferred).into_iter().for_each(|handle| self.resume(handle));
    }
}

/// Whether a request is a subcommand of DEBUG that shows keys.
pub(crate) fn inspects_keys(command: &Command, request: &Request<'_>) -> bool {
    const NAMES: [&str; 7] =
        ["DIGEST", "DIGEST-VALUE", "HTSTATS", "HTSTATS-KEY", "LISTPACK", "OBJECT", "QUICKLIST"];
    let is_listed = |word: &[u8]| NAMES.iter().any(|name| name.as_bytes().eq_ignore_ascii_case(word));
    command.id == CommandId::Debug && request.iter().nth(1).is_some_and(is_listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_overlap() {
        let mut pauses = Pauses::default();
        assert_eq!(pauses.kind(), None);
        pauses.begin(PauseReason::ByClient, PauseKind::Writes, Monotonic(10));
        pauses.begin(PauseReason::Failover, PauseKind::All, Monotonic(5));
        pauses.begin(PauseReason::ByClient, PauseKind::Writes, Monotonic(7));
        assert_eq!((pauses.kind(), pauses.next_deadline()), (Some(PauseKind::All), Some(Monotonic(5))));
        assert!(pauses.expire(Monotonic(5)) && !pauses.expire(Monotonic(9)));
        assert_eq!(pauses.kind(), Some(PauseKind::Writes));
        assert!(pauses.end(PauseReason::ByClient) && pauses.kind().is_none());
    }
}
