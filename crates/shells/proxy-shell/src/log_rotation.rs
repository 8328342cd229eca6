//! Begins new log files, as the line `LogRotate` of predixy's files says.
//!
//! The configured name is a link to the present file: `x.log` to `x.20261219.log`.
//! The log follows its name by itself.

use shoal_proxy::config::predixy::Rotation;
use shoal_system::{LocalTime, local_time};
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;
/// The maximum number of files for one period.
const FILES_MAX: usize = 100_000;

pub struct LogRotation {
    /// The configured name.
    name: PathBuf,
    rotation: Rotation,
    /// The number of the period in which the present file began.
    period: u64,
}

impl LogRotation {
    /// `None` if the log has no file or stays in one.
    pub fn new(name: Option<&Path>, rotation: Rotation) -> Option<Self> {
        if rotation == Rotation::default() {
            return None;
        }
        name.map(|name| Self { name: name.to_owned(), rotation, period: u64::MAX })
    }

    /// Begins a new file if it is time, or if the present one is too large.
    ///
    /// # Errors
    /// The new file or the link cannot be created.
    pub fn check(&mut self) -> io::Result<()> {
        let unix_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let time = local_time(unix_s);
        let seconds = self.rotation.seconds.unwrap_or(SECONDS_PER_DAY);
        let of_day = (time.hour * 60 + time.minute) as u64 * 60;
        // A day begins at local midnight.
        let day = (time.year as u64 * 12 + time.month as u64) * 31 + time.day as u64;
        let period = day * SECONDS_PER_DAY.div_ceil(seconds) + of_day / seconds;
        let is_full = || {
            let size = fs::metadata(&self.name).map_or(0, |file| file.len());
            self.rotation.bytes.is_some_and(|limit| size >= limit)
        };
        if period == self.period && !is_full() {
            return Ok(());
        }
        self.period = period;
        self.begin_file(&stamp(&time, seconds < SECONDS_PER_DAY))
    }

    fn begin_file(&self, stamp: &str) -> io::Result<()> {
        let extension = self.name.extension().map(|text| text.to_string_lossy().into_owned());
        let path = |number: usize| {
            let number = if number == 0 { String::new() } else { format!(".{number}") };
            let end = extension.as_ref().map_or(String::new(), |text| format!(".{text}"));
            self.name.with_extension(format!("{stamp}{number}{end}"))
        };
        let is_usable = |path: &PathBuf| {
            let size = fs::metadata(path).map_or(0, |file| file.len());
            self.rotation.bytes.is_none_or(|limit| size < limit)
        };
        let new = (0..FILES_MAX).map(path).find(is_usable).ok_or(io::ErrorKind::AlreadyExists)?;
        // An ordinary file with the configured name keeps its lines under the new name.
        let is_file = fs::symlink_metadata(&self.name).is_ok_and(|metadata| metadata.is_file());
        if is_file && !new.exists() {
            fs::rename(&self.name, &new)?;
        }
        OpenOptions::new().create(true).append(true).open(&new)?;
        let temporary = self.name.with_extension("new-link");
        let _ = fs::remove_file(&temporary);
        symlink(new.file_name().unwrap_or_default(), &temporary)?;
        fs::rename(&temporary, &self.name)
    }
}

fn stamp(time: &LocalTime, has_minutes: bool) -> String {
    let day = format!("{}{:02}{:02}", time.year, time.month + 1, time.day);
    if has_minutes { format!("{day}{:02}{:02}", time.hour, time.minute) } else { day }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_files_end() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("x.log");
        fs::write(&name, "earlier lines").unwrap();
        let rotation = Rotation { seconds: None, bytes: Some(20) };
        let mut log = LogRotation::new(Some(&name), rotation).unwrap();
        log.check().unwrap();
        assert_eq!(fs::read_to_string(&name).unwrap(), "earlier lines");
        let first = fs::read_link(&name).unwrap();
        log.check().unwrap();
        assert_eq!(fs::read_link(&name).unwrap(), first, "the file has space");
        fs::write(&name, "lines that fill the file").unwrap();
        log.check().unwrap();
        assert_eq!(fs::read_to_string(&name).unwrap(), "");
        assert_eq!(fs::read_to_string(directory.path().join(first)).unwrap(), "lines that fill the file");
    }
}
