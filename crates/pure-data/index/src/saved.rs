//! Links the vectors of an index, and saves and adopts their links.
//!
//! ```text
//!  piece:  version │ position of the field │ node │ node │ …
//!  node:   id │ key │ position among the vectors of the key │ fingerprint │ levels
//! ```
//!
//! All numbers are varints. The key, the levels and each level follow their length in bytes.
//! A level has the ids of the neighbours.

use crate::fields::FieldIndex;
use crate::fields::vector::VectorField;
use crate::storage::{Tree, varint};
use crate::{Budget, DocumentId, Index};
use shoal_hnsw::{LEVEL_MAX, LINKS_MAX, NodeId};
use shoal_protocol::block_bytes;
use shoal_store::account::{Account, Booking};
use std::sync::Arc;

const VERSION: u8 = 1;
/// A snapshot copies each piece several times. Only a long key gives a larger one.
const PIECE_BYTES: usize = 32 << 10;
const PIECE_MAX_BYTES: usize = 1 << 20;
const NODE_NS: usize = 2000;
const BYTE_NS: usize = 80;

/// The loaded pieces. They refer to each other, so all of them stay until the last one is adopted.
#[derive(Clone, Debug, Default)]
pub struct Saved {
    pieces: Vec<Arc<Vec<u8>>>,
    pieces_bytes: usize,
    /// The next node: its piece, and its offset behind the header.
    next: (usize, usize),
    /// The field, the saved id, the document and the position of each adopted node.
    /// A removal can change its present id.
    adopted: Tree<(u32, NodeId, DocumentId, u32)>,
    booking: Option<Arc<Booking>>,
}

struct SavedNode<'a> {
    id: NodeId,
    key: &'a [u8],
    position: usize,
    fingerprint: u64,
    levels: &'a [u8],
}

impl Index {
    /// Whether saved links, orphans or unlinked vectors wait for [`Index::work`].
    pub fn has_work(&self) -> bool {
        !self.saved.pieces.is_empty()
            || self
                .fields
                .iter()
                .filter_map(FieldIndex::vectors)
                .any(|field| field.unlinked_len() > 0 || field.has_orphans())
    }

    /// Adopts saved links, removes orphans, and then links the other vectors. Only linked nodes become
    /// orphans, so this order bounds their number. It takes at least one step. No scan may be running.
    pub fn work(&mut self, budget: &mut Budget) {
        while self
            .adopt_next()
            .or_else(|| self.remove_orphan())
            .or_else(|| self.link_next())
            .is_some_and(|work_ns| budget.spend(work_ns).is_ok())
        {}
        self.saved.booking.iter().for_each(|booking| booking.raise_to(self.saved.size_bytes()));
    }

    /// Writes the links of all graphs, in pieces of at most 1 MiB.
    pub fn save_graphs(&self, write: &mut dyn FnMut(&[u8])) {
        if !self.saved.pieces.is_empty() {
            // All present links come from these pieces.
            return self.saved.pieces.iter().for_each(|piece| write(piece));
        }
        for (at, field) in self.fields.iter().enumerate() {
            let Some(field) = field.vectors().filter(|field| !field.is_flat) else { continue };
            let mut piece = vec![VERSION];
            varint::push(&mut piece, at as u64);
            let header_bytes = piece.len();
            let nodes = (0..self.keys.end()).flat_map(|id| field.nodes(id).enumerate());
            let nodes = nodes.filter_map(|(position, node)| self.encode_node(field, position, node));
            for node in nodes.filter(|node| header_bytes + node.len() <= PIECE_MAX_BYTES) {
                if piece.len() > header_bytes && piece.len() + node.len() > PIECE_BYTES {
                    write(&piece);
                    piece.truncate(header_bytes);
                }
                piece.extend(node);
            }
            if piece.len() > header_bytes {
                write(&piece);
            }
        }
    }

    /// Keeps a piece of [`Index::save_graphs`] until the scan has ended. Invalid data is ignored.
    pub fn load_graph(&mut self, piece: Vec<u8>) {
        if piece.first() == Some(&VERSION) && piece.len() <= PIECE_MAX_BYTES {
            self.saved.pieces_bytes += block_bytes(piece.capacity());
            self.saved.pieces.push(piece.into());
        }
    }

    /// Counts the loaded pieces for this account until they are adopted.
    /// They are not data, so they must cause no eviction.
    pub fn charge_loaded_graphs(&mut self, account: &Account) {
        self.saved.booking = Some(account.book(self.saved.size_bytes()).into());
    }

    fn encode_node(&self, field: &VectorField, position: usize, node: NodeId) -> Option<Vec<u8>> {
        let mut levels = Vec::new();
        let mut bytes = Vec::new();
        for level in field.graph.links(node) {
            level.iter().for_each(|neighbour| varint::push(&mut bytes, *neighbour));
            varint::push_text(&mut levels, &bytes);
            bytes.clear();
        }
        varint::push(&mut bytes, node);
        varint::push_text(&mut bytes, self.key(field.owners.at(node)));
        varint::push(&mut bytes, position as u64);
        varint::push(&mut bytes, field.graph.fingerprint(node)?);
        varint::push_text(&mut bytes, &levels);
        (!levels.is_empty()).then_some(bytes)
    }

    fn remove_orphan(&mut self) -> Option<usize> {
        self.fields.iter_mut().filter_map(FieldIndex::vectors_mut).find_map(VectorField::remove_orphan)
    }

    fn link_next(&mut self) -> Option<usize> {
        let fields =
            self.fields.iter_mut().filter_map(FieldIndex::vectors_mut).filter(|field| !field.is_flat);
        fields.max_by_key(|field| field.unlinked_len())?.graph.link_next()
    }

    /// Returns the work in nanoseconds, or `None` if no piece is left.
    fn adopt_next(&mut self) -> Option<usize> {
        let (number, offset) = self.saved.next;
        let piece = Arc::clone(self.saved.pieces.get(number)?);
        let mut nodes = &piece[1..];
        let field = varint::take(&mut nodes);
        let mut rest = &nodes[offset..];
        if let Some((field, node)) = field.zip(SavedNode::take(&mut rest)) {
            self.saved.next.1 = nodes.len() - rest.len();
            self.adopt(field as u32, &node);
            return Some(NODE_NS + node.levels.len() * BYTE_NS);
        }
        self.saved.next = (number + 1, 0);
        if number + 1 == self.saved.pieces.len() {
            self.saved = Saved::default();
        }
        Some(NODE_NS)
    }

    fn adopt(&mut self, at: u32, saved: &SavedNode) -> Option<()> {
        let field = self.fields.get_mut(at as usize)?.vectors_mut().filter(|field| !field.is_flat)?;
        let owner = self.keys.find(saved.key)?;
        let node = field.node(owner, saved.position)?;
        field.graph.fingerprint(node).filter(|fingerprint| *fingerprint == saved.fingerprint)?;
        let present = |id: u64| {
            let found = self.saved.adopted.first(|key| *key < (at, id as NodeId, 0, 0)).map(|item| item.0);
            let found = found.filter(|key| (key.0, key.1) == (at, id as NodeId));
            found
                .and_then(|(_, _, owner, position)| field.node(owner, position as usize))
                .unwrap_or(NodeId::MAX)
        };
        let mut rest = saved.levels;
        let levels = std::iter::from_fn(|| varint::take_text(&mut rest)).take(LEVEL_MAX + 1);
        let levels: Vec<Vec<_>> =
            levels.map(|level| varint::all(level).take(2 * LINKS_MAX).map(present).collect()).collect();
        let adopted = (at, saved.id, owner, saved.position as u32);
        field.graph.restore_links(node, &levels).then(|| self.saved.adopted.insert(adopted, ()))
    }
}

impl Saved {
    pub fn size_bytes(&self) -> usize {
        self.pieces_bytes + self.adopted.size_bytes()
    }
}

impl<'a> SavedNode<'a> {
    fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        Some(Self {
            id: varint::take(bytes)? as NodeId,
            key: varint::take_text(bytes)?,
            position: varint::take(bytes)? as usize,
            fingerprint: varint::take(bytes)?,
            levels: varint::take_text(bytes)?,
        })
    }
}
