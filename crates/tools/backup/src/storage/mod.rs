//! The storage location of a backup: a directory, or a prefix in a bucket of S3.
//! Objects are written once, whole or not at all.

mod credentials;
mod directory;
mod s3;

use crate::object;
use shoal_source::scratch::temporary_directory_or;
use shoal_source::{Error, ErrorKind, Outcome, fail};
use std::fmt;
use std::fs::File;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Default)]
pub struct StorageOptions {
    /// The directory for temporary files.
    pub spool: Option<PathBuf>,
    /// Without credentials in the environment, S3 gets those of the EC2 instance.
    pub uses_instance_role: bool,
}

pub struct Storage {
    /// As the user wrote it.
    shown: String,
    backend: Box<dyn Backend>,
    spool: Option<PathBuf>,
}

/// Takes the next piece of an object, or ends the reading.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> ControlFlow<()>;

/// Names have the form `folder/name`. The text of an error is only its reason.
pub(crate) trait Backend: Send + Sync {
    /// The directory, if the backend is one.
    fn path(&self) -> Option<&Path> {
        None
    }
    /// Prepares writing. Returns whether the backend keeps other writers out from now on.
    fn lock(&self) -> Outcome<bool> {
        Ok(false)
    }
    /// The names in a folder, in any order. It can leave out those up to `after`.
    fn list(&self, folder: &str, after: Option<&str>) -> Outcome<Vec<String>>;
    fn read(&self, name: &str, sink: Sink<'_>) -> Outcome;
    /// It refuses to replace other bytes, if it can.
    fn write(&self, name: &str, bytes: &[u8]) -> Outcome;
    fn replace(&self, name: &str, bytes: &[u8]) -> Outcome;
    fn write_file(&self, name: &str, file: &File) -> Outcome;
    /// A missing object is not an error.
    fn delete(&self, names: &[String]) -> Outcome;
}

impl Storage {
    /// Opens a directory or an `s3://BUCKET/PREFIX`, without a request.
    ///
    /// # Errors
    /// The address is wrong, or S3 lacks its credentials.
    pub fn open(text: &str, options: &StorageOptions) -> Outcome<Self> {
        let backend: Box<dyn Backend> = match text.split_once("://") {
            Some(("s3", location)) => Box::new(s3::Bucket::open(location, options)?),
            Some(("file", path)) => Box::new(directory::Directory::new(path.into())),
            None if !text.starts_with("s3:") && !text.is_empty() => {
                Box::new(directory::Directory::new(text.into()))
            }
            _ => fail!(Refused: "{text} is neither a directory nor s3://BUCKET/PREFIX."),
        };
        Ok(Self { shown: text.trim_end_matches('/').to_owned(), backend, spool: options.spool.clone() })
    }

    pub(crate) fn at(path: &Path) -> Self {
        Self::of(path.display().to_string(), directory::Directory::new(path.into()))
    }

    pub(crate) fn of(shown: String, backend: impl Backend + 'static) -> Self {
        Self { shown, backend: Box::new(backend), spool: None }
    }

    /// The directory, if the storage is one.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.backend.path()
    }

    /// The name under which another process finds the storage. The credentials of S3 are never a part of it.
    pub(crate) fn location(&self) -> String {
        let absolute = self.path().and_then(|path| std::path::absolute(path).ok());
        absolute.map_or_else(|| self.shown.clone(), |path| path.display().to_string())
    }

    /// The directory for the temporary files of a reader, which may lack the permission to write to the
    /// storage.
    pub(crate) fn scratch(&self) -> PathBuf {
        let beside_file = self.path().filter(|path| path.is_file()).and_then(Path::parent);
        self.spool.clone().unwrap_or_else(|| temporary_directory_or(beside_file))
    }

    /// A file without a name, for data on their way to the storage.
    pub(crate) fn spool_file(&self) -> Outcome<File> {
        let directory = match self.path() {
            Some(path) if self.spool.is_none() => path.to_owned(),
            _ => self.scratch(),
        };
        tempfile::tempfile_in(directory).map_err(Error::of_spool)
    }

    /// Prepares writing. Returns whether other writers are kept out. Otherwise the writer needs a lease.
    pub(crate) fn lock(&self) -> Outcome<bool> {
        self.backend.lock().map_err(|error| self.describe("write to", "", error))
    }

    pub(crate) fn list(&self, folder: &str, after: Option<&str>) -> Outcome<Vec<String>> {
        self.backend.list(folder, after).map_err(|error| self.describe("read", "", error))
    }

    /// Reads a small object.
    pub(crate) fn read(&self, name: &str) -> Outcome<Vec<u8>> {
        let mut bytes = Vec::new();
        self.read_pieces(name, |piece| {
            bytes.extend_from_slice(piece);
            if bytes.len() as u64 > object::MAX_BYTES {
                return Err(self.damage(name, "is damaged: it is too large"));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(bytes)
    }

    pub(crate) fn read_pieces(
        &self,
        name: &str,
        mut take: impl FnMut(&[u8]) -> Outcome<ControlFlow<()>>,
    ) -> Outcome {
        let mut taken = Ok(ControlFlow::Continue(()));
        let read = self.backend.read(name, &mut |piece| {
            taken = take(piece);
            *taken.as_ref().unwrap_or(&ControlFlow::Break(()))
        });
        taken.and(read.map_err(|error| self.describe("read", name, error)))
    }

    pub(crate) fn write(&self, name: &str, bytes: &[u8]) -> Outcome {
        self.backend.write(name, bytes).map_err(|error| self.describe("write to", "", error))
    }

    pub(crate) fn replace(&self, name: &str, bytes: &[u8]) -> Outcome {
        self.backend.replace(name, bytes).map_err(|error| self.describe("write to", "", error))
    }

    pub(crate) fn write_file(&self, name: &str, file: &File) -> Outcome {
        self.backend.write_file(name, file).map_err(|error| self.describe("write to", "", error))
    }

    pub(crate) fn delete(&self, names: &[String]) -> Outcome {
        let deleted = if names.is_empty() { Ok(()) } else { self.backend.delete(names) };
        deleted.map_err(|error| self.describe("delete old parts of", "", error))
    }

    /// An error whose text is a sentence about an object.
    pub(crate) fn damage(&self, name: &str, predicate: impl fmt::Display) -> Error {
        ErrorKind::Damaged.error(format!("{self}/{name} {predicate}."))
    }

    pub(crate) fn missing(&self, name: &str) -> Error {
        ErrorKind::Missing.error(format!("{self}/{name} is missing."))
    }

    pub(crate) fn taken(&self) -> Error {
        ErrorKind::Taken.error(format!(
            "Another `shoal backup` writes to {self}. Stop it, or choose another storage location."
        ))
    }

    fn describe(&self, verb: &str, name: &str, error: Error) -> Error {
        let subject = if name.is_empty() { self.to_string() } else { format!("{self}/{name}") };
        match error.kind {
            // A directory that is not mounted says nothing about its parts.
            ErrorKind::Missing if name.is_empty() => ErrorKind::Storage.error(format!("{self} is missing.")),
            ErrorKind::Missing => self.missing(name),
            ErrorKind::Taken => self.taken(),
            _ => error.reworded(|reason| {
                format!("Cannot {verb} {subject}: {}.", reason.trim_end_matches(['.', ' ']))
            }),
        }
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.shown)
    }
}
