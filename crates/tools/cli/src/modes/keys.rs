//! The modes `--bigkeys` and `--memkeys`. They show the biggest key and the totals of each type.

use super::connection;
use super::scan::survey;
use crate::session::Session;
use crate::text::lossy;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;
use shoal_protocol::value_types::ValueType;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::output::{err, out};

/// The size that is measured for each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    /// The bytes of a string, or the number of elements for other types.
    Elements,
    /// The bytes of memory. With 0 samples the server chooses how many elements it samples.
    Memory { samples: i64 },
}

/// The types of every server. The summary names other types only if they have keys.
const USUAL_TYPES: [&str; 6] = ["string", "list", "set", "hash", "zset", "stream"];

/// The figures of one type.
#[derive(Clone, Default)]
pub(super) struct Found {
    pub name: String,
    /// `None` for a type that Shoal lacks.
    known: Option<&'static ValueType>,
    pub unit: &'static str,
    pub count: u64,
    pub total: u64,
    pub biggest: u64,
    pub biggest_key: Option<String>,
}

impl Found {
    fn new(name: &str) -> Self {
        let known = ValueType::named(name.as_bytes());
        let unit = known.map_or("?", |known| known.unit);
        Self { name: name.to_owned(), known, unit, ..Self::default() }
    }

    /// Counts a key. Returns its quoted name if it is the biggest so far.
    pub(super) fn add(&mut self, key: &[u8], size: u64) -> Option<String> {
        self.count += 1;
        self.total += size;
        (self.biggest < size).then(|| {
            self.biggest = size;
            self.biggest_key.insert(quote(key)).clone()
        })
    }
}

pub(super) fn usual_types() -> Vec<Found> {
    USUAL_TYPES.map(Found::new).into()
}

/// Scans all keys and prints the figures of each type.
pub(super) fn run(session: &mut Session, measure: Measure) -> Outcome {
    let mut found = usual_types();
    let unit = |found: &Found| if measure == Measure::Elements { found.unit } else { "bytes" };
    let mut name_bytes = 0u64;
    let sampled = survey(session, "biggest", |session, keys, progress| {
        let types = types_of(session, keys, &mut found)?;
        let sizes = sizes_of(session, keys, &types, &found, measure)?;
        for ((key, index), size) in keys.iter().zip(types).zip(sizes) {
            let Some(index) = index else { continue };
            let entry = &mut found[index];
            name_bytes += key.len() as u64;
            if let Some(key) = entry.add(key, size) {
                let percent = progress.percent;
                let name = &entry.name;
                let unit = unit(entry);
                out!("[{percent:05.2}%] Biggest {name:<6} found so far '{key}' with {size} {unit}\n");
            }
            progress.count();
        }
        Ok(())
    })?;
    out!("Total key length in bytes is {name_bytes} (avg len {:.2})\n\n", ratio(name_bytes, sampled));
    for entry in &found {
        if let Some(key) = &entry.biggest_key {
            out!("Biggest {:>6} found '{key}' has {} {}\n", entry.name, entry.biggest, unit(entry));
        }
    }
    out!("\n");
    for entry in &found {
        let Found { name, count, total, .. } = entry;
        let share = 100.0 * ratio(*count, sampled);
        let average = ratio(*total, *count);
        out!("{count} {name}s with {total} {} ({share:05.2}% of keys, avg size {average:.2})\n", unit(entry));
    }
    Ok(())
}

pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// The type of each key as an index into `found`, or `None` for a deleted key. Adds new types to `found`.
pub(super) fn types_of(
    session: &mut Session,
    keys: &[Vec<u8>],
    found: &mut Vec<Found>,
) -> Outcome<Vec<Option<usize>>> {
    let connection = connection(session)?;
    keys.iter().for_each(|key| connection.queue(&[b"TYPE".as_slice(), key.as_slice()]));
    let mut types = Vec::with_capacity(keys.len());
    for key in keys {
        let name = match connection.receive() {
            Ok(Value::Simple(name)) => lossy(&name).into_owned(),
            Ok(Value::Error(error)) => fail!("TYPE returned an error: {}", lossy(&error)),
            Ok(_) => fail!("Invalid reply type for TYPE on key '{}'!", lossy(key)),
            Err(error) => fail!("Error getting type for key '{}' ({error})", lossy(key)),
        };
        types.push(match found.iter().position(|entry| entry.name == name) {
            Some(index) => Some(index),
            None if name == "none" => None,
            None => {
                found.push(Found::new(&name));
                Some(found.len() - 1)
            }
        });
    }
    Ok(types)
}

/// The size of each key. 0 if the key was deleted or cannot be measured.
pub(super) fn sizes_of(
    session: &mut Session,
    keys: &[Vec<u8>],
    types: &[Option<usize>],
    found: &[Found],
    measure: Measure,
) -> Outcome<Vec<u64>> {
    let connection = connection(session)?;
    let mut asked = Vec::with_capacity(keys.len());
    for (key, index) in keys.iter().zip(types) {
        let known =
            if measure == Measure::Elements { index.and_then(|index| found[index].known) } else { None };
        let command = match measure {
            Measure::Elements => known.map(|known| known.length_command[0]),
            Measure::Memory { .. } => index.map(|_| "MEMORY USAGE"),
        };
        match (command, measure) {
            (None, _) => {}
            (Some(_), Measure::Elements) => {
                known.iter().for_each(|known| connection.queue(&known.length_words(key)));
            }
            (Some(_), Measure::Memory { samples: 0 }) => {
                connection.queue(&[b"MEMORY".as_slice(), b"USAGE".as_slice(), key]);
            }
            (Some(_), Measure::Memory { samples }) => {
                let samples = samples.to_string();
                connection.queue(&[b"MEMORY".as_slice(), b"USAGE", key, b"SAMPLES", samples.as_bytes()]);
            }
        }
        asked.push((command, known));
    }
    let mut sizes = Vec::with_capacity(keys.len());
    for (key, (command, known)) in keys.iter().zip(asked) {
        let Some(command) = command else {
            sizes.push(0);
            continue;
        };
        let size_in = |reply: Value| known.map_or(reply.as_integer(), |known| known.length_in(&reply));
        sizes.push(match connection.receive().map(size_in) {
            Ok(Some(size)) => size.max(0).unsigned_abs(),
            Ok(None) => {
                err!("Warning:  {command} on '{}' failed (may have changed type)", lossy(key));
                0
            }
            Err(error) => fail!("Error getting size for key '{}' ({error})", lossy(key)),
        });
    }
    Ok(sizes)
}
