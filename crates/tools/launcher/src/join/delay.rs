//! The delay before the restart of a process that has ended.

use shoal_state_machine::Backoff;
use std::time::Duration;

/// The delay doubles between these bounds.
const DELAYS: Backoff = Backoff::new(250, 30_000);
/// A process that has run for this time gets the shortest delay again.
const STABLE_TIME: Duration = Duration::from_secs(60);
/// A longer delay means that the process has ended four times in a row, each time soon after its start.
pub(super) const ROUTINE_DELAY_MAX: Duration = Duration::from_secs(1);

pub(super) fn next_delay(last: Duration, uptime: Duration) -> Duration {
    let last_ms = if uptime >= STABLE_TIME { 0 } else { last.as_millis() as u64 };
    Duration::from_millis(DELAYS.next_ms(last_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_until_a_node_runs_for_some_time() {
        let delays =
            std::iter::successors(Some(Duration::ZERO), |last| Some(next_delay(*last, Duration::ZERO)));
        let delays_ms: Vec<u128> = delays.skip(1).take(9).map(|delay| delay.as_millis()).collect();
        assert_eq!(delays_ms, [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]);
        assert_eq!(next_delay(Duration::from_secs(30), STABLE_TIME), Duration::from_millis(250));
    }
}
