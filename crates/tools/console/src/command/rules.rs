//! Decides which commands the command line refuses, and which need a confirmation.
//!
//! Each command gets a new connection that ends with its reply.
//! So no command may wait, or depend on an earlier one.

use shoal_protocol::Command;
use shoal_protocol::command::{Categories, Flags, Properties};

const WAITS: &str = "waits for other clients. Use a command that does not block, or shoal cli";
const STREAMS: &str = "does not end with one reply. Use shoal cli";
const TRANSACTS: &str = "needs several commands on one connection. Use EVAL, or shoal cli";
const CONNECTS: &str = "changes only its connection, and each command here has a new one. Use shoal cli";

/// The refused commands that no flag of the table describes, by their reason.
const REFUSED: [(&str, &str); 5] = [
    ("select", "has no effect here. Choose the database beside the command line"),
    ("wait waitaof", WAITS),
    (
        "subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe monitor sync psync replconf \
         cluster|syncslots",
        STREAMS,
    ),
    ("span script|debug", TRANSACTS),
    (
        "auth hello reset quit asking readonly readwrite client|reply client|tracking client|caching client|setname \
         client|setinfo client|no-evict client|no-touch client|capa client|import-source",
        CONNECTS,
    ),
];
const DELETING: &str = "del unlink delex delifeq ft.dropindex xgroup|destroy script|flush function|flush function|delete function|restore";
/// The subcommands of administrative commands that only read.
const READING: &str = "get list len log users getuser dryrun doctor graph histogram history latest replicas slaves \
                       count-failure-reports getslotmigrations";

/// Returns the reason if a command cannot run here. It follows the name of the command in a sentence.
pub(super) fn refusal(command: &Command, words: &[Vec<u8>]) -> Option<&'static str> {
    let blocks = match is_among(command.name, "xread xreadgroup") {
        true => words.iter().any(|word| word.eq_ignore_ascii_case(b"block")),
        false => command.flags.contains(Flags::BLOCKING),
    };
    let listed = REFUSED.iter().find(|(names, _)| is_among(command.name, names)).map(|(_, reason)| *reason);
    listed
        .or(blocks.then_some(WAITS))
        .or(command.categories.contains(Categories::TRANSACTION).then_some(TRANSACTS))
}

/// Returns the warning if a command needs a confirmation. It follows the name of the command in a sentence.
pub(super) fn warning(command: &Command) -> Option<&'static str> {
    let is_reading = command.parent.is_some() && is_among(command.own_name(), READING);
    if command.has(Properties::FLUSH) {
        Some("deletes all keys")
    } else if is_among(command.name, DELETING) {
        Some("deletes data")
    } else if command.name == "keys" {
        Some("stops the server until it has read all keys")
    } else if command.flags.contains(Flags::ADMIN) && !is_reading {
        Some("can change or stop the server")
    } else if command.flags.contains(Flags::WRITE) && command.categories.contains(Categories::DANGEROUS) {
        Some("can replace or move much data")
    } else {
        None
    }
}

pub(super) fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|other| other == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::Command;

    fn judge(line: &str) -> (bool, bool) {
        let words: Vec<Vec<u8>> = line.split([' ', '|']).map(Vec::from).collect();
        let command = Command::of_words(&words).unwrap_or_else(|| panic!("{line} is not in the table"));
        (refusal(command, &words).is_some(), warning(command).is_some())
    }

    #[test]
    fn commands_are_judged() {
        let listed = REFUSED.iter().flat_map(|(names, _)| names.split(' '));
        for line in listed.chain(["BLPOP a 0", "MULTI", "watch a", "XREAD Block 0 STREAMS a $"]) {
            assert!(judge(line).0, "{line}");
        }
        let others = ["FLUSHALL", "KEYS *", "SHUTDOWN", "CONFIG SET a b", "SWAPDB 0 1", "CLUSTER RESET"];
        for line in DELETING.split(' ').chain(others) {
            assert_eq!(judge(line), (false, true), "{line}");
        }
        for line in
            ["GET a", "SET a b", "INFO", "CONFIG GET a", "CLIENT LIST", "XREAD STREAMS a 0", "PUBLISH a b"]
        {
            assert_eq!(judge(line), (false, false), "{line}");
        }
    }
}
