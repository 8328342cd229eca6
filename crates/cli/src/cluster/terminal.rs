//! Shows the progress of long operations. If standard error is a terminal, it shows a bar with the rate and the remaining
//! time. Otherwise no bar is shown, and the lines on standard output report each step.

use super::control::Control;
use crate::console;
use crate::options::Options;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::time::Duration;

/// The interval at which the rate and the remaining time are redrawn without progress.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
const SLOTS: &str = "{prefix} [{bar:30}] {pos}/{len} slots, {per_sec}, {eta} left{msg}";
const KEYS: &str = "{prefix} [{bar:30}] {pos}/{len} keys, {per_sec}, {eta} left{msg}";
const BYTES: &str = "{prefix} [{bar:30}] {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left{msg}";
const BYTES_WITHOUT_END: &str = "{prefix} {spinner} {bytes}, {bytes_per_sec}{msg}";

/// A progress bar. Dropping it removes the bar from the terminal.
pub(super) struct Progress {
    bar: ProgressBar,
    control: Control,
}

impl Progress {
    pub(super) fn of_slots(what: &str, count: usize, options: &Options) -> Self {
        Self::new(what, count as u64, SLOTS, options)
    }

    pub(super) fn of_keys(what: &str, count: u64, options: &Options) -> Self {
        Self::new(what, count, KEYS, options)
    }

    /// Creates a bar for bytes that are read or written. The total may be unknown.
    pub(super) fn of_bytes(what: &str, count: Option<u64>, options: &Options) -> Self {
        let template = if count.is_some() { BYTES } else { BYTES_WITHOUT_END };
        Self::new(what, count.unwrap_or(0), template, options)
    }

    fn new(what: &str, count: u64, template: &'static str, options: &Options) -> Self {
        let target = if super::wants_json(options) || options.cluster.is_embedded {
            ProgressDrawTarget::hidden()
        } else {
            ProgressDrawTarget::stderr()
        };
        let bar = ProgressBar::with_draw_target(Some(count), target);
        // The templates are constants, and a test checks them.
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("=> "));
        }
        bar.set_prefix(what.to_owned());
        if !bar.is_hidden() {
            bar.enable_steady_tick(REDRAW_INTERVAL);
        }
        Self { bar, control: options.cluster.control.clone() }
    }

    /// Sets the completed amount. `remark` is the text at the end of the line.
    pub(super) fn reach(&self, done: u64, remark: impl FnOnce() -> String) {
        self.bar.set_position(done);
        self.control.report(done);
        if !self.bar.is_hidden() {
            self.bar.set_message(remark());
        }
    }

    /// Adds to the completed amount.
    pub(super) fn advance(&self, count: u64) {
        self.bar.inc(count);
        self.control.report(self.bar.position());
    }

    /// Runs `print` while the bar is hidden.
    pub(super) fn aside<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(|| {
            let outcome = print();
            console::flush();
            outcome
        })
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_templates_can_be_read() {
        for template in [SLOTS, KEYS, BYTES, BYTES_WITHOUT_END] {
            assert!(ProgressStyle::with_template(template).is_ok(), "{template}");
        }
    }
}
