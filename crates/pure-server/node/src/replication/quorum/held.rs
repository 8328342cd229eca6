//! The replies that wait for a majority. Each turn puts the new output of a client behind one mark.

use crate::base::{Base, Below};
use shoal_replication::quorum::Rule;
use shoal_server_core::{ClientKind, Close, Handle, Session};
use shoal_state_machine::Monotonic;
use std::collections::VecDeque;

/// The bound of the held replies, and of the unconfirmed changes of a leader.
pub(super) const HELD_MAX_BYTES: u64 = 64 * 1024 * 1024;
/// An empty list keeps the memory of this many marks.
const KEPT_MARKS: usize = 1024;

/// The conditions that output must meet. Marks of a later turn never have smaller ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    /// The end of the last change that the output may show.
    pub offset: u64,
    /// A time after the commands have run. The lease must reach beyond it.
    pub at: Monotonic,
}

#[derive(Debug)]
struct HeldReply {
    handle: Handle,
    /// The ID of the client. Its handle may be in use again.
    client: u64,
    bytes: usize,
    need: Need,
    /// The end of the commands, before the sync of this node.
    held_at: Monotonic,
}

#[derive(Debug, Default)]
pub(super) struct HeldReplies {
    marks: VecDeque<HeldReply>,
    bytes: usize,
}

impl HeldReplies {
    /// The memory of the replies and their marks.
    pub fn size_bytes(&self) -> usize {
        self.bytes + self.marks.len() * size_of::<HeldReply>()
    }

    pub fn oldest(&self) -> Option<Monotonic> {
        self.marks.front().map(|mark| mark.need.at)
    }

    /// Holds the new output of all clients. Without a need, output is only held behind earlier output.
    pub fn hold(&mut self, base: &mut Base, need: Option<Need>, held_at: Monotonic) {
        let need = if Rule::HoldReplies.applies() { need } else { None };
        base.core_mut().clients.for_each_pending(|handle, session| {
            let behind =
                || if session.output.has_held() { self.marks.back().map(|mark| mark.need) } else { None };
            let need = if session.kind == ClientKind::Normal { need.or_else(behind) } else { None };
            match need {
                Some(need) => {
                    let bytes = session.output.hold_new();
                    self.bytes += bytes;
                    self.marks.extend((bytes > 0).then_some(HeldReply {
                        handle,
                        client: session.id,
                        bytes,
                        need,
                        held_at,
                    }));
                }
                None => session.output.approve_new(),
            }
        });
    }

    /// Lets the output leave whose need is met.
    pub fn release(&mut self, below: &mut Below<'_>, is_met: impl Fn(Need) -> bool) {
        for mark in self.marks.iter().take_while(|mark| is_met(mark.need)) {
            let wait_us = below.now.monotonic.0.saturating_sub(mark.held_at.0);
            below.stats_mut().durability_waits.record_us(wait_us);
            below.stats_mut().durability_wait_us += wait_us;
            below.base.core_mut().record_latency(below.now, "durability-wait", wait_us);
        }
        self.take_while(below, is_met, |session, bytes| session.output.release(bytes));
    }

    /// Disconnects the clients of these needs, because their outcome is unknown. Returns their number.
    pub fn give_up(&mut self, base: &mut Base, is_lost: impl Fn(Need) -> bool) -> u64 {
        let mut count = 0;
        self.take_while(base, is_lost, |session, _| {
            count += u64::from(std::mem::replace(&mut session.close, Close::Now) != Close::Now);
        });
        count
    }

    fn take_while(
        &mut self,
        base: &mut Base,
        is_meant: impl Fn(Need) -> bool,
        mut act: impl FnMut(&mut Session, usize),
    ) {
        while let Some(mark) = self.marks.front().filter(|mark| is_meant(mark.need)) {
            self.bytes -= mark.bytes;
            if let Some(session) = base.session_mut(mark.handle).filter(|session| session.id == mark.client) {
                act(session, mark.bytes);
                base.core_mut().clients.mark_pending(mark.handle);
            }
            self.marks.pop_front();
        }
        if self.marks.is_empty() {
            self.marks.shrink_to(KEPT_MARKS);
        }
    }
}
