//! A connection between a replica and its primary, with delay, limited speed and silence.

use super::member::Member;
use crate::link::Flow;
use shoal_node::NodeLink;
use shoal_node::testing::Fixture;
use shoal_node::{ClientService, Handle, RequestStatus};
use shoal_protocol::request::{Limits, RequestReader};
use shoal_server_core::Close;
use shoal_state_machine::Rng;

/// The maximum number of bytes on their way in one direction. At this limit, the sender must wait.
const IN_FLIGHT_MAX_BYTES: usize = 16 * 1024;
/// The number of bytes in one step for a replica with a slow connection.
const SLOW_BYTES: usize = 60;
/// The number of bytes in one step for a normal connection.
const USUAL_BYTES: usize = 5000;

/// The direction of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    ToReplica,
    ToPrimary,
}

/// A function that sees all bytes and can change them.
pub(crate) type Change<'a> = dyn FnMut(Direction, &mut Vec<u8>) + 'a;

pub(crate) struct Wire {
    pub replica: usize,
    pub primary: usize,
    at_replica: Handle,
    at_primary: Handle,
    /// The lives of the replica and the primary.
    lives: (u64, u64),
    delay_ms: u64,
    /// The number of bytes that the replica receives in one step.
    pace: usize,
    to_replica: Flow<Vec<u8>>,
    to_primary: Flow<Vec<u8>>,
    reader: RequestReader,
}

impl Wire {
    pub fn new(
        (replica, primary): (usize, usize),
        handles: (Handle, Handle),
        lives: (u64, u64),
        rng: &mut Rng,
    ) -> Self {
        Self {
            replica,
            primary,
            at_replica: handles.0,
            at_primary: handles.1,
            lives,
            delay_ms: rng.below(120),
            pace: rng
                .choose(&[SLOW_BYTES, 300, 300, USUAL_BYTES, USUAL_BYTES, 100_000])
                .copied()
                .unwrap_or(USUAL_BYTES),
            to_replica: Flow::default(),
            to_primary: Flow::default(),
            reader: RequestReader::new(),
        }
    }

    /// Takes the output of both nodes, and delivers the bytes that are due. `change` can change all bytes before they are sent.
    /// Returns false if the connection must end.
    pub fn carry(&mut self, members: &mut [Member], now_ms: u64, change: &mut Change<'_>) -> bool {
        let (replica, primary) = (self.replica, self.primary);
        let is_alive = |index: usize, life| members[index].fixture.is_some() && members[index].life == life;
        if !is_alive(replica, self.lives.0) || !is_alive(primary, self.lives.1) {
            return false;
        }
        let due_ms = now_ms + self.delay_ms;
        let mut to_primary = |bytes: &mut Vec<u8>| change(Direction::ToPrimary, bytes);
        take(&mut members[replica], self.at_replica, &mut self.to_primary, due_ms, &mut to_primary);
        let mut to_replica = |bytes: &mut Vec<u8>| change(Direction::ToReplica, bytes);
        take(&mut members[primary], self.at_primary, &mut self.to_replica, due_ms, &mut to_replica);
        while let Some(bytes) = self.to_primary.receive(now_ms) {
            if !self.execute(&mut members[primary], &bytes) {
                return false;
            }
        }
        let mut left = self.pace;
        while left > 0 {
            let Some(Fixture { node, host, .. }) = &mut members[replica].fixture else { break };
            if !node.wants_link_input(NodeLink::Primary(0), self.at_replica) {
                break;
            }
            let Some(mut bytes) = self.to_replica.receive(now_ms) else { break };
            if bytes.len() > left {
                self.to_replica.put_back(bytes.split_off(left));
            }
            left -= bytes.len();
            node.link_input(host.clock, host, NodeLink::Primary(0), self.at_replica, &bytes);
        }
        !is_closing(&members[replica], self.at_replica) && !is_closing(&members[primary], self.at_primary)
    }

    /// Runs the commands that have arrived at the primary. Returns false if the connection must end. A command that blocks is
    /// an error, because replicas send no such commands.
    fn execute(&mut self, primary: &mut Member, bytes: &[u8]) -> bool {
        let Some(Fixture { node, host, .. }) = &mut primary.fixture else { return false };
        node.input_arrived(host.clock, self.at_primary, bytes.len(), 0, 0);
        self.reader.feed(bytes);
        while node.core().close_of(self.at_primary) == Close::No {
            match self.reader.next(&Limits::default()) {
                Ok(Some(request)) => {
                    if node.execute(host.clock, host, self.at_primary, request) != RequestStatus::Done {
                        return false;
                    }
                }
                Ok(None) => break,
                Err(_) => return false,
            }
        }
        true
    }

    /// Removes the delay, and sets the number of bytes in one step.
    pub fn hurry(&mut self, pace: usize) {
        (self.delay_ms, self.pace) = (0, pace);
    }

    /// Makes the connection slow.
    pub fn slow_down(&mut self) {
        self.pace = SLOW_BYTES;
    }

    /// Gives the connection at least the normal speed.
    pub fn recover(&mut self) {
        self.pace = self.pace.max(USUAL_BYTES);
    }

    /// Tells both nodes that the connection has ended.
    pub fn end(&self, members: &mut [Member]) {
        members[self.replica].disconnected(self.at_replica, self.lives.0);
        self.end_at_primary(members);
    }

    /// Tells the primary that the connection has ended.
    pub fn end_at_primary(&self, members: &mut [Member]) {
        members[self.primary].disconnected(self.at_primary, self.lives.1);
    }
}

fn take(
    member: &mut Member,
    handle: Handle,
    flow: &mut Flow<Vec<u8>>,
    due_ms: u64,
    change: &mut dyn FnMut(&mut Vec<u8>),
) {
    let in_flight: usize = flow.iter().map(Vec::len).sum();
    let Some(Fixture { node, .. }) = &mut member.fixture else { return };
    if node.core().close_of(handle) == Close::Now {
        return;
    }
    let room = IN_FLIGHT_MAX_BYTES.saturating_sub(in_flight);
    let mut bytes = Vec::new();
    for slice in node.output_slices(handle, 8) {
        bytes.extend_from_slice(&slice[..slice.len().min(room - bytes.len())]);
    }
    if !bytes.is_empty() {
        node.output_sent(handle, bytes.len());
        change(&mut bytes);
        flow.send(due_ms, bytes);
    }
}

fn is_closing(member: &Member, handle: Handle) -> bool {
    let Some(Fixture { node, .. }) = &member.fixture else { return true };
    match node.core().close_of(handle) {
        Close::No => false,
        Close::Now => true,
        Close::AfterReply => !node.has_output(handle),
    }
}
