//! The reason why a server cannot start with its files.

use shoal_store::snapshot::LoadError;
use std::{fmt, io};

/// The text for the log, and whether a member of a shard may give the files up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileRefusal {
    /// A file is wrong, incomplete or missing, or the disk cannot read it.
    Damaged(String),
    /// The files may be whole. They need another release, another directive or other permissions.
    Unsuited(String),
}

impl FileRefusal {
    pub fn of_snapshot(error: &LoadError, text: String) -> Self {
        if error.is_damage() { Self::Damaged(text) } else { Self::Unsuited(text) }
    }

    pub fn of_reading(error: &io::Error, text: String) -> Self {
        match error.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::OutOfMemory => Self::Unsuited(text),
            _ => Self::Damaged(text),
        }
    }
}

impl From<String> for FileRefusal {
    fn from(text: String) -> Self {
        Self::Damaged(text)
    }
}

impl From<FileRefusal> for String {
    fn from(refusal: FileRefusal) -> Self {
        refusal.to_string()
    }
}

impl fmt::Display for FileRefusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Damaged(text) | Self::Unsuited(text)) = self;
        formatter.write_str(text)
    }
}
