//! Reads the configuration files of nodes.

use std::collections::BTreeSet;
use std::path::Path;

use shoal_protocol::quoting::split_arguments;

/// The words of each directive. Its name is in lower case.
#[derive(Debug, Default)]
pub(crate) struct Directives(Vec<Vec<Vec<u8>>>);

impl Directives {
    /// Reads a file. A missing file has no directives.
    pub(crate) fn read(file: &Path) -> Self {
        Self::parse(&std::fs::read(file).unwrap_or_default())
    }

    pub(crate) fn parse(text: &[u8]) -> Self {
        let directive = |line: &[u8]| {
            let mut words = split_arguments(line.trim_ascii()).ok()?;
            words.first_mut().filter(|name| !name.starts_with(b"#"))?.make_ascii_lowercase();
            Some(words)
        };
        Self(text.split(|byte| *byte == b'\n').filter_map(directive).collect())
    }

    /// The names of the directives whose lines differ.
    pub(crate) fn differences(&self, other: &Self) -> BTreeSet<String> {
        let names = self.0.iter().chain(&other.0).map(|words| &words[0]);
        let differs = |name: &&Vec<u8>| self.lines(name).ne(other.lines(name));
        names.filter(differs).map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }

    /// The first argument of the last line with this name.
    pub(crate) fn value(&self, name: &str) -> Option<Vec<u8>> {
        self.lines(name.as_bytes()).last()?.get(1).cloned()
    }

    /// Works like [`Self::value`], for a value that is text.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        String::from_utf8(self.value(name)?).ok()
    }

    /// The value of a directive in a file of shared settings. Its lines have the kind, the name, three words
    /// about the change, and the value. A line without a value ends the sharing.
    pub(crate) fn shared_value(&self, name: &str) -> Option<&Vec<u8>> {
        let mut changes = self.0.iter().rev().filter(|words| words[0] == b"directive");
        changes.find(|words| words.get(1).is_some_and(|own| own == name.as_bytes()))?.get(5)
    }

    fn lines<'a>(&'a self, name: &'a [u8]) -> impl Iterator<Item = &'a Vec<Vec<u8>>> {
        self.0.iter().filter(move |words| words[0] == name)
    }
}

/// The text of a file without the lines whose directive `is_dropped` accepts.
pub(crate) fn without(text: &[u8], is_dropped: impl Fn(&Directives) -> bool) -> Vec<u8> {
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    lines.filter(|line| !is_dropped(&Directives::parse(line))).flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_directives_differ() {
        let old = Directives::parse(b"# a\nsave 1 1\nSAVE 2 2\nmaxmemory 1\nbind a\n");
        let new = Directives::parse(b"maxmemory \"2\"\r\nsave 1 1\nsave  2 2\n# it's b\ndurability disk\n");
        assert_eq!(Vec::from_iter(old.differences(&new)), ["bind", "durability", "maxmemory"]);
    }
}
