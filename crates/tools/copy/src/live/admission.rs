//! Decides how a copy begins. It never deletes data that the destination may be the only one to have.

use super::destination::{Stored, not_shoal};
use super::position::{Position, Progress, SourceData};
use crate::choice::Choice;
use shoal_formats::destination::{CopyRecord, CopyState};
use shoal_source::{ErrorKind, Fingerprint, Outcome, count_text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The destination is open and empty.
    Fill,
    /// It has a position.
    Resume,
    /// It has keys of this source, without a position.
    Replace,
    /// It was the source, and can have writes that the present source lacks.
    SaveFirst,
}

pub(super) struct Facts<'a> {
    pub name: &'a str,
    pub stored: &'a Stored,
    pub position: &'a Position,
    /// See [`Abilities::is_closed_by_record`](super::destination::Abilities::is_closed_by_record).
    pub is_closed_by_record: bool,
    pub keys: u64,
    pub source: &'a [Fingerprint],
    /// The record that the source has itself.
    pub source_record: &'a CopyRecord,
    /// The source was a copy of the destination, and was opened later.
    pub is_returning: bool,
    pub choice: &'a Choice,
    pub placement: u64,
    pub may_save: bool,
}

/// # Errors
/// The text says why the destination must stay as it is, and what the user can do.
pub(super) fn admit(facts: &Facts<'_>) -> Outcome<Start> {
    let &Facts { name, stored, position, keys, source_record, is_returning, may_save, .. } = facts;
    let record = stored.record();
    let is_same = position.is_of(facts.source);
    let reset = format!("`shoal copy reset {name}` lets a copy replace its data.");
    let refusal = match (record.state, source_record.state) {
        (CopyState::Open, _) if is_same && !is_returning && keys == 0 => format!(
            "{name} is empty, but it was opened after a copy of this source, so clients may use it. If they do not, run \
             `shoal copy reset {name}` and repeat this command."
        ),
        (CopyState::Open, _) if is_same && !is_returning => format!(
            "{name} was opened after a copy of this source, so clients may use it. To make the source its standby, swap \
             the two addresses and add --save-to. To give up its data instead, empty it and run `shoal copy reset {name}`."
        ),
        (CopyState::Open, _) if !facts.is_closed_by_record => return Err(not_shoal(name)),
        (CopyState::Open, _) if !stored.is_agreed => {
            format!("Only some shards of {name} are open. `shoal copy open {name} --force` opens the others.")
        }
        (_, CopyState::Retired) if !position.has_cutover_intent => {
            format!("The data of the source have moved to {}. Copy from there.", source_record.peer)
        }
        (_, CopyState::Copying) => {
            return Err(ErrorKind::Busy.error(format!(
                "The source is a copy of {}, and does not have all keys yet.",
                source_record.peer
            )));
        }
        (CopyState::Open, _) if keys == 0 => return Ok(Start::Fill),
        (CopyState::Open | CopyState::Retired, _) if is_returning && may_save => return Ok(Start::SaveFirst),
        (CopyState::Open, _) if is_returning => format!(
            "{name} was the source before, and can have writes that were never copied. --save-to DIR saves its data, and then replaces them."
        ),
        (CopyState::Open, _) => {
            format!(
                "{name} has {}. A destination must be empty. `shoal cli -c --scan` lists its keys. If you need none of them, send \
                 FLUSHALL to each of its primaries.",
                count_text(keys, "key")
            )
        }
        (CopyState::Retired, _) => format!("{name} was closed by a cutover to {}. {reset}", record.peer),
        _ if position.source.is_empty() => return Ok(Start::Replace),
        _ if position.placement != facts.placement => {
            format!("{name} is a copy of {}, which has put its keys on other servers. {reset}", record.peer)
        }
        _ if !is_same => format!(
            "{name} is a copy of other servers, which were at {}. `shoal copy open {name} --force` lets clients use it. {reset}",
            record.peer
        ),
        _ if position.choice != *facts.choice => {
            format!("The copy has begun with another --match or --database. {reset}")
        }
        _ if !facts.is_closed_by_record && !stored.is_agreed => {
            format!(
                "{name} has lost its min-replicas-to-write, so clients may have written to it. A rollback is no longer possible."
            )
        }
        // The judge decides whether the source has got the data back.
        _ if position.source_data != SourceData::Trusted => return Ok(Start::Replace),
        _ if stored.is_agreed && matches!(position.progress, Progress::Streams(_)) => {
            return Ok(Start::Resume);
        }
        _ => return Ok(Start::Replace),
    };
    Err(ErrorKind::Refused.error(refusal))
}

/// The message of a copy that ends because the source lacks data. `remedy` says how the copy can continue.
pub(super) fn loss_text(name: &str, loss: &str, remedy: &str) -> String {
    format!(
        "{loss} The destination keeps its data. If a replica that has them takes over at the source, start the copy again. \
         Otherwise `shoal copy open {name}` promotes the destination, so that clients can use its data. {remedy}"
    )
}

/// The advice for data that the destination `name` has set aside.
pub(super) fn recovery_text(name: &str, source: &str) -> String {
    format!(
        "`shoal recover {name} --into {source} --dry-run` lists the keys that differ at the source. The \
         source's values can be newer, so the command changes only the keys that you choose."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::position::StreamPosition;
    use CopyState::*;

    #[test]
    fn only_an_empty_destination_or_a_copy_of_this_source_is_written() {
        let source = |id| {
            let mut fingerprint = Fingerprint::default();
            fingerprint.add_id(id);
            vec![fingerprint]
        };
        // The state, the source of its position, its keys, and the other facts that apply.
        for (state, known, keys, words, expected) in [
            (Open, "", 0, "", Ok(Start::Fill)),
            (Open, "", 1, "", Err("must be empty")),
            (Open, "", 1, "save", Err("must be empty")),
            (Open, "other", 1, "returning", Err("--save-to")),
            (Open, "", 1, "returning save", Ok(Start::SaveFirst)),
            (Open, "own", 0, "save", Err("clients may use it")),
            (Open, "own", 0, "", Err("is empty, but")),
            (Open, "own", 1, "", Err("empty it and run")),
            (Open, "own", 0, "returning", Ok(Start::Fill)),
            (Open, "", 0, "split", Err("Only some shards")),
            (Open, "", 0, "redis", Err("cannot be a destination")),
            (Retired, "", 1, "returning", Err("closed by a cutover")),
            (Copying, "", 1, "", Ok(Start::Replace)),
            (Following, "own", 1, "", Ok(Start::Resume)),
            (Following, "own", 1, "split", Ok(Start::Replace)),
            (Following, "own", 1, "split redis", Err("rollback is no longer possible")),
            (Following, "other", 1, "", Err("other servers")),
            (Following, "own", 1, "match", Err("another --match")),
            (Open, "own", 1, "returning save", Ok(Start::SaveFirst)),
            (Following, "own", 1, "pool", Err("keys on other servers")),
            (Following, "own", 1, "loss", Ok(Start::Replace)),
            (Following, "own", 1, "retired", Err("have moved")),
            (Following, "own", 1, "retired intent", Ok(Start::Resume)),
        ] {
            let has = |word| words.contains(word);
            let mut stored = Stored { is_agreed: !has("split"), ..Stored::default() };
            stored.status.record.state = state;
            let position = Position {
                source: if known.is_empty() { Vec::new() } else { source(known) },
                progress: Progress::Streams(vec![StreamPosition::default()]),
                source_data: has("loss").then(String::new).into(),
                has_cutover_intent: has("intent"),
                ..Position::default()
            };
            let facts = Facts {
                name: "new",
                stored: &stored,
                position: &position,
                is_closed_by_record: !has("redis"),
                keys,
                source: &source("own"),
                source_record: &CopyRecord {
                    state: if has("retired") { Retired } else { Open },
                    ..CopyRecord::default()
                },
                is_returning: has("returning"),
                choice: &Choice {
                    patterns: Vec::from_iter(has("match").then(String::new)),
                    ..Choice::default()
                },
                placement: has("pool").into(),
                may_save: has("save"),
            };
            match (admit(&facts), expected) {
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{words}: {error}"),
                (found, _) => assert_eq!(found.ok(), expected.ok(), "{state:?} {words}"),
            }
        }
    }
}
