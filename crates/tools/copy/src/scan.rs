//! Lists all keys of a side with SCAN. A cursor belongs to one process, and slots can move to a shard that is
//! done.

use crate::choice::Choice;
use crate::databases;
use crate::links::Link;
use crate::side::{Shard, Side};
use shoal_protocol::SlotRanges;
use shoal_source::{ErrorKind, Outcome};
use std::collections::VecDeque;

/// The number of keys that one SCAN asks for.
const COUNT: i64 = 256;
/// The number of times that the shards are read, if slots keep moving.
const PASSES_MAX: usize = 3;

/// Some keys of one database, with the number that clients use for it.
pub(crate) struct Page {
    pub database: u64,
    /// The chosen keys.
    pub keys: Vec<Vec<u8>>,
    /// The number of all listed keys.
    pub listed: usize,
}

pub(crate) struct Scan {
    choice: Choice,
    /// The number of listed keys that clients of a pool would seek at another server.
    misplaced: u64,
    /// The slots of each part whose keys were listed.
    done: Vec<SlotRanges>,
    /// The shards that this pass has begun.
    begun: Vec<Shard>,
    passes: usize,
    cursor: Option<ShardCursor>,
}

/// The position in one shard.
struct ShardCursor {
    shard: Shard,
    run_id: String,
    databases: VecDeque<u64>,
    /// The scan of the first of these databases.
    scan: shoal_client::Scan,
}

impl Scan {
    pub fn new(side: &Side, choice: &Choice) -> Self {
        let done = vec![SlotRanges::default(); side.topology.parts.len()];
        Self { choice: choice.clone(), misplaced: 0, done, begun: Vec::new(), passes: 1, cursor: None }
    }

    pub fn misplaced(&self) -> u64 {
        self.misplaced
    }

    /// A key that exists all the time is in at least one page.
    pub fn next(&mut self, side: &mut Side) -> Outcome<Option<Page>> {
        side.persist(|side| {
            loop {
                let Some(mut cursor) = self.cursor.take() else {
                    let Some(shard) = self.choose(side)? else { return Ok(None) };
                    self.cursor = Some(self.begin(side, shard)?);
                    continue;
                };
                let Some(&database) = cursor.databases.front() else {
                    self.finish(side, cursor.shard)?;
                    continue;
                };
                let mut keys = side.at(&cursor.shard.clone(), |link| cursor.read(link, database))?;
                let listed = keys.len();
                keys.retain(|key| self.choice.has_key(key));
                let misplaced = keys.iter().filter(|key| side.topology.part_of(key) != cursor.shard.part);
                self.misplaced += misplaced.count() as u64;
                self.cursor = Some(cursor);
                let database = side.topology.databases.at_clients(database).unwrap_or(database);
                return Ok(Some(Page { database, keys, listed }));
            }
        })
    }

    /// The next shard with slots that are not done.
    fn choose(&mut self, side: &Side) -> Outcome<Option<Shard>> {
        let is_open =
            |shard: &&Shard| slots_of(shard).iter().any(|slot| !self.done[shard.part].contains(slot));
        let open = Vec::from_iter(side.shards().iter().filter(is_open));
        let is_new = |shard: &&&Shard| self.begun.iter().all(|begun| begun.address != shard.address);
        if let Some(shard) = open.iter().find(is_new) {
            return Ok(Some((*shard).clone()));
        }
        self.passes += 1;
        self.begun = Vec::new();
        if self.passes > PASSES_MAX && !open.is_empty() {
            let name = &side.topology.name;
            return Err(ErrorKind::Refused
                .error(format!("The slots of {name} keep moving. Try again when they rest.")));
        }
        Ok(open.first().copied().cloned())
    }

    fn begin(&self, side: &mut Side, shard: Shard) -> Outcome<ShardCursor> {
        let visible = side.topology.databases;
        let is_wanted =
            |number: &u64| visible.at_clients(*number).is_some_and(|number| self.choice.has_database(number));
        let chosen = visible.chosen_at_servers(&self.choice.databases);
        let (run_id, used) =
            side.at(&shard, |link| Ok((link.run_id.clone(), databases::used(link, &chosen)?)))?;
        let databases = used.into_iter().filter(is_wanted).collect();
        Ok(ShardCursor { shard, run_id, databases, scan: shoal_client::Scan::with_count(COUNT) })
    }

    /// Only the slots that the shard has had before and after its scan are done.
    fn finish(&mut self, side: &mut Side, shard: Shard) -> Outcome {
        side.survey()?;
        if let Some(present) = side.shards().iter().find(|present| present.address == shard.address) {
            let present = slots_of(present);
            self.done[shard.part]
                .add(&slots_of(&shard).iter().filter(|&slot| present.contains(slot)).collect());
        }
        self.begun.push(shard);
        Ok(())
    }
}

impl ShardCursor {
    fn read(&mut self, link: &mut Link, database: u64) -> Outcome<Vec<Vec<u8>>> {
        if link.run_id != self.run_id || !link.select(database)? {
            return Err(ErrorKind::Server.error("it has restarted"));
        }
        let invalid = || ErrorKind::Refused.error("its reply to SCAN is invalid");
        let keys = self.scan.next_keys_by(|words| Ok(link.client.run(words)?), invalid)?;
        if self.scan.has_ended() {
            self.databases.pop_front();
            self.scan = shoal_client::Scan::with_count(COUNT);
        }
        Ok(keys.unwrap_or_default())
    }
}

fn slots_of(shard: &Shard) -> SlotRanges {
    shard.slots.clone().unwrap_or_else(SlotRanges::all)
}
