//! Hash commands. `commands.json` and `later-commands.json` list them in the group `hash`.

pub(super) mod change;
pub(super) mod combined;
pub(super) mod expire;
mod fields;
pub(super) mod import;
pub(super) mod number;
pub(super) mod random;
pub(super) mod read;

#[cfg(test)]
mod combined_tests;
#[cfg(test)]
mod expire_tests;
#[cfg(test)]
mod tests;
