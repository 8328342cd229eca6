//! Reads `shoal.conf`, the directives of all nodes of this machine.

use shoal_protocol::quoting::split_arguments;

pub(super) const COMMON_FILE: &str = "shoal.conf";

/// The words of each directive. Its name is in lower case.
#[derive(Debug, Default)]
pub(super) struct Common(Vec<Vec<Vec<u8>>>);

impl Common {
    /// Reads the file in the working directory. A missing file has no directives.
    pub(super) fn read() -> Self {
        Self::parse(&std::fs::read(COMMON_FILE).unwrap_or_default())
    }

    pub(super) fn parse(text: &[u8]) -> Self {
        let directive = |line: &[u8]| {
            let mut words = split_arguments(line.trim_ascii()).ok()?;
            words.first_mut().filter(|name| !name.starts_with(b"#"))?.make_ascii_lowercase();
            Some(words)
        };
        Self(text.split(|byte| *byte == b'\n').filter_map(directive).collect())
    }

    /// The first argument of the last line with this name.
    pub(super) fn value(&self, name: &str) -> Option<Vec<u8>> {
        self.0.iter().rfind(|words| words[0] == name.as_bytes())?.get(1).cloned()
    }
}
