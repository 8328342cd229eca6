//! The work on indexes that no command asks for.

use crate::catalogue::{Catalogue, Decision};
use crate::commands::merge;
use crate::indexes::{Age, DatabaseIndexes, SLICE_NS};
use crate::room::Room;
use crate::running::Asker;
use crate::shard::COMMAND;
use shoal_formats::catalogue::{Record, Stored};
use shoal_formats::foreign_search::ForeignDefinition;
use shoal_index::Budget;
use shoal_protocol::{Arguments, Command, CommandId, ErrorReply, Outcome, OwnedRequest, errors};
use shoal_query::{Cursors, Kind, Question, Settings};
use shoal_state_machine::Now;
use shoal_store::context::Keys;
use shoal_store::database::Indexing;
use shoal_store::snapshot::{Loaded, MORE_DATABASES};
use shoal_store::{Database, KeyContext, Keyspace};
use std::collections::BTreeMap;

/// The sums for INFO.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub indexes: usize,
    pub scanning: usize,
    /// The scans that lack memory.
    pub paused: usize,
    pub linking: usize,
    pub documents: usize,
    pub size_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    Scan,
    /// Further calls of [`prepare`] end it.
    ExpiredFields,
}

/// A query that has not begun, and that needs all documents of its index.
#[derive(Clone, Copy, Debug)]
pub enum Upcoming<'a> {
    /// The arguments of a client begin with the name of the index.
    Command(Kind, Arguments<'a>, &'a Settings),
    /// The question of another node.
    Question { index: &'a [u8], encoded: &'a [u8] },
}

impl<'a> Upcoming<'a> {
    fn index(self) -> Option<&'a [u8]> {
        match self {
            Self::Command(_, arguments, _) => arguments.peek(),
            Self::Question { index, .. } => Some(index),
        }
    }

    fn question(self, catalogue: &Catalogue, now: Now) -> Option<Question> {
        match self {
            Self::Command(kind, arguments, &settings) => {
                let cursors = Cursors::default();
                let asker = Asker { settings, is_resp3: true, is_alone: true, seed: 0, now, cursors };
                asker.plan(catalogue, kind, arguments).ok()?.question()
            }
            Self::Question { index, encoded } => {
                Question::decode(encoded, catalogue.subject(index).ok()?.0).ok()
            }
        }
    }
}

#[inline]
pub fn has_work(keys: &Keyspace) -> bool {
    keys.indexed().iter().map(|&number| keys.database(number)).any(|database| {
        database.indexing().is_some_and(Indexing::has_changes)
            || DatabaseIndexes::of(database).is_some_and(DatabaseIndexes::has_work)
    })
}

/// Indexes the keys that have changed. With `frees_at_once`, no removal is postponed.
pub fn catch_up(keys: &mut Keys<'_>, now: Now, frees_at_once: bool) {
    let removals_ns = if frees_at_once { usize::MAX } else { SLICE_NS };
    for_each(keys, |indexes, indexing, database| {
        indexes.catch_up_within(indexing, database, now, removals_ns);
    });
}

/// Continues the scans of all databases, and then their graphs, while `may_continue` returns true.
/// Returns the indexes whose builds now pause for lack of memory.
pub fn work(
    keys: &mut Keys<'_>,
    now: Now,
    room: Room,
    may_continue: &mut dyn FnMut() -> bool,
) -> Vec<Vec<u8>> {
    let mut budget = Budget::renewed_by(may_continue);
    let mut paused = Vec::new();
    // The databases take turns in being the first.
    // Each has two milliseconds, because its indexes take turns too.
    let count = keys.indexed().len();
    for place in (0..count).map(|step| (now.monotonic.as_ms() as usize / 2 + step) % count) {
        keys.with_indexes(keys.indexed()[place], |indexes: &mut DatabaseIndexes, _, database| {
            paused.extend(indexes.scan(database, now, room, &mut budget));
        });
    }
    if room.refuses_writes && !room.is_replica && room.is_exceeded() {
        let mut freed = Vec::new();
        for_each(keys, |indexes, _, database| freed.push(indexes.free_reserve(database, now)));
        freed.into_iter().for_each(|removed| keys.discard_removed(removed));
    }
    for_each(keys, |indexes, _, _| indexes.work(&mut budget));
    paused
}

/// Does a slice of the work that must precede a query. Returns the reason why the query should wait.
pub fn prepare(keys: &mut Keys<'_>, database: usize, query: Upcoming<'_>, now: Now) -> Option<Delay> {
    keys.database(database).indexes()?;
    let catalogue = DatabaseIndexes::catalogue_of(keys.database(database));
    keys.with_indexes(database, |indexes: &mut DatabaseIndexes, _, keys| {
        let live = indexes.live_mut(query.index()?).filter(|live| !live.lacks_memory())?;
        // An invalid query gets its error at once.
        let reads = |first| query.question(&catalogue, now).is_some_and(|own| own.reads_fields_from(first));
        if live.is_incomplete_for(reads) {
            return Some(Delay::Scan);
        }
        live.refresh_due(keys, now, &mut Budget::of_ns(SLICE_NS)).is_err().then_some(Delay::ExpiredFields)
    })
}

/// Counts a use of a TEMPORARY index.
pub fn keep_alive(keys: &mut Keys<'_>, database: usize, name: &[u8], now: Now) {
    keys.with_indexes(database, |indexes: &mut DatabaseIndexes, _, _| {
        indexes.live_mut(name).into_iter().for_each(|live| live.keep_alive(now));
    });
}

/// The words with which a replica reports queries of TEMPORARY indexes: a database and a name for each.
pub fn take_uses(keys: &mut Keys<'_>) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    for number in keys.indexed().to_vec() {
        keys.with_indexes(number, |indexes: &mut DatabaseIndexes, _, _| {
            words.extend(indexes.take_queried().flat_map(|name| [number.to_string().into(), name.clone()]));
        });
    }
    words
}

/// Takes the words of [`take_uses`].
pub fn see_uses(keys: &mut Keys<'_>, mut words: Arguments<'_>, now: Now) {
    while let (Ok(number), Ok(name)) = (words.take_count(0, errors::SYNTAX), words.take()) {
        if keys.indexed().contains(&number) {
            keep_alive(keys, number, name, now);
        }
    }
}

pub fn tick(keys: &mut Keys<'_>, now: Now, is_leading: bool) {
    for_each(keys, |indexes, _, _| indexes.tick(now, is_leading));
}

/// Empties a catalogue that does not belong to the cluster of its node.
/// It would change the indexes there when the node gets slots.
pub fn forget(context: &mut KeyContext<'_, '_>, database: usize) {
    let old: DatabaseIndexes =
        context.keyspace.with_indexes(database, |indexes, _, _| std::mem::take(indexes));
    if old.has_records() {
        context.effects.propagate_deletion(database, OwnedRequest::new([COMMAND, b"FORGET"]));
    }
}

/// Drops the TEMPORARY indexes that were not used for their time. Their documents stay. Returns their names.
pub fn drop_overdue(context: &mut KeyContext<'_, '_>) -> Vec<Vec<u8>> {
    let mut names = Vec::new();
    for number in context.keyspace.indexed().to_vec() {
        context.database_index = number;
        let indexes = DatabaseIndexes::of(context.database()).into_iter();
        let overdue =
            indexes.flat_map(|own| own.overdue(context.now)).inspect(|name| names.push(name.to_vec()));
        let drop = |name: &[u8]| OwnedRequest::new([CommandId::FtDropindex.row().name.as_bytes(), name]);
        let records =
            overdue.flat_map(|name| decide(context.database(), &drop(name), context.now)).flatten().collect();
        if let Some(request) = merge(context, records, Age::New) {
            context.effects.propagate_deletion(number, request);
        }
    }
    names
}

/// Creates the indexes of a snapshot, after its keys. Returns the warnings.
pub fn load(keys: &mut Keys<'_>, loaded: &Loaded, now: Now) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut databases = BTreeMap::<usize, Vec<&Stored>>::new();
    loaded.search.iter().for_each(|(number, stored)| databases.entry(*number).or_default().push(stored));
    for number in databases.split_off(&keys.database_count()).into_keys() {
        warnings.push(format!("The search indexes of database {number} were not loaded {MORE_DATABASES}"));
    }
    let account = keys.view_memory().clone();
    for (number, fields) in databases {
        let records = fields.iter().filter_map(|stored| {
            if let Stored::Record(record) = stored { Some(record.clone()) } else { None }
        });
        add(keys, number, records.collect(), now);
        keys.with_indexes(number, |indexes: &mut DatabaseIndexes, _, _| {
            for stored in fields {
                if let Stored::Graph { index, piece } = stored
                    && let Some(live) = indexes.live_mut(index)
                {
                    live.load_graph(piece.clone(), &account);
                }
            }
        });
    }
    for definition in loaded.foreign_search.values().flatten() {
        let Err(reason) = take_over(keys, definition, now) else { continue };
        warnings.push(match definition.name.escape_ascii().to_string().as_str() {
            "" => "The snapshot has unreadable search indexes or dictionaries. Create them again.".to_owned(),
            name => {
                format!("Create the search index '{name}' again. Its definition was not taken over: {reason}")
            }
        });
    }
    warnings
}

pub fn totals(keys: &Keyspace) -> Totals {
    let mut totals = Totals::default();
    let databases = keys.indexed().iter().filter_map(|&number| DatabaseIndexes::of(keys.database(number)));
    for (_, live) in databases.flat_map(DatabaseIndexes::iter) {
        totals.indexes += 1;
        totals.scanning += usize::from(live.is_scanning());
        totals.paused += usize::from(live.lacks_memory());
        totals.linking += usize::from(live.index().has_work());
        totals.documents += live.index().len();
        totals.size_bytes += live.index().size_bytes();
    }
    totals
}

/// The versions of these definitions are older than each change that Shoal has made.
fn take_over(keys: &mut Keys<'_>, definition: &ForeignDefinition, now: Now) -> Outcome {
    let database = definition.database;
    let number = usize::try_from(database).ok().filter(|number| *number < keys.database_count());
    let number = number.ok_or_else(|| format!("it belongs to database {database} {MORE_DATABASES}"))?;
    for words in definition.commands.as_ref().ok_or(ErrorReply::new("its stored form is unknown"))? {
        let records = decide(keys.database(number), &OwnedRequest::new(words), Now { unix_us: 0, ..now })?;
        add(keys, number, records, now);
    }
    Ok(())
}

fn decide(database: &Database, request: &OwnedRequest, now: Now) -> Result<Vec<Record>, ErrorReply> {
    let request = request.as_request();
    let catalogue = DatabaseIndexes::catalogue_of(database);
    let command = Command::lookup(request.argument(0)).ok_or(errors::SYNTAX)?;
    Ok(Decision::new(&catalogue, command.id, Arguments::of(command, request), now.unix_us)?.records)
}

fn add(keys: &mut Keys<'_>, number: usize, mut records: Vec<Record>, now: Now) {
    keys.with_indexes(number, |indexes: &mut DatabaseIndexes, indexing, database| {
        indexes.merge(indexing, database, &mut records, Age::Old, now)
    });
}

fn for_each(keys: &mut Keys<'_>, mut run: impl FnMut(&mut DatabaseIndexes, &mut Indexing, &Database)) {
    for place in 0..keys.indexed().len() {
        keys.with_indexes(keys.indexed()[place], &mut run);
    }
}
