//! Measures how long writes wait for the disk of this node.

use shoal_state_machine::Monotonic;

/// A measurement has at least this number of syncs, and lasts at least this long.
/// So a short stall does not count.
const SYNCS_MIN: u32 = 3;
const WINDOW_MS: u64 = 3000;
/// A result is dropped after this time without a sync.
const VALID_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct SyncTimes {
    /// The result of the last measurement, or a shorter sync since then.
    shortest_ms: Option<u64>,
    synced_at: Monotonic,
    synced_bytes: u64,
    /// The start of the running measurement, its number of syncs and its shortest one.
    running: Option<(Monotonic, u32, u64)>,
}

impl SyncTimes {
    /// The time that each of the recent syncs has needed at least.
    pub fn shortest_ms(&self, now: Monotonic) -> Option<u64> {
        let shortest_ms = self.shortest_ms?;
        (now.ms_since(self.synced_at) < VALID_MS).then_some(shortest_ms)
    }

    /// Records a wait for the disk, after which this number of bytes is synced.
    pub fn record(&mut self, began_at: Monotonic, ended_at: Monotonic, synced_bytes: u64) {
        if std::mem::replace(&mut self.synced_bytes, synced_bytes) == synced_bytes {
            return;
        }
        let sync_ms = ended_at.ms_since(began_at);
        self.shortest_ms = self.shortest_ms(began_at).min(Some(sync_ms));
        self.synced_at = ended_at;
        // A slow disk is noticed one measurement after its last quick sync.
        self.running.take_if(|(.., shortest_ms)| *shortest_ms < sync_ms / 2);
        let (since, count, shortest_ms) = self.running.get_or_insert((began_at, 0, sync_ms));
        *count = count.saturating_add(1);
        *shortest_ms = sync_ms.min(*shortest_ms);
        if *count >= SYNCS_MIN && ended_at.ms_since(*since) >= WINDOW_MS {
            self.shortest_ms = Some(*shortest_ms);
            self.running = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_slowness_counts() {
        let mut times = SyncTimes::default();
        let mut now = Monotonic(0);
        let results = [1, 5000, 1, 900, 900, 900, 900, 900, 2].map(|sync_ms| {
            let began_at = now;
            now = now.plus_ms(sync_ms);
            times.record(began_at, now, now.0);
            times.record(now, now, now.0);
            times.shortest_ms(now)
        });
        assert!(results[..6].iter().all(|sync_ms| *sync_ms <= Some(1)), "{results:?}");
        assert_eq!(results[6..], [900, 900, 2].map(Some));
        assert_eq!(times.shortest_ms(now.plus_ms(VALID_MS)), None);
    }
}
