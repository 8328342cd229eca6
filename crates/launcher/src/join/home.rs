//! The supervisor's hold on its data directory. Other commands find the nodes only through the files there.

use std::path::{Path, PathBuf};

use super::machine::{Machine, SUPERVISOR_FILE, is_marked};
use crate::directory::Lock;
use crate::error::Failure;
use crate::options::UpOptions;
use crate::progress::say;

pub(super) struct Home {
    path: PathBuf,
    directives: Vec<u8>,
    lock: Option<Lock>,
}

impl Home {
    /// Locks the working directory, and writes its files. Also returns the ports of all nodes.
    pub(super) fn take(
        machine: &Machine,
        options: &UpOptions,
        directives: Vec<u8>,
    ) -> Result<(Self, Vec<u16>), Failure> {
        let path = std::env::current_dir()
            .map_err(|error| format!("cannot find {}: {error}", machine.shown.display()))?;
        let lock = Some(machine.lock()?);
        let ports = machine.prepare(options, &directives)?;
        Ok((Self { path, directives, lock }, ports))
    }

    /// Writes the lock or the whole directory again if it was deleted, unless another directory has taken its place.
    pub(super) fn renew(&mut self, machine: &Machine, options: &UpOptions) -> Result<(), Failure> {
        if is_marked(Path::new(".")) {
            if !Path::new(SUPERVISOR_FILE).exists() {
                self.lock = Some(machine.lock()?);
            }
            return Ok(());
        }
        if is_marked(&self.path) {
            return Ok(());
        }
        std::fs::create_dir_all(&self.path)
            .and_then(|()| std::env::set_current_dir(&self.path))
            .map_err(|error| format!("cannot make {}: {error}", self.path.display()))?;
        self.lock = None;
        self.lock = Some(machine.lock()?);
        machine.prepare(options, &self.directives)?;
        say(&format!("{} was deleted while its nodes were running.\n", machine.shown.display()));
        Ok(())
    }
}
