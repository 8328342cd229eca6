//! TS.QUERYLABELS. Source of the rules: the documentation of Redis 8.10.

use super::Lookup;
use shoal_protocol::join::series::{Kind, Query, Shown};
use shoal_protocol::{Arguments, Outcome};
use shoal_store::KeyContext;
use std::collections::BTreeSet;

pub(crate) fn querylabels(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let words = Vec::from_iter(arguments.rest());
    let query = Query::parse(Kind::Labels, &words)?;
    let (lookup, reply) = Lookup::with_reply(context);
    let mut found = BTreeSet::<Vec<u8>>::new();
    for series in lookup.matching(&query.filters).iter().filter_map(|key| lookup.series(key)) {
        for (name, value) in series.labels.iter() {
            let word = match query.shown {
                Shown::Selected(names) if names.contains(&name) => value,
                Shown::Selected(_) => continue,
                Shown::All | Shown::None => name,
            };
            if !found.contains(word) {
                found.insert(word.to_vec());
            }
        }
    }
    reply.set(found.len());
    found.iter().for_each(|word| reply.bulk(word));
    Ok(())
}
