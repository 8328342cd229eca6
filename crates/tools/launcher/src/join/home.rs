//! The supervisor's hold on its data directory. Other commands find the nodes only through the files there.

use std::fs::{File, TryLockError};
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use shoal_client::wait_for;

use super::machine::{self, is_marked};
use crate::directory::{DataDirectory, Lock};
use crate::error::{OrFail, Outcome, fail};
use crate::options::UpOptions;
use crate::process;
use crate::progress::say;

/// The file with the process id of the supervisor, which also locks it.
const SUPERVISOR_FILE: &str = "shoal.pid";
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Home {
    path: PathBuf,
    directives: Vec<u8>,
    lock: Option<Lock>,
}

impl Home {
    /// Locks the working directory, and writes its files. Also returns the ports of all nodes.
    pub(super) fn take(
        directory: &DataDirectory,
        options: &UpOptions,
        directives: Vec<u8>,
    ) -> Outcome<(Self, Vec<u16>)> {
        let path = std::env::current_dir().or_fail(format!("cannot find {directory}"))?;
        let lock = Some(lock(directory)?);
        let ports = machine::prepare(directory, options, &directives)?;
        Ok((Self { path, directives, lock }, ports))
    }

    /// Writes the lock or the whole directory again if it was deleted, unless another directory has taken its
    /// place.
    pub(super) fn renew(&mut self, directory: &DataDirectory, options: &UpOptions) -> Outcome {
        if is_marked(directory.root()) {
            if !directory.path(SUPERVISOR_FILE).exists() {
                self.lock = Some(lock(directory)?);
            }
            return Ok(());
        }
        if is_marked(&self.path) {
            return Ok(());
        }
        std::fs::create_dir_all(&self.path)
            .and_then(|()| std::env::set_current_dir(&self.path))
            .or_fail(format!("cannot make {}", self.path.display()))?;
        self.lock = None;
        self.lock = Some(lock(directory)?);
        machine::prepare(directory, options, &self.directives)?;
        say(&format!("{directory} was deleted while its nodes were running.\n"));
        Ok(())
    }
}

/// Makes this process the only supervisor, until the result is dropped.
fn lock(directory: &DataDirectory) -> Outcome<Lock> {
    let mut file =
        directory.write(SUPERVISOR_FILE, |path| File::options().create(true).append(true).open(path))?;
    // `shoal status` takes the lock for a moment.
    let is_free = || !matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if wait_for("the lock", LOCK_TIMEOUT, is_free).is_err() {
        fail!(
            "the nodes in {directory} are running already. `shoal status{}` shows them.",
            directory.option()
        );
    }
    directory.write(SUPERVISOR_FILE, |_| {
        file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()))
    })?;
    Ok(Lock(file))
}

/// The process of `shoal up`, if it runs.
pub(super) fn holder(directory: &DataDirectory) -> Option<i32> {
    let path = directory.path(SUPERVISOR_FILE);
    let is_locked = matches!(File::open(&path).ok()?.try_lock_shared(), Err(TryLockError::WouldBlock));
    if !is_locked {
        return None;
    }
    let process = process::saved(&path)?;
    // A copy with hard links shares the lock of its original.
    let is_hidden = shoal_system::working_directory(process).is_none();
    (is_hidden || process::works_in(process, directory.root())).then_some(process)
}
