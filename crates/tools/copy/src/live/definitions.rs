//! Gives the destination the source's search definitions. Those that it had before the copy stay.

use super::batch::DestinationCommand;
use super::destination::{Abilities, run};
use super::libraries::Names;
use crate::choice::Choice;
use crate::compare::read_definitions;
use crate::side::{Shard, Side};
use shoal_formats::catalogue::Record;
use shoal_manager::definitions::{Catalogue, Definitions, RECORDS, Words, describe, loss_text, title_of};
use shoal_planner::facts::Facts;
use shoal_protocol::CommandId;
use shoal_protocol::info::info_count;
use shoal_protocol::value::Value;
use shoal_source::{ErrorKind, Outcome};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn names(side: &mut Side) -> Outcome<Names> {
    let mut names = Names::new();
    for (database, catalogue) in read_definitions(side, &Choice::default())?.0.0 {
        names.extend(catalogue.titles().iter().map(|title| describe(database, title)));
    }
    Ok(names)
}

/// The steps that add the definitions of snapshots.
pub(super) fn additions(definitions: Definitions) -> impl Iterator<Item = DestinationCommand> {
    definitions.0.into_iter().filter_map(|(database, catalogue)| {
        step(database, catalogue.0.into_values().filter(|record| record.words.is_some()))
    })
}

/// The steps that remove all known differences.
pub(super) fn corrections(
    [source, destination]: &mut [Side; 2],
    choice: &Choice,
    own: &Names,
) -> Outcome<Vec<DestinationCommand>> {
    let (mut wanted, is_whole) = read_definitions(source, choice)?;
    let (mut present, is_shown) = read_definitions(destination, choice)?;
    let mut steps = Vec::new();
    for database in BTreeSet::from_iter(wanted.0.keys().chain(present.0.keys()).copied()) {
        let wanted = wanted.at(database);
        let present = present.at(database);
        let wanted_titles = wanted.titles();
        let present_titles = present.titles();
        let names = wanted.differences(present).into_iter().filter(|name| {
            let title = title_of(name);
            match is_whole && is_shown {
                true => wanted_titles.contains(&title) || !own.contains(&describe(database, &title)),
                false => !present_titles.contains(&title),
            }
        });
        let records =
            names.map(|name| wanted.0.remove(&name).unwrap_or(Record { name, version: 0, words: None }));
        steps.extend(step(database, records));
    }
    Ok(steps)
}

/// Applies the definitions in a batch, except those that it flushes later. A repetition is harmless.
/// Returns warnings.
pub(super) fn apply(
    side: &mut Side,
    steps: &[DestinationCommand],
    abilities: Abilities,
) -> Outcome<Vec<String>> {
    let mut changes = BTreeMap::<u64, Vec<&DestinationCommand>>::new();
    for step in steps {
        let database = step.call.database as u64;
        match step.command.id {
            CommandId::Flushall => changes.clear(),
            CommandId::Flushdb => _ = changes.remove(&database),
            _ if step.is_of_definition() => changes.entry(database).or_default().push(step),
            _ => {}
        }
    }
    let mut warnings = Vec::new();
    for (database, steps) in changes {
        let present =
            match abilities.takes_definitions_while_closed.then(|| equalise(side, database)).transpose() {
                Err(error) if matches!(error.kind, ErrorKind::Refused | ErrorKind::Access) => None,
                present => present?,
            };
        let mut wanted = present.clone().unwrap_or_default();
        steps.iter().for_each(|step| wanted.apply(&Vec::from_iter(step.call.words.iter())));
        warnings.extend(wanted.take_unknown(database));
        let Some((present, first)) = present.zip(side.serving().into_iter().next()) else {
            warnings.extend(wanted.0.keys().map(|name| {
                let name = describe(database, &title_of(name));
                format!("The destination does not take the state of the search {name}. Correct it after the cutover.")
            }));
            continue;
        };
        for (title, words) in present.commands_for(&wanted) {
            let words = [vec![b"FT._SHARD".to_vec(), b"CHANGE".to_vec()], words].concat();
            if let Err(text) = call(side, &first, database, &words)? {
                warnings.push(loss_text(database, &title, &text));
            }
        }
        equalise(side, database)?;
    }
    Ok(warnings)
}

/// Whether an index is in its initial indexing.
///
/// # Errors
/// An index does not fit. An open destination would evict keys for it, or refuse its queries.
pub(super) fn is_indexing(side: &mut Side) -> Outcome<bool> {
    let mut is_indexing = false;
    for shard in side.serving() {
        is_indexing |= side.at(&shard, |link| {
            let info = link.client.text(&["INFO", "memory", "search"])?;
            let facts = Facts::read(&info, "");
            let has = |name| info_count(&info, name) > 0;
            let would_evict =
                facts.evicts && (1..facts.counted_memory_bytes).contains(&facts.memory_max_bytes);
            if has("search_number_of_paused_indexes") || would_evict && has("search_number_of_indexes") {
                return Err(ErrorKind::Refused
                    .error("the search indexes do not fit beside the keys. Raise maxmemory."));
            }
            Ok(has("search_number_of_active_indexes_indexing"))
        })?;
    }
    Ok(is_indexing)
}

/// Gives each primary the newest records of all, and returns them. Closed nodes do not exchange them.
fn equalise(side: &mut Side, database: u64) -> Outcome<Catalogue> {
    let mut all = Catalogue::default();
    let mut known = Vec::new();
    let refusal = |text: String| ErrorKind::Refused.error(text);
    for shard in side.serving() {
        let own = Catalogue::of_reply(&call(side, &shard, database, &RECORDS)?.map_err(refusal)?)
            .unwrap_or_default();
        own.0.values().for_each(|record| all.merge(record.clone()));
        known.push((shard, own));
    }
    for (shard, own) in known {
        let missing = all.0.values().filter(|record| own.0.get(&record.name) != Some(*record));
        if let Some(step) = step(database, missing.cloned()) {
            call(side, &shard, database, &Vec::from_iter(step.call.words.iter()))?.map_err(refusal)?;
        }
    }
    Ok(all)
}

/// Runs a command in a database. The inner error is a refusal by the server, after which the connection keeps
/// its claim. Database 0 is selected again afterwards, because batches rely on that.
fn call(
    side: &mut Side,
    shard: &Shard,
    database: u64,
    words: &[impl AsRef<[u8]>],
) -> Outcome<Result<Value, String>> {
    side.at(shard, |link| {
        if !link.select(database)? {
            return Ok(Err(format!("it lacks database {database}.")));
        }
        let reply = match run(link, words) {
            Err(error) if matches!(error.kind, ErrorKind::Refused | ErrorKind::Access) => {
                Err(error.to_string())
            }
            reply => Ok(reply?),
        };
        link.select(0)?;
        Ok(reply)
    })
}

fn step(database: u64, records: impl Iterator<Item = Record>) -> Option<DestinationCommand> {
    let records = Words::from_iter(records.map(|record| record.encode()));
    let head: [&[u8]; 3] = [b"FT._SHARD", b"MERGE", b"OLD"];
    let words = Vec::from_iter(head.into_iter().chain(records.iter().map(Vec::as_slice)));
    (!records.is_empty()).then(|| DestinationCommand::of_definition(database, &words))
}
