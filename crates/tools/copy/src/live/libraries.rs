//! Gives the destination the source's libraries of functions. The libraries that it had before the copy stay.

use super::batch::DestinationCommand;
use crate::compare::read_libraries;
use crate::side::Side;
use shoal_protocol::CommandId;
use shoal_source::Outcome;
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Names = BTreeSet<String>;

pub(super) fn names(side: &mut Side) -> Outcome<Names> {
    let libraries = side.persist(read_libraries)?;
    Ok(libraries
        .iter()
        .flat_map(BTreeMap::keys)
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect())
}

/// The steps that delete all libraries except these.
pub(super) fn deletions(destination: &mut Side, kept: &Names) -> Outcome<Vec<DestinationCommand>> {
    let delete = |name: &String| {
        DestinationCommand::of(CommandId::FunctionDelete, 0, &[b"FUNCTION", b"DELETE", name.as_bytes()])
    };
    Ok(names(destination)?.difference(kept).map(delete).collect())
}

/// The steps that remove all differences. Deletions come first, because a function can have moved to another
/// library.
pub(super) fn corrections(
    [source, destination]: &mut [Side; 2],
    own: &Names,
) -> Outcome<Vec<DestinationCommand>> {
    let wanted = source.persist(read_libraries)?;
    let present = destination.persist(read_libraries)?;
    let mut kept = own.clone();
    let mut loads = Vec::new();
    for (name, code) in BTreeMap::from_iter(wanted.iter().flatten()) {
        let is_wanted = |code| wanted.iter().any(|libraries| libraries.get(name) == Some(code));
        if present.iter().all(|libraries| libraries.get(name).is_some_and(is_wanted)) {
            kept.insert(String::from_utf8_lossy(name).into_owned());
        } else {
            loads.push(DestinationCommand::load_library(code));
        }
    }
    Ok([deletions(destination, &kept)?, loads].concat())
}
