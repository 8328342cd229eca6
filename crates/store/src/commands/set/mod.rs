//! Set commands. `commands.json` lists them in the group `set`.

pub(super) mod algebra;
pub(super) mod change;
pub(super) mod pop;
pub(super) mod read;

use super::Handler;
use shoal_protocol::CommandId;


#[cfg(test)]
mod tests;
