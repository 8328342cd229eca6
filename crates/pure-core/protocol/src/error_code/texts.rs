//! The texts by which errors are recognised, as Shoal, Redis and Valkey send them.

use super::ErrorCode;
use crate::partners::NEEDS_PARTNERS;
use Pattern::{Begins, Contains, Equals};
use memchr::memmem;

/// The first words of errors.
const CODES: &[(&str, ErrorCode)] = &[
    ("MOVED", ErrorCode::Moved),
    ("ASK", ErrorCode::Ask),
    ("TRYAGAIN", ErrorCode::TryAgain),
    ("CLUSTERDOWN", ErrorCode::ClusterDown),
    ("LOADING", ErrorCode::Loading),
    ("MASTERDOWN", ErrorCode::MasterDown),
    ("NOMASTERLINK", ErrorCode::NoMasterLink),
    ("NOREPLICAS", ErrorCode::NoReplicas),
    ("BUSY", ErrorCode::Busy),
    ("READONLY", ErrorCode::ReadOnly),
    ("UNBLOCKED", ErrorCode::Unblocked),
    ("LOCKED", ErrorCode::Locked),
    ("RESERVED", ErrorCode::Reserved),
    ("MISCONF", ErrorCode::Misconf),
    ("OOM", ErrorCode::OutOfMemory),
    ("DENIED", ErrorCode::Denied),
    ("NOAUTH", ErrorCode::NoAuth),
    ("WRONGPASS", ErrorCode::WrongPass),
    ("NOPERM", ErrorCode::NoPerm),
    ("NOSCRIPT", ErrorCode::NoScript),
    ("NOTBUSY", ErrorCode::NotBusy),
    ("NOGROUP", ErrorCode::NoGroup),
    ("BUSYKEY", ErrorCode::BusyKey),
    ("WRONGTYPE", ErrorCode::WrongType),
    ("CROSSSLOT", ErrorCode::CrossSlot),
    ("EXECABORT", ErrorCode::ExecAbort),
    ("TAKEN", ErrorCode::Taken),
];

/// The messages that follow `ERR`. The first match counts. The beginnings come first, because the rest of a
/// message can repeat the words of a client.
const MESSAGES: &[(Pattern, ErrorCode)] = &[
    (Begins("unknown command"), ErrorCode::UnknownCommand),
    (Begins("unknown"), ErrorCode::UnknownArgument),
    (Begins("Unrecognized REPLCONF option"), ErrorCode::UnknownReplconfOption),
    (Begins("unsupported"), ErrorCode::Unsupported),
    (Begins("max number of clients"), ErrorCode::TooManyClients),
    (Begins("AUTH <password> called without any password"), ErrorCode::NoPasswordSet),
    (Begins("AUTH"), ErrorCode::AuthFailed),
    (Begins("invalid password"), ErrorCode::InvalidPassword),
    (Begins("operation not permitted"), ErrorCode::NotPermitted),
    (Begins("SELECT is not allowed in cluster mode"), ErrorCode::SelectInCluster),
    (Begins("MOVE is not allowed in cluster mode"), ErrorCode::MoveInCluster),
    (Begins("DB index is out of range"), ErrorCode::NoSuchDatabase),
    (Equals("syntax error"), ErrorCode::Syntax),
    (Begins("The reply would need too much memory"), ErrorCode::LongReply),
    (Begins("The command has run, but its reply would need"), ErrorCode::LongReply),
    (Begins("Unknown node"), ErrorCode::UnknownNode),
    (Begins("Please use SETSLOT only with masters"), ErrorCode::SetSlotOnReplica),
    (Begins("This command cannot be a part"), ErrorCode::NotInSpan),
    (Begins("A transaction across shards can write at most"), ErrorCode::SpanTooLarge),
    (Begins("A script that uses several shards has run for"), ErrorCode::SpanTooSlow),
    (Begins("A blocked client must be served"), ErrorCode::ServeFirst),
    (Begins("no such key"), ErrorCode::NoSuchKey),
    (Contains("unauthenticated multibulk length"), ErrorCode::TooLongBeforeLogin),
    (Contains("cluster support disabled"), ErrorCode::ClusterDisabled),
    (Contains("Too many slot migrations"), ErrorCode::TooManyMigrations),
    (Contains("already in progress"), ErrorCode::InProgress),
    (Contains("child process is active"), ErrorCode::InProgress),
    (Contains("equal or smaller"), ErrorCode::StreamIdTooSmall),
    (Contains("payload"), ErrorCode::BadPayload),
    (Contains("data format"), ErrorCode::BadPayload),
];

/// Parts of the encoded replies with which servers refuse a script.
const SCRIPT_REFUSALS: [&str; 14] = [
    "-TRYAGAIN Multiple keys request",
    "-TRYAGAIN The move of this key was interrupted",
    " is loading the dataset in memory",
    "-LOADING The server is a replica that has no data",
    "-CLUSTERDOWN The cluster is down",
    "-CLUSTERDOWN Hash slot not served",
    "-CLUSTERDOWN This node lacks the shared settings",
    "-READONLY You can't write against",
    "-READONLY Can not run script",
    "-MASTERDOWN Link with ",
    "-MASTERDOWN This former primary has not caught up",
    "-MASTERDOWN This member has damaged files",
    "-MASTERDOWN No majority has confirmed",
    "-NOREPLICAS No majority of ",
];

/// The beginnings of the outages that have no code of their own.
const OUTAGES: [&str; 3] =
    ["ERR The outcome is unknown", "ERR The transaction was applied", "NOREPLICAS No majority"];
/// The beginnings of the temporary errors that a single server sends too.
const OF_ONE_SERVER: [&str; 2] =
    ["TRYAGAIN The index is still being built", "TRYAGAIN The database was flushed"];

#[derive(Clone, Copy)]
enum Pattern {
    Begins(&'static str),
    Contains(&'static str),
    Equals(&'static str),
}

/// The error for which `EXEC` has discarded its transaction, if the text of `EXECABORT` names one.
pub fn abort_cause(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(b"EXECABORT Transaction discarded because of: ")
}

/// Whether the text of an error says that the server lacks a command whose name begins with `name`.
pub fn is_unknown_command(text: &[u8], name: &str) -> bool {
    // Versions of Redis differ in the quote before the name.
    let quoted = text.strip_prefix(b"ERR unknown command ").and_then(|rest| rest.get(1..));
    quoted.is_some_and(|quoted| quoted.starts_with(name.as_bytes()))
}

/// The text of an error without the arguments that a server repeats for an unknown command.
pub fn without_arguments(text: &str) -> &str {
    text.split_once(", with args beginning").map_or(text, |(start, _)| start)
}

/// Whether an encoded reply has the wording with which servers refuse to start a script. A script can imitate
/// that wording, so only the result `false` is a proof.
pub fn is_script_refusal(reply: &[u8]) -> bool {
    SCRIPT_REFUSALS.iter().any(|part| Contains(part).matches(reply))
}

/// Whether the text of an error reports an *outage*: a node that the request needs has failed, cannot be
/// reached, or has changed its role or its slots. Clients of a single server meet none of these errors.
pub fn is_outage(text: &[u8]) -> bool {
    let text = cause(text);
    let begins = |starts: &[&str]| starts.iter().any(|start| text.starts_with(start.as_bytes()));
    begins(&OUTAGES) || parse(text).is_worth_waiting() && !begins(&OF_ONE_SERVER)
}

/// Whether the message of a failed slot migration says that the target has refused it before any data.
pub fn is_refused_handshake(message: &str) -> bool {
    message.starts_with("Received error during handshake to target")
}

/// Whether the error or the message of a slot migration says that one node first needs a message from the
/// other node.
pub fn lacks_contact(message: &str) -> bool {
    ["has not heard from", "Unknown node name"].iter().any(|part| message.contains(part))
}

/// Whether a message quotes the error of a server for a value in a newer format.
pub fn names_dump_version(message: &str) -> bool {
    message.contains("DUMP payload version")
}

pub(super) fn parse(text: &[u8]) -> ErrorCode {
    let word = text.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    let message = text.get(word.len() + 1..).unwrap_or_default();
    match word {
        b"ERR" => {
            let row = MESSAGES.iter().find(|(pattern, _)| pattern.matches(message));
            row.map_or(ErrorCode::General, |(_, code)| *code)
        }
        b"UNBLOCKED" if message.starts_with(b"force unblock") => ErrorCode::Demoted,
        b"CROSSSLOT" if text.starts_with(NEEDS_PARTNERS.as_bytes()) => ErrorCode::NeedsPartners,
        _ => {
            let row = CODES.iter().find(|(known, _)| known.as_bytes() == word);
            row.map_or(ErrorCode::Other, |(_, code)| *code)
        }
    }
}

/// The inner error of `EXEC` or `MIGRATE`, or else the whole text.
pub(super) fn cause(text: &[u8]) -> &[u8] {
    let text = text.strip_prefix(b"ERR Target instance replied with error: ").unwrap_or(text);
    abort_cause(text).unwrap_or(text)
}

pub(super) fn word_of(code: ErrorCode) -> Option<&'static str> {
    CODES.iter().find(|(_, known)| *known == code).map(|(word, _)| *word)
}

/// Whether this kind is recognised by a message after `ERR`.
pub(super) fn has_message(code: ErrorCode) -> bool {
    MESSAGES.iter().any(|(_, known)| *known == code)
}

impl Pattern {
    fn matches(self, text: &[u8]) -> bool {
        match self {
            Begins(start) => text.starts_with(start.as_bytes()),
            Contains(part) => memmem::find(text, part.as_bytes()).is_some(),
            // An encoded reply ends with a line break.
            Equals(whole) => text.trim_ascii_end() == whole.as_bytes(),
        }
    }
}
