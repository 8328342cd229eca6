//! Makes one snapshot of those of several primaries.

use shoal_client::io_error_text;
use shoal_formats::rdb::{RdbCopier, RdbEvent, RdbWriter, common_version};
use shoal_manager::definitions::Definitions;
use shoal_manager::restore::read_events;
use std::io::Write;
use std::ops::ControlFlow;
use std::path::PathBuf;

/// Writes a snapshot with the keys of all parts, in a format for all of them.
/// All primaries of a cluster have the same functions, so they come from the first part.
///
/// # Errors
/// A part is damaged, or the system reports an error.
pub(super) fn merge(parts: &[PathBuf], mut output: impl Write) -> Result<(), String> {
    let mut common = 0;
    let mut libraries = Vec::new();
    let mut definitions = Definitions::default();
    for (index, part) in parts.iter().enumerate() {
        read_events::<String>(part, None, |event| {
            match event {
                RdbEvent::Begin { version } => common = common_version(common, version),
                RdbEvent::Function(code) if index == 0 => libraries.push(code.to_vec()),
                RdbEvent::SelectDatabase(_) => return Ok(ControlFlow::Break(())),
                _ => definitions.see(&event),
            }
            Ok(ControlFlow::Continue(()))
        })?;
    }
    let mut writer = RdbWriter::new(common, true, true);
    libraries.iter().for_each(|code| writer.function(code));
    definitions.write(&mut writer);
    let mut copier = RdbCopier::new(writer, |bytes| {
        output.write_all(bytes).and_then(|()| output.flush()).map_err(|error| io_error_text(&error))
    });
    for part in parts {
        let mut database = 0;
        read_events(part, None, |event| {
            if let RdbEvent::SelectDatabase(index) = event {
                database = index;
            }
            copier.copy(database, &event).map(ControlFlow::Continue)
        })?;
    }
    copier.finish().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_formats::listpack::Listpack;
    use shoal_formats::rdb::{Element, RdbReader, ValueLayout, opcode};

    #[test]
    fn a_small_hash_of_redis_keeps_the_expiries_of_its_fields() {
        let mut fields = Listpack::new();
        ["f", "v", "5000"].iter().for_each(|text| fields.push(text.as_bytes()));
        let head = [opcode::SELECT_DATABASE, 0, ValueLayout::TimedHashListpack.byte(), 1, b'h'];
        let value = [&5000_u64.to_le_bytes()[..], &[fields.byte_len() as u8], fields.as_bytes()].concat();
        let part = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&part, [&b"REDIS0012"[..], &head, &value, &[opcode::END], &[0; 8]].concat()).unwrap();

        let mut merged = Vec::new();
        merge(&[part.path().to_owned()], &mut merged).unwrap();
        let mut reader = RdbReader::new(true);
        reader.feed(&merged);
        let field = Element::TimedField { name: b"f".as_slice(), value: b"v", expiry_ms: Some(5000) };
        let mut count = 0;
        while let Some(event) = reader.next().unwrap() {
            count += usize::from(event == RdbEvent::Element(field));
        }
        assert!(reader.is_done() && count == 1);
    }
}
