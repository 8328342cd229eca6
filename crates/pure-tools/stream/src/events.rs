//! The meaning of the commands in a replication stream. Only this file interprets MULTI, EXEC, SELECT and
//! ECHO for backups, restores and copies.
//!
//! A primary of Shoal puts its own records into the stream as the argument of an ECHO, because every replica
//! can run that command. Each kind of record has its own prefix.

use shoal_formats::mark::{self, StreamTimestamp};
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Command, CommandId, Request};
use shoal_replication::LINEAGE_PREFIX;
use shoal_spanning::Record;

/// The meaning of one command.
#[derive(Debug)]
pub enum StreamEvent<'a> {
    /// The commands up to [`StreamEvent::TransactionEnds`] are applied together.
    TransactionBegins,
    TransactionEnds,
    /// The later commands use this database. `None` if the argument is not a valid number.
    DatabaseSelected(Option<u64>),
    /// The time of the later changes.
    Mark(StreamTimestamp<'a>),
    /// A step of a transaction across shards.
    SpanRecord(Record),
    /// A change of the lineage, as its text with the prefix.
    LineageRecord(&'a [u8]),
    /// An ECHO with any other text, for example the record of a copy.
    OtherText,
    /// FLUSHALL or FLUSHDB.
    Flush(&'static Command),
    /// Any other known command.
    Other(&'static Command),
    /// The command belongs to a module, was renamed, or has a wrong number of words.
    Unknown,
}

impl<'a> StreamEvent<'a> {
    /// Interprets a whole command. Only a record of a span and a mark with slots allocate memory.
    #[inline]
    pub fn of(request: &Request<'a>) -> Self {
        command_of(request).map_or(Self::Unknown, |command| Self::of_command(command, request.argument(1)))
    }

    /// Interprets a command of which only the name is known, and the first argument if [`has_text`] asks for
    /// that. Other texts than marks and records of the lineage are not parsed.
    pub(crate) fn of_name(name: &[u8], text: &'a [u8]) -> Self {
        let is_needed =
            [mark::PREFIX, LINEAGE_PREFIX].iter().any(|prefix| text.starts_with(prefix.as_bytes()));
        let argument = if is_needed { text } else { &[] };
        Command::lookup(name).map_or(Self::Unknown, |command| Self::of_command(command, argument))
    }

    #[inline]
    fn of_command(command: &'static Command, argument: &'a [u8]) -> Self {
        match command.id {
            CommandId::Multi => Self::TransactionBegins,
            CommandId::Exec => Self::TransactionEnds,
            CommandId::Select => {
                Self::DatabaseSelected(parse_i64(argument).and_then(|number| u64::try_from(number).ok()))
            }
            CommandId::Echo => Self::of_text(argument),
            CommandId::Flushall | CommandId::Flushdb => Self::Flush(command),
            _ => Self::Other(command),
        }
    }

    fn of_text(text: &'a [u8]) -> Self {
        if let Some(mark) = StreamTimestamp::parse(text) {
            Self::Mark(mark)
        } else if text.starts_with(LINEAGE_PREFIX.as_bytes()) {
            Self::LineageRecord(text)
        } else {
            Record::parse(text).map_or(Self::OtherText, Self::SpanRecord)
        }
    }
}

/// Returns `None` if the name is unknown, or the number of words is wrong.
pub fn command_of(request: &Request<'_>) -> Option<&'static Command> {
    let command = Command::lookup(request.argument(0))?;
    let command = command.subcommand(request.argument(1)).unwrap_or(command);
    command.arity_fits(request.len()).then_some(command)
}

/// Whether the first argument of the command with this name can be a record.
pub(crate) fn has_text(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"ECHO")
}

#[cfg(test)]
mod tests {
    use super::StreamEvent::*;
    use super::*;
    use shoal_protocol::OwnedRequest;
    use shoal_spanning::SpanId;

    fn is(words: &[&str], check: impl Fn(StreamEvent<'_>) -> bool) -> bool {
        check(StreamEvent::of(&OwnedRequest::new(words).as_request()))
    }

    #[test]
    fn each_command_has_its_event() {
        assert!(is(&["multi"], |event| matches!(event, TransactionBegins)));
        assert!(is(&["EXEC"], |event| matches!(event, TransactionEnds)));
        assert!(is(&["SELECT", "7"], |event| matches!(event, DatabaseSelected(Some(7)))));
        assert!(is(&["SELECT", "-1"], |event| matches!(event, DatabaseSelected(None))));
        assert!(is(
            &["FLUSHDB", "ASYNC"],
            |event| matches!(event, Flush(command) if command.name == "flushdb")
        ));
        assert!(is(&["DEL", "a"], |event| matches!(event, Other(command) if command.name == "del")));
        assert!(is(&["SELECT"], |event| matches!(event, Unknown)));
        assert!(is(&["OWN.SET", "a"], |event| matches!(event, Unknown)));
    }

    #[test]
    fn the_prefix_of_a_text_names_its_record() {
        let mark = "shoal-mark-1 300 all 9 next";
        assert!(is(&["ECHO", mark], |event| matches!(event, Mark(mark) if mark.time_ms == 300)));
        assert!(is(&["SET", mark, "a"], |event| matches!(event, Other(_))));
        assert!(is(&["ECHO", "shoal-lineage-1 a"], |event| matches!(event, LineageRecord(_))));
        assert!(is(&["ECHO", "shoal-mark-1 broken"], |event| matches!(event, OtherText)));
        assert!(is(&["ECHO", "hello"], |event| matches!(event, OtherText)));
    }

    #[test]
    fn only_a_whole_command_gives_the_record_of_a_span() {
        let id = SpanId { process: 1, number: 2 };
        let text = Record::Ended(id).encode();
        let request = OwnedRequest::new([b"ECHO".as_slice(), &text]);
        assert!(matches!(StreamEvent::of(&request.as_request()), SpanRecord(record) if record.id() == id));
        assert!(matches!(StreamEvent::of_name(b"ECHO", &text), OtherText));
    }
}
