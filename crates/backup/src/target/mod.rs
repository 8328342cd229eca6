//! The place of a backup: a directory, or a prefix in a bucket of S3. Objects are written once, whole or not at all.

mod directory;
mod s3;

use crate::{Outcome, object};
use shoal_client::io_error_text;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::{fmt, io};

#[derive(Clone, Debug, Default)]
pub struct TargetOptions {
    /// The directory for temporary files.
    pub spool: Option<PathBuf>,
    /// Without credentials in the environment, S3 gets those of the EC2 instance.
    pub uses_instance_role: bool,
}

pub struct Target {
    /// As the user wrote it.
    shown: String,
    store: Box<dyn Store>,
    spool: Option<PathBuf>,
}

/// The reason why a request to a store has failed.
#[derive(Debug)]
pub(crate) enum Failure {
    Missing,
    /// Another process writes to the target.
    Taken,
    Other(String),
}

/// The reason why an object was not read, as a sentence.
#[derive(Debug)]
pub(crate) enum Unread {
    /// It is missing, or has wrong bytes.
    Damaged(String),
    /// Another attempt may succeed.
    Failed(String),
}

type Stored<T = ()> = Result<T, Failure>;
/// Takes the next piece of an object.
type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Outcome;

/// Names have the form `folder/name`.
trait Store: Send + Sync {
    /// The directory, if the store is one.
    fn path(&self) -> Option<&Path>;
    /// Prepares writing, and keeps other writers out if the store can.
    fn begin_writing(&self) -> Stored;
    /// The names in a folder, in any order. It can leave out those up to `after`.
    fn list(&self, folder: &str, after: Option<&str>) -> Stored<Vec<String>>;
    fn read(&self, name: &str, sink: Sink<'_>) -> Stored;
    /// It must not replace other bytes.
    fn write(&self, name: &str, bytes: &[u8]) -> Stored;
    fn write_file(&self, name: &str, file: &File) -> Stored;
    fn delete(&self, names: &[String]) -> Stored;
}

impl Target {
    /// Opens a directory or an `s3://BUCKET/PREFIX`, without a request.
    ///
    /// # Errors
    /// The address is wrong, or S3 lacks its credentials.
    pub fn open(text: &str, options: &TargetOptions) -> Outcome<Self> {
        let store: Box<dyn Store> = match text.split_once("://") {
            Some(("s3", place)) => Box::new(s3::Bucket::open(place, options.uses_instance_role)?),
            Some(("file", path)) => Box::new(directory::Directory::new(path.into())),
            None if !text.starts_with("s3:") && !text.is_empty() => {
                Box::new(directory::Directory::new(text.into()))
            }
            _ => return Err(format!("{text} is neither a directory nor s3://BUCKET/PREFIX.")),
        };
        Ok(Self { shown: text.trim_end_matches('/').to_owned(), store, spool: options.spool.clone() })
    }

    pub(crate) fn at(path: &Path) -> Self {
        let store = Box::new(directory::Directory::new(path.into()));
        Self { shown: path.display().to_string(), store, spool: None }
    }

    /// The directory, if the target is one.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.store.path()
    }

    /// The directory for the temporary files of a reader. It may lack the right to write to the target.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.spool.clone().unwrap_or_else(std::env::temp_dir)
    }

    /// A file without a name, for data on their way to the target.
    pub(crate) fn spool_file(&self) -> Outcome<File> {
        let directory =
            self.path().filter(|_| self.spool.is_none()).map_or_else(|| self.scratch(), Path::to_owned);
        tempfile::tempfile_in(directory).map_err(|error| spool_error(&error))
    }

    pub(crate) fn begin_writing(&self) -> Outcome {
        self.store.begin_writing().map_err(|failure| self.describe("write to", "", &failure))
    }

    pub(crate) fn list(&self, folder: &str, after: Option<&str>) -> Outcome<Vec<String>> {
        self.store.list(folder, after).map_err(|failure| self.describe("read", "", &failure))
    }

    /// Reads a catalog or a batch.
    pub(crate) fn read(&self, name: &str) -> Result<Vec<u8>, Unread> {
        let mut bytes = Vec::new();
        let read = self.store.read(name, &mut |piece| {
            bytes.extend_from_slice(piece);
            if bytes.len() as u64 > object::MAX_BYTES { Err("it is too large".to_owned()) } else { Ok(()) }
        });
        read.map(|()| bytes).map_err(|failure| match failure {
            Failure::Missing => Unread::Damaged(self.describe("read", name, &failure)),
            _ => Unread::Failed(self.describe("read", name, &failure)),
        })
    }

    pub(crate) fn read_pieces(&self, name: &str, sink: Sink<'_>) -> Outcome {
        self.store.read(name, sink).map_err(|failure| self.describe("read", name, &failure))
    }

    pub(crate) fn write(&self, name: &str, bytes: &[u8]) -> Stored {
        self.store.write(name, bytes)
    }

    pub(crate) fn write_file(&self, name: &str, file: &File) -> Stored {
        self.store.write_file(name, file)
    }

    pub(crate) fn delete(&self, names: &[String]) -> Outcome {
        self.store.delete(names).map_err(|failure| self.describe("delete old parts of", "", &failure))
    }

    /// A sentence about an object.
    pub(crate) fn fault(&self, name: &str, predicate: &str) -> String {
        format!("{self}/{name} {predicate}.")
    }

    pub(crate) fn describe(&self, verb: &str, name: &str, failure: &Failure) -> String {
        let place = if name.is_empty() { self.to_string() } else { format!("{self}/{name}") };
        match failure {
            Failure::Missing => format!("{place} is missing."),
            Failure::Taken => {
                format!("Another `shoal backup` writes to {self}. Stop it, or choose another target.")
            }
            Failure::Other(reason) => format!("Cannot {verb} {place}: {}.", reason.trim_end_matches('.')),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.shown)
    }
}

impl From<Unread> for String {
    fn from(unread: Unread) -> Self {
        let (Unread::Damaged(text) | Unread::Failed(text)) = unread;
        text
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound {
            Self::Missing
        } else {
            Self::Other(io_error_text(&error))
        }
    }
}

pub(crate) fn spool_error(error: &io::Error) -> String {
    format!("Cannot use a temporary file: {}. --spool chooses another directory.", io_error_text(error))
}
