//! Saves the data of a former source before it becomes the destination.

use super::batch::{Filter, Flow, Halt, Supply as _};
use super::notices::tell;
use super::position::{Position, Progress};
use super::streaming::Streaming;
use super::writer::Writer;
use shoal_backup::save::{self, SaveOptions, Status};
use shoal_backup::{Storage, StorageOptions};
use shoal_formats::destination::CopyState;
use shoal_protocol::quoting::quote;
use shoal_source::time::uptime_ms;
use shoal_source::{Error, ErrorKind, count_text};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;

const LOST_WRITES: &str = "lost-writes";
/// The maximum number of lists in one directory.
const LISTS_MAX: u32 = 1000;
const BACKUP: &str = "backup";
/// The time without a change after which the streams are given up.
const READING_LIMIT: Duration = Duration::from_secs(15);

/// `position` is the one at which the present source was opened. The destination then waits for snapshots.
pub(super) fn save(
    writer: &mut Writer,
    source: &str,
    position: &Position,
    directory: &Path,
    spool: &Path,
) -> Flow {
    let unwritable =
        |error| ErrorKind::Local.error(format!("Cannot write to {}: {error}", directory.display()));
    let backup = directory.join(BACKUP);
    std::fs::create_dir_all(&backup).map_err(unwritable)?;
    // A new process must not replace data in this state.
    writer.position = Position { generation: writer.position.generation, ..Position::default() };
    writer.peer = source.to_owned();
    writer.write(&[], CopyState::Retired, None)?;
    let operator = writer.operator.clone();
    let topology = writer.destination.side.topology.clone();
    let servers = topology.parts[0].clone();
    let mut file = BufWriter::new(NamedTempFile::new_in(directory).map_err(unwritable)?);
    let filter = Filter { choice: position.choice.clone(), topology };
    let listed = match list(&filter, position, spool, |line| writeln!(file, "{line}").map_err(unwritable)) {
        Ok(count) => Ok(count_text(count, "change")),
        Err(Halt::Lost(reason)) => Err(reason),
        Err(halt) => return Err(halt),
    };
    // An empty list would look as if nothing were lost.
    let is_empty = file.stream_position().map_err(unwritable)? == 0;
    let path = || keep(file, directory).map(|path| path.display().to_string()).map_err(unwritable);
    let text = match listed {
        Ok(changes) => format!("{} has the {changes} that {source} never got.", path()?),
        Err(reason) if is_empty => {
            format!("The lost writes cannot be listed, because {reason}. The backup has their result.")
        }
        Err(reason) => format!(
            "{} has only some of the lost writes, because {reason}. The backup has the result of all.",
            path()?
        ),
    };
    tell(&operator, &text);
    let storage = Storage::open(&backup.to_string_lossy(), &StorageOptions::default())?;
    save::run(&SaveOptions::new(servers, operator.clone()), storage, &Status::default())?;
    tell(
        &operator,
        &format!("{} has all data of {}. `shoal restore` reads them.", backup.display(), writer.name()),
    );
    writer.write(&[], CopyState::Copying, None)
}

/// Gives the list a name that no other list has. The list of an interrupted attempt has the same beginning,
/// and the longer one stays.
fn keep(file: BufWriter<NamedTempFile>, directory: &Path) -> io::Result<PathBuf> {
    let file = file.into_inner()?;
    file.as_file().sync_all()?;
    let bytes = |path: &Path| File::open(path).map(|file| BufReader::new(file).bytes().map(Result::ok));
    for number in 1..=LISTS_MAX {
        let suffix = if number == 1 { String::new() } else { format!("-{number}") };
        let path = directory.join(format!("{LOST_WRITES}{suffix}.txt"));
        let old_bytes = path.metadata().ok().map(|metadata| metadata.len());
        if old_bytes.is_some()
            && !bytes(&path)?.zip(bytes(file.path())?).all(|(old, new)| old.is_some() && old == new)
        {
            continue;
        }
        if old_bytes < Some(file.as_file().metadata()?.len()) {
            file.persist(&path)?;
        }
        return File::open(directory)?.sync_all().map(|()| path);
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Passes the changes after the position to `print`, as lines for `shoal cli`. Returns their number.
fn list(
    filter: &Filter,
    position: &Position,
    spool: &Path,
    mut print: impl FnMut(String) -> Result<(), Error>,
) -> Flow<u64> {
    let Progress::Streams(streams) = &position.progress else {
        return Err(Halt::Lost("the copy had no place in the streams".to_owned()));
    };
    let mut streaming = Streaming::resume(filter, spool, streams, true)?;
    let began_ms = uptime_ms();
    let mut count = 0;
    let mut database = None;
    let mut changed_at = Instant::now();
    while changed_at.elapsed() < READING_LIMIT {
        let batch = streaming.next(&mut Position::default())?;
        for step in &batch.steps {
            if database.replace(step.call.database) != Some(step.call.database) {
                print(format!("SELECT {}", step.call.database))?;
            }
            print(Vec::from_iter(step.call.words.iter().map(quote)).join(" "))?;
            count += 1;
            changed_at = Instant::now();
        }
        streaming.release();
        if batch.reached_ms > Some(began_ms) {
            return Ok(count);
        }
    }
    Err(Halt::Lost("the streams cannot be read".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_neither_repeats_nor_replaces_another_one() {
        let directory = tempfile::tempdir().unwrap();
        let kept = ["INCR a\n", "INCR a\nINCR a\n", "", "DEL b\n"].map(|text| {
            let mut file = BufWriter::new(NamedTempFile::new_in(&directory).unwrap());
            file.write_all(text.as_bytes()).unwrap();
            keep(file, directory.path()).unwrap()
        });
        let twice = "INCR a\nINCR a\n";
        assert_eq!(kept.map(|path| std::fs::read_to_string(path).unwrap()), [twice, twice, twice, "DEL b\n"]);
        assert_eq!(directory.path().read_dir().unwrap().count(), 2);
    }
}
