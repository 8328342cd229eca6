//! Checks a snapshot from the primary while it is written to a file.
//! So a replica keeps its dataset if it cannot load the snapshot.

use shoal_formats::rdb::{LINEAGE_AUX, RdbEvent, RdbReader};
use shoal_replication::CHANGED_KEYS_AUX;

/// The auxiliary fields by which the replica judges the snapshot.
const KEPT_AUX: [&str; 2] = [LINEAGE_AUX, CHANGED_KEYS_AUX];

/// The state of the check.
#[derive(Debug)]
pub(super) struct SnapshotCheck {
    reader: RdbReader,
    databases: u64,
    keys: u64,
    /// The values of [`KEPT_AUX`].
    aux: [Option<Vec<u8>>; 2],
    is_complete: bool,
}

impl SnapshotCheck {
    pub(super) fn new(databases: usize) -> Self {
        Self {
            reader: RdbReader::new(true),
            databases: databases as u64,
            keys: 0,
            aux: Default::default(),
            is_complete: false,
        }
    }

    /// Checks the next bytes.
    ///
    /// # Errors
    /// Returns a text for the log if this version of Shoal cannot load them.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.reader.feed(bytes);
        loop {
            match self.reader.next() {
                Ok(Some(RdbEvent::Entry(_) | RdbEvent::Open(_))) => self.keys += 1,
                Ok(Some(RdbEvent::Aux { name, value })) => {
                    if let Some(index) = KEPT_AUX.iter().position(|kept| kept.as_bytes() == name) {
                        self.aux[index] = Some(value.to_vec());
                    }
                }
                Ok(Some(RdbEvent::End { .. })) => self.is_complete = true,
                Ok(Some(RdbEvent::SelectDatabase(index))) if index >= self.databases => {
                    return Err(format!(
                        "The snapshot of the primary cannot be loaded, the old data stay: it uses database {index}. Raise 'databases'."
                    ));
                }
                Ok(Some(_)) => {}
                Ok(None) => return Ok(()),
                Err(error) => {
                    return Err(format!(
                        "The snapshot of the primary cannot be loaded, the old data stay: {error}"
                    ));
                }
            }
        }
    }

    pub(super) fn aux_value(&self, name: &str) -> Option<&[u8]> {
        self.aux[KEPT_AUX.iter().position(|kept| *kept == name)?].as_deref()
    }

    /// Returns the number of keys.
    ///
    /// # Errors
    /// Returns a text for the log if the end is missing.
    pub(super) fn finish(&self) -> Result<u64, String> {
        match self.is_complete {
            true => Ok(self.keys),
            false => Err("The snapshot of the primary has no end, the old data stay.".to_owned()),
        }
    }
}
