//! The log. Lines go to the log file or the standard output, and optionally to syslog. There is one log per
//! process, and all threads use it. Commands do not log, because this would slow them down.

mod line;
mod syslog;

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI32, AtomicU8, Ordering};
use std::sync::{Mutex, PoisonError, TryLockError};
use std::time::{SystemTime, UNIX_EPOCH};

pub use shoal_config::LogLevel;
use shoal_config::{LogFormat, LogTimestampFormat, SyslogFacility};

use line::LogLine;

/// The kind of process that writes the lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A process that is still starting, or a child that writes a file.
    Child,
    Replica,
    Primary,
    Sentinel,
}

#[derive(Debug, Clone, Default)]
pub struct LogSettings {
    /// The log file. `None` means the standard output.
    pub file: Option<PathBuf>,
    /// The name and facility for syslog, if the log also goes there.
    pub syslog: Option<(String, SyslogFacility)>,
}

/// Logs one line, with the arguments of `format!`: `log_line!(Notice, "Server initialized")`.
#[macro_export]
macro_rules! log_line {
    ($level:ident, $($argument:tt)+) => {
        $crate::logging::write($crate::logging::LogLevel::$level, format_args!($($argument)+))
    };
}

static LEVEL: AtomicU8 = AtomicU8::new(LogLevel::Notice as u8);
/// The file descriptor of the log. Signal handlers use it, because they must not use locks.
static DESCRIPTOR: AtomicI32 = AtomicI32::new(1);
static LOG: Mutex<Log> = Mutex::new(Log {
    path: None,
    file: None,
    has_syslog: false,
    role: Role::Child,
    format: (LogFormat::Legacy, LogTimestampFormat::Legacy),
});

struct Log {
    path: Option<PathBuf>,
    file: Option<File>,
    has_syslog: bool,
    role: Role,
    format: (LogFormat, LogTimestampFormat),
}

/// Sets the destinations of the log.
///
/// # Errors
/// The file cannot be opened for appending. The destinations are unchanged then.
pub fn configure(settings: LogSettings) -> io::Result<()> {
    let file = settings.file.as_deref().map(open).transpose()?;
    if let Some((ident, facility)) = &settings.syslog {
        syslog::open_syslog(ident, *facility);
    }
    DESCRIPTOR.store(file.as_ref().map_or(1, AsRawFd::as_raw_fd), Ordering::Relaxed);
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    log.path = settings.file;
    log.file = file;
    log.has_syslog = settings.syslog.is_some();
    Ok(())
}

/// Sets the lowest level that is logged.
pub fn set_level(level: LogLevel) {
    LEVEL.store(level as u8, Ordering::Relaxed);
}

/// Sets the kind of process for the following lines.
pub fn set_role(role: Role) {
    LOG.lock().unwrap_or_else(PoisonError::into_inner).role = role;
}

/// Sets the form of the following lines.
pub fn set_format(format: LogFormat, time_format: LogTimestampFormat) {
    LOG.lock().unwrap_or_else(PoisonError::into_inner).format = (format, time_format);
}

/// Whether lines of this level are logged. Callers can use it to avoid expensive formatting.
pub fn is_enabled(level: LogLevel) -> bool {
    level as u8 >= LEVEL.load(Ordering::Relaxed)
}

/// Logs one line. Callers normally use [`log_line!`](crate::log_line).
pub fn write(level: LogLevel, message: fmt::Arguments<'_>) {
    if level == LogLevel::Warning {
        crate::daemon::report_warning(message);
    }
    if !is_enabled(level) {
        return;
    }
    let message = message.to_string();
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    let line = LogLine { process: std::process::id(), role: log.role, time, level, message: &message };
    let text = line.text(log.format.0, log.format.1);
    log.put(text.as_bytes());
    if log.has_syslog {
        syslog::write_syslog(level, &message);
    }
}

/// Writes text without time and level, if the log level includes notices. The logo uses it.
pub fn write_raw(text: &str) {
    if is_enabled(LogLevel::Notice) {
        LOG.lock().unwrap_or_else(PoisonError::into_inner).put(text.as_bytes());
    }
}

/// Writes text without time and level from a crashing thread.
/// The thread may hold any lock, so this function never waits.
pub fn write_emergency(text: &str) {
    match LOG.try_lock() {
        Ok(mut log) => log.put(text.as_bytes()),
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner().put(text.as_bytes()),
        Err(TryLockError::WouldBlock) => drop(io::stderr().write_all(text.as_bytes())),
    }
}

/// Writes text without time and level from a signal handler.
/// It uses a single system call, no locks and no allocation.
pub fn write_from_signal(text: &'static str) {
    shoal_system::write_descriptor(DESCRIPTOR.load(Ordering::Relaxed), text.as_bytes());
}

/// Opens the log file again after it was moved.
pub fn reopen() {
    LOG.lock().unwrap_or_else(PoisonError::into_inner).reopen();
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

impl Log {
    /// Writes to the file or the standard output.
    /// Errors are ignored, because no other place could report them.
    fn put(&mut self, bytes: &[u8]) {
        self.follow_the_name();
        let _ = match (&mut self.file, &self.path) {
            (Some(file), _) => file.write_all(bytes),
            (None, Some(_)) => Ok(()),
            (None, None) => {
                let mut out = io::stdout().lock();
                out.write_all(bytes).and_then(|()| out.flush())
            }
        };
    }

    /// Opens the log file again if it was moved or deleted, as logrotate does without a signal to the server.
    fn follow_the_name(&mut self) {
        let Some(path) = &self.path else { return };
        let identity = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        let named = std::fs::metadata(path).ok().map(identity);
        let opened = self.file.as_ref().and_then(|file| file.metadata().ok()).map(identity);
        if named.is_none() || named != opened {
            self.reopen();
        }
    }

    fn reopen(&mut self) {
        if let Some(path) = &self.path
            && let Ok(file) = open(path)
        {
            DESCRIPTOR.store(file.as_raw_fd(), Ordering::Relaxed);
            self.file = Some(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_ordered() {
        let levels =
            [LogLevel::Debug, LogLevel::Verbose, LogLevel::Notice, LogLevel::Warning, LogLevel::Nothing];
        assert_eq!(levels.map(|level| level as u8), [0, 1, 2, 3, 4]);
        assert!(is_enabled(LogLevel::Warning));
        assert!(!is_enabled(LogLevel::Verbose));
    }
}
