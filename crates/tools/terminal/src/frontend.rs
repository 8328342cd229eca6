//! The terminal as the frontend of an operator: colours, questions, Ctrl-C, and progress bars on standard
//! error.

use crate::exit::{Exit, Outcome};
use crate::input::ask_password;
use crate::output::{self, err, out};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use shoal_manager::operator::{Bar, Frontend, Level, Manner, Operator, Unit};
use shoal_manager::{Control, Error};
use std::any::Any;
use std::fmt::Arguments;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The interval at which the rate and the remaining time are redrawn without progress.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
const SLOTS: &str = "{prefix} [{bar:30}] {pos}/{len} slots, {per_sec}, {eta} left{msg}";
const KEYS: &str = "{prefix} [{bar:30}] {pos}/{len} keys, {per_sec}, {eta} left{msg}";
const BYTES: &str = "{prefix} [{bar:30}] {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left{msg}";
const BYTES_WITHOUT_END: &str = "{prefix} {spinner} {bytes}, {bytes_per_sec}{msg}";

/// Runs code of the manager in the terminal.
///
/// # Errors
/// Its error has been printed.
pub fn attend<T>(manner: Manner, body: impl FnOnce(&Operator) -> Result<T, Error>) -> Outcome<T> {
    let operator = Operator::new(Arc::new(Terminal::default()), manner);
    body(&operator).inspect_err(|error| error.report(&operator)).map_err(|_| Exit(1))
}

/// Runs code of the manager, and shows only its progress bars and hints. Also returns its other messages.
pub fn with_progress<T>(
    manner: Manner,
    body: impl FnOnce(&Operator) -> Result<T, Error>,
) -> (Result<T, Error>, String) {
    let terminal = Arc::new(Terminal { kept: Some(Mutex::default()) });
    let operator = Operator::new(Arc::<Terminal>::clone(&terminal), manner);
    let outcome = body(&operator).inspect_err(|error| error.report(&operator));
    let kept = terminal.kept.as_ref().and_then(|kept| kept.lock().ok());
    (outcome, kept.map(|text| text.clone()).unwrap_or_default())
}

#[derive(Default)]
struct Terminal {
    /// The messages, if they are not printed.
    kept: Option<Mutex<String>>,
}

impl Frontend for Terminal {
    fn say(&self, level: Level, text: Arguments<'_>) {
        let color = match level {
            Level::Aside => return err!("{}", text.to_string().trim_end_matches('\n')),
            Level::Plain => None,
            Level::Information => Some("29;1m"),
            Level::Warning => Some("33;1m"),
            Level::Error => Some("31;1m"),
            Level::Success => Some("32;1m"),
        };
        if let Some(kept) = &self.kept {
            return kept.lock().into_iter().for_each(|mut kept| kept.push_str(&text.to_string()));
        }
        match color {
            Some(color) if output::has_colors() => out!("\x1b[{color}{text}\x1b[0m"),
            _ => out!("{text}"),
        }
        output::flush();
    }

    fn read_line(&self) -> Option<String> {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).is_ok_and(|count| count > 0).then_some(line)
    }

    fn read_password(&self, prompt: &str) -> Option<Vec<u8>> {
        ask_password(prompt).ok()
    }

    fn show_bar(&self, what: &str, unit: Unit, total: Option<u64>) -> Option<Box<dyn Bar>> {
        let bar = ProgressBar::with_draw_target(Some(total.unwrap_or(0)), ProgressDrawTarget::stderr());
        if bar.is_hidden() {
            return None;
        }
        let template = match unit {
            Unit::Slots => SLOTS,
            Unit::Keys => KEYS,
            Unit::Bytes if total.is_some() => BYTES,
            Unit::Bytes => BYTES_WITHOUT_END,
        };
        bar.set_style(ProgressStyle::with_template(template).ok()?.progress_chars("=> "));
        bar.set_prefix(what.to_owned());
        bar.enable_steady_tick(REDRAW_INTERVAL);
        Some(Box::new(DrawnBar(bar)))
    }

    fn catch_interruptions(&self, control: &Control) -> Option<Box<dyn Any>> {
        let id = signal_hook::flag::register(signal_hook::consts::SIGINT, control.flag()).ok()?;
        Some(Box::new(Handler(id)))
    }
}

struct DrawnBar(ProgressBar);

impl Bar for DrawnBar {
    fn reach(&self, done: u64, remark: String) {
        self.0.set_position(done);
        // A new message draws the bar at once.
        if remark != self.0.message() {
            self.0.set_message(remark);
        }
    }

    fn aside(&self, print: &mut dyn FnMut()) {
        self.0.suspend(print);
    }
}

impl Drop for DrawnBar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

struct Handler(signal_hook::SigId);

impl Drop for Handler {
    fn drop(&mut self) {
        signal_hook::low_level::unregister(self.0);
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
