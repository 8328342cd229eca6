//! Finds the databases of a server that have keys.
//!
//! Managed services can omit the section `Keyspace` of INFO, or a part of it. So a database that INFO does
//! not list counts as empty only after SCAN has shown that. Only the list of Shoal needs no such check.

use crate::links::Link;
use shoal_client::Scan;
use shoal_protocol::info::database_sizes;
use shoal_source::probe::keys_in;
use shoal_source::{Error, ErrorKind, Outcome};
use std::collections::BTreeSet;

/// The number of databases that are checked if INFO has the section, and if it lacks the section.
const CHECKED_MAX: u64 = 256;
const SEARCHED_MAX: u64 = 4096;

/// Whether an INFO has the section with the numbers of keys.
pub(crate) fn shows_keys(info: &str) -> bool {
    info.lines().any(|line| line.trim_end() == "# Keyspace") || database_sizes(info).next().is_some()
}

/// The databases that may have keys, with the numbers of the server. If `chosen` is not empty, the result
/// can lack other databases.
///
/// # Errors
/// The connection has failed, or nothing shows which databases the server has.
pub(crate) fn used(link: &mut Link, chosen: &[u64]) -> Outcome<BTreeSet<u64>> {
    let reply = link.client.call(&["INFO", "keyspace"])?;
    if let Some(text) = reply.as_error()
        && reply.error_code().is_some_and(|code| !code.is_general())
    {
        return Err(Error::of_reply(&text));
    }
    let info = reply.as_text().unwrap_or_default();
    let mut found = BTreeSet::from_iter(database_sizes(&info).map(|(number, _)| number));
    let is_shown = shows_keys(&info);
    if is_shown && link.is_shoal {
        return Ok(found);
    }
    let limit = if is_shown { CHECKED_MAX } else { SEARCHED_MAX };
    let candidates =
        if chosen.is_empty() { BTreeSet::from_iter(0..limit) } else { chosen.iter().copied().collect() };
    for number in candidates.difference(&found.clone()).copied() {
        match has_keys(link, number) {
            Ok(Some(true)) => _ = found.insert(number),
            Ok(Some(false)) => {}
            Ok(None) => return Ok(found),
            // A user without SELECT or SCAN depends on the list.
            Err(error) if is_shown && matches!(error.kind, ErrorKind::Access | ErrorKind::Refused) => {
                return Ok(found);
            }
            Err(error) => return Err(error),
        }
    }
    if is_shown || !chosen.is_empty() {
        return Ok(found);
    }
    Err(ErrorKind::Refused.error(format!(
        "its INFO lists no databases, and it has at least {SEARCHED_MAX}. Name them with --database."
    )))
}

/// The number of keys in all databases.
pub(crate) fn key_count(link: &mut Link) -> Outcome<u64> {
    let info = link.client.text(&["INFO"])?;
    if shows_keys(&info) {
        return Ok(keys_in(&info));
    }
    let mut count = 0_u64;
    for number in used(link, &[])? {
        link.select(number)?;
        let keys = link.client.run(&["DBSIZE"])?.as_integer();
        let keys = keys.ok_or_else(|| ErrorKind::Refused.error("its reply to DBSIZE is invalid"))?;
        count = count.saturating_add(keys.unsigned_abs());
    }
    link.select(0)?;
    Ok(count)
}

/// Returns `None` if the server has no such database.
fn has_keys(link: &mut Link, database: u64) -> Outcome<Option<bool>> {
    if !link.select(database)? {
        return Ok(None);
    }
    let mut scan = Scan::default();
    let keys = scan.next_keys(&mut link.client)?.unwrap_or_default();
    Ok(Some(!keys.is_empty() || !scan.has_ended()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_section_differs_from_a_missing_one() {
        let infos = ["# Keyspace\r\n", "db3:keys=1,expires=0\r\n", "# Server\r\nrole:master\r\n", ""];
        assert_eq!(infos.map(shows_keys), [true, true, false, false]);
    }
}
