//! Sets in files: an intset, a listpack, or single members.

use super::build_options::{BuildOptions, RESERVED_ELEMENTS_MAX};
use crate::bad_value::{BadValue, WRONG_PART};
use crate::types::{Collection, Set};
use crate::value_sink::ValueSink;
use shoal_formats::intset::Intset;
use shoal_formats::listpack::Listpack;
use shoal_formats::rdb::{Element, RdbElement, RdbValue, ValueLayout};

const MALFORMED: BadValue = BadValue::Malformed("Set integrity check failed");
const TWICE: BadValue = BadValue::Malformed("Set integrity check failed: a member is there twice");
/// The first RDB version that can store sets as listpacks.
const LISTPACKS_FROM: u16 = 11;

pub(super) fn emit(value: &Set, rdb_version: u16, at: &mut usize, sink: &mut impl ValueSink) -> bool {
    match value {
        Set::Integers(intset) => {
            sink.value(RdbValue::Packed { layout: ValueLayout::SetIntset, bytes: intset.as_bytes() });
        }
        Set::Packed(listpack) if rdb_version >= LISTPACKS_FROM => {
            sink.value(RdbValue::Packed { layout: ValueLayout::SetListpack, bytes: listpack.as_bytes() });
        }
        Set::Packed(_) | Set::Table(_) => {
            if *at == 0 {
                sink.open(ValueLayout::Set, value.len() as u64);
            }
            return value.visit_from(at, |member| {
                member.with_text(|text| sink.element(&Element::Member(text)));
                sink.has_room()
            });
        }
    }
    true
}

/// Builds a set from single members.
#[derive(Debug)]
pub(super) struct Builder {
    set: Set,
    /// The declared number of members, until the first one arrives.
    count: Option<usize>,
    options: BuildOptions,
}

impl Builder {
    pub(super) fn new(count: usize, options: &BuildOptions) -> Self {
        Self { set: Set::default(), count: Some(count), options: *options }
    }

    pub(super) fn element(&mut self, element: &RdbElement<'_>) -> Result<(), BadValue> {
        let Element::Member(member) = element else { return Err(WRONG_PART) };
        if let Some(count) = self.count.take()
            && matches!(Set::for_members(member, count, self.options.settings()), Set::Table(_))
        {
            self.set = Set::table_for(count.min(RESERVED_ELEMENTS_MAX), self.options.hasher);
        }
        if self.set.insert(member, self.options.settings()) { Ok(()) } else { Err(TWICE) }
    }

    pub(super) fn finish(self) -> Result<Set, BadValue> {
        if self.set.is_empty() { Err(BadValue::Empty) } else { Ok(self.set) }
    }
}

/// Converts a set that is a single string in the file.
pub(super) fn packed(layout: ValueLayout, bytes: &[u8], options: &BuildOptions) -> Result<Set, BadValue> {
    let settings = options.settings();
    let set = match layout {
        ValueLayout::SetIntset => {
            Set::from_intset(Intset::from_bytes(bytes).map_err(|_| MALFORMED)?, settings)
        }
        ValueLayout::SetListpack => {
            let listpack = Listpack::canonical_from_bytes(bytes).map_err(|_| MALFORMED)?;
            Set::from_listpack(listpack, options.check_duplicates, settings).ok_or(TWICE)?
        }
        _ => return Err(MALFORMED),
    };
    if set.is_empty() { Err(BadValue::Empty) } else { Ok(set) }
}
