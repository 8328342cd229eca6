//! The view that `value-compression` has of lists and streams: a chain of nodes, whose ends stay plain.
//!
//! An inner node is *tried* if compression has shrunk it or has given up on it. A change of a node
//! decompresses it, and makes it untried again.

use crate::entry::{COMPRESSED_MAX_BYTES, Value, ValueMut};
use crate::sharing::Contents;
use crate::types::List;
use shoal_compression::{Block, looks_random};
use shoal_protocol::size_class;
use std::borrow::Cow;

/// A builder compresses the nodes behind this number itself. Otherwise one huge value would have to fit
/// plain.
pub(crate) const PLAIN_NODES_MAX: usize = 128;

/// The index of a list's node, or the base of a stream's node.
pub(crate) type Place = u128;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Content<'a> {
    Plain(&'a [u8]),
    Compressed(&'a Block),
}

/// The functions take only the places that the chain has returned since its last change.
pub(crate) trait Chain {
    /// The number of nodes between the two ends.
    fn inner_len(&self) -> usize;

    fn untried_len(&self) -> usize;

    /// The plain size of a typical node.
    fn node_bytes(&self) -> usize;

    fn next_untried(&mut self) -> Option<Place>;

    /// The inner node that comes `skipped` nodes behind the first one from this place on.
    fn place_from(&self, place: Place, skipped: usize) -> Option<Place>;

    fn content(&self, place: Place) -> Content<'_>;

    fn is_tried(&self, place: Place) -> bool;

    /// The number of collections that share a node, such as copies and the view of a snapshot.
    fn owners(&self, place: Place) -> usize;

    /// Marks a node as tried, and leaves its memory as it is.
    fn keep(&mut self, place: Place);

    /// Gives a node its form, which is plain without a block. It then counts as tried, unless the block is
    /// provisional.
    fn close(&mut self, place: Place, block: Option<Block>);

    /// Makes a node plain and untried.
    fn open(&mut self, place: Place);

    /// Compresses a plain node without a codec. See [`Block::provisional`].
    fn close_provisionally(&mut self, place: Place) {
        if let Content::Plain(bytes) = self.content(place)
            && let Some(block) = provisional_block(bytes)
        {
            self.close(place, Some(block));
        }
    }
}

impl<'a> Content<'a> {
    pub fn to_bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Plain(bytes) => bytes.into(),
            Self::Compressed(block) => block.decompress().into(),
        }
    }
}

impl Contents for Block {
    fn clone_bytes(&self) -> usize {
        size_class(size_of::<usize>() + size_of::<Self>()) + size_class(self.frame_bytes())
    }
}

pub(crate) fn provisional_block(bytes: &[u8]) -> Option<Block> {
    (bytes.len() <= COMPRESSED_MAX_BYTES && !looks_random(bytes)).then(|| Block::provisional(bytes))?
}

/// The memory that the compressed nodes would need in addition if they were plain.
pub(crate) fn saved_bytes(chain: &dyn Chain) -> usize {
    let places = std::iter::successors(chain.place_from(0, 0), |place| chain.place_from(*place, 1));
    let saving = |place| match chain.content(place) {
        Content::Compressed(block) => size_class(block.plain_bytes()).saturating_sub(block.clone_bytes()),
        Content::Plain(_) => 0,
    };
    places.map(saving).sum()
}

#[inline]
pub(crate) fn of(value: Value<'_>) -> Option<&dyn Chain> {
    match value {
        // `list-compress-depth` asks for the compression that Redis has.
        Value::List(List::Quick(list)) if list.compress_depth() == 0 => Some(&**list),
        Value::Stream(stream) => Some(stream.log().chain()),
        _ => None,
    }
}

pub(crate) fn of_mut(value: ValueMut<'_>) -> Option<&mut dyn Chain> {
    match value {
        ValueMut::List(List::Quick(list)) if list.compress_depth() == 0 => Some(&mut **list),
        ValueMut::Stream(stream) => Some(stream.log_mut().chain_mut()),
        _ => None,
    }
}
