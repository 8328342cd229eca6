//! The indexes, aliases, synonyms and dictionaries of a database, as records.
//! The order in which records arrive does not matter.

mod changes;
mod lists;
mod pages;
mod roles;

pub use changes::Decision;
pub use pages::{Merger, Page};
pub use roles::{Reach, Role};

use pages::OrderedRecord;
use rpds::RedBlackTreeSetSync as SharedSet;
use shoal_formats::catalogue::{Kind, Name, Record};
use shoal_index::{Definition, Synonyms};
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, CommandId, ErrorReply};
use shoal_query::{Dictionary, Subject};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The limit for the records that clients create. The newest deletions are kept in the same number.
const RECORDS_MAX: usize = 1 << 19;

/// Clones share their records, so a change of one is cheap.
#[derive(Clone, Debug, Default)]
pub struct Catalogue {
    records: SharedSet<Arc<Record>>,
    places: SharedSet<OrderedRecord>,
    /// The records without words, the oldest first.
    deletions: SharedSet<(u64, Arc<Record>)>,
    digest: u64,
    highest_version: u64,
    /// The parsed forms of the records.
    indexes: BTreeMap<Vec<u8>, Parsed>,
    dictionaries: BTreeMap<Vec<u8>, Dictionary>,
}

#[derive(Clone, Debug, Default)]
struct Parsed {
    /// Synonyms can arrive before their index.
    definition: Option<Arc<Definition>>,
    synonyms: Arc<Synonyms>,
    /// It covers the records of both.
    digest: u64,
}

impl Catalogue {
    /// A number that is equal for equal catalogues, and 0 for an empty one.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    pub fn records(&self) -> impl ExactSizeIterator<Item = &Record> {
        self.records.iter().map(Arc::as_ref)
    }

    /// The number of records that are not deletions.
    pub fn live_len(&self) -> usize {
        self.records.size() - self.deletions.size()
    }

    /// Returns false if the catalogue has this record already, or a newer one.
    pub fn merge(&mut self, record: &Record) -> bool {
        match self.find(record.name.clone()).cloned() {
            Some(known) if *known >= *record => return false,
            Some(known) => self.count(&known, false),
            None => {}
        }
        self.highest_version = self.highest_version.max(record.version);
        self.count(&Arc::new(record.clone()), true);
        self.keep_deletions(RECORDS_MAX);
        true
    }

    /// Drops the oldest deletions. A server without other shards needs none.
    pub(crate) fn keep_deletions(&mut self, count: usize) {
        while self.deletions.size() > count
            && let Some((_, oldest)) = self.deletions.first().cloned()
        {
            self.count(&oldest, false);
        }
    }

    /// The index with this name or alias, and a digest of all that a query needs of it.
    ///
    /// # Errors
    /// The index does not exist.
    pub fn subject(&self, name: &[u8]) -> Result<(Subject, u64), ErrorReply> {
        let own = self.resolve(name)?;
        let subject = self.indexes.get(own).and_then(|parsed| {
            let definition = parsed.definition.clone()?;
            let synonyms = parsed.synonyms.clone();
            Some((Subject { name: own.to_vec(), definition, synonyms }, parsed.digest))
        });
        subject
            .ok_or_else(|| ErrorReply::with_words("ERR The index {} needs a newer release of Shoal", &[own]))
    }

    /// Whether a request deletes the documents of an index.
    pub fn purges(&self, id: CommandId, mut arguments: Arguments<'_>) -> bool {
        matches!(id, CommandId::FtDropindex | CommandId::FtDropindexifx)
            && arguments.take().is_ok_and(|name| self.subject(name).is_ok())
            && changes::deletes_documents(arguments).is_ok_and(|deletes| deletes)
    }

    /// The name of the index with this name or alias.
    pub(crate) fn resolve<'a>(&'a self, name: &'a [u8]) -> Result<&'a [u8], ErrorReply> {
        let exists = |name: &&[u8]| self.words(Kind::Index, name, b"").is_some();
        Some(name)
            .filter(exists)
            .or_else(|| self.target_of(name).filter(exists))
            .ok_or_else(|| not_found(name))
    }

    pub(crate) fn definition(&self, name: &[u8]) -> Option<&Arc<Definition>> {
        self.indexes.get(name)?.definition.as_ref()
    }

    pub(crate) fn dictionary(&self, name: &[u8]) -> Option<Dictionary> {
        self.dictionaries.get(name).cloned()
    }

    fn target_of(&self, alias: &[u8]) -> Option<&[u8]> {
        self.words(Kind::Alias, alias, b"")?.first().map(Vec::as_slice)
    }

    fn words(&self, kind: Kind, owner: &[u8], part: &[u8]) -> Option<&[Vec<u8>]> {
        self.find(Name::new(kind, owner, part))?.words.as_deref()
    }

    /// The names of one kind that are not deleted, of one owner or of all.
    fn names<'a>(&'a self, kind: Kind, owner: Option<&'a [u8]>) -> impl Iterator<Item = &'a Name> {
        let later = self.records.range(lowest_record(Name::new(kind, owner.unwrap_or_default(), b""))..);
        let is_own = move |name: &Name| name.kind == kind && owner.is_none_or(|owner| name.owner == owner);
        let own = later.take_while(move |record| is_own(&record.name));
        own.filter(|record| record.words.is_some()).map(|record| &record.name)
    }

    fn aliases_of<'a>(&'a self, index: &'a [u8]) -> impl Iterator<Item = &'a Name> {
        self.names(Kind::Alias, None).filter(move |alias| self.target_of(&alias.owner) == Some(index))
    }

    fn find(&self, name: Name) -> Option<&Arc<Record>> {
        let lowest = lowest_record(name);
        self.records.range::<Record, _>(&lowest..).next().filter(|record| record.name == lowest.name)
    }

    /// Adds a record with all that derives from it, or takes it out.
    fn count(&mut self, record: &Arc<Record>, is_added: bool) {
        let Name { kind, owner, part } = &record.name;
        let hash = hash_of(record);
        toggle(&mut self.records, record.clone(), is_added);
        toggle(&mut self.places, OrderedRecord::of(record.clone()), is_added);
        self.digest ^= hash;
        match (&record.words, kind) {
            (None, _) => toggle(&mut self.deletions, (record.version, record.clone()), is_added),
            (Some(_), Kind::Alias) => {}
            (Some(_), Kind::Word) => {
                let words = self.dictionaries.entry(owner.clone()).or_default();
                toggle(words, part.clone(), is_added);
                if words.is_empty() {
                    self.dictionaries.remove(owner);
                }
            }
            (Some(words), Kind::Index | Kind::Synonym) => {
                let parsed = self.indexes.entry(owner.clone()).or_default();
                parsed.digest ^= hash;
                parsed.set(&record.name, is_added.then_some(words));
                if parsed.digest == 0 {
                    self.indexes.remove(owner);
                }
            }
        }
    }
}

impl Parsed {
    fn set(&mut self, name: &Name, words: Option<&[Vec<u8>]>) {
        if name.kind == Kind::Index {
            let parse =
                |words: &[Vec<u8>]| Definition::parse(&Vec::from_iter(words.iter().map(Vec::as_slice))).ok();
            self.definition = words.and_then(parse).map(Arc::new);
            return;
        }
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let group =
            |[group, since]: &[Vec<u8>; 2]| (text(group), parse_i64(since).unwrap_or(0).unsigned_abs());
        let groups = words.unwrap_or_default().as_chunks().0.iter().map(group).collect();
        Arc::make_mut(&mut self.synonyms).set(text(&name.part), groups);
    }
}

/// Libraries look for the wording of different releases of Redis, so the text has all three.
fn not_found(name: &[u8]) -> ErrorReply {
    ErrorReply::with_words(
        "SEARCH_INDEX_NOT_FOUND Index not found: {}: no such index (Unknown index name)",
        &[name],
    )
}

fn lowest_record(name: Name) -> Record {
    Record { name, version: 0, words: None }
}

fn hash_of(record: &Record) -> u64 {
    xxh3_64(&record.encode())
}

fn toggle<T: Ord + Clone>(set: &mut SharedSet<T>, item: T, is_added: bool) {
    if is_added {
        set.insert_mut(item);
    } else {
        set.remove_mut(&item);
    }
}
