//! Builds a large document with short commands. So the import of its slot stalls no client.

use crate::path::push_name;
use crate::value::{Kind, Node};

/// A smaller value is one argument, and a command ends after this many bytes.
const PIECE_BYTES: usize = 64 * 1024;
/// Each field repeats the path of its object. So a container with a longer path or name stays whole.
const REPEATED_MAX_BYTES: usize = 1024;

type Write<'w> = &'w mut dyn FnMut(&[&[u8]]);

/// Returns false, and writes nothing, if the document stays whole.
pub fn rebuild(key: &[u8], root: Node<'_>, write: Write<'_>) -> bool {
    if key.len() > REPEATED_MAX_BYTES {
        return false;
    }
    let Some(empty) = empty_text(b"$", root) else { return false };
    write(&[b"JSON.SET", key, b"$", empty]);
    fill(key, b"$", root, write);
    true
}

/// Adds the children to the empty container at a path.
fn fill(key: &[u8], path: &[u8], container: Node<'_>, write: Write<'_>) {
    let is_array = container.kind() == Kind::Array;
    let head: &[&[u8]] = if is_array { &[b"JSON.ARRAPPEND", key, path] } else { &[b"JSON.MSET"] };
    let mut words = Vec::new();
    let mut size_bytes = 0;
    for (index, child) in container.children().enumerate() {
        let mut inner = path.to_vec();
        if is_array {
            inner.extend(format!("[{index}]").bytes());
        } else {
            push_name(&mut inner, child.name);
            words.extend([key.to_vec(), inner.clone()]);
        }
        let empty = empty_text(&inner, child.node);
        let text = empty.map_or_else(|| child.node.to_text(), <[u8]>::to_vec);
        size_bytes += key.len() + inner.len() + text.len();
        words.push(text);
        if empty.is_some() || size_bytes >= PIECE_BYTES || index + 1 == container.count() {
            write(&Vec::from_iter(head.iter().copied().chain(words.iter().map(Vec::as_slice))));
            words.clear();
            size_bytes = 0;
        }
        if empty.is_some() {
            fill(key, &inner, child.node, write);
        }
    }
}

/// The text without the children, if they follow in further commands.
fn empty_text(path: &[u8], node: Node<'_>) -> Option<&'static [u8]> {
    // Other servers may misread a path with an unusual name.
    let is_usual = |name: &[u8]| {
        (1..=REPEATED_MAX_BYTES).contains(&name.len()) && !name.iter().any(u8::is_ascii_control)
    };
    match node.kind() {
        _ if node.size_bytes() <= PIECE_BYTES || path.len() > REPEATED_MAX_BYTES => None,
        Kind::Array => Some(b"[]"),
        Kind::Object if node.children().all(|child| is_usual(child.name)) => Some(b"{}"),
        _ => None,
    }
}
