//! The files in which a server sets its data aside before it replaces them without proof. Replicas and the
//! destinations of copies do that, and so does a primary whose slots have left without their keys.
//!
//! The newest file is always `dump.rdb.before-sync`. A primary can lose its data several times in a row, and
//! only the first file then has the whole dataset. So earlier files stay under other names, and if there are
//! too many, the smallest one gives way. The index `dump.rdb.set-aside` has a line for each file, so that
//! INFO can give the reasons after a restart too.

use crate::base::Below;
use shoal_server_core::info::{Lines, one_line};

/// The maximum length of a reason.
const REASON_MAX_CHARACTERS: usize = 500;

#[derive(Debug, Default)]
pub(crate) struct SetAside {
    /// The lines of the index, the newest last. `None` until it is read.
    files: Option<Vec<KeptFile>>,
}

/// What happens to further data when the server has as many files as `set-aside-files` allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AtLimit {
    /// The data stay in memory.
    Wait,
    /// The smallest earlier file gives way.
    Displace,
}

/// A snapshot that was just written.
pub(super) struct SavedFile {
    pub name: String,
    pub keys: usize,
    pub tag: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KeptFile {
    name: String,
    keys: u64,
    unix_s: u64,
    /// Identifies the data, so that a repeated request adds no second file. It is 0 for a replica.
    tag: u64,
    reason: String,
}

impl SetAside {
    /// The name of the newest file, if it has the data with this tag.
    pub fn find(&mut self, below: &mut Below<'_>, tag: u64) -> Option<String> {
        let newest = self.existing(below).last()?;
        (newest.tag == tag).then(|| newest.name.clone())
    }

    /// # Errors
    /// A further file would displace an earlier one.
    pub(super) fn check_room(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        let files_max = below.config().set_aside_files_max;
        if self.existing(below).len() < files_max as usize {
            return Ok(());
        }
        Err(format!(
            "'set-aside-files' is {files_max}, so raise it, or delete a file that you no longer need"
        ))
    }

    /// Renames a saved file, and adds it to the index. Returns the new name.
    ///
    /// # Errors
    /// A file cannot be renamed.
    pub(super) fn keep(
        &mut self,
        below: &mut Below<'_>,
        saved: &SavedFile,
        reason: &str,
    ) -> Result<String, String> {
        let files = self.existing(below);
        make_room(below, files)?;
        let name = below.host.received_snapshot().keep_old(&saved.name)?;
        files.retain(|file| file.name != name);
        files.push(KeptFile {
            name: name.clone(),
            keys: saved.keys as u64,
            unix_s: below.now.unix_s(),
            tag: saved.tag,
            reason: one_line(reason).chars().take(REASON_MAX_CHARACTERS).collect(),
        });
        let text = String::from_iter(files.iter().map(KeptFile::line));
        let index = index_name(below);
        if let Err(error) = below.host.configuration().write(&index, text.as_bytes()) {
            below.warn(&format!(
                "Cannot write {index}, so INFO forgets the file {name} at a restart: {error}"
            ));
        }
        Ok(name)
    }

    /// Writes the fields of INFO. There are none without a file.
    pub fn info(&mut self, below: &mut Below<'_>, lines: &mut Lines) {
        let files = self.existing(below);
        let Some(newest) = files.last() else { return };
        lines.field("rdb_kept_file", &newest.name);
        lines.field("set_aside_files", files.len());
        for (number, KeptFile { name, keys, unix_s, reason, .. }) in files.iter().rev().enumerate() {
            // Other programs split such a list at each comma and each equals sign.
            let reason = reason.replace([',', '='], " ");
            let list = format!("file={name},keys={keys},time={unix_s},reason={reason}");
            lines.field(&format!("set_aside{number}"), list.as_str());
        }
    }

    /// The files that the user has not deleted.
    fn existing(&mut self, below: &mut Below<'_>) -> &mut Vec<KeptFile> {
        let files = self.files.get_or_insert_with(|| {
            let index = index_name(below);
            let bytes = below.host.configuration().read(&index).ok().flatten().unwrap_or_default();
            String::from_utf8_lossy(&bytes).lines().filter_map(KeptFile::parse).collect()
        });
        files.retain(|file| below.host.received_snapshot().kept_size(&file.name) != Ok(None));
        files
    }
}

impl KeptFile {
    fn line(&self) -> String {
        let Self { name, keys, unix_s, tag, reason } = self;
        format!("{name}\t{keys}\t{unix_s}\t{tag}\t{reason}\n")
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(5, '\t');
        Some(Self {
            name: fields.next()?.to_owned(),
            keys: fields.next()?.parse().ok()?,
            unix_s: fields.next()?.parse().ok()?,
            tag: fields.next()?.parse().ok()?,
            reason: fields.next()?.to_owned(),
        })
    }
}

fn index_name(below: &Below<'_>) -> String {
    format!("{}.set-aside", below.config().dbfilename)
}

/// Frees the name for the next file.
fn make_room(below: &mut Below<'_>, files: &mut Vec<KeptFile>) -> Result<(), String> {
    let last = format!("{}.before-sync", below.config().dbfilename);
    let Some(last_bytes) = below.host.received_snapshot().kept_size(&last)? else { return Ok(()) };
    let files_max = below.config().set_aside_files_max;
    let mut earlier = Vec::new();
    for number in 1..files_max {
        let name = if number == 1 { format!("{last}.older") } else { format!("{last}.older-{number}") };
        earlier.push((below.host.received_snapshot().kept_size(&name)?, name));
    }
    // A name without a file comes first.
    let (dropped, dropped_bytes) = match earlier.into_iter().min() {
        Some((bytes, name)) if bytes <= Some(last_bytes) => {
            below.host.configuration().rename(&last, &name)?;
            below.warn(&format!("The earlier file {last} is now called {name}."));
            files.retain(|file| file.name != name);
            files.iter_mut().filter(|file| file.name == last).for_each(|file| file.name.clone_from(&name));
            (format!("the former {name}"), bytes)
        }
        _ => (last, Some(last_bytes)),
    };
    if let Some(bytes) = dropped_bytes {
        below.warn(&format!(
            "'set-aside-files' is {files_max}, so this server gives up the smallest earlier one, {dropped} with {bytes} bytes."
        ));
    }
    Ok(())
}
