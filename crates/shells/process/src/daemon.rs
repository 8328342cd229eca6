//! Background operation, and the file that contains the process id.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, PipeReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::log_line;
use shoal_system::Fork;

/// The default path of the file with the process id, for servers in the background.
pub const DEFAULT_PID_FILE: &str = "/var/run/redis.pid";

/// The byte with which the background process reports that it serves.
const READY: u8 = 0;
/// The maximum size of the messages that the calling process keeps.
const MESSAGES_MAX_BYTES: u64 = 64 * 1024;

/// The calling process waits, and reads the standard error of this one.
static IS_AWAITED: AtomicBool = AtomicBool::new(false);

/// Moves the server to the background. Its child continues in a new session. The calling process ends with 0
/// at [`report_ready`]. If the child ends before that, it prints the child's warnings and ends with 1. Must
/// be called before the first thread starts.
///
/// # Errors
/// The system cannot create a process. The caller is still in the foreground then.
pub fn detach() -> io::Result<()> {
    let (reader, writer) = io::pipe()?;
    match shoal_system::fork()? {
        Fork::Parent { .. } => {
            drop(writer);
            shoal_system::exit_immediately(await_start(reader))
        }
        Fork::Child => {
            // This fails only if the process already leads a process group, which is harmless.
            let _ = rustix::process::setsid();
            rustix::stdio::dup2_stderr(&writer)?;
            IS_AWAITED.store(true, Ordering::Relaxed);
            // Without `/dev/null` the streams are unchanged.
            if let Ok(null) = open_null() {
                rustix::stdio::dup2_stdin(&null)?;
                rustix::stdio::dup2_stdout(&null)?;
            }
            Ok(())
        }
    }
}

/// Passes a warning to the calling process, if it still waits.
pub fn report_warning(message: fmt::Arguments<'_>) {
    if IS_AWAITED.load(Ordering::Relaxed) {
        let _ = writeln!(io::stderr(), "{}", message.to_string().replace(char::from(READY), " "));
    }
}

/// Lets the calling process end, if it still waits.
pub fn report_ready() {
    if IS_AWAITED.swap(false, Ordering::Relaxed) {
        let _ = io::stderr().write_all(&[READY]);
        let _ = open_null().map(rustix::stdio::dup2_stderr);
    }
}

/// Returns the exit code of the calling process.
fn await_start(reader: PipeReader) -> i32 {
    let mut reader = BufReader::new(reader);
    let mut last = Vec::new();
    loop {
        let mut messages = Vec::new();
        let _ = reader.by_ref().take(MESSAGES_MAX_BYTES).read_until(READY, &mut messages);
        match messages.last() {
            Some(&READY) => return 0,
            Some(_) => last = messages,
            None => break,
        }
    }
    let _ = writeln!(
        io::stderr(),
        "{}The process in the background did not start.",
        String::from_utf8_lossy(&last)
    );
    1
}

fn open_null() -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open("/dev/null")
}

/// A file that contains the id of this process while it runs.
#[derive(Debug)]
pub struct PidFile {
    path: PathBuf,
}

impl PidFile {
    /// Writes the file. As in Redis, a failure is only logged.
    pub fn create(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref().to_path_buf();
        let written = File::create(&path).and_then(|mut file| writeln!(file, "{}", std::process::id()));
        if let Err(error) = written {
            log_line!(Notice, "Failed to write PID file: {error}");
        }
        Self { path }
    }

    /// Removes the file when the server stops normally.
    pub fn remove(self) {
        log_line!(Notice, "Removing the pid file.");
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pid_file_is_created_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pid");
        let file = PidFile::create(&path);
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("{}\n", std::process::id()));
        file.remove();
        assert!(!path.exists());
        // A missing directory must not cause a failure.
        PidFile::create("/proc/missing/file.pid").remove();
    }
}
