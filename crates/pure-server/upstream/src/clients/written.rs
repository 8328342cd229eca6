//! The servers to which a client has written, for WAIT.

use shoal_state_machine::Monotonic;

/// Sets of [`server_bit`]s.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// The servers that an earlier WAIT has asked.
    asked: u64,
    /// The servers with writes that no WAIT has reported on, and the time of the first such write.
    new: u64,
    since: Monotonic,
    /// A WAIT has found a write in doubt, and the client has not written since then.
    is_in_doubt: bool,
}

/// The work of a WAIT.
#[derive(Debug, PartialEq, Eq)]
pub enum Unconfirmed {
    /// These primaries have the writes, unless they have begun to lead after this time.
    At { servers: Vec<usize>, since: Option<Monotonic> },
    /// A server has lost its role, and so perhaps a write.
    InDoubt,
}

impl Written {
    #[inline]
    pub fn record(&mut self, now: Monotonic, server: usize) {
        if self.new == 0 {
            self.since = now;
            self.is_in_doubt = false;
        }
        self.new |= server_bit(server);
    }

    /// A client without writes asks all primaries.
    pub fn unconfirmed(&self, mut primaries: Vec<usize>) -> Unconfirmed {
        let present = primaries.iter().fold(0, |bits, &server| bits | server_bit(server));
        if self.is_in_doubt || self.new & !present != 0 {
            return Unconfirmed::InDoubt;
        }
        let used = (self.asked | self.new) & present;
        primaries.retain(|&server| used == 0 || used & server_bit(server) != 0);
        Unconfirmed::At { servers: primaries, since: (self.new != 0).then_some(self.since) }
    }

    /// The client knows that replicas have its writes, or that these are in doubt.
    /// A repeated WAIT must not confirm those.
    pub fn record_report(&mut self, is_in_doubt: bool) {
        self.asked |= std::mem::take(&mut self.new);
        self.is_in_doubt |= is_in_doubt;
    }
}

/// Several servers can share a bit.
#[inline]
pub(super) fn server_bit(server: usize) -> u64 {
    1 << (server % 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_primary_puts_only_unreported_writes_in_doubt() {
        let mut written = Written::default();
        assert_eq!(written.unconfirmed(vec![0, 1]), Unconfirmed::At { servers: vec![0, 1], since: None });
        written.record(Monotonic(5), 1);
        written.record(Monotonic(6), 2);
        let expected = Unconfirmed::At { servers: vec![1, 2], since: Some(Monotonic(5)) };
        assert_eq!(written.unconfirmed(vec![0, 1, 2]), expected);
        assert_eq!(written.unconfirmed(vec![0, 1, 3]), Unconfirmed::InDoubt);
        written.record_report(false);
        assert_eq!(written.unconfirmed(vec![0, 1, 3]), Unconfirmed::At { servers: vec![1], since: None });
    }

    #[test]
    fn a_doubt_lasts_until_the_next_write() {
        let mut written = Written::default();
        written.record(Monotonic(5), 2);
        written.record_report(true);
        assert_eq!(written.unconfirmed(vec![0, 1]), Unconfirmed::InDoubt);
        written.record(Monotonic(6), 1);
        let expected = Unconfirmed::At { servers: vec![1], since: Some(Monotonic(6)) };
        assert_eq!(written.unconfirmed(vec![0, 1]), expected);
    }
}
