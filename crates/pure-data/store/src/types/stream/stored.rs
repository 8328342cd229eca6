//! A node as the tree holds it: plain or compressed.

use super::node::Node;
use crate::mover::Mover;
use crate::sharing::{Contents, Part};
use crate::types::chain::Content;
use shoal_compression::Block;
use shoal_formats::stream_id::StreamId;
use std::ops::Deref;
use std::rc::Rc;

#[derive(Clone, Debug)]
pub(super) enum StoredNode {
    /// See [`crate::types::chain`] for `is_tried`.
    Plain {
        node: Node,
        is_tried: bool,
    },
    Cold(Box<Cold>),
}

/// A compressed node, with the facts that a trim needs.
#[derive(Clone, Debug)]
pub(super) struct Cold {
    block: Block,
    live: u64,
    last_id: Option<StreamId>,
}

/// A node for a reader. A decompressed copy lasts as long as the entries that were read from it.
#[derive(Clone, Debug)]
pub(super) enum NodeRef<'a> {
    Borrowed(&'a Node),
    Copy(Rc<Node>),
}

impl StoredNode {
    pub fn new(node: Node) -> Self {
        Self::Plain { node, is_tried: false }
    }

    #[inline]
    pub fn read(&self) -> NodeRef<'_> {
        match self {
            Self::Plain { node, .. } => NodeRef::Borrowed(node),
            Self::Cold(cold) => NodeRef::Copy(Rc::new(cold.decompress())),
        }
    }

    /// Makes the node plain and untried, for a change.
    #[inline]
    pub fn open(&mut self) -> &mut Node {
        if let Self::Cold(cold) = self {
            *self = Self::new(cold.decompress());
        }
        let Self::Plain { node, is_tried } = self else { unreachable!("the node was just decompressed") };
        *is_tried = false;
        node
    }

    /// The same node with this block of its listpack.
    pub fn to_cold(&self, base: StreamId, block: Block) -> Self {
        Self::Cold(Box::new(Cold { block, live: self.live_len(), last_id: self.last_id(base) }))
    }

    /// Marks a plain node as tried.
    pub fn give_up(&mut self) {
        if let Self::Plain { is_tried, .. } = self {
            *is_tried = true;
        }
    }

    /// The node, if it is plain and untried.
    pub fn fresh(&self) -> Option<&Node> {
        if let Self::Plain { node, is_tried: false } = self { Some(node) } else { None }
    }

    pub fn is_tried(&self) -> bool {
        match self {
            Self::Plain { is_tried, .. } => *is_tried,
            Self::Cold(cold) => !cold.block.is_provisional(),
        }
    }

    pub fn content(&self) -> Content<'_> {
        match self {
            Self::Plain { node, .. } => Content::Plain(node.listpack().as_bytes()),
            Self::Cold(cold) => Content::Compressed(&cold.block),
        }
    }

    /// The number of entries that are not deleted.
    pub fn live_len(&self) -> u64 {
        match self {
            Self::Plain { node, .. } => node.counts().0,
            Self::Cold(cold) => cold.live,
        }
    }

    /// See [`Node::last_id`].
    pub fn last_id(&self, base: StreamId) -> Option<StreamId> {
        match self {
            Self::Plain { node, .. } => node.last_id(base),
            Self::Cold(cold) => cold.last_id,
        }
    }

    /// Moves a node that has a block of its own and is not shared.
    pub fn move_block(stored: &mut Part<Self>, mover: &mut Mover<'_>) {
        if matches!(&**stored, Self::Plain { node, .. } if node.listpack().is_packed()) {
            return;
        }
        mover.part(stored);
        match stored.unshared() {
            Some(Self::Plain { node, .. }) => mover.flat(node, |node| node.listpack().as_bytes()),
            Some(Self::Cold(cold)) => {
                mover.boxed(cold);
                mover.flat(cold.block.frame_mut(), |frame| frame);
            }
            None => {}
        }
    }
}

impl Contents for StoredNode {
    fn clone_bytes(&self) -> usize {
        match self {
            Self::Plain { node, .. } => node.listpack().clone_bytes() + size_of::<Self>() - size_of::<Node>(),
            Self::Cold(cold) => {
                cold.block.clone_bytes() + size_of::<Self>() + size_of::<Cold>() - size_of::<Block>()
            }
        }
    }
}

impl Cold {
    #[cold]
    fn decompress(&self) -> Node {
        Node::of_checked(&self.block.decompress())
    }
}

impl Deref for NodeRef<'_> {
    type Target = Node;

    #[inline]
    fn deref(&self) -> &Node {
        match self {
            Self::Borrowed(node) => node,
            Self::Copy(node) => node,
        }
    }
}
