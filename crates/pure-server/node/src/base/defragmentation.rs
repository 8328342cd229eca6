//! Decides when memory is defragmented, and how much time that gets.
//!
//! Waste is the free space in the allocator's pages. A run begins when the waste exceeds both limits of the
//! directives. It goes through all keys, again and again while that helps. Between two slices of a pass,
//! clients are served.
//!
//! Eviction frees blocks, not pages. So a cache whose values change their size would need far more than
//! `maxmemory`. Pages beyond that limit are the overflow. It begins a run early, and takes time from the
//! writers that cause it.

use super::Below;
use crate::host::Pages;
use shoal_config::{Config, LogLevel};
use shoal_state_machine::Monotonic;
use shoal_store::defragmentation::{KeyCounts, Pass};
use shoal_store::mover::{DensePages, Mover};

/// The interval between checks of the allocator while the waste is far from the limits.
const CALM_INTERVAL_MS: u64 = 1000;
/// The waste is far from `active-defrag-ignore-bytes` below this part of it.
const CALM_SHARE: u64 = 8;
/// The most waste that is ignored beside compressed values. Compression leaves a gap for each value, and its
/// user wants the memory back.
const COMPRESSED_IGNORE_BYTES: u64 = 1024 * 1024;
/// A pass is useless if it moves fewer bytes than this part of the waste.
/// The waste must then grow by `REGROWTH_SHARE` before the next run.
const USEFUL_SHARE: u64 = 32;
const REGROWTH_SHARE: u64 = 8;
/// An overflow counts from this part of `maxmemory` (2.5 %), and from `OVERFLOW_MIN_BYTES`.
/// It gets the most time at three times that.
const OVERFLOW_SHARE: u64 = 40;
const OVERFLOW_MIN_BYTES: u64 = 8 * 1024 * 1024;
/// The interval between checks of the allocator while clients write to a server that is at least half full.
const WRITING_INTERVAL_US: u64 = 10_000;
/// The longest slice while writers cause an overflow. A slice follows each turn of the clients, and a turn
/// that evicts many keys takes several milliseconds. Shorter slices would not get their share then.
const OVERFLOW_SLICE_US: u64 = 25_000;

#[derive(Debug, Default)]
pub(crate) struct Defragmentation {
    run: Option<Run>,
    next_check_at: Monotonic,
    /// The waste that the last run could not remove.
    stubborn_bytes: u64,
    /// The time that slices can take until the next check.
    budget_us: u64,
    /// The time and the counter of changes at the last check for writers.
    watched: (Monotonic, u64),
    has_writers: bool,
}

#[derive(Debug)]
struct Run {
    began_at: Monotonic,
    /// The share of the CPU time. It never falls during a pass.
    percent: u64,
    /// The share that the overflow demands, or 0.
    overflow_percent: u64,
    /// `None` between two passes.
    pass: Option<Pass>,
    dense_pages: DensePages,
    /// The bytes that this pass has moved.
    moved_bytes: u64,
}

impl Defragmentation {
    pub fn has_work(&self) -> bool {
        self.budget_us > 0
    }

    /// The share of the CPU time in percent, and the duration of the current run in microseconds.
    /// Both are 0 without a run.
    pub fn state(&self, now: Monotonic) -> (u64, u64) {
        self.run.as_ref().map_or((0, 0), |run| {
            (run.percent.max(run.overflow_percent), now.0.saturating_sub(run.began_at.0))
        })
    }

    /// Begins or ends a run, and gives it its share of the next period of the regular timer.
    pub fn begin_period(&mut self, below: &mut Below<'_>, period_us: u64) {
        let now = below.now.monotonic;
        if !below.core.config.activedefrag {
            self.stubborn_bytes = 0;
            return self.end(below);
        }
        if self.run.is_some() || now >= self.next_check_at {
            self.check(below, period_us);
        }
    }

    /// Looks for an overflow between two runs of the regular timer. Writers can fill many pages in that time.
    #[inline]
    pub fn watch_writers(&mut self, below: &mut Below<'_>) {
        let now = below.now.monotonic;
        let limit_bytes = below.core.config.maxmemory_bytes;
        let elapsed_us = now.0.saturating_sub(self.watched.0.0);
        if elapsed_us < WRITING_INTERVAL_US {
            return;
        }
        let changes = below.dataset.unsaved_changes();
        self.has_writers = std::mem::replace(&mut self.watched, (now, changes)).1 != changes
            && limit_bytes > 0
            && below.core.config.activedefrag
            && below.host.used_memory_bytes() > limit_bytes / 2;
        if self.has_writers {
            self.check(below, elapsed_us.min(2 * OVERFLOW_SLICE_US));
        }
    }

    fn check(&mut self, below: &mut Below<'_>, period_us: u64) {
        let now = below.now.monotonic;
        let config = &below.base.core.config;
        let Pages { active_bytes, empty_bytes } = below.host.process().pages();
        if self.has_writers && empty_bytes > overflow_step_bytes(config) / 2 {
            below.host.process().return_empty_pages(empty_bytes);
        }
        let used_bytes = below.host.used_memory_bytes();
        let waste_bytes = active_bytes.saturating_sub(used_bytes);
        let has_compressed =
            below.base.dataset.keys().compression().is_some_and(|own| own.usage().values > 0);
        let ignore_bytes = config.active_defrag_ignore_bytes.min(if has_compressed {
            COMPRESSED_IGNORE_BYTES
        } else {
            u64::MAX
        });
        let is_calm = waste_bytes < ignore_bytes / CALM_SHARE;
        self.next_check_at = now.plus_ms(if is_calm { CALM_INTERVAL_MS } else { 0 });
        self.stubborn_bytes = self.stubborn_bytes.min(waste_bytes);

        let overflow = overflow_percent(config, used_bytes, active_bytes);
        let percent = match overflow {
            Some(_) => Some(config.active_defrag_cycle_max.into()),
            None => effort_percent(config, used_bytes, waste_bytes),
        };
        let is_worth_a_run = (waste_bytes >= ignore_bytes || overflow.is_some())
            && waste_bytes > self.stubborn_bytes + self.stubborn_bytes / REGROWTH_SHARE;
        match (&mut self.run, percent) {
            (Some(run @ Run { pass: Some(_), .. }), _) => {
                run.percent =
                    run.percent.max(percent.unwrap_or(0)).min(config.active_defrag_cycle_max.into());
            }
            (Some(run), Some(percent)) if run.moved_bytes > waste_bytes / USEFUL_SHARE => {
                *run = Run::new(run.began_at, percent, active_bytes);
            }
            (Some(_), _) => {
                self.stubborn_bytes = if percent.is_some() { waste_bytes } else { 0 };
                return self.end(below);
            }
            (None, Some(percent)) if is_worth_a_run => {
                let text = format!("Starting active defrag, frag_bytes={waste_bytes}, cpu={percent}%");
                below.host.log(LogLevel::Verbose, &text);
                self.run = Some(Run::new(now, percent, active_bytes));
            }
            (None, _) => {}
        }
        // Only writers pay for an overflow. Without them, the run keeps to the usual limit.
        if let Some(run) = &mut self.run {
            run.overflow_percent = if self.has_writers { overflow.unwrap_or(0) } else { 0 };
        }
        self.budget_us = self.state(now).0 * period_us / 100;
    }

    fn end(&mut self, below: &mut Below<'_>) {
        below.stats.defragmentation_us += self.state(below.now.monotonic).1;
        self.run = None;
        self.budget_us = 0;
    }

    /// Moves blocks for a short time.
    pub fn run_slice(&mut self, below: &mut Below<'_>) {
        let budget_us = std::mem::take(&mut self.budget_us);
        // A move would copy each page that a forked child shares.
        let must_wait =
            below.dataset.keys().frozen_pages || below.dataset.is_loading() || below.is_script_running();
        if budget_us == 0 || must_wait {
            return;
        }
        let Some(run) = &mut self.run else { return };
        let Some(heap) = below.host.process().heap() else { return };
        let Some(pass) = &mut run.pass else { return };
        let config = &below.core.config;
        let least_us = if run.overflow_percent > run.percent { OVERFLOW_SLICE_US } else { 0 };
        let slice_us = least_us.max(config.active_defrag_cycle_us.into());
        let blocks_max = config.active_defrag_max_scan_fields;
        let began_us = below.host.stopwatch_us();
        let mut mover = Mover::new(heap, &mut run.dense_pages);
        let mut keys = KeyCounts::default();
        heap.set_cache(false);
        let is_over = loop {
            let is_over = !below.base.dataset.defragment(pass, &mut mover, blocks_max, &mut keys);
            if is_over || below.host.stopwatch_us().saturating_sub(began_us) >= budget_us.min(slice_us) {
                break is_over;
            }
        };
        heap.set_cache(true);
        let spent_us = below.host.stopwatch_us().saturating_sub(began_us).max(1);
        run.moved_bytes += mover.moved_bytes;
        run.pass.take_if(|_| is_over);
        self.budget_us = if is_over { 0 } else { budget_us.saturating_sub(spent_us) };
        let stats = &mut below.base.stats;
        stats.moved_blocks += mover.moved;
        stats.kept_blocks += mover.kept;
        stats.moved_keys += keys.moved;
        stats.kept_keys += keys.kept;
        below.base.core.record_latency(below.now, "active-defrag-cycle", spent_us);
    }
}

impl Run {
    fn new(began_at: Monotonic, percent: u64, active_bytes: u64) -> Self {
        let pass = Some(Pass::default());
        let dense_pages = DensePages::new(active_bytes);
        Self { began_at, percent, overflow_percent: 0, pass, dense_pages, moved_bytes: 0 }
    }
}

/// The share of the CPU time for this waste, or `None` below the lower threshold.
/// It grows evenly up to the upper threshold.
fn effort_percent(config: &Config, used_bytes: u64, waste_bytes: u64) -> Option<u64> {
    let [lower, upper] =
        [config.active_defrag_threshold_lower, config.active_defrag_threshold_upper].map(u64::from);
    let above = (waste_bytes.saturating_mul(100) / used_bytes.max(1)).checked_sub(lower)?;
    Some(between(
        [config.active_defrag_cycle_min, config.active_defrag_cycle_max],
        above,
        upper.saturating_sub(lower),
    ))
}

/// The share of the CPU time while writers cause this overflow, or `None` if it is too small.
fn overflow_percent(config: &Config, used_bytes: u64, active_bytes: u64) -> Option<u64> {
    let limit_bytes = config.maxmemory_bytes;
    let step = overflow_step_bytes(config);
    if limit_bytes == 0 {
        return None;
    }
    let above = active_bytes.checked_sub(limit_bytes.max(used_bytes).saturating_add(step))?;
    Some(between([config.active_defrag_cycle_max, config.active_defrag_cycle_overflow], above, 2 * step))
}

fn overflow_step_bytes(config: &Config) -> u64 {
    (config.maxmemory_bytes / OVERFLOW_SHARE).max(OVERFLOW_MIN_BYTES)
}

/// The percentage at `part` of the way from the first to the second.
fn between(percents: [u32; 2], part: u64, whole: u64) -> u64 {
    let [least, most] = percents.map(u64::from);
    (least + most.saturating_sub(least).saturating_mul(part) / whole.max(1)).min(most)
}

#[cfg(test)]
mod tests;
