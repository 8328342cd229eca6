//! Decides which commands go to a forwarding port.
//!
//! The decision comes before the command is sent. The error CROSSSLOT is not a reason to send it again,
//! because a script can have written before it returns that error. All other commands use the ordinary port,
//! which accepts the commands for a single node, and lets a read leave the idle time of its key unchanged.

use shoal_protocol::command::Properties;
use shoal_protocol::join::Targets;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, OwnedRequest, keys};

/// Whether a command can use the keys of several slots. If the user has chosen a node, a script or a command
/// such as DBSIZE concerns only that node, unless it names keys of several slots.
pub(super) fn is_needed(command: &Command, words: &[Vec<u8>], has_chosen_node: bool) -> bool {
    if !command.arity_fits(words.len()) {
        return false;
    }
    let owned = OwnedRequest::new(words);
    let request = owned.as_request();
    let mut slots = Vec::new();
    keys::for_each(command, &request, |key| slots.push(key_slot(key)));
    let names_several = slots.windows(2).any(|pair| pair[0] != pair[1]);
    let follows_links = !slots.is_empty() && command.has(Properties::FOLLOWS_LINKS);
    let has_patterns = keys::option_with_other_keys(command, &request).is_some();
    let can_use_any_key =
        command.has(Properties::SCRIPT) || matches!(command.targets, Targets::Database(_) | Targets::Cursor);
    names_several || follows_links || has_patterns || (can_use_any_key && !has_chosen_node)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The decisions without and with a chosen node.
    fn decide(line: &str) -> [bool; 2] {
        let words: Vec<Vec<u8>> = line.split(' ').map(Vec::from).collect();
        let command = Command::of_words(&words).unwrap();
        [false, true].map(|has_chosen_node| is_needed(command, &words, has_chosen_node))
    }

    #[test]
    fn only_commands_that_can_cross_slots_are_forwarded() {
        for line in ["MGET a a b", "RENAME a b", "EVAL x 2 a b", "SORT a BY weight:*", "TS.ADD a 1 1"] {
            assert_eq!(decide(line), [true, true], "{line}");
        }
        for line in ["DBSIZE", "KEYS *", "SCAN 0", "FLUSHALL", "EVAL x 0", "FCALL x 1 a"] {
            assert_eq!(decide(line), [true, false], "{line}");
        }
        for line in ["GET a", "MGET {a}1 {a}2", "SORT a", "RENAME a b c", "CLUSTER NODES", "CONFIG SET a b"] {
            assert_eq!(decide(line), [false, false], "{line}");
        }
    }
}
