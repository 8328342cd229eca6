//! The lock on the directory of a local cluster, and the removal of its files.

use std::fs::{self, File, TryLockError};
use std::io;
use std::time::Duration;

use shoal_client::wait_for;

use super::certificates::TLS_DIRECTORY;
use super::configuration;
use super::settings::SECRET_FILE;
use crate::directory::{DataDirectory, Lock, STATE_FILE};
use crate::error::{OrFail, Outcome, error, fail};

const LOCK_FILE: &str = "shoal.lock";
/// [`is_locked`] holds the lock for a moment.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);
/// The directory that keeps the directories of removed nodes.
const REMOVED_DIRECTORY: &str = "shoal.removed";

/// Creates the directory and locks it against other launchers until the result is dropped.
pub(super) fn lock(directory: &DataDirectory) -> Outcome<Lock> {
    let open = || -> io::Result<File> {
        fs::create_dir_all(directory.root())?;
        File::create(directory.path(LOCK_FILE))
    };
    let file = open().map_err(|error| {
        error!("cannot write to {directory}: {error}. Choose another directory with --dir.")
    })?;
    let is_free = || !matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if wait_for("the lock", LOCK_TIMEOUT, is_free).is_err() {
        fail!(
            "another `shoal up` is at work in {directory}. Wait for it, or choose another directory with --dir."
        );
    }
    Ok(Lock(file))
}

/// Whether `shoal up` is starting nodes in the directory, or changing their number.
pub(super) fn is_locked(directory: &DataDirectory) -> bool {
    File::open(directory.path(LOCK_FILE))
        .is_ok_and(|file| matches!(Lock(file).0.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Returns an error if the directory contains files. Called when it has no state file.
pub(super) fn must_be_unused(directory: &DataDirectory) -> Outcome {
    let names = entries(directory);
    if names.is_empty() {
        return Ok(());
    }
    if names.iter().any(|name| configuration::is_node(directory, name)) {
        fail!(
            "{directory} is half made: it holds nodes but no {STATE_FILE}. Run `shoal up --fresh{}` to erase them and \
             begin again, or choose another directory with --dir.",
            directory.option()
        );
    }
    fail!(
        "{directory} holds files that are not shoal's ({}). Choose another directory with --dir.",
        names.join(", ")
    )
}

/// Moves the directory of a removed node away. It may contain files that the user still needs.
pub(super) fn set_aside(directory: &DataDirectory, port: u16) -> Outcome {
    let removed = directory.path(REMOVED_DIRECTORY);
    let mut paths = (1..=u16::MAX).map(|number| removed.join(format!("{port}-{number}")));
    let mut rename = || {
        fs::create_dir_all(&removed)?;
        let path = paths.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
        fs::rename(directory.node_path(port), path)
    };
    rename().or_fail(format!("cannot move {directory}/{port} to {}", removed.display()))
}

/// Deletes the nodes, also removed ones, the certificates and the state file. Other files stay.
pub(super) fn erase(directory: &DataDirectory) -> Outcome {
    for name in entries(directory) {
        if configuration::is_node(directory, &name) {
            let path = directory.path(&name);
            fs::remove_dir_all(&path).or_fail(format!("cannot erase {}", path.display()))?;
        }
    }
    let _ = fs::remove_dir_all(directory.path(TLS_DIRECTORY));
    let _ = fs::remove_dir_all(directory.path(REMOVED_DIRECTORY));
    let _ = fs::remove_file(directory.path(SECRET_FILE));
    let _ = fs::remove_file(directory.path(STATE_FILE));
    Ok(())
}

/// Lists the directory without the launcher's own files.
fn entries(directory: &DataDirectory) -> Vec<String> {
    // A crash can leave the temporary copy of such a file.
    let is_own =
        |name: &str| name.starts_with("shoal.") || name.starts_with("temp-") && name.contains("-shoal.");
    let listed = fs::read_dir(directory.root()).into_iter().flatten().filter_map(Result::ok);
    let mut names: Vec<_> = listed
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| !is_own(name))
        .collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::plan::tests::PLAN;
    use crate::local::state;

    #[test]
    fn only_files_of_the_launcher_are_erased() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        assert!(state::load(&directory).unwrap().is_none());
        must_be_unused(&directory).unwrap();
        configuration::prepare(&directory, &PLAN).unwrap();
        assert!(!state::load(&directory).unwrap().unwrap().is_formed);
        assert!(
            configuration::restore(&directory, &PLAN)
                .unwrap_err()
                .text
                .contains("nodes.conf of every node is missing")
        );
        fs::remove_file(scratch.path().join(STATE_FILE)).unwrap();
        assert!(must_be_unused(&directory).unwrap_err().text.contains("half made"));
        fs::create_dir(scratch.path().join("7000")).unwrap();
        fs::write(scratch.path().join("notes"), "mine").unwrap();
        fs::write(scratch.path().join("temp-7-shoal.json"), "").unwrap();
        erase(&directory).unwrap();
        assert_eq!(entries(&directory), ["7000", "notes"]);
        assert!(must_be_unused(&directory).unwrap_err().text.contains("not shoal's (7000, notes)"));
    }

    #[test]
    fn one_launcher_at_a_time() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = DataDirectory::new(scratch.path()).unwrap();
        let held = lock(&directory).unwrap();
        assert!(lock(&directory).unwrap_err().text.contains("another `shoal up`"));
        let inherited = held.0.try_clone().unwrap();
        drop(held);
        lock(&directory).unwrap();
        drop(inherited);
    }
}
