//! Clients that wait until replicas have received their writes.

use super::primary::Primary;
use crate::base::{Base, Below, ROLE_CHANGED};
use crate::host::Action;
use crate::persistence::Aof;
use shoal_protocol::{ErrorReply, Reply};
use shoal_server_core::{Close, Handle};
use shoal_state_machine::Monotonic;

/// The offset of a write that neither the stream nor the append-only file has.
pub(crate) const NEVER_CONFIRMED: u64 = u64::MAX;

/// The error of WAITAOF without an append-only file.
pub(crate) const NO_AOF: ErrorReply =
    ErrorReply::new("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");

/// A client in WAIT or WAITAOF.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    pub handle: Handle,
    /// The offset that replicas have to acknowledge.
    pub offset: u64,
    /// The number of replicas that must acknowledge the offset.
    pub count: usize,
    /// The deadline. `None` without a timeout.
    pub deadline: Option<Monotonic>,
    /// The additional condition of WAITAOF.
    pub aof: Option<AofWait>,
}

/// The condition of WAITAOF for the local append-only file.
/// With WAITAOF, replicas must also have the writes on disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AofWait {
    /// The position in the local append-only file that must be on disk.
    pub position: u64,
    /// Whether the client waits for the local file.
    pub is_local_wanted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitProgress {
    /// Whether the local disk has the writes. `None` for WAIT.
    pub local: Option<bool>,
    pub replicas: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Waits {
    waits: Vec<Wait>,
    /// The earliest deadline in `waits`, or an earlier time.
    /// So the event loop need not check all clients in each turn.
    next_deadline: Option<Monotonic>,
}

impl Wait {
    pub fn progress(&self, primary: &Primary, aof: &Aof) -> WaitProgress {
        match self.aof {
            None => WaitProgress { local: None, replicas: primary.replicas.acknowledged(self.offset) },
            Some(local) => WaitProgress {
                local: Some(self.offset != NEVER_CONFIRMED && aof.is_synced(local.position)),
                replicas: primary.replicas.synced(self.offset),
            },
        }
    }

    /// Whether the condition of the wait is met.
    pub(crate) fn is_satisfied(&self, progress: WaitProgress) -> bool {
        let is_local_missing =
            self.aof.is_some_and(|aof| aof.is_local_wanted) && progress.local != Some(true);
        progress.replicas >= self.count && !is_local_missing
    }
}

impl WaitProgress {
    pub(crate) fn reply(self, reply: &mut Reply<'_>) {
        if let Some(local) = self.local {
            reply.array(2);
            reply.integer(i64::from(local));
        }
        reply.integer(self.replicas as i64);
    }
}

impl Waits {
    pub fn add(&mut self, wait: Wait) {
        self.next_deadline = self.next_deadline().into_iter().chain(wait.deadline).min();
        self.waits.push(wait);
    }

    /// The earliest deadline of a waiting client, or an earlier time.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.waits.is_empty() { None } else { self.next_deadline }
    }

    /// The number of waiting clients, and of those among them with a timeout.
    pub fn count(&self) -> (usize, usize) {
        (self.waits.len(), self.waits.iter().filter(|wait| wait.deadline.is_some()).count())
    }

    /// Removes a client that has disconnected.
    pub fn forget(&mut self, handle: Handle) {
        self.waits.retain(|wait| wait.handle != handle);
    }

    /// Ends the waits of clients whose writes have reached enough replicas.
    pub fn serve(&mut self, base: &mut Base, primary: &Primary, aof: &Aof) {
        let has_aof = base.config().appendonly;
        self.end_some(base, |wait| {
            if wait.aof.is_some_and(|aof| aof.is_local_wanted) && !has_aof {
                return Some(Err(NO_AOF));
            }
            Some(wait.progress(primary, aof)).filter(|progress| wait.is_satisfied(*progress)).map(Ok)
        });
    }

    /// Ends the waits of clients whose timeout has expired.
    pub(super) fn expire(&mut self, below: &mut Below<'_>, primary: &Primary, aof: &Aof) {
        // The append-only file may have been disabled.
        self.serve(below, primary, aof);
        let now = below.now.monotonic;
        let is_over = |deadline: Option<Monotonic>| deadline.is_some_and(|deadline| deadline <= now);
        if is_over(self.next_deadline()) {
            self.end_some(below, |wait| is_over(wait.deadline).then(|| Ok(wait.progress(primary, aof))));
            self.next_deadline = self.waits.iter().filter_map(|wait| wait.deadline).min();
        }
    }

    /// Ends the wait of one client with an error, or in the same way as a timeout.
    /// Returns false if the client does not wait for replicas.
    pub fn end(
        &mut self,
        base: &mut Base,
        primary: &Primary,
        aof: &Aof,
        handle: Handle,
        error: Option<&ErrorReply>,
    ) -> bool {
        let count = self.waits.len();
        let outcome = |wait: &Wait| error.cloned().map_or_else(|| Ok(wait.progress(primary, aof)), Err);
        self.end_some(base, |wait| (wait.handle == handle).then(|| outcome(wait)));
        self.waits.len() < count
    }

    /// Ends all waits with an error and closes their connections, because the role of this node changes.
    pub(super) fn abort(&mut self, base: &mut Base) {
        self.waits.iter().for_each(|wait| base.core_mut().close(wait.handle, Close::AfterReply));
        self.end_some(base, |_| Some(Err(ROLE_CHANGED)));
    }

    fn end_some(
        &mut self,
        base: &mut Base,
        outcome: impl Fn(&Wait) -> Option<Result<WaitProgress, ErrorReply>>,
    ) {
        self.waits.retain(|wait| outcome(wait).map(|outcome| unblock(base, wait.handle, &outcome)).is_none());
    }
}

fn unblock(base: &mut Base, handle: Handle, outcome: &Result<WaitProgress, ErrorReply>) {
    let Some(session) = base.session_mut(handle) else { return };
    session.is_blocked = false;
    match outcome {
        Ok(progress) => progress.reply(&mut session.reply()),
        Err(error) => {
            session.reply().error(error);
            base.core_mut().stats.count_error(&error.code());
        }
    }
    base.core_mut().clients.mark_pending(handle);
    base.ask(Action::Resume(handle));
}
