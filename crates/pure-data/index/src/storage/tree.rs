//! A B-tree with shared nodes, which also knows the rank of each item.
//!
//! A branch has the last key of each child. It never keeps a removed key, so the order can depend on data
//! outside the tree.

use super::{fit, part_bytes, slice_bytes};
use shoal_store::sharing::{Contents, Part};
use std::cmp::Ordering;
use std::ops::Range;

const NODE_MAX_BYTES: usize = 2048;

#[derive(Clone, Debug, Default)]
pub struct Tree<K: Copy, V: Value = ()> {
    root: Option<Part<Node<K, V>>>,
    size_bytes: usize,
}

pub trait Value: Clone {
    fn heap_bytes(_items: &[(impl Copy, Self)]) -> usize {
        0
    }
}

impl Value for () {}

impl Value for Box<[u8]> {
    fn heap_bytes(items: &[(impl Copy, Self)]) -> usize {
        items.iter().map(|item| slice_bytes(&item.1)).sum()
    }
}

#[derive(Clone, Debug)]
enum Node<K: Copy, V: Value> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone, Debug)]
struct Child<K: Copy, V: Value> {
    last: K,
    count: usize,
    node: Part<Node<K, V>>,
}

impl<K: Copy + Ord, V: Value> Tree<K, V> {
    pub fn len(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.count())
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub fn insert(&mut self, key: K, value: V) {
        self.change(&|other| other.cmp(&key), Some((key, value)));
    }

    pub fn remove(&mut self, key: K) {
        self.change(&|other| other.cmp(&key), None);
    }

    /// Inserts, replaces or removes the item for which `order` gives `Equal`.
    pub fn change(&mut self, order: &impl Fn(&K) -> Ordering, new: Option<(K, V)>) {
        let bytes = &mut self.size_bytes;
        let mut root = self.root.take().unwrap_or_else(|| Node::Leaf(Vec::new()).into_part(bytes));
        root.edit().change(order, new, bytes);
        if let Some(right) = root.edit().split(bytes) {
            root = Node::Branch([root, right].into_iter().filter_map(Child::of).collect()).into_part(bytes);
        }
        let root_bytes = root.clone_bytes();
        self.root = match root.edit() {
            Node::Leaf(items) if items.is_empty() => None,
            Node::Branch(children) if children.len() <= 1 => children.pop().map(|child| child.node),
            _ => return self.root = Some(root),
        };
        *bytes -= root_bytes;
    }

    /// The first item that is not before the wanted place.
    pub fn first(&self, is_before: impl Fn(&K) -> bool) -> Option<&(K, V)> {
        self.rest_of_leaf(is_before)?.first()
    }

    /// The item of [`Tree::first`], and the items after it in the same leaf.
    pub fn rest_of_leaf(&self, is_before: impl Fn(&K) -> bool) -> Option<&[(K, V)]> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Leaf(items) => return items.get(items.partition_point(|item| is_before(&item.0))..),
                Node::Branch(children) => {
                    node = &children.get(children.partition_point(|child| is_before(&child.last)))?.node;
                }
            }
        }
    }

    /// The number of items before the wanted place.
    pub fn rank(&self, is_before: impl Fn(&K) -> bool) -> usize {
        let mut rank = 0;
        let mut node = self.root.as_deref();
        loop {
            match node {
                None => return rank,
                Some(Node::Leaf(items)) => return rank + items.partition_point(|item| is_before(&item.0)),
                Some(Node::Branch(children)) => {
                    let at = children.partition_point(|child| is_before(&child.last));
                    rank += children[..at].iter().map(|child| child.count).sum::<usize>();
                    node = children.get(at).map(|child| &*child.node);
                }
            }
        }
    }

    pub fn keys(&self, ranks: Range<usize>) -> impl Iterator<Item = K> {
        let mut rank = ranks.start;
        let leaves = std::iter::from_fn(move || self.leaf_from(rank).inspect(|items| rank += items.len()));
        leaves.flatten().take(ranks.len()).map(|item| item.0)
    }

    fn leaf_from(&self, mut rank: usize) -> Option<&[(K, V)]> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Leaf(items) => return items.get(rank..).filter(|rest| !rest.is_empty()),
                Node::Branch(children) => {
                    let mut at = 0;
                    while rank >= children.get(at)?.count {
                        rank -= children[at].count;
                        at += 1;
                    }
                    node = &children[at].node;
                }
            }
        }
    }
}

/// In these functions, `bytes` is the memory of the tree.
impl<K: Copy, V: Value> Node<K, V> {
    fn change(&mut self, order: &impl Fn(&K) -> Ordering, new: Option<(K, V)>, bytes: &mut usize) {
        *bytes -= self.clone_bytes();
        match self {
            Self::Leaf(items) => {
                let length = items.len();
                match (items.binary_search_by(|item| order(&item.0)), new) {
                    (Ok(at), Some(item)) => items[at] = item,
                    (Ok(at), None) => {
                        items.remove(at);
                        fit(items, length - 1);
                    }
                    (Err(at), Some(item)) => {
                        fit(items, length + 1);
                        items.insert(at, item);
                    }
                    (Err(_), None) => {}
                }
            }
            Self::Branch(children) => {
                let at = children.partition_point(|child| order(&child.last).is_lt()).min(children.len() - 1);
                children[at].node.edit().change(order, new, bytes);
                Self::balance(children, at, bytes);
            }
        }
        *bytes += self.clone_bytes();
    }

    /// Joins a small child with a neighbour, and splits a large one.
    fn balance(children: &mut Vec<Child<K, V>>, mut at: usize, bytes: &mut usize) {
        if children[at].node.used_bytes() < NODE_MAX_BYTES / 4 && children.len() > 1 {
            at = at.min(children.len() - 2);
            let mut right = children.remove(at + 1).node;
            let left = children[at].node.edit();
            *bytes -= left.clone_bytes() + right.clone_bytes();
            match (&mut *left, right.edit()) {
                (Self::Leaf(left), Self::Leaf(right)) => append(left, right),
                (Self::Branch(left), Self::Branch(right)) => append(left, right),
                _ => unreachable!("all leaves have the same depth"),
            }
            *bytes += left.clone_bytes();
        }
        if let Some(right) = children[at].node.edit().split(bytes).and_then(Child::of) {
            children.insert(at + 1, right);
        }
        fit(children, children.len());
        let child = &mut children[at];
        child.last = child.node.last().unwrap_or(child.last);
        child.count = child.node.count();
    }

    fn split(&mut self, bytes: &mut usize) -> Option<Part<Self>> {
        fn second_half<T>(items: &mut Vec<T>) -> Vec<T> {
            let half = items.split_off(items.len() / 2);
            items.shrink_to_fit();
            half
        }
        if self.used_bytes() <= NODE_MAX_BYTES {
            return None;
        }
        *bytes -= self.clone_bytes();
        let right = match self {
            Self::Leaf(items) => Self::Leaf(second_half(items)),
            Self::Branch(children) => Self::Branch(second_half(children)),
        };
        *bytes += self.clone_bytes();
        Some(right.into_part(bytes))
    }

    fn into_part(self, bytes: &mut usize) -> Part<Self> {
        *bytes += self.clone_bytes();
        Part::new(self)
    }

    fn used_bytes(&self) -> usize {
        match self {
            Self::Leaf(items) => size_of_val(&items[..]),
            Self::Branch(children) => size_of_val(&children[..]),
        }
    }

    fn count(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch(children) => children.iter().map(|child| child.count).sum(),
        }
    }

    fn last(&self) -> Option<K> {
        match self {
            Self::Leaf(items) => items.last().map(|item| item.0),
            Self::Branch(children) => children.last().map(|child| child.last),
        }
    }
}

impl<K: Copy, V: Value> Child<K, V> {
    fn of(node: Part<Node<K, V>>) -> Option<Self> {
        Some(Self { last: node.last()?, count: node.count(), node })
    }
}

impl<K: Copy, V: Value> Contents for Node<K, V> {
    fn clone_bytes(&self) -> usize {
        match self {
            Self::Leaf(items) => part_bytes::<Self>() + slice_bytes(items) + V::heap_bytes(items),
            Self::Branch(children) => part_bytes::<Self>() + slice_bytes(children),
        }
    }
}

fn append<T>(left: &mut Vec<T>, right: &mut Vec<T>) {
    fit(left, left.len() + right.len());
    left.append(right);
}
