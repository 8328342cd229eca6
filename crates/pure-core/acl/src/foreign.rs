//! The commands of modules that Shoal lacks.
//!
//! Rules for them are kept, so that users can move between these servers.
//! Other unknown names stay errors, because a misspelled `-flushall` must not pass.

use shoal_protocol::modules::feature_of_command;

/// Whether only servers with modules have this command or subcommand. Case does not matter.
pub fn is_foreign(name: &[u8]) -> bool {
    feature_of_command(name).is_some()
}
