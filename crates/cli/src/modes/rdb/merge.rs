//! Makes one snapshot of those of several primaries.

use shoal_formats::rdb::{RdbEvent, RdbOpen, RdbReader, RdbWriter, ValueLayout};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// The number of bytes that are read or written at a time.
const PIECE_BYTES: usize = 64 * 1024;

/// Writes a snapshot with the keys of all parts, in the newest of their formats. All primaries of a cluster have the same
/// functions, so they come from the first part.
///
/// # Errors
/// A part is damaged or has keys of modules, or the system reports an error.
pub(super) fn merge(parts: &[PathBuf], mut output: impl Write) -> io::Result<()> {
    let mut newest = 0;
    for part in parts {
        read(part, |event| {
            if let RdbEvent::Begin { version } = event {
                newest = newest.max(version);
            }
            Ok(false)
        })?;
    }
    let mut writer = RdbWriter::new(newest, true, true);
    for (index, part) in parts.iter().enumerate() {
        read(part, |event| {
            match event {
                RdbEvent::Function(code) if index == 0 => writer.function(code),
                RdbEvent::SelectDatabase(database) => writer.select_database(database),
                RdbEvent::Entry(entry) => writer.entry(entry.key, entry.notes, entry.value),
                RdbEvent::Open(RdbOpen { key, layout, count, notes }) => match layout {
                    // The fields have absolute expiries, which a base of 0 keeps.
                    ValueLayout::TimedHash | ValueLayout::ValkeyTimedHash => {
                        writer.open_timed_hash(key, notes, 0, count);
                    }
                    _ => writer.open(key, notes, layout, count),
                },
                RdbEvent::Element(element) => writer.element(&element),
                _ => {}
            }
            if writer.pending_bytes() >= PIECE_BYTES {
                drain(&mut writer, &mut output)?;
            }
            Ok(true)
        })?;
    }
    writer.end();
    drain(&mut writer, &mut output)?;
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

fn drain(writer: &mut RdbWriter, output: &mut impl Write) -> io::Result<()> {
    let mut result = Ok(());
    writer.drain(&mut |bytes| {
        result = output.write_all(bytes);
        result.is_ok()
    });
    result
}
