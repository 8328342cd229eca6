//! Removes the temporary files of servers that were killed while they wrote a file.
//!
//! The names contain the number of the process, see `temporary_beside` in `system` and `temporary_of` in
//! `transport`. Files of running processes stay. If another server uses the directory, all files stay,
//! because it can run in another container, where processes have other numbers.

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use shoal_config::Config;
use shoal_process::log_line;
use shoal_system::facts;
use shoal_transport::SharedDisk;
use std::fs;
use std::path::{Path, PathBuf};

/// The names of snapshots and rewritten append-only files, before and after the number of the process.
const SAVED: &[(&str, &str)] = &[
    ("temp-", ".rdb"),
    ("temp-bg-", ".rdb"),
    ("temp-sync-", ".rdb"),
    ("temp-rewriteaof-", ".aof"),
    ("temp-rewriteaof-bg-", ".aof"),
];

/// Removes the files in all directories that the server writes to. It must not have written anything yet.
/// Errors are ignored, because the files only take space.
pub fn remove(config: &Config, disk: &SharedDisk) {
    remove_in(disk, Path::new("."), saving_process);
    let directory = Path::new(&config.appenddirname);
    remove_in(disk, directory, |name| {
        let (_, target) = name.strip_prefix("temp-")?.split_once('-')?;
        let rest = target.strip_prefix(&config.appendfilename)?;
        if rest.starts_with('.') { replacing_process(name, target) } else { None }
    });
    if config.appendonly {
        // This name has no number. The lock on the append-only files shows that no other server uses it.
        let _ = disk.remove(&directory.join(format!("temp-{}.incr", config.appendfilename)));
    }
    let file = config.file.path.as_ref().and_then(|path| fs::canonicalize(path).ok());
    let nodes = config.cluster_enabled.then(|| PathBuf::from(&config.cluster_config_file));
    let users = fs::canonicalize(&config.aclfile).ok();
    for path in file.into_iter().chain(nodes).chain(users) {
        let Some(target) = path.file_name().and_then(|name| name.to_str()) else { continue };
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        remove_in(disk, directory.unwrap_or(Path::new(".")), |name| replacing_process(name, target));
    }
}

/// Removes the files for which `process_of` returns a process that has ended.
fn remove_in(disk: &SharedDisk, directory: &Path, process_of: impl Fn(&str) -> Option<u32>) {
    for name in disk.list(directory).unwrap_or_default() {
        let path = directory.join(&name);
        if process_of(&name).is_some_and(has_ended) && disk.remove(&path).is_ok() {
            log_line!(Notice, "Removed {}, which an interrupted save has left", path.display());
        }
    }
}

/// The process that wrote a snapshot or an append-only file under this temporary name.
fn saving_process(name: &str) -> Option<u32> {
    SAVED.iter().find_map(|(before, after)| number(name.strip_prefix(before)?.strip_suffix(after)?))
}

/// The process that wrote a new version of the file `target` under this temporary name.
fn replacing_process(name: &str, target: &str) -> Option<u32> {
    number(name.strip_prefix("temp-")?.strip_suffix(target)?.strip_suffix('-')?)
}

/// Reads a number as the server writes it, without a sign and leading zeros.
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|number: &u32| number.to_string() == text)
}

/// Whether the process is not running. In a container, an earlier process often had the number of this one,
/// or of one of its threads.
fn has_ended(process: u32) -> bool {
    let is_own = process == std::process::id() || facts::is_own_thread(process);
    // A killed process keeps its number until its parent collects it.
    // In many containers, no process does that for orphans.
    let is_zombie = facts::is_zombie(process);
    let process = i32::try_from(process).ok().and_then(Pid::from_raw);
    is_own || is_zombie || process.is_some_and(|process| test_kill_process(process) == Err(Errno::SRCH))
}

#[cfg(test)]
mod tests {
    use super::{replacing_process, saving_process};

    #[test]
    fn only_names_of_the_server_are_found() {
        for (name, process) in [
            ("temp-12.rdb", Some(12)),
            ("temp-sync-12.rdb", Some(12)),
            ("temp-rewriteaof-12.aof", Some(12)),
            ("temp-rewriteaof-bg-12.aof", Some(12)),
            ("temp-012.rdb", None),
            ("temp-+12.rdb", None),
            ("temp-.rdb", None),
            ("temp-12.rdb.bak", None),
            ("temp-monday.rdb", None),
            ("temp-12.aof", None),
            ("dump.rdb", None),
        ] {
            assert_eq!(saving_process(name), process, "{name}");
        }
        assert_eq!(replacing_process("temp-12-nodes.conf", "nodes.conf"), Some(12));
        assert_eq!(replacing_process("temp-12-other-nodes.conf", "nodes.conf"), None);
        assert_eq!(replacing_process("temp-12nodes.conf", "nodes.conf"), None);
    }
}
