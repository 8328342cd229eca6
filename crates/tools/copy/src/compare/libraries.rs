//! Compares the libraries of functions. Each primary has its own.

use super::{Difference, Finding};
use crate::side::Side;
use shoal_protocol::value::Value;
use shoal_source::{Error, ErrorKind, Outcome};
use std::collections::{BTreeMap, BTreeSet};

/// The code of each library of one primary, by its name.
type Libraries = BTreeMap<Vec<u8>, Vec<u8>>;

/// The number of libraries, and those that are not the same on all primaries of both sides.
pub(super) fn compare([source, destination]: &mut [Side; 2]) -> Outcome<(usize, Vec<Finding>)> {
    let sides = [source.persist(read)?, destination.persist(read)?];
    let names = BTreeSet::from_iter(sides.iter().flatten().flat_map(BTreeMap::keys));
    let differing = names.iter().filter_map(|&name| {
        let [source, destination] = sides
            .each_ref()
            .map(|side| BTreeSet::from_iter(side.iter().map(|libraries| libraries.get(name))));
        let lacks = |codes: &BTreeSet<Option<&Vec<u8>>>| codes.iter().all(Option::is_none);
        let difference = match (lacks(&source), lacks(&destination)) {
            (true, _) => Difference::OnlyInDestination,
            (_, true) => Difference::OnlyInSource,
            _ if source.len() == 1 && source == destination => return None,
            _ => Difference::Code,
        };
        Some(Finding { database: None, noun: None, name: name.clone(), difference: Some(difference) })
    });
    Ok((names.len(), differing.collect()))
}

/// A primary without slots runs no functions.
pub(crate) fn read(side: &mut Side) -> Outcome<Vec<Libraries>> {
    let of_library = |library: &Value| {
        let field = |name| Some(library.field(name)?.as_bytes()?.to_vec());
        field("library_name").zip(field("library_code"))
    };
    let shards = side.serving();
    let of_shard = |shard| {
        side.at(shard, |link| {
            let reply = link.client.call(&["FUNCTION", "LIST", "WITHCODE"])?;
            match reply.as_error().map(|text| Error::of_reply(&text)) {
                // Servers before Redis 7 have no functions.
                Some(error) if error.kind != ErrorKind::Refused => Err(error),
                _ => Ok(reply.as_elements().into_iter().flatten().filter_map(of_library).collect()),
            }
        })
    };
    shards.iter().map(of_shard).collect()
}
