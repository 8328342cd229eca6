//! The access clocks of entries. LRU and LRM policies use seconds, LFU policies use a logarithmic counter.
//! The adaptive policy has [its own clock](crate::adaptive::Adaptive), with the counter in the same place.

use crate::context::StoreOptions;
use crate::database::Database;
use crate::keyspace::Keyspace;
use shoal_state_machine::{Now, Rng};

/// The clock's 24 bits.
const CLOCK_MASK: u64 = 0x00ff_ffff;
/// The counter of a new entry. It protects the entry from immediate eviction.
const LFU_INITIAL: u32 = 5;

/// The lower 24 bits of the seconds since 1970.
pub fn lru_clock(now: Now) -> u32 {
    (now.unix_s() & CLOCK_MASK) as u32
}

/// Seconds since an entry was accessed.
pub fn lru_idle_s(access: u32, now: Now) -> u64 {
    u64::from(lru_clock(now).wrapping_sub(access)) & CLOCK_MASK
}

/// Sets the clock of a changed key under an LRM policy, unless the change has deleted the key.
#[cold]
pub(crate) fn record_change(database: &mut Database, key: &[u8], now: Now) {
    if let Some(found) = database.look_up(key) {
        database.set_access(found, lru_clock(now));
    }
}

fn minutes(now: Now) -> u32 {
    (now.unix_s() / 60) as u32 & 0xffff
}

/// The access clock of a new entry under LFU: 16 bits of minutes and 8 bits of counter.
pub fn lfu_initial(now: Now) -> u32 {
    minutes(now) << 8 | LFU_INITIAL
}

/// The access counter of an entry, reduced by the time since the last access.
pub fn lfu_counter(access: u32, now: Now, options: &StoreOptions) -> u32 {
    let elapsed = minutes(now).wrapping_sub(access >> 8) & 0xffff;
    let periods = elapsed.checked_div(options.lfu_decay_minutes).unwrap_or(0);
    (access & 0xff).saturating_sub(periods)
}

/// The access clock after an access. The counter first decays and then may increase by one.
/// The probability of an increase falls as the counter grows.
pub fn lfu_after_access(access: u32, now: Now, options: &StoreOptions, rng: &mut Rng) -> u32 {
    let counter = lfu_counter(access, now, options);
    let above = u64::from(counter.saturating_sub(LFU_INITIAL));
    let raise = counter < 255 && rng.chance(1, above * u64::from(options.lfu_log_factor) + 1);
    minutes(now) << 8 | (counter + u32::from(raise))
}

/// The access clock of an entry from a file or payload. Uses the stored idle time or frequency if it fits the
/// current policy. Otherwise the entry gets the clock of a new entry.
#[inline]
pub fn restored(keyspace: &Keyspace, now: Now, lfu: bool, idle_s: Option<u64>, frequency: Option<u8>) -> u32 {
    if let Some(adaptive) = &keyspace.adaptive {
        return adaptive.clock(frequency.unwrap_or(1));
    }
    match (lfu, idle_s, frequency) {
        (true, _, Some(frequency)) => minutes(now) << 8 | u32::from(frequency),
        (true, _, None) => lfu_initial(now),
        (false, Some(idle_s), _) => {
            lru_clock(now).wrapping_sub((idle_s.min(CLOCK_MASK)) as u32) & CLOCK_MASK as u32
        }
        (false, None, _) => lru_clock(now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Monotonic;

    fn at_s(seconds: u64) -> Now {
        Now::new(Monotonic(0), seconds * 1_000_000)
    }

    #[test]
    fn idle_time_wraps_with_the_clock() {
        let clock = lru_clock(at_s(0x0100_0005));
        assert_eq!(lru_idle_s(clock, at_s(0x0100_0009)), 4);
        assert_eq!(lru_idle_s(0x00ff_ffff, at_s(0x0200_0001)), 2);
    }

    #[test]
    fn only_changes_count_under_lrm() {
        let reads = ["GET k", "TOUCH k", "SETNX k 2", "SADD s a", "SMEMBERS s", "COPY k other"];
        let changes = ["SET k 2", "INCR k", "APPEND k x", "EXPIRE k 100", "SADD s b", "RENAME k s"];
        for (line, idle) in reads.map(|line| (line, ":5")).into_iter().chain(changes.map(|line| (line, ":0")))
        {
            let mut fixture = crate::testing::Fixture::after(&["SET k 1", "SADD s a"]);
            fixture.options.lrm = true;
            fixture.now_ms += 5000;
            fixture.run(line);
            let key = if line.contains(" s") { "s" } else { "k" };
            assert_eq!(fixture.run(&format!("OBJECT IDLETIME {key}")), idle, "{line}");
        }
    }

    #[test]
    fn counters_rise_slowly_and_decay() {
        let options = StoreOptions::default();
        let mut rng = Rng::new(1);
        let mut access = lfu_initial(at_s(600));
        for _ in 0..1000 {
            access = lfu_after_access(access, at_s(600), &options, &mut rng);
        }
        let counter = lfu_counter(access, at_s(600), &options);
        assert!((10..40).contains(&counter), "{counter}");
        assert_eq!(lfu_counter(access, at_s(600 + 180), &options), counter - 3);
    }
}
