//! The policy `allkeys-adaptive`: evicts keys of the class that has recently had the fewest hits per key.
//!
//! ```text
//!  access clock:  ┌ tick of the last access 16 ┬ number of accesses 8 ┐
//! ```
//!
//! The number of accesses and the age of the last one give the class of a key. Commands count the hits of
//! each class, and the samples of eviction show its size. While popularity is stable, old keys with many
//! accesses still have hits, so the policy acts like LFU. When popularity changes, they have none, so it acts
//! like LRU. The keys of a scan have one access and no hits.
//!
//! Ticks follow evictions, not the wall clock. So the rate of requests does not matter.
//! Ticks are slower without hits, so a scan does not make the other keys old.
//!
//! The ranking comes from LHD (Beckmann et al., 2018), the ghosts from S3-FIFO (Yang et al., 2023), and the
//! halving of counters from TinyLFU (Einziger et al., 2017).

use shoal_state_machine::Rng;

/// The class of each number of accesses. Larger numbers are in the last class.
const COUNT_CLASS: [u8; 17] = [0, 0, 1, 2, 3, 3, 4, 4, 5, 5, 5, 5, 6, 6, 6, 6, 7];
const COUNT_CLASSES: usize = 8;
/// Counters are exact up to this number. Above it they are logarithmic, and only `OBJECT FREQ` uses them.
const EXACT_COUNT_MAX: u32 = COUNT_CLASS.len() as u32 - 1;
/// The class of an age is its number of bits.
const AGE_CLASSES: usize = 17;

/// The number of ticks in which as many keys are evicted as there are keys.
const TICKS_PER_TURNOVER: usize = 32;
const TICK_MIN_EVICTIONS: usize = 32;
/// A tick also needs one hit for this many evictions.
const EVICTIONS_PER_HIT: usize = 4;
/// A tick without hits is this many times as long.
const SLOWDOWN_MAX: usize = 8;
/// Counters are halved after each `1 << HALVING_BITS` ticks.
const HALVING_BITS: u32 = 9;

/// The weight that older observations keep at each tick.
const KEPT_SHARE: f32 = 0.98;
/// The sizes of all classes in one tick add up to this multiple of its evictions.
/// The same number limits the hits of a class, so that a long time without eviction counts as one tick.
const WEIGHT_PER_EVICTION: f32 = 5.0;
/// The rate of a class with few observations is guessed from its neighbour.
/// The guess counts as this many hits.
const GUESSED_HITS: f32 = 2.0;
const GUESS_FOR_MORE_ACCESSES: f32 = 1.5;
const GUESS_FOR_OLDER: f32 = 0.7;
/// A key with one access must have a better rate than other keys to stay.
/// Measurements show fewer misses with this factor.
const NEW_KEY_FACTOR: f32 = 0.7;

const KEYS_PER_GHOST: usize = 2;
const GHOSTS_MAX: usize = 4 << 20;

/// The observations about one class of keys.
#[derive(Clone, Copy, Debug, Default)]
struct Class {
    /// The hits in the current tick.
    new_hits: u32,
    /// The keys that the samples of the current tick represent.
    new_size: f32,
    hits: f32,
    size: f32,
    /// The expected hits per key. It is always positive.
    rate: f32,
}

/// The state of the policy. It has about 3 KiB, and at most `GHOSTS_MAX` bytes of ghosts.
#[derive(Debug)]
pub struct Adaptive {
    tick: u16,
    /// The evictions and hits in the current tick.
    evictions: usize,
    hits: usize,
    classes: [[Class; AGE_CLASSES]; COUNT_CLASSES],
    /// One byte of the hash for some evicted keys, or 0. A key that returns soon begins with two accesses.
    ghosts: Vec<u8>,
}

impl Default for Adaptive {
    fn default() -> Self {
        let classes = [[Class::default(); AGE_CLASSES]; COUNT_CLASSES];
        let mut adaptive = Self { tick: 0, evictions: 0, hits: 0, classes, ghosts: Vec::new() };
        adaptive.learn(0.0);
        adaptive
    }
}

impl Adaptive {
    /// The access clock of a key whose last access is now.
    pub(crate) fn clock(&self, count: u8) -> u32 {
        u32::from(self.tick) << 8 | u32::from(count)
    }

    /// The access clock of a new key.
    pub(crate) fn admit(&mut self, hash: u64) -> u32 {
        let ghost = self.ghost(hash).filter(|(ghost, tag)| **ghost == *tag);
        let has_returned = ghost.map(|(ghost, _)| *ghost = 0).is_some();
        self.clock(1 + u8::from(has_returned))
    }

    /// Counts a hit. Returns the next access clock of the key.
    pub(crate) fn hit(&mut self, access: u32, log_factor: u32, rng: &mut Rng) -> u32 {
        self.hits += 1;
        let class = self.class(access);
        class.new_hits = class.new_hits.saturating_add(1);
        let period = |tick: u16| tick >> HALVING_BITS << HALVING_BITS;
        let halvings = period(self.tick).wrapping_sub(period((access >> 8) as u16)) >> HALVING_BITS;
        let count = (access & 0xff).unbounded_shr(halvings.into());
        let above = u64::from(count.saturating_sub(EXACT_COUNT_MAX));
        let rises = above == 0 || rng.chance(1, above * u64::from(log_factor) + 1);
        self.clock((count as u8).saturating_add(rises.into()))
    }

    /// Counts a sample that represents `keys` keys. Returns its score of 48 bits.
    /// Keys with a higher score are evicted first.
    #[inline]
    pub(crate) fn rate_sample(&mut self, access: u32, keys: f32) -> u64 {
        let age = self.age(access);
        let class = self.class(access);
        class.new_size += keys;
        // The bits of positive floating point numbers have the order of the numbers.
        u64::from(!class.rate.to_bits()) << 16 | u64::from(age)
    }

    pub(crate) fn record_eviction(&mut self, hash: u64) {
        self.evictions += 1;
        if let Some((ghost, tag)) = self.ghost(hash) {
            *ghost = tag;
        }
    }

    /// Begins the next tick if it is due. `keys` is the number of keys in all databases.
    pub(crate) fn advance(&mut self, keys: usize) {
        let ghosts = (keys / KEYS_PER_GHOST).min(GHOSTS_MAX);
        // A new size loses all ghosts, so small changes are ignored.
        if self.ghosts.len().abs_diff(ghosts) > ghosts / 4 {
            self.ghosts = vec![0; ghosts];
        }
        let length = (keys / TICKS_PER_TURNOVER).max(TICK_MIN_EVICTIONS);
        let slowdown = if self.hits >= length / EVICTIONS_PER_HIT { 1 } else { SLOWDOWN_MAX };
        if self.evictions >= length * slowdown {
            self.tick = self.tick.wrapping_add(1);
            self.evictions = 0;
            self.hits = 0;
            self.learn(length as f32 * WEIGHT_PER_EVICTION);
        }
    }

    /// Adds the observations of a tick, and computes the rates.
    fn learn(&mut self, weight: f32) {
        let total: f32 = self.classes.iter().flatten().map(|class| class.new_size).sum();
        let mut first_guess = 1.0;
        for ages in &mut self.classes {
            let mut guess = first_guess;
            for class in ages.iter_mut() {
                let hits = class.hits * KEPT_SHARE + (class.new_hits as f32).min(weight);
                let size = class.size * KEPT_SHARE + class.new_size / total.max(1.0) * weight;
                let rate = (hits + GUESSED_HITS) / (size + GUESSED_HITS / guess);
                *class = Class { new_hits: 0, new_size: 0.0, hits, size, rate };
                guess = rate * GUESS_FOR_OLDER;
            }
            first_guess = ages[0].rate * GUESS_FOR_MORE_ACCESSES;
        }
        self.classes[0].iter_mut().for_each(|class| class.rate *= NEW_KEY_FACTOR);
    }

    /// The ticks since the last access.
    fn age(&self, access: u32) -> u16 {
        self.tick.wrapping_sub((access >> 8) as u16)
    }

    fn class(&mut self, access: u32) -> &mut Class {
        let count = COUNT_CLASS[(access & 0xff).min(EXACT_COUNT_MAX) as usize];
        let age = u16::BITS - self.age(access).leading_zeros();
        &mut self.classes[usize::from(count)][age as usize]
    }

    /// The place of a key among the ghosts, and the byte that means this key.
    fn ghost(&mut self, hash: u64) -> Option<(&mut u8, u8)> {
        let index = (u64::from(hash as u32) * self.ghosts.len() as u64) >> 32;
        Some((self.ghosts.get_mut(index as usize)?, ((hash >> 32) as u8).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eviction::tests::{evict_one, policy};
    use crate::eviction::{EvictionPool, Ranking};
    use crate::testing::Fixture;

    const CACHED_KEYS: usize = 1000;
    const KEYS: usize = 10 * CACHED_KEYS;
    const REQUESTS: usize = 50 * CACHED_KEYS;

    /// The misses of a client that sets each key that it does not find.
    fn misses(ranking: Ranking, trace: &[usize]) -> usize {
        let mut fixture = Fixture::default();
        let mut pool = EvictionPool::default();
        fixture.options.lfu = ranking != Ranking::LeastRecentlyUsed;
        fixture.options.lfu_decay_minutes = 0;
        fixture.keyspace.adaptive = (ranking == Ranking::Adaptive).then(Box::default);
        // The ghosts take the memory of a few keys.
        let room = if ranking == Ranking::Adaptive { CACHED_KEYS * 99 / 100 } else { CACHED_KEYS };
        let mut misses = 0;
        for key in trace.iter().map(usize::to_string) {
            fixture.now_ms += 1000;
            if fixture.run_words(&["GET", &key]) == b"$-1\r\n" {
                misses += 1;
                if fixture.keyspace.len() == room {
                    evict_one(&mut fixture, &mut pool, policy(ranking, false)).unwrap();
                }
                fixture.run_words(&["SET", &key, "x"]);
            }
        }
        misses
    }

    /// `key_of` receives the number of a request and a rank with Zipf's distribution.
    fn check_trace(key_of: fn(usize, usize) -> usize) {
        let mut rng = Rng::new(1);
        let mut rank = || (KEYS as f64).powf(rng.below(1 << 32) as f64 / (1_u64 << 32) as f64) as usize;
        let trace: Vec<usize> = (0..REQUESTS).map(|request| key_of(request, rank())).collect();
        let [adaptive, lru, lfu] =
            [Ranking::Adaptive, Ranking::LeastRecentlyUsed, Ranking::LeastFrequentlyUsed]
                .map(|ranking| misses(ranking, &trace));
        println!("misses: adaptive {adaptive}, LRU {lru}, LFU {lfu}");
        assert!(adaptive < lru.min(lfu));
    }

    #[test]
    #[ignore = "long"]
    fn stable_popularity_has_fewer_misses_than_with_lru_and_lfu() {
        check_trace(|_, rank| rank);
    }

    #[test]
    #[ignore = "long"]
    fn scans_have_fewer_misses_than_with_lru_and_lfu() {
        check_trace(|request, rank| if request / CACHED_KEYS % 10 >= 8 { KEYS + request } else { rank });
    }

    #[test]
    #[ignore = "long"]
    fn changing_popularity_has_fewer_misses_than_with_lru_and_lfu() {
        check_trace(|request, rank| (rank + request / (REQUESTS / 3 + 1) * KEYS / 3) % KEYS);
    }

    #[test]
    fn counters_are_halved_across_the_end_of_the_clock() {
        let mut adaptive = Adaptive { tick: u16::MAX, ..Adaptive::default() };
        let mut rng = Rng::new(1);
        let access = adaptive.clock(12);
        for (tick, count) in [(u16::MAX, 13), (0, 7), (512, 4), (30_000, 1)] {
            adaptive.tick = tick;
            assert_eq!(adaptive.hit(access, 10, &mut rng), adaptive.clock(count));
        }
        let highest = adaptive.clock(255);
        assert_eq!(adaptive.hit(highest, 0, &mut rng), highest);
    }

    #[test]
    fn an_evicted_key_returns_once_with_two_accesses() {
        let mut adaptive = Adaptive::default();
        adaptive.advance(usize::MAX / 2);
        assert_eq!(adaptive.ghosts.len(), GHOSTS_MAX);
        adaptive.record_eviction(7);
        assert_eq!([adaptive.admit(7 | 9 << 32), adaptive.admit(7), adaptive.admit(7)], [1, 2, 1]);
    }
}
