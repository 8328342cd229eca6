//! The text of messages and of the file: a line with the kind, and then lines with a name and a value.
//!
//! A reader ignores unknown names, so later versions can add some.

use crate::NodeId;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;

/// Longer texts are refused. The longest list of leaving nodes fits.
const TEXT_MAX_BYTES: usize = 128 * 1024;

pub(super) struct Fields<'a> {
    pub kind: &'a str,
    values: BTreeMap<&'a str, &'a str>,
}

impl<'a> Fields<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok().filter(|text| text.len() <= TEXT_MAX_BYTES)?;
        let mut lines = text.split('\n');
        Some(Self { kind: lines.next()?, values: lines.filter_map(|line| line.split_once(' ')).collect() })
    }

    pub fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        self.values.get(name)?.parse().ok()
    }

    /// A missing text is empty.
    pub fn text(&self, name: &str) -> String {
        one_line(self.values.get(name).unwrap_or(&""))
    }

    pub fn node(&self, name: &str) -> Option<NodeId> {
        NodeId::parse(self.values.get(name)?.as_bytes())
    }

    pub fn nodes<T: FromIterator<NodeId>>(&self, name: &str) -> Option<T> {
        let words = self.values.get(name).unwrap_or(&"").split_whitespace();
        words.map(|word| NodeId::parse(word.as_bytes())).collect()
    }
}

pub(super) fn write(formatter: &mut fmt::Formatter<'_>, fields: &[(&str, &dyn Display)]) -> fmt::Result {
    fields.iter().try_for_each(|(name, value)| writeln!(formatter, "{name} {}", one_line(&value.to_string())))
}

pub(super) fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(NodeId::as_str).collect::<Vec<_>>().join(" ")
}

/// Texts of other nodes reach the log and INFO, where a line break would begin another entry.
fn one_line(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_control(), " ")
}
