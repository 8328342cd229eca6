//! Options that are given twice with different values.

use crate::output::err;

/// The options so far, with their values.
#[derive(Debug, Default)]
pub struct Given<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Given<'a> {
    /// Remembers an option. Returns true if it had another value before.
    pub fn changes(&mut self, name: &'a [u8], value: &'a [u8]) -> bool {
        let earlier = self.0.iter().rfind(|(other, _)| *other == name);
        let is_changed = earlier.is_some_and(|(_, earlier)| *earlier != value);
        self.0.push((name, value));
        is_changed
    }

    /// Remembers an option whose last value counts, because aliases and wrappers give it a default.
    /// Warns of another value.
    pub fn replace(&mut self, name: &'a [u8], value: &'a [u8]) {
        if self.changes(name, value) {
            err!("WARNING: {} is given twice. Only the last value counts.", String::from_utf8_lossy(name));
        }
    }
}
