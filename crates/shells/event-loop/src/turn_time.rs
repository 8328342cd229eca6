//! The time within one turn.

use shoal_server_core::CoreHost;
use shoal_state_machine::Now;

/// Both clocks at the begin of a turn, and the stopwatch at that time.
/// The stopwatch costs much less to read than the clocks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TurnTime {
    began: Now,
    began_us: u64,
}

impl TurnTime {
    pub fn begin<H: CoreHost + ?Sized>(host: &mut H) -> Self {
        Self::new(host.now(), host.stopwatch_us())
    }

    pub fn new(began: Now, began_us: u64) -> Self {
        Self { began, began_us }
    }

    pub fn began(self) -> Now {
        self.began
    }

    /// The begin of the turn on the stopwatch.
    pub fn began_us(self) -> u64 {
        self.began_us
    }

    /// The clocks when the stopwatch showed this time.
    #[inline]
    pub fn at(self, stopwatch_us: u64) -> Now {
        self.began.plus_us(stopwatch_us.saturating_sub(self.began_us))
    }
}
