//! A node as the tree holds it: plain or compressed.

use super::node::Node;
use crate::mover::Mover;
use crate::sharing::{Contents, Part};
use crate::types::chain::Content;
use shoal_compression::Block;
use shoal_formats::stream_id::StreamId;
use std::ops::Deref;
use std::rc::Rc;

/// Its clones share the form.
#[derive(Clone, Debug)]
pub(super) struct StoredNode {
    form: Part<Form>,
    /// See [`crate::types::chain`].
    pub is_tried: bool,
}

#[derive(Clone, Debug)]
enum Form {
    Plain(Node),
    Cold(Box<Cold>),
}

/// A compressed node, with the facts that a trim needs.
#[derive(Clone, Debug)]
struct Cold {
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
        Self { form: Part::new(Form::Plain(node)), is_tried: false }
    }

    #[inline]
    pub fn read(&self) -> NodeRef<'_> {
        match &*self.form {
            Form::Plain(node) => NodeRef::Borrowed(node),
            Form::Cold(cold) => NodeRef::Copy(Rc::new(cold.decompress())),
        }
    }

    /// Makes the node plain, untried and unshared, for a change.
    #[inline]
    pub fn open(&mut self) -> &mut Node {
        if let Form::Cold(cold) = &*self.form {
            *self = Self::new(cold.decompress());
        }
        self.is_tried = false;
        let Form::Plain(node) = self.form.edit() else { unreachable!("the node was just decompressed") };
        node
    }

    /// The same node with this block of its listpack.
    pub fn to_cold(&self, base: StreamId, block: Block) -> Self {
        let is_tried = !block.is_provisional();
        let cold = Cold { block, live: self.live_len(), last_id: self.last_id(base) };
        Self { form: Part::new(Form::Cold(Box::new(cold))), is_tried }
    }

    pub fn plain(&self) -> Option<&Node> {
        if let Form::Plain(node) = &*self.form { Some(node) } else { None }
    }

    /// The node, if it is plain and untried.
    pub fn fresh(&self) -> Option<&Node> {
        if self.is_tried { None } else { self.plain() }
    }

    pub fn owners(&self) -> usize {
        self.form.owners()
    }

    pub fn content(&self) -> Content<'_> {
        match &*self.form {
            Form::Plain(node) => Content::Plain(node.listpack().as_bytes()),
            Form::Cold(cold) => Content::Compressed(&cold.block),
        }
    }

    /// The number of entries that are not deleted.
    pub fn live_len(&self) -> u64 {
        match &*self.form {
            Form::Plain(node) => node.counts().0,
            Form::Cold(cold) => cold.live,
        }
    }

    /// See [`Node::last_id`].
    pub fn last_id(&self, base: StreamId) -> Option<StreamId> {
        match &*self.form {
            Form::Plain(node) => node.last_id(base),
            Form::Cold(cold) => cold.last_id,
        }
    }

    pub fn clone_bytes(&self) -> usize {
        self.form.clone_bytes()
    }

    /// Moves a node that has a block of its own and is not shared.
    pub fn move_block(&mut self, mover: &mut Mover<'_>) {
        if self.plain().is_some_and(|node| node.listpack().is_packed()) {
            return;
        }
        mover.part(&mut self.form);
        match self.form.unshared() {
            Some(Form::Plain(node)) => mover.flat(node, |node| node.listpack().as_bytes()),
            Some(Form::Cold(cold)) => {
                mover.boxed(cold);
                mover.flat(cold.block.frame_mut(), |frame| frame);
            }
            None => {}
        }
    }
}

impl Contents for Form {
    fn clone_bytes(&self) -> usize {
        match self {
            Self::Plain(node) => node.listpack().clone_bytes() + size_of::<Self>() - size_of::<Node>(),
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
