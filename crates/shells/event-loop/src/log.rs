//! The destination of log lines.

use shoal_server_core::LogLevel;

/// The destination of a program's log lines. All threads of the process use it.
pub trait Log: Send + Sync {
    fn write(&self, level: LogLevel, text: &str);
}
