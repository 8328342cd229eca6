//! The disks of the nodes. Each node has its own small file system in memory, so that a disk can become full.

use crate::Outcome;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The size of a disk. The files of a run stay below half of it.
const SIZE_MIB: usize = 256;
const FILLER: &str = "filler";

/// A mounted file system. The mount exists only for this process and its children, because `ip netns exec` starts the process
/// with its own mounts. It ends with them.
#[derive(Debug)]
pub struct Disk {
    directory: PathBuf,
}

impl Disk {
    /// Mounts an empty file system on a new directory.
    ///
    /// # Errors
    /// Returns the error text of `mount`, which needs root privileges.
    pub fn mount(directory: &Path) -> Outcome<Self> {
        fs::create_dir_all(directory).map_err(|error| error.to_string())?;
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={SIZE_MIB}m"), "tmpfs"]).arg(directory);
        run(&mut mount)?;
        Ok(Self { directory: directory.to_owned() })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Uses all free space.
    ///
    /// # Errors
    /// The file that takes the space cannot be written.
    pub fn fill(&self) -> Outcome<()> {
        const PIECE: [u8; 4096] = [0; 4096];
        let filled = fs::File::create(self.directory.join(FILLER)).and_then(|mut file| {
            (0..=SIZE_MIB * 1024 * 1024 / PIECE.len()).try_for_each(|_| file.write_all(&PIECE))
        });
        match filled {
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(()),
            Err(error) => Err(format!("filling a disk: {error}")),
            Ok(()) => Err("the disk is larger than its limit".to_owned()),
        }
    }

    /// Frees the space that [`Disk::fill`] has taken.
    ///
    /// # Errors
    /// The file cannot be deleted.
    pub fn free(&self) -> Outcome<()> {
        fs::remove_file(self.directory.join(FILLER)).map_err(|error| format!("freeing a disk: {error}"))
    }

    /// Deletes the data of the node. The node keeps its place in the cluster.
    ///
    /// # Errors
    /// The files cannot be deleted.
    pub fn lose_data(&self) -> Outcome<()> {
        fs::remove_dir_all(self.directory.join("appendonlydir"))
            .map_err(|error| format!("deleting the data of a node: {error}"))
    }

    /// Changes one of the append-only files that are not empty. `choice` is any number.
    ///
    /// # Errors
    /// The file cannot be changed.
    pub fn change_file(&self, choice: usize, change: impl FnOnce(&mut Vec<u8>)) -> Outcome<()> {
        let attempt = || {
            let entries = fs::read_dir(self.directory.join("appendonlydir"))?.flatten();
            let mut paths: Vec<PathBuf> = entries
                .filter(|entry| entry.file_name().to_string_lossy().starts_with("appendonly"))
                .filter(|entry| entry.metadata().is_ok_and(|facts| facts.len() > 0))
                .map(|entry| entry.path())
                .collect();
            paths.sort();
            let path = paths.get(choice % paths.len().max(1)).ok_or(ErrorKind::NotFound)?;
            let mut bytes = fs::read(path)?;
            change(&mut bytes);
            fs::write(path, bytes)
        };
        attempt().map_err(|error: std::io::Error| format!("damaging a file: {error}"))
    }

    /// Replaces the files with those of [`Disk::copy_to`].
    ///
    /// # Errors
    /// The files cannot be replaced.
    pub fn restore_from(&self, copy: &Path) -> Outcome<()> {
        self.lose_data()?;
        run(Command::new("cp").arg("-rT").arg(copy).arg(&self.directory))
    }

    /// Copies the files to `target`, which outlives this process.
    ///
    /// # Errors
    /// Returns the error text of `cp`.
    pub fn copy_to(&self, target: &Path) -> Outcome<()> {
        run(Command::new("cp").arg("-r").arg(&self.directory).arg(target))
    }
}

fn run(command: &mut Command) -> Outcome<()> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}
