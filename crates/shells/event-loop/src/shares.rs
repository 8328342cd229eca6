//! Divides a turn among the clients. One with little work must not wait until all others have finished much
//! work.
//!
//! Each client can run requests for a short time. If it has more of them, or sends much at once, it is
//! greedy: then its work waits in a queue, which has only a part of each turn.

use crate::connection::Connection;
use crate::turn_time::TurnTime;
use shoal_state_machine::Now;

/// The time for the requests of one client in one turn.
const SLICE_US: u64 = 200;
/// The time for each client in a turn that is already long.
const SHORT_SLICE_US: u64 = 20;
const LONG_TURN_US: u64 = 1000;
/// The further time of a client for each other connection to which its requests have written, such as a
/// subscriber. The turn must send to each of them, which takes about as long, however few requests have run.
const RECEIVER_US: u64 = 10;
const RECEIVERS_MAX_US: u64 = 3000;
/// Clients that send so much at once are greedy.
pub(crate) const GREEDY_BYTES: usize = READ_MIN_BYTES;

/// The time for all greedy clients in one turn.
const QUEUE_US: u64 = 500;
/// The upper limit of that time. The time grows to the duration of the last commit, so that each sync of a
/// disk covers many requests.
const QUEUE_MAX_US: u64 = 20_000;

/// The input that busy clients share in one turn. Large arguments need less work for each byte.
const READ_PER_TURN_BYTES: usize = 1024 * 1024;
const READ_LARGE_PER_TURN_BYTES: usize = 2 * 1024 * 1024;
/// The smallest and the largest share of that input for one client.
const READ_MIN_BYTES: usize = 16 * 1024;
const READ_MAX_BYTES: usize = 1024 * 1024;
/// The smallest share for a large argument. Each further read makes the system send an acknowledgement.
const READ_LARGE_MIN_BYTES: usize = 128 * 1024;

/// The time and the amount of input that clients may use in one turn.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shares {
    time: TurnTime,
    bytes: usize,
    large_bytes: usize,
    queue_us: u64,
    requests_ended_us: u64,
    /// The time from the requests of the last turn to their replies.
    commit_us: u64,
}

impl Shares {
    pub fn begin_turn(&mut self, time: TurnTime, busy_clients: usize) {
        let bytes = |all: usize| (all / busy_clients.max(1)).clamp(READ_MIN_BYTES, READ_MAX_BYTES);
        *self = Self {
            time,
            bytes: bytes(READ_PER_TURN_BYTES),
            large_bytes: bytes(READ_LARGE_PER_TURN_BYTES).max(READ_LARGE_MIN_BYTES),
            queue_us: self.commit_us.clamp(QUEUE_US, QUEUE_MAX_US),
            ..*self
        };
    }

    /// All requests of the turn have run.
    pub fn end_requests(&mut self, now_us: u64) {
        self.requests_ended_us = now_us;
    }

    /// Their changes are safe, and the replies can be sent.
    pub fn committed(&mut self, now_us: u64) {
        self.commit_us = now_us.saturating_sub(self.requests_ended_us);
    }

    /// The bytes that can be read at once from a connection.
    pub fn bytes_for<L>(&self, connection: &Connection<L>) -> usize {
        if connection.reader.is_in_large_argument() { self.large_bytes } else { self.bytes }
    }

    /// The time for greedy clients.
    pub fn queue_us(&self) -> u64 {
        self.queue_us
    }

    /// The time for the requests of a client, from now on.
    #[inline]
    pub fn slice(&self, now_us: u64) -> Slice {
        let is_long = now_us.saturating_sub(self.time.began_us()) >= LONG_TURN_US;
        Slice {
            began: self.time.at(now_us),
            now_us,
            until_us: now_us + if is_long { SHORT_SLICE_US } else { SLICE_US },
        }
    }
}

/// The time of one client. All numbers are of the stopwatch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice {
    pub began: Now,
    pub now_us: u64,
    until_us: u64,
}

impl Slice {
    /// `receivers` counts the other connections that have got their first output of the turn from this
    /// client.
    #[inline]
    pub fn is_over(&self, receivers: impl FnOnce() -> usize) -> bool {
        self.now_us >= self.until_us
            && self.now_us - self.until_us >= (receivers() as u64 * RECEIVER_US).min(RECEIVERS_MAX_US)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(began_us: u64) -> TurnTime {
        TurnTime::new(Now::default(), began_us)
    }

    #[test]
    fn late_clients_have_less_time() {
        let mut shares = Shares::default();
        shares.begin_turn(turn(5000), 1);
        for (now_us, slice_us) in [(5000, SLICE_US), (5999, SLICE_US), (6000, SHORT_SLICE_US)] {
            let mut slice = shares.slice(now_us);
            slice.now_us = now_us + slice_us - 1;
            assert!(!slice.is_over(|| 0));
            slice.now_us += 1;
            assert!(slice.is_over(|| 0));
        }
    }

    #[test]
    fn a_client_that_writes_to_others_has_more_time() {
        let mut shares = Shares::default();
        shares.begin_turn(turn(0), 1);
        for (receivers, further_us) in [(200, 200 * RECEIVER_US), (100_000, RECEIVERS_MAX_US)] {
            let mut slice = shares.slice(0);
            slice.now_us = SLICE_US + further_us - 1;
            assert!(!slice.is_over(|| receivers));
            slice.now_us += 1;
            assert!(slice.is_over(|| receivers));
        }
    }

    #[test]
    fn the_queue_has_as_much_time_as_a_commit() {
        let mut shares = Shares::default();
        for (commit_us, expected_us) in [(10, QUEUE_US), (7000, 7000), (1 << 40, QUEUE_MAX_US)] {
            shares.end_requests(1000);
            shares.committed(1000 + commit_us);
            shares.begin_turn(turn(0), 1);
            assert_eq!(shares.queue_us(), expected_us);
        }
    }
}
