//! Options that are given twice with different values.

use crate::console::err;
use crate::text::lossy;

/// The options so far, with their values.
#[derive(Debug, Default)]
pub(crate) struct Given<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Given<'a> {
    /// Remembers an option. Returns true if it had another value before.
    pub(crate) fn changes(&mut self, name: &'a [u8], value: &'a [u8]) -> bool {
        let earlier = self.0.iter().rfind(|(other, _)| *other == name);
        let is_changed = earlier.is_some_and(|(_, earlier)| *earlier != value);
        self.0.push((name, value));
        is_changed
    }

    /// Remembers an option whose last value counts, because aliases and wrappers give it a default. Warns of another value.
    pub(crate) fn replace(&mut self, name: &'a [u8], value: &'a [u8]) {
        if self.changes(name, value) {
            err!("WARNING: {} is given twice. Only the last value counts.", lossy(name));
        }
    }
}
