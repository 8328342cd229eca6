//! The terminal as the operator of the manager: colours, questions, Ctrl-C, and progress bars on standard
//! error.

use crate::console::{self, err, out};
use crate::exit::{Exit, Step};
use crate::repl::ask_password;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use shoal_manager::operator::{self, Bar, Level, Operator, Unit};
use shoal_manager::{Control, Error};
use std::any::Any;
use std::cell::RefCell;
use std::fmt::Arguments;
use std::rc::Rc;
use std::time::Duration;

/// The interval at which the rate and the remaining time are redrawn without progress.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
const SLOTS: &str = "{prefix} [{bar:30}] {pos}/{len} slots, {per_sec}, {eta} left{msg}";
const KEYS: &str = "{prefix} [{bar:30}] {pos}/{len} keys, {per_sec}, {eta} left{msg}";
const BYTES: &str = "{prefix} [{bar:30}] {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left{msg}";
const BYTES_WITHOUT_END: &str = "{prefix} {spinner} {bytes}, {bytes_per_sec}{msg}";

/// Runs code of the manager in the terminal, and prints its error.
pub(crate) fn attend<T>(body: impl FnOnce() -> Result<T, Error>) -> Step<T> {
    operator::attend(Rc::new(Terminal::default()), || body().inspect_err(Error::report).map_err(|_| Exit(1)))
}

/// Runs code of the manager for another program, and shows all its messages.
///
/// # Errors
/// The exit code. The message has been printed.
pub fn with_terminal<T>(body: impl FnOnce() -> Result<T, Error>) -> Result<T, i32> {
    attend(body).map_err(|Exit(code)| code)
}

/// Runs code of the manager, and shows only its progress bars and hints. Also returns its other messages.
pub fn with_progress<T>(body: impl FnOnce() -> Result<T, Error>) -> (Result<T, Error>, String) {
    let terminal = Rc::new(Terminal { kept: Some(RefCell::default()) });
    let outcome = operator::attend(Rc::<Terminal>::clone(&terminal), || body().inspect_err(Error::report));
    (outcome, terminal.kept.as_ref().map(RefCell::take).unwrap_or_default())
}

#[derive(Default)]
struct Terminal {
    /// The messages, if they are not printed.
    kept: Option<RefCell<String>>,
}

impl Operator for Terminal {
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
            return kept.borrow_mut().push_str(&text.to_string());
        }
        match color.filter(|_| console::has_colors()) {
            Some(color) => out!("\x1b[{color}{text}\x1b[0m"),
            None => out!("{text}"),
        }
        console::flush();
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
