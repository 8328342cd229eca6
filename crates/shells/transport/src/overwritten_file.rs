//! Keeps a small file open that is written in each turn, such as the receipt of a durable member.
//! Opening and closing it would cost more than the write.

use shoal_state_machine::Monotonic;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The file is opened again after this time, because another program may have deleted or replaced it.
const OPEN_MS: u64 = 100;

#[derive(Default)]
pub struct OverwrittenFile(Option<OpenFile>);

struct OpenFile {
    path: String,
    file: File,
    since: Monotonic,
}

impl OverwrittenFile {
    /// Writes over the start of a file, without a sync. Creates the file if it is missing.
    pub fn write(&mut self, now: Monotonic, path: &str, text: &[u8]) -> io::Result<()> {
        let open = match self.0.take().filter(|open| open.path == path && now.ms_since(open.since) < OPEN_MS)
        {
            Some(open) => open,
            None => {
                let file = File::options().write(true).create(true).truncate(false).open(path)?;
                OpenFile { path: path.to_owned(), file, since: now }
            }
        };
        open.file.write_all_at(text, 0)?;
        self.0 = Some(open);
        Ok(())
    }

    /// Call it whenever this process may give the path to another file.
    pub fn close(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_deleted_file_is_created_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("receipt");
        let mut file = OverwrittenFile::default();
        let mut write = |now_ms, text: &str| {
            file.write(Monotonic::from_ms(now_ms), path.to_str().unwrap(), text.as_bytes()).unwrap();
            fs::read_to_string(&path).unwrap()
        };
        assert_eq!(write(0, "one"), "one");
        assert_eq!(write(1, "two"), "two");
        fs::remove_file(&path).unwrap();
        assert_eq!(write(OPEN_MS, "six"), "six");
    }
}
