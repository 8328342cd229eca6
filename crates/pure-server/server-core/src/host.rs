//! The interface through which a program uses its surroundings.

pub use shoal_config::LogLevel;
use shoal_state_machine::Now;

/// The services of the host that every program needs. All functions finish their work before they return.
pub trait CoreHost {
    /// A monotonic clock in microseconds, for measuring how long commands take.
    fn stopwatch_us(&mut self) -> u64;

    /// Reads both clocks. A program calls this function again after a long operation.
    fn now(&mut self) -> Now;

    /// Writes a line to the log.
    fn log(&mut self, level: LogLevel, text: &str);
}

/// The files and random numbers that the ACL commands use.
pub trait AclHost: CoreHost {
    /// The content of a file, or `None` if the file does not exist.
    ///
    /// # Errors
    /// A description of the failure.
    fn read_file(&mut self, path: &str) -> Result<Option<Vec<u8>>, String>;

    /// Replaces a file atomically.
    ///
    /// # Errors
    /// A description of the failure.
    fn replace_file(&mut self, path: &str, content: &[u8]) -> Result<(), String>;

    /// Fills a buffer with unpredictable random bytes.
    ///
    /// # Errors
    /// A description of the failure.
    fn fill_random(&mut self, bytes: &mut [u8]) -> Result<(), String>;
}
