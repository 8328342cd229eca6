//! Turns the stored form of a Bloom or cuckoo filter into the header and the chunks of LOADCHUNK.

use shoal_formats::rdb::filter_header::{self, VERSION};
use shoal_formats::rdb::{Element, ModuleField, ModuleId, ValueEvent, ValueReader};

pub(super) struct Chunks {
    command: &'static str,
    name: Vec<u8>,
    /// 1 + the bytes of the arrays so far.
    iterator: usize,
}

impl Chunks {
    /// Reads all fields. Also returns the command with the header. Returns `None` for another type.
    pub fn begin(id: ModuleId, reader: &mut ValueReader<'_>, name: &[u8]) -> Option<(Self, Vec<Vec<u8>>)> {
        let mut numbers = Vec::new();
        while let ValueEvent::Element(Element::Module(field)) = reader.next().ok()?? {
            numbers.extend(match field {
                ModuleField::Unsigned(number) => Some(number),
                ModuleField::Double(number) => Some(number.to_bits()),
                ModuleField::Text(array) => Some(array.len() as u64),
                _ => None,
            });
        }
        let (command, header) = match (id.name().as_str(), id.version()) {
            ("MBbloomCF", VERSION) => ("CF.LOADCHUNK", filter_header::cuckoo(&numbers)),
            ("MBbloom--", VERSION) => ("BF.LOADCHUNK", filter_header::bloom(&numbers)),
            _ => return None,
        };
        let chunks = Self { command, name: name.into(), iterator: 1 };
        let opening = chunks.load(header);
        Some((chunks, opening))
    }

    /// The commands for the next array. A new filter has its zeros already.
    pub fn of_array(&mut self, array: &[u8], chunk_bytes: usize) -> Vec<Vec<Vec<u8>>> {
        let load = |chunk: &[u8]| {
            self.iterator += chunk.len();
            chunk.iter().any(|byte| *byte != 0).then(|| self.load(chunk.into()))
        };
        array.chunks(chunk_bytes).filter_map(load).collect()
    }

    fn load(&self, bytes: Vec<u8>) -> Vec<Vec<u8>> {
        vec![self.command.into(), self.name.clone(), self.iterator.to_string().into(), bytes]
    }
}
