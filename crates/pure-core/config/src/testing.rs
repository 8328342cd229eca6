//! File systems for tests.

use crate::FileAccess;

/// A file system without files. Every directory exists.
pub(crate) struct NoFiles;

impl FileAccess for NoFiles {
    fn include(&mut self, pattern: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
        Err(pattern.into())
    }

    fn enter_directory(&mut self, path: &str) -> Result<String, String> {
        Ok(path.into())
    }
}
