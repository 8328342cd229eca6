//! Reduces a command to the chosen keys.

use crate::live::batch::{DestinationCommand, Filter, Flow, Halt};
use shoal_protocol::command::KeyFlags;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Command, CommandId, Request, keys};
use shoal_spanning::plans::reads_other_keys;

pub(super) enum Narrowed {
    Nothing,
    /// The command runs unchanged, in this database.
    Whole(u64),
    Part(DestinationCommand),
}

/// # Errors
/// A chosen key gets its value from one that the destination lacks.
pub(super) fn narrow(
    filter: &Filter,
    part: usize,
    database: u64,
    command: &'static Command,
    request: Request<'_>,
) -> Flow<Narrowed> {
    let own = filter.database(database);
    let number = |index| parse_i64(request.argument(index)).and_then(|number| u64::try_from(number).ok());
    let target = keys::target_databases(command, &request).last().and_then(number);
    let mut has_some = false;
    let mut has_all = filter.has_all_keys() || !reads_other_keys(command, &request);
    keys::for_each(command, &request, |key| {
        let is_chosen = filter.has_key(part, key);
        has_some = has_some || is_chosen;
        has_all = has_all && is_chosen;
    });
    let has_target = target.map(|target| filter.database(target).is_some());
    match own {
        Some(own) if has_all && target.is_none_or(|target| filter.database(target) == Some(target)) => {
            return Ok(Narrowed::Whole(own));
        }
        _ if !has_some || own.is_none() && has_target != Some(true) => return Ok(Narrowed::Nothing),
        _ => {}
    }
    let has = |index: usize| filter.has_key(part, request.argument(index));
    let step = |id: CommandId, width: usize, indexes: &mut dyn Iterator<Item = usize>| {
        let words = indexes.flat_map(|index| index..index + width).map(|index| request.argument(index));
        let words = Vec::from_iter([id.row().name.as_bytes()].into_iter().chain(words));
        Ok(Narrowed::Part(DestinationCommand::of(id, own.unwrap_or(0), &words)))
    };
    match command.id {
        CommandId::Del | CommandId::Unlink => {
            step(command.id, 1, &mut (1..request.len()).filter(|&index| has(index)))
        }
        CommandId::Mset | CommandId::Msetnx => {
            step(CommandId::Mset, 2, &mut (1..request.len()).step_by(2).filter(|&index| has(index)))
        }
        // TS.MADD and JSON.MSET have three words for each key.
        id if command.key_step == 3 => {
            step(id, 3, &mut (1..request.len()).step_by(3).filter(|&index| has(index)))
        }
        CommandId::Rename | CommandId::Renamenx if has(1) => step(CommandId::Unlink, 1, &mut (1..2)),
        CommandId::Move if has_target == Some(false) => step(CommandId::Unlink, 1, &mut (1..2)),
        CommandId::Copy if has_target == Some(false) => Ok(Narrowed::Nothing),
        _ if written_keys(command, &request).all(|index| !has(index)) => Ok(Narrowed::Nothing),
        _ => Err(Halt::Lost(format!(
            "{} {} has combined keys that are copied with others",
            command.name.to_uppercase(),
            request.argument(1).escape_ascii()
        ))),
    }
}

fn written_keys(command: &Command, request: &Request<'_>) -> impl Iterator<Item = usize> {
    let mut positions = Vec::new();
    keys::find(command, request, &mut positions);
    positions
        .into_iter()
        .filter(|position| !position.flags.contains(KeyFlags::RO))
        .map(|position| position.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::merge::fuzz::whole_filter;
    use shoal_protocol::OwnedRequest;
    use shoal_stream::command_of;

    #[test]
    fn commands_keep_only_their_chosen_keys() {
        let mut filter = whole_filter();
        filter.choice.patterns = vec!["a*".to_owned()];
        filter.choice.databases = vec![0, 1];
        for (database, line, expected) in [
            (1, "RENAME a1 a2", "whole"),
            (0, "MOVE a 1", "whole"),
            (2, "SET a 1", ""),
            (0, "SET b 1", ""),
            (0, "DEL b a1 c a2", "del a1 a2"),
            (0, "MSETNX b a a1 2", "mset a1 2"),
            (0, "RENAME a b", "unlink a"),
            (0, "MOVE a 2", "unlink a"),
            (0, "COPY a1 a2 DB 2", ""),
            (0, "SUNIONSTORE b a1 a2", ""),
            (0, "RENAME b a", "lost"),
            (2, "MOVE a 0", "lost"),
            (0, "SUNIONSTORE a1 a2 b", "lost"),
            (0, "SORT a1 BY b* STORE a2", "lost"),
        ] {
            let owned = OwnedRequest::new(line.split(' '));
            let request = owned.as_request();
            let found = match narrow(&filter, 0, database, command_of(&request).unwrap(), request) {
                Ok(Narrowed::Nothing) => String::new(),
                Ok(Narrowed::Whole(_)) => "whole".to_owned(),
                Ok(Narrowed::Part(step)) => {
                    Vec::from_iter(step.call.words.iter().map(String::from_utf8_lossy)).join(" ")
                }
                Err(_) => "lost".to_owned(),
            };
            assert_eq!(found, expected, "{line}");
        }
    }
}
