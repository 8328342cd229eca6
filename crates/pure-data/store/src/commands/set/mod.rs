//! Set commands. `commands.json` lists them in the group `set`.

pub(super) mod algebra;
pub(super) mod change;
pub(super) mod pop;
pub(super) mod read;

#[cfg(test)]
mod tests;
