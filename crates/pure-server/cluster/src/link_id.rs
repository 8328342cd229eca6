//! Identifiers of bus connections.

/// One connection of the bus. The state machine numbers the connections that it opens.
/// The shell numbers the accepted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(u64);

impl LinkId {
    /// The identifier of the state machine's `number`-th own connection.
    pub const fn outgoing(number: u64) -> Self {
        Self(number * 2)
    }

    /// The identifier of the shell's `number`-th accepted connection.
    pub const fn accepted(number: u64) -> Self {
        Self(number * 2 + 1)
    }

    pub const fn is_accepted(self) -> bool {
        self.0 % 2 == 1
    }
}
