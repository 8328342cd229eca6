//! An in-memory file for snapshots from the primary.

use crate::host::SnapshotFile;

const KEPT_NAME: &str = "dump.rdb.before-sync";

#[derive(Debug, Default)]
pub struct TestReceivedSnapshot {
    /// The bytes of the unfinished file.
    pub writing: Option<Vec<u8>>,
    pub complete: Vec<u8>,
    /// The error with which writing fails.
    pub error: Option<String>,
    /// The number of times that data were set aside.
    pub kept_files: usize,
    /// The size of the newest file that is set aside. With `None`, the user deletes each file at once.
    pub kept_bytes: Option<u64>,
}

impl SnapshotFile for TestReceivedSnapshot {
    fn begin(&mut self) -> Result<(), String> {
        self.writing = Some(Vec::new());
        self.error.clone().map_or(Ok(()), Err)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.writing.as_mut().ok_or("no file")?.extend_from_slice(bytes);
        self.error.clone().map_or(Ok(()), Err)
    }

    fn finish(&mut self) -> Result<u64, String> {
        self.complete = self.writing.take().ok_or("no file")?;
        Ok(self.complete.len() as u64)
    }

    fn keep_old(&mut self, _: &str) -> Result<String, String> {
        self.kept_files += 1;
        Ok(KEPT_NAME.to_owned())
    }

    fn kept_size(&mut self, name: &str) -> Result<Option<u64>, String> {
        Ok(if name == KEPT_NAME { self.kept_bytes } else { None })
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<usize, String> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.complete.get(offset..));
        let rest = rest.unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn discard(&mut self) {
        self.writing = None;
    }
}
