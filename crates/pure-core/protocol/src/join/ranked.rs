//! The sorted merge of [`super::JoinKind::Ranked`]. Only the winners travel with their content.
//!
//! ```text
//!  round 1   each shard:   [limit, [fetch request], [rank, id, rank, id, …]]
//!  merge     the `limit` lowest ranks of all shards. Ranks are compared as bytes,
//!            and equal ones by their ids
//!  round 2   each shard with winners gets its fetch request and their ids,
//!            and replies with one value for each
//!  reply     these values, in the order of their ranks
//! ```

use super::Followup;
use crate::encoded::integer;
use crate::scanner::{bulk, elements};

/// The reply of one shard in the first round.
pub(super) struct Candidates<'a> {
    part: u32,
    limit: usize,
    fetch: Vec<&'a [u8]>,
    ranks_and_ids: Vec<&'a [u8]>,
}

impl<'a> Candidates<'a> {
    pub fn read(part: u32, reply: &'a [u8]) -> Option<Self> {
        let strings = |list| elements(list)?.into_iter().map(bulk).collect::<Option<Vec<_>>>();
        let [limit, fetch, ranks_and_ids] = elements(reply)?.try_into().ok()?;
        Some(Self {
            part,
            limit: usize::try_from(integer(limit)?).ok()?,
            fetch: strings(fetch).filter(|words| !words.is_empty())?,
            ranks_and_ids: strings(ranks_and_ids).filter(|words| words.len().is_multiple_of(2))?,
        })
    }
}

/// Returns the requests of the second round, and for each the places of its values in the reply.
pub(super) fn merge(shards: &[Candidates<'_>]) -> (Vec<Followup>, Vec<Vec<u32>>) {
    let mut winners = Vec::new();
    for (index, shard) in shards.iter().enumerate() {
        winners.extend(shard.ranks_and_ids.as_chunks().0.iter().map(|&[rank, id]| (rank, id, index)));
    }
    winners.sort_unstable();
    winners.truncate(shards.iter().map(|shard| shard.limit).min().unwrap_or(0));
    let followup = |shard: &Candidates<'_>| {
        let words = shard.fetch.iter().map(|word| word.to_vec()).collect();
        (Followup { after_part: shard.part, words }, Vec::new())
    };
    let mut round: Vec<(Followup, Vec<u32>)> = shards.iter().map(followup).collect();
    for (place, (_, id, index)) in (0..).zip(winners) {
        let (followup, places) = &mut round[index];
        followup.words.push(id.to_vec());
        places.push(place);
    }
    round.into_iter().filter(|(_, places)| !places.is_empty()).unzip()
}
