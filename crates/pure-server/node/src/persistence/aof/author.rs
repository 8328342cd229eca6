//! Tells whether a command of an append-only file has the meaning that it has in Redis.
//!
//! A few commands of JSON and time series had another result in earlier releases of Shoal. If such a release
//! has continued the files of Redis, its writes build on its own results. So the meaning of Redis applies
//! only to files that Shoal has never continued. This release replaces such files at its start, if the
//! meaning has mattered.

use crate::base::Below;
use shoal_formats::aof::{CommandReader, Manifest};
use shoal_store::snapshot::Loaded;

/// The number of bytes that the search for an annotation reads at once.
const PIECE_BYTES: usize = 64 * 1024;

pub(super) struct Author {
    /// The base begins with a snapshot that Redis has written.
    has_snapshot_of_redis: bool,
    increments: Vec<String>,
    /// Whether Shoal may have written a part of the increments. `None` until a command needs to know.
    is_continued: Option<bool>,
}

impl Author {
    pub fn new(manifest: &Manifest) -> Self {
        let increments = manifest.increments.iter().map(|file| file.name.clone()).collect();
        Self { has_snapshot_of_redis: false, increments, is_continued: None }
    }

    pub fn see_snapshot(&mut self, loaded: &Loaded) {
        self.has_snapshot_of_redis = loaded.author() == shoal_formats::rdb::Author::Redis;
    }

    /// In doubt, a command counts as one of Shoal, so that the files of earlier releases keep their data.
    ///
    /// # Errors
    /// An increment cannot be read.
    pub fn is_redis(&mut self, below: &mut Below<'_>, is_in_base: bool) -> Result<bool, String> {
        // A base that Shoal writes has only commands that mean the same in both programs.
        if !is_in_base && !self.has_snapshot_of_redis {
            return Ok(false);
        }
        if self.is_continued.is_none() {
            self.is_continued = Some(self.find_continuation(below)?);
        }
        Ok(self.is_continued == Some(false))
    }

    fn find_continuation(&self, below: &mut Below<'_>) -> Result<bool, String> {
        for name in &self.increments {
            // Without checksums, no annotation shows where Shoal has continued a file.
            let may_be_own = if below.config().aof_checksums {
                has_own_annotation(below, name)?
            } else {
                below.host.aof_files().size(name)? > 0
            };
            if may_be_own {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The search ends at a damage, which the load reports later.
fn has_own_annotation(below: &mut Below<'_>, name: &str) -> Result<bool, String> {
    let mut reader = CommandReader::new(0, None).checking(false);
    let mut piece = vec![0; PIECE_BYTES];
    let mut position = 0;
    while !reader.has_own_annotation() {
        match reader.next() {
            Ok(Some(_)) => {}
            Ok(None) => {
                let count = below.host.aof_files().read_piece(name, position, &mut piece)?;
                if count == 0 {
                    break;
                }
                position += count as u64;
                reader.feed(&piece[..count]);
            }
            Err(_) => break,
        }
    }
    Ok(reader.has_own_annotation())
}
