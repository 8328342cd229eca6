//! Copies chosen keys from RDB files into others.

use shoal_formats::rdb::{RdbCopier, RdbEvent, RdbString, RdbWriter};
use shoal_manager::Operator;
use shoal_manager::definitions::Definitions;
use shoal_manager::restore::read_events;
use shoal_source::{Error, ErrorKind, Outcome};
use std::fs::File;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::path::Path;

/// An RDB file that is being written.
pub(super) type Output<'a> = RdbCopier<'a, Error>;

/// `route` gets the database and the name of each key.
/// It returns the index of an output and the database there.
pub(super) fn keys(
    operator: &Operator,
    path: &Path,
    outputs: &mut [Output<'_>],
    mut route: impl FnMut(u64, &[u8]) -> Option<(usize, u64)>,
) -> Outcome {
    let mut database = 0;
    let mut chosen = None;
    read_events(path, Some(("Replaying", operator)), |event| {
        let key = match event {
            RdbEvent::Entry(entry) => Some(entry.key),
            RdbEvent::Open(open) => Some(open.key),
            RdbEvent::SelectDatabase(index) => {
                database = index;
                None
            }
            _ => None,
        };
        chosen = key.map_or(chosen, |key| route(database, key));
        if let RdbEvent::Open(open) = event
            && open.is_foreign()
            && chosen.is_some()
        {
            return Err(foreign_key(open.key));
        }
        chosen.map_or(Ok(()), |(output, database)| outputs[output].copy(database, &event))?;
        Ok(ControlFlow::Continue(()))
    })
}

/// Passes the database and the name of each key to `see`.
pub(super) fn names(operator: &Operator, path: &Path, mut see: impl FnMut(u64, &[u8])) -> Outcome {
    keys(operator, path, &mut [], |database, key| {
        see(database, key);
        None
    })
}

/// Fills one output, and finishes it. `route` returns the new database of each key that it wants.
pub(super) fn keys_into(
    operator: &Operator,
    path: &Path,
    output: Output<'_>,
    mut route: impl FnMut(u64, &[u8]) -> Option<u64>,
) -> Outcome {
    let mut outputs = [output];
    keys(operator, path, &mut outputs, |database, key| Some((0, route(database, key)?)))?;
    outputs.into_iter().try_for_each(|output| output.finish().map(drop))
}

pub(super) fn to_file(
    path: &Path,
    version: u16,
    libraries: &[Vec<u8>],
    definitions: &Definitions,
) -> Outcome<Output<'static>> {
    let mut file = File::create(path).map_err(Error::of_spool)?;
    let mut writer = RdbWriter::new(version, true, true);
    writer.aux("redis-bits", RdbString::Integer(64));
    libraries.iter().for_each(|code| writer.function(code));
    definitions.write(&mut writer);
    Ok(RdbCopier::new(writer, move |bytes| file.write_all(bytes).map_err(Error::of_spool)))
}

fn foreign_key(key: &[u8]) -> Error {
    let key = key.escape_ascii();
    ErrorKind::Refused.error(format!(
        "The key {key} belongs to a module that Shoal lacks; it cannot be restored. --match can leave it out."
    ))
}
