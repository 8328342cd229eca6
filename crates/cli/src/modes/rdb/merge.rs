//! Makes one snapshot of those of several primaries.

use shoal_formats::rdb::{RdbCopier, RdbEvent, RdbReader, RdbWriter, common_version};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// The number of bytes that are read at a time.
const PIECE_BYTES: usize = 64 * 1024;

/// Writes a snapshot with the keys of all parts, in a format for all of them. All primaries of a cluster have the same
/// functions, so they come from the first part.
///
/// # Errors
/// A part is damaged or has keys of modules, or the system reports an error.
pub(super) fn merge(parts: &[PathBuf], mut output: impl Write) -> io::Result<()> {
    let mut common = 0;
    let mut libraries = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        read(part, |event| {
            match event {
                RdbEvent::Begin { version } => common = common_version(common, version),
                RdbEvent::Function(code) if index == 0 => libraries.push(code.to_vec()),
                _ => {}
            }
            Ok(!matches!(event, RdbEvent::SelectDatabase(_)))
        })?;
    }
    let mut writer = RdbWriter::new(common, true, true);
    libraries.iter().for_each(|code| writer.function(code));
    let mut copier = RdbCopier::new(writer, |bytes| output.write_all(bytes));
    for part in parts {
        let mut database = 0;
        read(part, |event| {
            if let RdbEvent::SelectDatabase(index) = event {
                database = index;
            }
            copier.copy(database, &event).map(|()| true)
        })?;
    }
    copier.finish()?;
    output.flush()
}

/// Passes the events of a snapshot to `visit`, as long as it returns true.
fn read(path: &Path, mut visit: impl FnMut(RdbEvent<'_>) -> io::Result<bool>) -> io::Result<()> {
    let (mut file, mut reader, mut piece) = (File::open(path)?, RdbReader::new(true), vec![0; PIECE_BYTES]);
    while !reader.is_done() {
        match reader.next().map_err(|error| io::Error::other(error.to_string()))? {
            Some(event) if visit(event)? => {}
            Some(_) => break,
            None => match file.read(&mut piece)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => reader.feed(&piece[..count]),
            },
        }
    }
    Ok(())
}
