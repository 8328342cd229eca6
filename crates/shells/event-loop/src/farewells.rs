//! Connections that this side has ended while the other side may still be writing.
//!
//! If a socket with unread input is closed, the system resets the connection, and the last reply can get
//! lost. So the socket first ends only its own side, and discards its input for a moment.

use crate::connection::Stream;
use shoal_state_machine::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;

/// How long the other side has for reading the last reply.
const WAIT_MS: u64 = 1000;
/// More connections end at once. The number is below the reserve of open files.
const FAREWELLS_MAX: usize = 16;
/// How often the connections are looked at. No event reports them.
pub(crate) const DRAIN_INTERVAL: Duration = Duration::from_millis(10);
const READS_PER_DRAIN: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Farewells {
    waiting: VecDeque<(Monotonic, Stream)>,
}

impl Farewells {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Ends this side of a connection.
    pub fn add(&mut self, now: Monotonic, mut stream: Stream) {
        if stream.end_output().is_err() {
            return;
        }
        if self.waiting.len() == FAREWELLS_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((now, stream));
    }

    /// Discards the input of the connections, and closes those that are over.
    pub fn drain(&mut self, now: Monotonic, buffer: &mut [u8]) {
        self.waiting.retain_mut(|(since, stream)| now.ms_since(*since) < WAIT_MS && stream.discard(buffer));
    }
}

impl Stream {
    /// Discards some input. Returns false if there will be no more.
    fn discard(&mut self, buffer: &mut [u8]) -> bool {
        for _ in 0..READS_PER_DRAIN {
            match self.read_raw(buffer) {
                Ok(0) => return false,
                Ok(_) => {}
                Err(error) => return error.kind() == std::io::ErrorKind::WouldBlock,
            }
        }
        true
    }
}
