//! `check-rdb --estimate`: loads a snapshot part by part as a server does, and measures its keys.

use serde_json::{Value, json};
use shoal_state_machine::{Monotonic, Now};
use shoal_store::compression::Mode;
use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader};
use shoal_store::tier::{self, ColdSize};
use shoal_store::{Hasher, Keyspace, Layout};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

const READ_BYTES: usize = 256 << 10;
/// The keys are measured and dropped after this many bytes of the file.
const PART_BYTES: usize = 32 << 20;
const DATABASES_MAX: usize = 1024;
/// The share of a key in a table with the usual free places.
const TABLE_BYTES: u64 = 12;

/// The memory of all keys of a file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Estimate {
    plain_bytes: u64,
    compressed_bytes: u64,
    /// The most memory that the exemplars of one part have taken. Each part has a random choice of the keys.
    exemplar_bytes: u64,
    /// The memory and the records if each value is in the disk tier that can be, without compression.
    resident_bytes: u64,
    record_bytes: u64,
    largest_record_bytes: u64,
}

impl Estimate {
    /// # Errors
    /// The file cannot be read, or has values that Shoal cannot load.
    pub fn of(path: &Path) -> Result<Self, String> {
        let mut file = File::open(path).map_err(|error| error.to_string())?;
        let seed = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64);
        let mut keys = Keyspace::new(DATABASES_MAX, Layout::Single, Hasher::new(seed, 1));
        keys.set_compression(Mode::On);
        let build = BuildOptions {
            compresses: true,
            ..BuildOptions::new(&shoal_commands::store_options(), keys.hasher())
        };
        // At this time no key has expired. So the estimate is for the data that the server had.
        let mut loader = Loader::new(LoadOptions::new(Now::new(Monotonic(0), 0), build));
        let mut estimate = Self::default();
        let mut buffer = vec![0; READ_BYTES];
        let mut part_bytes = 0;
        loop {
            let count = file.read(&mut buffer).map_err(|error| error.to_string())?;
            let is_done = loader.feed(&mut keys, &buffer[..count]).map_err(|error| error.to_string())?;
            part_bytes += count;
            if is_done || part_bytes >= PART_BYTES {
                estimate.take(&mut keys);
                part_bytes = 0;
            }
            match (is_done, count) {
                (true, _) => {
                    estimate.compressed_bytes += estimate.exemplar_bytes;
                    return Ok(estimate);
                }
                (false, 0) => return Err("the file ends too early".to_owned()),
                (false, _) => {}
            }
        }
    }

    /// Empties the databases. Their dictionaries stay for the next part.
    fn take(&mut self, keys: &mut Keyspace) {
        keys.relieve_fully();
        let usage = keys.compression_balance().usage;
        self.exemplar_bytes = self.exemplar_bytes.max(usage.exemplar_bytes);
        for index in 0..keys.database_count() {
            keys.database(index).for_each(|entry| {
                let plain_bytes = entry.plain_size_bytes() as u64;
                let cold = entry.with_plain(ColdSize::of);
                self.plain_bytes += plain_bytes + TABLE_BYTES;
                self.resident_bytes += cold.map_or(plain_bytes, |cold| cold.memory_bytes) + TABLE_BYTES;
                let record_bytes = cold.map_or(0, |cold| cold.record_bytes);
                self.record_bytes += record_bytes;
                self.largest_record_bytes = self.largest_record_bytes.max(record_bytes);
                self.compressed_bytes += entry.size_bytes(0) as u64 + TABLE_BYTES;
            });
            drop(keys.database_mut(index).clear());
        }
    }

    pub fn to_json(self) -> Value {
        json!({
            "plain_bytes": self.plain_bytes,
            "compressed_bytes": self.compressed_bytes,
            "disk_tier_memory_bytes": tier::limit_for(self.resident_bytes),
            "disk_tier_size_bytes": tier::size_for(self.record_bytes, self.largest_record_bytes),
        })
    }

    pub fn to_text(self) -> String {
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let plain = mebibytes(self.plain_bytes);
        let compressed = mebibytes(self.compressed_bytes);
        let resident = mebibytes(tier::limit_for(self.resident_bytes));
        let disk = mebibytes(tier::size_for(self.record_bytes, self.largest_record_bytes));
        format!(
            "[info] Shoal needs about {plain:.1} MiB for these keys, or {compressed:.1} MiB with value-compression.\n\
             [info] With the disk tier, it needs at least {resident:.1} MiB of memory and a disk-tier-size of {disk:.1} MiB.\n\
             [info] Search indexes, the index of time series by labels, clients and replication need further memory.\n"
        )
    }
}
