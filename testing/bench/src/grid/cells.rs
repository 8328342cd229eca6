//! The cells of the grid, and their requests.

use super::setup::Setup;
use shoal_protocol::value::encode_request;

pub const VALUE_BYTES: [usize; 5] = [100, 1000, 10_000, 100_000, 1_000_000];

/// A dataset has about this size, so it does not fit into the processor's caches.
const DATASET_BYTES: usize = 48 << 20;
/// Small values would need too long to reach that size.
const VALUES_MAX: usize = 20_000;
/// The values of a collection type are spread over this many keys.
const COLLECTIONS: usize = 16;
const PIPELINE: usize = 16;
/// A pipeline of the largest values is shorter, so that 50 clients do not need gigabytes.
const PIPELINE_MAX_BYTES: usize = 2_000_000;

/// The requests for one data type. `{number}` differs for each value of the dataset, `{collection}` is one of
/// a few keys, and `{length}` is the number of values in each of them.
pub struct Family {
    /// The requests of one write. The dataset keeps its size.
    write: &'static [&'static str],
    read: &'static str,
}

pub static FAMILIES: [Family; 4] = [
    Family { write: &["SET {number} {value}"], read: "GET {number}" },
    Family { write: &["HSET {collection} {number} {value}"], read: "HGET {collection} {number}" },
    Family {
        write: &["LPUSH {collection} {value}", "LTRIM {collection} 0 {length}"],
        read: "LINDEX {collection} 1",
    },
    Family {
        write: &["XADD {collection} MAXLEN ~ {length} * field {value}"],
        read: "XREVRANGE {collection} + - COUNT 1",
    },
];

#[derive(Clone, Copy)]
pub struct Cell {
    family: &'static Family,
    setup: Setup,
    pub value_bytes: usize,
    pub is_write: bool,
    /// The number of operations that a client sends at once.
    pub pipeline: usize,
}

impl Family {
    /// The first cell is a write.
    pub fn cells(&'static self, setup: Setup, value_bytes: usize) -> Vec<Cell> {
        let long = PIPELINE.min(PIPELINE_MAX_BYTES / value_bytes);
        let cell = |(is_write, pipeline)| Cell { family: self, setup, value_bytes, is_write, pipeline };
        Vec::from([(true, 1), (true, long), (false, 1), (false, long)].map(cell))
    }
}

impl Cell {
    pub fn name(&self) -> String {
        let size = size_name(self.value_bytes);
        let pipeline =
            if self.pipeline == 1 { "no pipeline".to_owned() } else { format!("-P {}", self.pipeline) };
        format!("{} of {size}, {}, {pipeline}", self.command(), self.setup.name())
    }

    /// The limit of the ratio. Cached pages have stricter ones, because they are the usual large values.
    pub fn limit(&self) -> f64 {
        let is_page = self.command() == "SET" && self.value_bytes == 100_000 && self.pipeline == 1;
        match self.setup {
            Setup::Alone | Setup::Replica if is_page => 0.85,
            Setup::AppendOnly if is_page => 0.9,
            _ => 1.0,
        }
    }

    /// The number of values in the dataset.
    pub fn values(&self) -> usize {
        (DATASET_BYTES / self.value_bytes).min(VALUES_MAX).next_multiple_of(COLLECTIONS)
    }

    /// The number of requests in one operation.
    pub fn requests(&self) -> usize {
        self.templates().len()
    }

    /// Appends the requests of the operation on the value with this number.
    pub fn encode(&self, number: usize, value: &[u8], output: &mut Vec<u8>) {
        let name = format!("key:{number:012}");
        let collection = format!("collection:{}", number % COLLECTIONS);
        let length = (self.values() / COLLECTIONS).to_string();
        for template in self.templates() {
            let words = template.split(' ').map(|word| match word {
                "{number}" => name.as_bytes(),
                "{collection}" => collection.as_bytes(),
                "{length}" => length.as_bytes(),
                "{value}" => &value[..self.value_bytes],
                word => word.as_bytes(),
            });
            encode_request(&Vec::from_iter(words), output);
        }
    }

    fn command(&self) -> &'static str {
        self.templates()[0].split(' ').next().unwrap_or_default()
    }

    fn templates(&self) -> &'static [&'static str] {
        if self.is_write { self.family.write } else { std::slice::from_ref(&self.family.read) }
    }
}

pub fn size_name(bytes: usize) -> String {
    match bytes {
        ..1000 => format!("{bytes} bytes"),
        1000..1_000_000 => format!("{} KB", bytes / 1000),
        _ => format!("{} MB", bytes / 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_names_and_encodes_its_operation() {
        let cells = FAMILIES[2].cells(Setup::Replica, 1_000_000);
        assert_eq!(cells[0].name(), "LPUSH of 1 MB, with a replica, no pipeline");
        assert_eq!(cells[3].name(), "LINDEX of 1 MB, with a replica, -P 2");

        let write = FAMILIES[2].cells(Setup::Alone, 100)[0];
        let value = [b'x'; 100];
        let mut encoded = Vec::new();
        write.encode(17, &value, &mut encoded);
        let mut expected = Vec::new();
        encode_request(&[&b"LPUSH"[..], b"collection:1", &value], &mut expected);
        encode_request(&["LTRIM", "collection:1", "0", "1250"], &mut expected);
        assert_eq!(encoded, expected);
    }
}
