//! Sorted sets in files: a listpack, a ziplist, or single members.

use super::build_options::{BuildOptions, RESERVED_ELEMENTS_MAX};
use crate::bad_value::{BadValue, WRONG_PART};
use crate::types::sorted_set::Unsorted;
use crate::types::{Collection, SortedSet};
use crate::value_sink::ValueSink;
use shoal_formats::listpack::Listpack;
use shoal_formats::rdb::{RdbElement, RdbValue, ValueLayout};
use shoal_formats::ziplist::Ziplist;

const MALFORMED: BadValue = BadValue::Malformed("Zset listpack integrity check failed");
const MALFORMED_ZIPLIST: BadValue = BadValue::Malformed("Zset ziplist integrity check failed");
const NOT_A_NUMBER: BadValue = BadValue::Malformed("Zset with a score that is not a number");
const TWICE: BadValue = BadValue::Malformed("Zset integrity check failed: a member is there twice");

pub(super) fn emit(value: &SortedSet, at: &mut usize, sink: &mut impl ValueSink) -> bool {
    if let Some(listpack) = value.as_listpack() {
        sink.value(RdbValue::Packed { layout: ValueLayout::SortedSetListpack, bytes: listpack.as_bytes() });
        return true;
    }
    if *at == 0 {
        sink.open(ValueLayout::SortedSet, value.len() as u64);
    }
    // Redis writes the last member first, because its reader is fastest in this order.
    value.range(0..value.len() - *at).rev().all(|(member, score)| {
        member.with_text(|member| sink.element(&RdbElement::Scored { member, score }));
        *at += 1;
        sink.has_room()
    })
}

/// The members of a larger set are sorted one by one, so that its end takes no longer than another part.
const SORTED_AT_ONCE_MAX: usize = 1 << 16;

/// Builds a sorted set from single members.
#[derive(Debug)]
pub(super) struct Builder {
    set: SortedSet,
    /// The first members of a large set.
    unsorted: Option<Unsorted>,
    /// The members with the score -0 that were added to a listpack, which drops the sign.
    negative_zeros: Vec<Vec<u8>>,
    options: BuildOptions,
}

impl Builder {
    pub(super) fn new(count: usize, options: &BuildOptions) -> Self {
        let is_large = count > options.limits.zset_max_listpack_entries;
        let unsorted = is_large.then(|| Unsorted::new(count.min(RESERVED_ELEMENTS_MAX), options.hasher));
        Self { set: SortedSet::default(), unsorted, negative_zeros: Vec::new(), options: *options }
    }

    pub(super) fn element(&mut self, element: &RdbElement<'_>) -> Result<(), BadValue> {
        let RdbElement::Scored { member, score } = element else { return Err(WRONG_PART) };
        if score.is_nan() {
            return Err(NOT_A_NUMBER);
        }
        if let Some(full) = self.unsorted.take_if(|unsorted| unsorted.len() == SORTED_AT_ONCE_MAX) {
            self.set = full.into();
        }
        let is_new = match &mut self.unsorted {
            Some(unsorted) => unsorted.insert(member, *score),
            None => self.set.insert(member, *score, self.options.settings()).is_none(),
        };
        if self.unsorted.is_none()
            && matches!(self.set, SortedSet::Packed(_))
            && score.to_bits() == (-0.0_f64).to_bits()
        {
            self.negative_zeros.push(member.to_vec());
        }
        if is_new { Ok(()) } else { Err(TWICE) }
    }

    pub(super) fn finish(self) -> Result<SortedSet, BadValue> {
        let mut set = self.unsorted.map_or(self.set, SortedSet::from);
        // A long member may have ended the listpack.
        for member in &self.negative_zeros {
            set.remove(member, self.options.settings());
            set.insert(member, -0.0, self.options.settings());
        }
        if set.is_empty() { Err(BadValue::Empty) } else { Ok(set) }
    }
}

/// Converts a sorted set that is a single string in the file.
pub(super) fn packed(
    layout: ValueLayout,
    bytes: &[u8],
    options: &BuildOptions,
) -> Result<SortedSet, BadValue> {
    let (listpack, malformed) = match layout {
        ValueLayout::SortedSetListpack => {
            (Listpack::canonical_from_bytes(bytes).map_err(|_| MALFORMED)?, MALFORMED)
        }
        ValueLayout::SortedSetZiplist => (from_ziplist(bytes)?, MALFORMED_ZIPLIST),
        _ => return Err(MALFORMED),
    };
    let set = SortedSet::from_listpack(listpack, options.check_duplicates, options.settings());
    set.ok_or(malformed).and_then(|set| if set.is_empty() { Err(BadValue::Empty) } else { Ok(set) })
}

fn from_ziplist(bytes: &[u8]) -> Result<Listpack, BadValue> {
    let ziplist = Ziplist::new(bytes).map_err(|_| MALFORMED_ZIPLIST)?;
    let mut listpack = Listpack::new();
    if !listpack.fits(ziplist.len(), bytes.len()) {
        return Err(MALFORMED_ZIPLIST);
    }
    ziplist.iter().for_each(|element| element.with_text(|text| listpack.push(text)));
    Ok(listpack)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::StoreOptions;
    use crate::hasher::Hasher;
    use shoal_protocol::number::DoubleText;

    fn options() -> BuildOptions {
        let mut options = BuildOptions::new(&StoreOptions::default(), Hasher::new(1, 2));
        options.check_duplicates = true;
        options
    }

    fn shown(set: &SortedSet) -> String {
        let members = set.iter().map(|(member, score)| {
            format!(" {} {:?}", String::from_utf8_lossy(&member.to_vec()), DoubleText::shortest(score))
        });
        format!("{}{}", set.encoding(), members.collect::<String>())
    }

    #[test]
    fn older_packed_formats_are_read() {
        // The members a (score 1.5) and b (score 42) in the format of Redis 6.2.
        let ziplist = b"\x19\0\0\0\x15\0\0\0\x04\0\0\x01a\x03\x031.5\x05\x01b\x03\xfe\x2a\xff";
        let set = packed(ValueLayout::SortedSetZiplist, ziplist, &options()).unwrap();
        assert_eq!(shown(&set), "listpack a 1.5 b 42");
        for length in 0..ziplist.len() {
            assert!(packed(ValueLayout::SortedSetZiplist, &ziplist[..length], &options()).is_err());
        }
    }

    #[test]
    fn invalid_sorted_sets_are_refused() {
        let listpack =
            |words: &[&'static str]| words.iter().map(|word| word.as_bytes()).collect::<Listpack>();
        for (words, problem) in [
            (&["a"][..], MALFORMED),
            (&["a", "1", "a", "2"], MALFORMED),
            (&["a", "x"], MALFORMED),
            (&["a", "nan"], MALFORMED),
            (&[], BadValue::Empty),
        ] {
            let refused = packed(ValueLayout::SortedSetListpack, listpack(words).as_bytes(), &options());
            assert_eq!(refused.map(|_| ()).unwrap_err(), problem, "{words:?}");
        }
    }

    #[test]
    fn parts_become_a_set() {
        let mut options = options();
        options.limits.zset_max_listpack_entries = 2;
        let part = |member: &'static str, score| RdbElement::Scored { member: member.as_bytes(), score };
        let mut builder = Builder::new(0, &options);
        for (member, score) in [("c", 3.0), ("b", 2.5), ("a", f64::NEG_INFINITY)] {
            assert_eq!(builder.element(&part(member, score)), Ok(()));
        }
        assert_eq!(builder.element(&part("d", f64::NAN)), Err(NOT_A_NUMBER));
        assert_eq!(builder.element(&RdbElement::Member(&b"a"[..])), Err(WRONG_PART));
        assert_eq!(shown(&builder.finish().unwrap()), "skiplist a -inf b 2.5 c 3");
        assert!(matches!(Builder::new(0, &options).finish(), Err(BadValue::Empty)));
        let mut builder = Builder::new(0, &options);
        assert_eq!(builder.element(&part("a", 1.0)), Ok(()));
        assert_eq!(builder.element(&part("a", 2.0)), Err(TWICE));
    }
}
