//! The pace of the requests with `--rps`.

use super::options::Options;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The time between two batches of one thread. Zero without a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pause(Duration);

impl Pause {
    pub(super) fn new(options: &Options) -> Self {
        if options.rate == 0 {
            return Self::default();
        }
        let batches = options.rate as f64 / f64::from(options.pipeline) / options.threads.max(1) as f64;
        Self(Duration::from_secs_f64(1.0 / batches.max(1e-3)))
    }
}

/// The clients of a thread that wait for their turn.
#[derive(Debug, Default)]
pub(super) struct Pace {
    next: Option<Instant>,
    waiting: VecDeque<(Instant, usize)>,
}

impl Pace {
    /// Whether a client may send now. Otherwise it gets a time, and [`Pace::due`] names it then.
    pub(super) fn allows(&mut self, pause: Pause, now: Instant, client: usize) -> bool {
        if pause.0.is_zero() {
            return true;
        }
        let turn = self.next.unwrap_or(now).max(now);
        self.next = Some(turn + pause.0);
        if turn > now {
            self.waiting.push_back((turn, client));
        }
        turn <= now
    }

    /// The next client whose time has come.
    pub(super) fn due(&mut self, now: Instant) -> Option<usize> {
        let (turn, client) = *self.waiting.front()?;
        (turn <= now).then(|| self.waiting.pop_front()).flatten().map(|_| client)
    }

    /// The time until the next client is due, at most `limit`.
    pub(super) fn wait(&self, limit: Duration) -> Duration {
        let until = |(turn, _): &(Instant, usize)| turn.saturating_duration_since(Instant::now());
        self.waiting.front().map_or(limit, until).min(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_take_turns() {
        let options = Options { rate: 100, threads: 2, ..Options::default() };
        let pause = Pause::new(&options);
        assert_eq!(pause, Pause(Duration::from_millis(20)));
        let mut pace = Pace::default();
        let now = Instant::now();
        assert_eq!([0, 1, 2].map(|client| pace.allows(pause, now, client)), [true, false, false]);
        assert_eq!(pace.due(now), None);
        let later = now + Duration::from_millis(40);
        assert_eq!([pace.due(later), pace.due(later), pace.due(later)], [Some(1), Some(2), None]);
        assert!(Pace::default().allows(Pause::default(), now, 0));
    }
}
