//! The directory of the append-only file: its manifest, and the files that it takes over at the start.

use crate::base::{Base, Below};
use crate::persistence::damaged_name;
use shoal_formats::aof::{BaseForm, Manifest};
use shoal_formats::crc64::crc64;
use shoal_state_machine::Monotonic;
use shoal_store::snapshot::SavedWithoutAof;

/// The time between two searches for deleted files.
const SEARCH_INTERVAL_MS: u64 = 1000;

#[derive(Debug, Default)]
pub(super) struct AofFiles {
    manifest: Manifest,
    searched_at: Monotonic,
}

impl AofFiles {
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Reads the manifest, and takes over older files if it names no current ones.
    ///
    /// # Errors
    /// Returns the reason if the manifest  cannot be used.
    pub fn read(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        let name = manifest_name(below);
        let manifest = match below.host.aof_files().read(&name)? {
            Some(text) => Manifest::parse(&text)
                .map_err(|error| format!("Reading the manifest file {name}, {error}"))?,
            None => {
                self.refuse_files_without_manifest(below, &name)?;
                Manifest::default()
            }
        };
        self.manifest = manifest;
        self.take_over_old_file(below)?;
        self.put_away_outdated_files(below);
        self.take_over_snapshot(below)
    }

    /// Replaces the manifest on disk and in memory.
    pub fn save(&mut self, below: &mut Below<'_>, manifest: Manifest) -> Result<(), String> {
        if manifest == self.manifest {
            return Ok(());
        }
        let name = manifest_name(below);
        below
            .host
            .aof_files()
            .replace(&name, manifest.to_string().as_bytes())
            .map_err(|reason| format!("Fail to persist the AOF manifest file {name}: {reason}"))?;
        self.manifest = manifest;
        Ok(())
    }

    /// Returns a file that a start would need and not find, if a search is due.
    pub fn find_deleted(&mut self, below: &mut Below<'_>) -> Option<String> {
        if below.now.monotonic.ms_since(self.searched_at) < SEARCH_INTERVAL_MS {
            return None;
        }
        self.searched_at = below.now.monotonic;
        let present = below.host.aof_files().list().ok()?;
        let listed = self.manifest.files().map(|file| file.name.clone());
        listed.chain([manifest_name(below)]).find(|name| !present.contains(name))
    }

    /// Deletes files that were replaced. Files that remain do no harm.
    pub fn delete_history(&mut self, below: &mut Below<'_>) {
        if below.config().aof_disable_auto_gc || self.manifest.history.is_empty() {
            return;
        }
        let mut manifest = self.manifest.clone();
        let history = std::mem::take(&mut manifest.history);
        // The manifest is saved first, because all files that it names must exist.
        if let Err(reason) = self.save(below, manifest) {
            below.warn(&reason);
            return;
        }
        for file in history {
            below.notice(&format!("Removing the history file {} in the background", file.name));
            below.host.aof_files().remove(&file.name);
        }
    }

    /// Renames all files, so that new ones do not replace them.
    pub fn put_aside(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        for name in own_names(below)? {
            let kept = damaged_name(&name, below.now);
            below.host.aof_files().rename(&name, &kept)?;
            below.warn(&format!("The file {name} is kept as {kept}. Delete it when the shard is well."));
        }
        self.manifest = Manifest::default();
        Ok(())
    }

    /// Returns an error if there are append-only files without their manifest.
    /// Without this check, the server would start empty and overwrite them.
    fn refuse_files_without_manifest(&self, below: &mut Below<'_>, manifest: &str) -> Result<(), String> {
        let names = own_names(below)?;
        // A crash in `take_over_snapshot` can leave this file.
        let leftover = Manifest::default().next_base_name(&below.config().appendfilename, BaseForm::Snapshot);
        if names.is_empty() || names == [leftover] {
            return Ok(());
        }
        Err(format!(
            "The directory {} has append-only files without their manifest {manifest}: {}. Put the manifest back, or move the \
             directory away to start without these data.",
            below.config().appenddirname,
            names.join(", ")
        ))
    }

    /// Removes old files from the manifest if a server without an append-only file has saved a snapshot
    /// since. The snapshot then takes their place. The old files stay in the directory.
    fn put_away_outdated_files(&mut self, below: &mut Below<'_>) {
        let manifest = &self.manifest;
        let Some(saved) = SavedWithoutAof::read(&below.host.aof_files().snapshot_start()) else { return };
        // A copy of a directory often has new times.
        let is_unchanged = saved.old_files == Some(files_identity(below));
        let names: Vec<&str> = manifest.files().map(|file| file.name.as_str()).collect();
        // A file without a time is missing, which loading reports.
        let is_older = |name: &&str| {
            below.host.aof_files().changed_us(name).is_ok_and(|changed_us| changed_us < saved.at_us)
        };
        if names.is_empty() || !is_unchanged && !names.iter().all(is_older) {
            return;
        }
        let text = format!(
            "The append-only file is outdated: the snapshot {} was saved later, while appendonly was off. The snapshot is used. \
             These old files stay in {}: {}",
            below.config().dbfilename,
            below.config().appenddirname,
            names.join(", ")
        );
        below.warn(&text);
        let base_sequence = manifest.base_sequence;
        let increment_sequence = manifest.increment_sequence;
        self.manifest = Manifest { base_sequence, increment_sequence, ..Manifest::default() };
    }

    /// Makes a copy of the snapshot file the base of a new append-only file. So the data stay when
    /// `appendonly yes` is written into the configuration of a server that has used snapshots.
    fn take_over_snapshot(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        if !self.manifest.is_empty() {
            return Ok(());
        }
        let prefix = below.config().appendfilename.clone();
        let mut manifest = self.manifest.clone();
        let name = manifest.next_base_name(&prefix, BaseForm::Snapshot);
        if !below.host.aof_files().copy_snapshot(&name)? {
            return Ok(());
        }
        manifest.replace_base(&prefix, BaseForm::Snapshot, 0);
        self.save(below, manifest)?;
        let snapshot = below.config().dbfilename.clone();
        let text = format!("The new append-only file begins with a copy of the snapshot {snapshot}.");
        below.notice(&text);
        Ok(())
    }

    /// Moves an append-only file of Redis 6 or earlier into the directory, where it becomes the base.
    /// Such a file is next to the directory.
    fn take_over_old_file(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        let name = below.config().appendfilename.clone();
        let manifest = &self.manifest;
        let was_interrupted = manifest.increments.is_empty()
            && manifest.base.as_ref().is_some_and(|base| base.name == name)
            && below.host.aof_files().size(&name).is_err();
        if !manifest.is_empty() && !was_interrupted || !below.host.aof_files().has_old(&name) {
            return Ok(());
        }
        let text = format!("file {name} seq 1 type b\n");
        let manifest = Manifest::parse(text.as_bytes()).map_err(|error| error.to_string())?;
        self.save(below, manifest)?;
        below.host.aof_files().move_old(&name)?;
        let text = format!("Successfully migrated an old-style AOF file ({name}) into the AOF directory.");
        below.notice(&text);
        Ok(())
    }
}

/// A number that changes when the append-only files change. It depends on their names and sizes.
pub(super) fn files_identity(below: &mut Below<'_>) -> u64 {
    let mut text = String::new();
    for name in own_names(below).unwrap_or_default() {
        let size = below.host.aof_files().size(&name).unwrap_or(0);
        text.push_str(&format!("{name} {size}\n"));
    }
    crc64(text.as_bytes())
}

/// The sorted names of the files of this server. Other servers may share the directory.
fn own_names(below: &mut Below<'_>) -> Result<Vec<String>, String> {
    let prefix = format!("{}.", below.config().appendfilename);
    let mut names = below.host.aof_files().list()?;
    names.retain(|name| name.starts_with(&prefix));
    names.sort();
    Ok(names)
}

fn manifest_name(base: &Base) -> String {
    format!("{}.manifest", base.config().appendfilename)
}
