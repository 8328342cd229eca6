//! The fast path for the usual paths, such as `$.a[1]["b c"]`. It reads the keys from the text, and allocates
//! nothing.

use super::{is_in_name, is_old};
use crate::value::{Key, Node};
use shoal_protocol::number::parse_i64;

/// The keys at the start of a path. They end before the first step that is not plain.
pub(crate) struct PlainKeys<'a> {
    rest: &'a [u8],
    /// The next name needs no dot.
    is_bare: bool,
}

impl<'a> PlainKeys<'a> {
    #[inline]
    pub fn new(text: &'a [u8]) -> Self {
        match text {
            b"." => Self { rest: &[], is_bare: false },
            _ if is_old(text) => Self { rest: text, is_bare: !matches!(text, [b'.' | b'[', ..]) },
            _ => Self { rest: &text[1..], is_bare: false },
        }
    }

    /// Whether the keys so far are the whole path.
    #[inline]
    pub fn is_at_end(&self) -> bool {
        self.rest.is_empty() && !self.is_bare
    }

    /// The match, if the path is plain and has one.
    #[inline]
    pub fn follow(mut self, root: Node<'_>) -> Option<Node<'_>> {
        let mut node = root;
        for key in &mut self {
            (_, node) = node.find(key)?;
        }
        self.is_at_end().then_some(node)
    }
}

impl<'a> Iterator for PlainKeys<'a> {
    type Item = Key<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Key<'a>> {
        let text = match self.rest {
            text if self.is_bare => text,
            [b'.', text @ ..] => text,
            [b'[', text @ ..] => {
                let (key, rest) = in_brackets(text)?;
                self.rest = rest;
                return Some(key);
            }
            _ => return None,
        };
        let (name, rest) = text.split_at(text.iter().take_while(|byte| is_in_name(**byte)).count());
        if name.is_empty() {
            return None;
        }
        *self = Self { rest, is_bare: false };
        Some(Key::Name(name))
    }
}

/// Reads a key after its `[`. Returns it with the text after its `]`.
fn in_brackets(text: &[u8]) -> Option<(Key<'_>, &[u8])> {
    if let [quote @ (b'"' | b'\''), text @ ..] = text {
        let (name, rest) = text.split_at(text.iter().position(|byte| byte == quote || *byte == b'\\')?);
        return Some((Key::Name(name), rest.strip_prefix(&[*quote, b']'])?));
    }
    let (digits, rest) = text.split_at(text.iter().position(|byte| *byte == b']')?);
    Some((Key::Index(parse_i64(digits)?), &rest[1..]))
}
