//! Turns a plain entry into a compressed one, and back. Both forms have the same key, expiry and marks.

use super::compressed_word::CompressedWord;
use super::image::{COMPRESSED_MAX_BYTES, Form, Image, Shape};
use super::layout::{ModuleWord, RAW, Word};
use super::{Entry, NewValue, Text, Value};
use crate::module::FlatType;
use crate::table::Item;
use crate::types::{Collection, Hash, List, Set, SortedSet, Type};
use shoal_compression::{Dictionary, Frame};
use shoal_formats::intset::Intset;
use shoal_formats::listpack::Listpack;
use std::borrow::Cow;
use std::sync::Arc;

const WAS_VALID: &str = "the frame was made from a valid value";

/// The whole value of an entry as one run of plain bytes.
pub(crate) struct Flat<'a> {
    entry: &'a Entry,
    shape: Shape,
    flat_type: Option<&'static FlatType>,
    pub bytes: Cow<'a, [u8]>,
}

/// The parts of a compressed entry.
#[derive(Clone, Copy)]
pub(crate) struct Compressed<'a> {
    entry: &'a Entry,
    word: &'a CompressedWord,
    pub image: Image<'a>,
}

impl<'a> Flat<'a> {
    /// The approximate size of a plain value that has a flat form, or 0. This is quick.
    #[inline]
    pub fn size_of(value: Value<'_>) -> usize {
        let bytes = match value {
            Value::Module(module) => module.value().as_flat().map_or(0, |flat| flat.flat_bytes()),
            _ => borrowed(value).map_or(0, |(_, bytes)| bytes.len()),
        };
        if bytes <= COMPRESSED_MAX_BYTES { bytes } else { 0 }
    }

    /// The entry can be plain or compressed.
    pub fn of(entry: &'a Entry) -> Option<Self> {
        if let Some(compressed) = entry.compressed() {
            let Image { shape, frame } = compressed.image;
            let bytes = compressed.dictionary().decompress(frame, shape.plain_bytes).into();
            return Some(Self { entry, shape, flat_type: entry.flat_type(), bytes });
        }
        let value = Some(entry.value()).filter(|value| Self::size_of(*value) > 0)?;
        if let Value::Module(module) = value {
            let flat = module.value().as_flat()?;
            let bytes = flat.flatten();
            let shape = Shape { form: Form::Module, plain_bytes: bytes.len(), elements: 0 };
            return Some(Self { entry, shape, flat_type: Some(flat.flat_type()), bytes: bytes.into() });
        }
        let (form, bytes) = borrowed(value)?;
        let elements = match value {
            Value::List(list) => list.len(),
            Value::Set(set) => set.len(),
            Value::Hash(hash) => hash.len(),
            Value::SortedSet(set) => set.len(),
            _ => 0,
        };
        let shape = Shape { form, plain_bytes: bytes.len(), elements };
        Some(Self { entry, shape, flat_type: None, bytes: bytes.into() })
    }

    /// The entry with this frame of its bytes. Returns `None` if the frame is too long.
    pub fn to_compressed(&self, frame: Frame<'_>) -> Option<Entry> {
        let image = self.shape.image_of(frame.bytes)?;
        let word = CompressedWord::new(Arc::clone(frame.dictionary));
        Some(with_marks_of(self.entry, build(self.entry, self.entry.key(), word, self.flat_type, &image)))
    }

    pub fn to_plain(&self) -> Entry {
        with_marks_of(self.entry, Entry::new(self.entry.key(), self.value(), self.entry.expiry_ms()))
    }

    fn value(&self) -> NewValue<'_> {
        let bytes = &*self.bytes;
        let listpack = || Listpack::from_bytes(bytes).expect(WAS_VALID);
        match self.shape.form {
            Form::String if self.entry.header().has(RAW) => NewValue::RawBytes(bytes),
            Form::String => NewValue::Bytes(bytes),
            Form::List => List::Packed(listpack()).into(),
            Form::Set => Set::Packed(listpack()).into(),
            Form::Intset => Set::Integers(Intset::from_bytes(bytes).expect(WAS_VALID)).into(),
            Form::Hash => Hash::Packed(listpack()).into(),
            Form::WideHash => Hash::Wide(listpack()).into(),
            Form::SortedSet => SortedSet::Packed(listpack()).into(),
            Form::Module => NewValue::Object((self.flat_type.expect(WAS_VALID).unflatten)(bytes).into()),
        }
    }
}

impl<'a> Compressed<'a> {
    pub(super) fn new(entry: &'a Entry, word: &'a CompressedWord) -> Self {
        Self { entry, word, image: Image::parse(entry.inline_bytes()) }
    }

    pub fn dictionary(self) -> &'a Dictionary {
        self.word.dictionary()
    }

    /// The decompressed copy of an open value.
    pub fn copy(self) -> Option<&'a Entry> {
        self.word.copy()
    }

    pub(super) fn open(self) -> Value<'a> {
        let open =
            || self.word.open(Entry::new(&[], self.flat().value(), None), self.image.shape.plain_bytes);
        self.copy().unwrap_or_else(open).value()
    }

    #[cold]
    pub fn to_plain(self) -> Entry {
        self.flat().to_plain()
    }

    /// See [`Entry::copied`]. The copy is compressed too.
    pub(super) fn copied(self, key: &[u8]) -> Entry {
        build(self.entry, key, self.word.duplicate(), self.entry.flat_type(), self.entry.inline_bytes())
    }

    /// The entry is about to be freed.
    #[cold]
    pub(super) fn leave_dictionary(self) {
        self.dictionary().remove_value(self.image.shape.plain_bytes, self.image.frame.len());
    }

    fn flat(self) -> Flat<'a> {
        Flat::of(self.entry).expect(WAS_VALID)
    }
}

/// The form and the bytes of a value that consists of one block.
#[inline]
fn borrowed(value: Value<'_>) -> Option<(Form, &[u8])> {
    Some(match value {
        Value::String(Text::Bytes(bytes)) => (Form::String, bytes),
        Value::String(Text::Shared(bytes)) => (Form::String, bytes),
        Value::List(List::Packed(listpack)) => (Form::List, listpack.as_bytes()),
        Value::Set(Set::Packed(listpack)) => (Form::Set, listpack.as_bytes()),
        Value::Set(Set::Integers(intset)) => (Form::Intset, intset.as_bytes()),
        Value::Hash(Hash::Packed(listpack)) => (Form::Hash, listpack.as_bytes()),
        Value::Hash(Hash::Wide(listpack)) => (Form::WideHash, listpack.as_bytes()),
        Value::SortedSet(SortedSet::Packed(listpack)) => (Form::SortedSet, listpack.as_bytes()),
        _ => return None,
    })
}

/// A compressed entry with the encoding and the expiry of `model`.
fn build(
    model: &Entry,
    key: &[u8],
    word: CompressedWord,
    flat_type: Option<&'static FlatType>,
    image: &[u8],
) -> Entry {
    let Image { shape, frame } = Image::parse(image);
    word.dictionary().add_value(shape.plain_bytes, frame.len());
    let word = match flat_type {
        Some(flat_type) => Word::CompressedModule(ModuleWord { word, flat_type }),
        None if shape.kind() == Type::String => Word::CompressedString(word),
        None => Word::CompressedCollection(word),
    };
    Entry::build(key, model.header().flags() & RAW, model.expiry_ms(), word, image)
}

/// Gives the new form of an entry all that its database has noted in the old one. It is not a candidate.
fn with_marks_of(old: &Entry, mut new: Entry) -> Entry {
    new.set_access(old.access());
    new.set_saved(old.is_saved());
    new.set_memory_class(old.memory_class());
    new
}
