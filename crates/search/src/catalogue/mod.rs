//! The indexes, aliases, synonyms and dictionaries of a database, as records. The order in which records arrive does not matter.

mod changes;
mod lists;
mod roles;

pub use changes::Decision;
pub use roles::{Reach, Role};

use shoal_formats::catalogue::{Kind, Name, Record};
use shoal_index::{Definition, Synonyms};
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, CommandId, ErrorReply};
use shoal_query::{Dictionary, Subject};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The limit for the records that clients create. The newest deletions are kept in the same number.
const RECORDS_MAX: usize = 1 << 19;

#[derive(Clone, Debug, Default)]
pub struct Catalogue {
    records: BTreeMap<Name, Record>,
    /// The records without words, the oldest first.
    deletions: BTreeSet<(u64, Name)>,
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
        self.records.values()
    }

    /// The number of records that are not deletions.
    pub fn live_len(&self) -> usize {
        self.records.len() - self.deletions.len()
    }

    /// Returns false if the catalogue has this record already, or a newer one.
    pub fn merge(&mut self, record: &Record) -> bool {
        if self.records.get(&record.name).is_some_and(|known| known >= record) {
            return false;
        }
        self.forget(&record.name);
        self.highest_version = self.highest_version.max(record.version);
        self.count(record, true);
        self.records.insert(record.name.clone(), record.clone());
        self.keep_deletions(RECORDS_MAX);
        true
    }

    /// Drops the oldest deletions. A server without other shards needs none.
    pub(crate) fn keep_deletions(&mut self, count: usize) {
        while self.deletions.len() > count
            && let Some((_, name)) = self.deletions.pop_first()
        {
            self.forget(&name);
        }
    }

    /// The index with this name or alias, and a digest of all that a query needs of it.
    ///
    /// # Errors
    /// The index does not exist.
    pub fn subject(&self, name: &[u8]) -> Result<(Subject, u64), ErrorReply> {
        let own = self.resolve(name)?;
        let subject = self.indexes.get(own).and_then(|parsed| {
            let (definition, synonyms) = (parsed.definition.clone()?, parsed.synonyms.clone());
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
        self.records.get(&Name::new(kind, owner, part))?.words.as_deref()
    }

    /// The names of one kind that are not deleted, of one owner or of all.
    fn names<'a>(&'a self, kind: Kind, owner: Option<&'a [u8]>) -> impl Iterator<Item = &'a Name> {
        let later = self.records.range(Name::new(kind, owner.unwrap_or_default(), b"")..);
        let own = later
            .take_while(move |(name, _)| name.kind == kind && owner.is_none_or(|owner| name.owner == owner));
        own.filter(|(_, record)| record.words.is_some()).map(|(name, _)| name)
    }

    fn aliases_of<'a>(&'a self, index: &'a [u8]) -> impl Iterator<Item = &'a Name> {
        self.names(Kind::Alias, None).filter(move |alias| self.target_of(&alias.owner) == Some(index))
    }

    fn forget(&mut self, name: &Name) {
        if let Some(old) = self.records.remove(name) {
            self.count(&old, false);
        }
    }

    /// Adds a record to all that derives from the records, or takes it out.
    fn count(&mut self, record: &Record, is_added: bool) {
        let (Name { kind, owner, part }, hash) = (&record.name, xxh3_64(&record.encode()));
        self.digest ^= hash;
        match (&record.words, kind) {
            (None, _) => toggle(&mut self.deletions, (record.version, record.name.clone()), is_added),
            (Some(_), Kind::Alias) => {}
            (Some(_), Kind::Word) => {
                let words = Arc::make_mut(self.dictionaries.entry(owner.clone()).or_default());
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
        let terms = &mut Arc::make_mut(&mut self.synonyms).0;
        match words {
            Some(words) => terms.insert(text(&name.part), words.as_chunks().0.iter().map(group).collect()),
            None => terms.remove(&text(&name.part)),
        };
    }
}

/// Libraries look for the wording of different releases of Redis, so the text has all three.
fn not_found(name: &[u8]) -> ErrorReply {
    ErrorReply::with_words(
        "SEARCH_INDEX_NOT_FOUND Index not found: {}: no such index (Unknown index name)",
        &[name],
    )
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, item: T, is_added: bool) {
    _ = if is_added { set.insert(item) } else { set.remove(&item) };
}
