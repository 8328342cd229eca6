//! Reads a MODULE_AUX record field by field, and keeps only the definitions of search in it.
//!
//! Such a record can be larger than the keys, because Valkey stores all vectors of its indexes in one:
//!
//! ```text
//! u version   u sections   (s section   (s header   s chunk…   s empty)…)…
//! ```
//!
//! Each section states the number of its supplements. Only the numbers and the sections are kept.
//! Source of the format: `rdb_section.proto` of valkey-search 1.2.

use super::RdbProblem;
use super::cursor::{Cursor, Stop};
use super::length::read_length;
use super::module::{ModuleField, ModuleId, read_field};
use super::place::StringLocation;
use super::string::{RawString, read_string};
use crate::protobuf::Message;

/// The module type whose record has the indexes of Redis.
pub(crate) const REDIS_INDEXES: &str = "ft_index0";
/// The module type whose record has the dictionaries of FT.DICTADD in Redis.
pub(crate) const REDIS_DICTIONARIES: &str = "scdtype00";
/// The module type whose record has the indexes of Valkey.
pub(crate) const VALKEY_INDEXES: &str = "Vk-Search";

/// The limit for the kept fields. The readers of definitions notice that later fields are missing.
const KEPT_MAX_BYTES: usize = 128 << 20;
/// The field of a section that counts its supplements.
const SUPPLEMENT_COUNT: u64 = 2;

/// The record that is being read.
#[derive(Debug)]
pub(super) struct ModuleAux {
    pub id: ModuleId,
    /// The kept fields, as the file encodes them.
    pub kept: Vec<u8>,
    next: Next,
}

/// The treatment of the next field.
#[derive(Clone, Copy, Debug)]
enum Next {
    Keep,
    /// No later field is kept either.
    Skip,
    Section,
    /// The count includes this supplement.
    Header {
        supplements: u64,
    },
    Chunk {
        supplements: u64,
    },
}

impl ModuleAux {
    pub fn new(id: ModuleId) -> Self {
        let next = match id.name().as_str() {
            REDIS_INDEXES | REDIS_DICTIONARIES => Next::Keep,
            VALKEY_INDEXES => Next::Section,
            _ => Next::Skip,
        };
        Self { id, kept: Vec::new(), next }
    }

    /// Reads the beginning of a record, after its opcode.
    pub fn read_head(cursor: &mut Cursor<'_>) -> Result<ModuleId, Stop> {
        let id = ModuleId(read_length(cursor)?);
        // The data begins with the time at which the module wants to load it.
        match read_field(cursor, read_string)? {
            ModuleField::Unsigned(_) => Ok(id),
            _ => Err(RdbProblem::MalformedModuleData.into()),
        }
    }

    /// Reads one field. Returns false at the end of the record.
    pub fn next_field(&mut self, cursor: &mut Cursor<'_>, scratch: &mut [Vec<u8>; 2]) -> Result<bool, Stop> {
        let start = cursor.position();
        let field = read_field(cursor, read_string)?;
        let encoded = &cursor.bytes()[start..cursor.position()];
        let is_kept = matches!(self.next, Next::Keep | Next::Section);
        let next = match (self.next, field) {
            (_, ModuleField::End) => return Ok(false),
            _ if is_kept && self.kept.len() + encoded.len() > KEPT_MAX_BYTES => {
                self.next = Next::Skip;
                return Ok(true);
            }
            (Next::Section, ModuleField::Text(_)) => after_section(encoded, scratch),
            (Next::Header { supplements }, _) => Next::Chunk { supplements },
            (Next::Chunk { supplements }, ModuleField::Text(RawString::Plain([]))) => before(supplements - 1),
            (same, _) => same,
        };
        if is_kept {
            self.kept.extend_from_slice(encoded);
        }
        self.next = next;
        Ok(true)
    }
}

/// If a section is unreadable, the places of the later ones are unknown.
fn after_section(encoded: &[u8], scratch: &mut [Vec<u8>; 2]) -> Next {
    let field = read_field(&mut Cursor::new(encoded, 0), |text| StringLocation::of_text(text, scratch, 0));
    let Ok(ModuleField::Text(place)) = field else { return Next::Skip };
    let section = Message::parse(place.bytes(encoded, scratch));
    section.map_or(Next::Skip, |section| before(section.integer(SUPPLEMENT_COUNT)))
}

fn before(supplements: u64) -> Next {
    if supplements == 0 { Next::Section } else { Next::Header { supplements } }
}
