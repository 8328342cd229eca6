//! The commands and categories of modules, which Shoal lacks.
//!
//! Rules for them are kept, so that users can move between these servers. Other unknown names stay errors, because a misspelled
//! `-flushall` must not pass.

use shoal_protocol::modules::feature_of_command;

const CATEGORIES: &str = "@bloom @cms @cuckoo @json @search @tdigest @timeseries @topk";

/// Whether only servers with modules have this command, subcommand or category. Case does not matter.
pub fn is_foreign(name: &[u8]) -> bool {
    feature_of_command(name).is_some()
        || CATEGORIES.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}
