//! Reads and compares search definitions.

use super::{Difference, Finding};
use crate::choice::Choice;
use crate::links::Link;
use crate::side::Side;
use shoal_manager::definitions::{Catalogue, Definitions, RECORDS, noun, title_of};
use shoal_protocol::value::Value;
use shoal_source::{Error, ErrorKind, Outcome};
use std::collections::BTreeSet;

/// The number of databases that are asked. A database without keys can have indexes too.
const DATABASES_MAX: u64 = 256;

/// Finds nothing unless both sides show their definitions.
pub(super) fn compare([source, destination]: &mut [Side; 2], choice: &Choice) -> Outcome<Vec<Finding>> {
    let mut findings = Vec::new();
    let (mut wanted, true) = read(source, choice)? else { return Ok(findings) };
    let (mut present, true) = read(destination, choice)? else { return Ok(findings) };
    for database in BTreeSet::from_iter(wanted.0.keys().chain(present.0.keys()).copied()) {
        let wanted = wanted.at(database);
        let present = present.at(database);
        let titles = [wanted.titles(), present.titles()];
        for title in BTreeSet::from_iter(wanted.differences(present).iter().map(title_of)) {
            let difference = Some(match titles.each_ref().map(|titles| titles.contains(&title)) {
                [false, _] => Difference::OnlyInDestination,
                [_, false] => Difference::OnlyInSource,
                _ => Difference::Definition,
            });
            findings.push(Finding {
                database: Some(database),
                noun: Some(noun(title.0)),
                name: title.1,
                difference,
            });
        }
    }
    Ok(findings)
}

/// Also returns whether all primaries show their definitions. Redis shows only the names of its indexes.
pub(crate) fn read(side: &mut Side, choice: &Choice) -> Outcome<(Definitions, bool)> {
    let databases = side.topology.databases;
    let route =
        |database: u64| databases.at_clients(database).filter(|database| choice.has_database(*database));
    side.persist(|side| {
        let mut found = Definitions::default();
        let mut is_whole = true;
        for shard in side.serving() {
            is_whole &= side.at(&shard, |link| read_primary(link, &mut found))?;
        }
        Ok((found.routed(route), is_whole))
    })
}

fn read_primary(link: &mut Link, found: &mut Definitions) -> Outcome<bool> {
    for database in 0..DATABASES_MAX {
        match link.select(database) {
            Ok(true) => {}
            Err(error) if error.kind != ErrorKind::Access => return Err(error),
            _ => break,
        }
        let reply = link.client.call(&RECORDS)?;
        let Some(catalogue) = Catalogue::of_reply(&reply) else {
            let error = reply.as_error().map(|text| Error::of_reply(&text));
            error.filter(|error| error.kind == ErrorKind::Busy).map_or(Ok(()), Err)?;
            link.select(0)?;
            let names = link.client.call(&["FT._LIST"])?;
            for name in names.as_elements().into_iter().flatten().filter_map(Value::as_bytes) {
                found.at(0).add_unknown(name);
            }
            return Ok(false);
        };
        catalogue.0.into_values().for_each(|record| found.at(database).merge(record));
    }
    link.select(0)
}
