//! Decides when memory is defragmented, and how much time that gets.
//!
//! Waste is the free space in the allocator's pages. A run begins when the waste exceeds both limits of the directives. It goes
//! through all keys, again and again while that helps. Between two slices of a pass, clients are served.

use super::Below;
use crate::host::ProcessStats;
use shoal_config::{Config, LogLevel};
use shoal_state_machine::Monotonic;
use shoal_store::defragmentation::{KeyCounts, Pass};
use shoal_store::mover::Mover;

/// The interval between looks at the allocator while the waste is far from the limits.
const CALM_INTERVAL_MS: u64 = 1000;
/// The waste is far from `active-defrag-ignore-bytes` below this part of it.
const CALM_SHARE: u64 = 8;
/// A pass is useless if it moves less than this part of the blocks. The waste must then grow by `REGROWTH_SHARE` before the next run.
const USEFUL_SHARE: u64 = 100;
const REGROWTH_SHARE: u64 = 8;

#[derive(Debug, Default)]
pub(crate) struct Defragmentation {
    run: Option<Run>,
    next_look_at: Monotonic,
    /// The waste that the last run could not remove.
    stubborn_bytes: u64,
    /// The remaining time until the next run of the regular timer.
    budget_us: u64,
}

#[derive(Debug)]
struct Run {
    began_at: Monotonic,
    /// The share of the CPU time. It never falls during a pass.
    percent: u64,
    /// `None` between two passes.
    pass: Option<Pass>,
    /// The blocks of this pass.
    moved: u64,
    seen: u64,
}

impl Defragmentation {
    pub fn has_work(&self) -> bool {
        self.budget_us > 0
    }

    /// The share of the CPU time in percent, and the duration of the current run in microseconds. Both are 0 without a run.
    pub fn state(&self, now: Monotonic) -> (u64, u64) {
        self.run.as_ref().map_or((0, 0), |run| (run.percent, now.0.saturating_sub(run.began_at.0)))
    }

    /// Begins or ends a run, and gives it its share of the next period of the regular timer.
    pub fn begin_period(&mut self, below: &mut Below<'_>, period_us: u64) {
        let now = below.now.monotonic;
        if !below.core.config.activedefrag {
            self.stubborn_bytes = 0;
            return self.end(below);
        }
        if self.run.is_none() && now < self.next_look_at {
            return;
        }
        let stats = below.host.process().stats();
        let (config, waste) =
            (&below.core.config, stats.allocator_active_bytes.saturating_sub(stats.used_memory_bytes));
        let is_calm = waste < config.active_defrag_ignore_bytes / CALM_SHARE;
        self.next_look_at = now.plus_ms(if is_calm { CALM_INTERVAL_MS } else { 0 });
        self.stubborn_bytes = self.stubborn_bytes.min(waste);
        let percent = effort_percent(config, &stats, waste);
        match (&mut self.run, percent) {
            (Some(run @ Run { pass: Some(_), .. }), _) => {
                run.percent =
                    run.percent.max(percent.unwrap_or(0)).min(config.active_defrag_cycle_max.into());
            }
            (Some(run), Some(percent)) if run.moved > run.seen / USEFUL_SHARE => {
                *run = Run::new(run.began_at, percent);
            }
            (Some(_), _) => {
                self.stubborn_bytes = if percent.is_some() { waste } else { 0 };
                return self.end(below);
            }
            (None, Some(percent))
                if waste >= config.active_defrag_ignore_bytes
                    && waste > self.stubborn_bytes + self.stubborn_bytes / REGROWTH_SHARE =>
            {
                let text = format!("Starting active defrag, frag_bytes={waste}, cpu={percent}%");
                below.host.log(LogLevel::Verbose, &text);
                self.run = Some(Run::new(now, percent));
            }
            (None, _) => {}
        }
        self.budget_us = self.state(now).0 * period_us / 100;
    }

    fn end(&mut self, below: &mut Below<'_>) {
        below.stats.defragmentation_us += self.state(below.now.monotonic).1;
        (self.run, self.budget_us) = (None, 0);
    }

    /// Moves blocks for a short time.
    pub fn run_slice(&mut self, below: &mut Below<'_>) {
        let budget_us = std::mem::take(&mut self.budget_us);
        // A move would copy each page that a forked child shares.
        let must_wait = below.dataset.keys().frozen_pages
            || below.dataset.is_loading()
            || below.pauses.is_script_running();
        let Some(run) = self.run.as_mut().filter(|_| budget_us > 0 && !must_wait) else { return };
        let (Some(pass), Some(heap)) = (&mut run.pass, below.host.process().heap()) else { return };
        let config = &below.core.config;
        let (slice_us, blocks_max) = (config.active_defrag_cycle_us, config.active_defrag_max_scan_fields);
        let (began_us, mut mover, mut keys) =
            (below.host.stopwatch_us(), Mover::new(heap), KeyCounts::default());
        heap.set_cache(false);
        let is_over = loop {
            let is_over = !pass.step(below.base.dataset.keys_mut(), &mut mover, blocks_max, &mut keys);
            if is_over || below.host.stopwatch_us().saturating_sub(began_us) >= budget_us.min(slice_us.into())
            {
                break is_over;
            }
        };
        heap.set_cache(true);
        let spent_us = below.host.stopwatch_us().saturating_sub(began_us).max(1);
        (run.moved, run.seen) = (run.moved + mover.moved, run.seen + mover.seen());
        run.pass.take_if(|_| is_over);
        self.budget_us = if is_over { 0 } else { budget_us.saturating_sub(spent_us) };
        let stats = &mut below.base.stats;
        (stats.moved_blocks, stats.kept_blocks) =
            (stats.moved_blocks + mover.moved, stats.kept_blocks + mover.kept);
        (stats.moved_keys, stats.kept_keys) = (stats.moved_keys + keys.moved, stats.kept_keys + keys.kept);
        below.base.core.record_latency(below.now, "active-defrag-cycle", spent_us);
    }
}

impl Run {
    fn new(began_at: Monotonic, percent: u64) -> Self {
        Self { began_at, percent, pass: Some(Pass::default()), moved: 0, seen: 0 }
    }
}

/// The share of the CPU time for this waste, or `None` below the lower threshold. It grows evenly up to the upper threshold. It has
/// its maximum at once if the waste takes the pages beyond `maxmemory`.
fn effort_percent(config: &Config, stats: &ProcessStats, waste_bytes: u64) -> Option<u64> {
    let [least, most] = [config.active_defrag_cycle_min, config.active_defrag_cycle_max].map(u64::from);
    let [lower, upper] =
        [config.active_defrag_threshold_lower, config.active_defrag_threshold_upper].map(u64::from);
    let above = (waste_bytes.saturating_mul(100) / stats.used_memory_bytes.max(1)).checked_sub(lower)?;
    if (1..stats.allocator_active_bytes).contains(&config.maxmemory_bytes) {
        return Some(most);
    }
    Some(
        (least + most.saturating_sub(least).saturating_mul(above) / upper.saturating_sub(lower).max(1))
            .min(most),
    )
}

#[cfg(test)]
mod tests;
