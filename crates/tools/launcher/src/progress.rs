//! The progress display and the handling of Ctrl-C while the launcher waits.

use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use shoal_client::Waiting;
use shoal_system::signals::Signals;
use shoal_terminal::err;

use crate::error::{Error, Outcome, error};

const STANDARD_OUTPUT: i32 = 1;
/// The interval between two questions to nodes during a wait.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The progress display on the standard error. On a terminal, one line changes.
/// Elsewhere, each phase prints one line.
#[derive(Debug)]
pub(crate) struct Progress {
    is_terminal: bool,
    phase: String,
    is_line_open: bool,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self { is_terminal: io::stderr().is_terminal(), phase: String::new(), is_line_open: false }
    }

    pub(crate) fn show(&mut self, phase: &str, detail: &str) {
        let is_new = self.phase != phase;
        if is_new {
            self.end();
            self.phase = phase.into();
        }
        let mut err = io::stderr().lock();
        let _ = match (self.is_terminal, is_new) {
            (true, _) => {
                self.is_line_open = true;
                write!(err, "\r\x1b[K{phase}… {detail}").and_then(|()| err.flush())
            }
            (false, true) => writeln!(err, "{phase}…"),
            (false, false) => Ok(()),
        };
    }

    /// Ends the changing line.
    pub(crate) fn end(&mut self) {
        if std::mem::take(&mut self.is_line_open) {
            let _ = writeln!(io::stderr());
        }
        self.phase.clear();
    }
}

/// Detects SIGINT and SIGTERM while the launcher waits.
#[derive(Debug)]
pub(crate) struct Interrupt {
    signals: Signals,
    wakes: UnixStream,
    /// Whether a wait has seen a stop signal. All later waits then end at once.
    has_arrived: bool,
}

impl Interrupt {
    pub(crate) fn install() -> Outcome<Self> {
        let installed =
            Signals::install(|text| shoal_system::write_descriptor(STANDARD_OUTPUT, text.as_bytes()))
                .and_then(|(signals, wakes)| {
                    wakes.set_nonblocking(false)?;
                    Ok(Self { signals, wakes, has_arrived: false })
                });
        installed.map_err(|error| error!("cannot take over the signals: {error}"))
    }

    /// Waits for this time or until a stop signal arrives. Returns whether a signal arrived.
    pub(crate) fn wait(&mut self, time: Duration) -> bool {
        let deadline = Instant::now() + time;
        loop {
            self.has_arrived |= self.signals.take_stop().is_some();
            if self.has_arrived {
                return true;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || self.wakes.set_read_timeout(Some(left)).is_err() {
                return false;
            }
            let _ = self.wakes.read(&mut [0; 64]);
        }
    }

    /// Repeats a check until it succeeds. Returns whether it did in time, or an error after a stop signal.
    /// `subject` names the wait and its likely cause, as for [`Waiting::notice`].
    pub(crate) fn wait_until(
        &mut self,
        subject: &str,
        limit: Duration,
        mut is_done: impl FnMut() -> bool,
    ) -> Outcome<bool> {
        let waiting = Waiting::begin();
        while !is_done() {
            if waiting.elapsed() > limit {
                return Ok(false);
            }
            tell(&waiting, || subject.to_owned());
            self.pause(POLL_INTERVAL)?;
        }
        Ok(true)
    }

    /// Whether SIGHUP has arrived since the last call.
    pub(crate) fn take_hangup(&self) -> bool {
        self.signals.take_hangup()
    }

    /// Works like [`Self::wait`], but returns an error after a stop signal.
    pub(crate) fn pause(&mut self, time: Duration) -> Outcome {
        if self.wait(time) {
            Err(Error { is_interrupted: true, text: "interrupted.".to_owned() })
        } else {
            Ok(())
        }
    }
}

pub(crate) fn say(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Prints a line about a long wait on the standard error, if one is due. See [`Waiting::notice`].
pub(crate) fn tell(waiting: &Waiting, subject: impl FnOnce() -> String) {
    if let Some(line) = waiting.notice(subject) {
        // On a terminal, the line replaces the changing line of a phase.
        let erase = if io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
        err!("{erase}{line}");
    }
}
