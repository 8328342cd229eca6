//! Tells whether the cluster has nodes of older versions, which do not know all requests of this node.

use crate::surroundings::Base;

/// Whether no node is known to lack DELIVER and the newer forms of SPAN.
pub fn all_keep_order(base: &(impl Base + ?Sized)) -> bool {
    base.view().is_some_and(|view| !view.nodes.iter().any(|node| node.lacks_order))
}

pub(super) fn has_older_nodes(base: &(impl Base + ?Sized)) -> bool {
    base.view().is_some_and(|view| view.nodes.iter().any(|node| node.lacks_spans))
}
