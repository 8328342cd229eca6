//! The search for near vectors. Vector sets and search indexes use the same [`Graph`].
//!
//! ```text
//!  bytes or numbers ── Space ──▶ Vector ── Graph::add ──▶ unlinked node ── Graph::link_next ──▶ linked node
//!                                                              └── Graph::restore_links ──┘
//! ```
//!
//! Searches compare the query with each unlinked node. So a graph that never links is an exact, flat index.
//!
//! The algorithm is that of Malkov and Yashunin, "Efficient and robust approximate nearest neighbor search
//! using Hierarchical Navigable Small World graphs" (2016, arXiv:1603.09320). Unlike there, each link exists
//! in both directions. So a deletion finds all links to its node. Redis also requires this of a stored vector
//! set.

mod graph;
mod kernels;
mod rows;
mod space;

pub use graph::{
    Graph, Interrupted, LEVEL_MAX, LINKS_MAX, NODES_MAX, Neighbour, NodeId, Predicate, Searched, Spend,
};
pub use rows::Rows;
pub use space::{BadVector, DIMENSION_MAX, Element, Metric, Space, Vector};
