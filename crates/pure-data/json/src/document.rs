//! The value of a key.

use crate::stored;
use crate::text::Writer;
use crate::value::{Form, Kind, Node, Value};
use sha1_smol::Sha1;
use shoal_store::NewValue;
use shoal_store::digest::Digest;
use shoal_store::module::{FieldWriter, FlatType, FlatValue, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};

/// A longer text is written in pieces, and is not compressed.
const PIECE_BYTES: usize = 256 * 1024;

pub(crate) static TYPE: ModuleType =
    ModuleType { name: "ReJSON-RL", version: 3, readable_versions: &[0, 2, 3, 4], load: stored::load };

static FLAT_TYPE: FlatType =
    FlatType { module_type: &TYPE, unflatten: |bytes| Module::new(Document(Value::unflatten(bytes))) };

/// A JSON document. A clone shares the memory of a large one.
#[derive(Clone, Debug)]
pub struct Document(pub(crate) Value);

impl Document {
    #[inline]
    pub fn root(&self) -> Node<'_> {
        self.0.node()
    }

    pub(crate) fn into_new_value(self) -> NewValue<'static> {
        NewValue::Object(Module::new(self).into())
    }
}

impl Node<'_> {
    /// The compact JSON text.
    pub fn to_text(self) -> Vec<u8> {
        let mut text = Vec::new();
        Writer::write_pieces(self, PIECE_BYTES, &mut |piece| text.extend_from_slice(piece));
        text
    }
}

impl ModuleValue for Document {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, _samples: usize) -> usize {
        self.0.size_bytes()
    }

    fn is_document(&self) -> bool {
        true
    }

    fn as_flat(&self) -> Option<&dyn FlatValue> {
        Some(self)
    }

    fn free_effort(&self) -> usize {
        self.0.free_effort()
    }

    fn mix_into(&self, digest: &mut Digest) {
        let mut hash = Sha1::new();
        hash_value(self.root(), &mut hash);
        digest.mix(&hash.digest().bytes());
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        self.0.defragment(at, mover)
    }

    fn rebuild(&self, key: &[u8], write: &mut dyn FnMut(&[&[u8]])) -> bool {
        stored::rebuild(key, self.root(), write)
    }

    fn save(&self, _key: &[u8], stored: &mut FieldWriter<'_>) {
        let mut length = 0;
        Writer::write_pieces(self.root(), PIECE_BYTES, &mut |piece| {
            length += piece.len();
            // Each piece before the last one is longer than the limit, so this is the whole text.
            if length <= PIECE_BYTES {
                stored.text(piece);
            }
        });
        if length > PIECE_BYTES {
            stored.text_in_pieces(length, |write| Writer::write_pieces(self.root(), PIECE_BYTES, write));
        }
    }
}

impl FlatValue for Document {
    fn flat_type(&self) -> &'static FlatType {
        &FLAT_TYPE
    }

    fn flat_bytes(&self) -> usize {
        self.0.size_bytes()
    }

    fn flatten(&self) -> Vec<u8> {
        self.0.flatten()
    }

    fn owners(&self) -> usize {
        match &self.0 {
            Value::Packed(_) => 1,
            Value::Text(text) => text.owners(),
            Value::Array(array) => array.owners(),
            Value::Object(object) => object.owners(),
        }
    }
}

/// The order of fields does not count. After the same deletion, Redis has another order than Shoal.
fn hash_value(node: Node<'_>, hash: &mut Sha1) {
    hash.update(&[node.kind() as u8]);
    match (node.kind(), node.0) {
        (Kind::Object, _) => {
            let mut fields = Digest::default();
            for child in node.children() {
                let mut field = Sha1::new();
                hash_text(child.name, &mut field);
                hash_value(child.node, &mut field);
                fields.0.iter_mut().zip(field.digest().bytes()).for_each(|(byte, other)| *byte ^= other);
            }
            hash.update(&fields.0);
        }
        (Kind::Array, _) => {
            hash.update(&(node.count() as u64).to_le_bytes());
            node.children().for_each(|child| hash_value(child.node, hash));
        }
        (Kind::String, _) | (_, Form::Large(_)) => hash_text(node.string().unwrap_or_default(), hash),
        (_, Form::Packed(bytes)) => hash.update(bytes),
    }
}

fn hash_text(text: &[u8], hash: &mut Sha1) {
    hash.update(&(text.len() as u64).to_le_bytes());
    hash.update(text);
}
