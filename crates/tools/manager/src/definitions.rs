//! The search definitions that backups and copies carry.
//! Only the destination parses them, so no index is built here.
//!
//! A destination gets ordinary commands. So it gives them its own versions, and its earlier deletions do not
//! count.

use shoal_formats::catalogue::{Kind, Name, RECORD_AUX, Record, Stored};
use shoal_formats::foreign_search;
use shoal_formats::rdb::{RdbEvent, RdbString, RdbWriter};
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The request whose reply [`Catalogue::of_reply`] reads.
pub const RECORDS: [&str; 2] = ["FT._SHARD", "RECORDS"];
/// The maximum number of terms in one command.
const TERMS_MAX: usize = 1000;
const SKIP: &str = "SKIPINITIALSCAN";
/// The destination indexes the skipped keys too. With this option of Shoal, `FT.DROPINDEX … DD` cannot delete
/// them.
pub(crate) const KEEP: &str = "_KEEPDOCS";
/// The second word of a field in a schema.
const FIELD_WORDS: [&str; 7] = ["AS", "TEXT", "TAG", "NUMERIC", "GEO", "GEOSHAPE", "VECTOR"];
/// The beginnings of the commands that change definitions, after `FT.` and without underscores.
const VERBS: [&str; 10] = [
    "SHARD",
    "CREATE",
    "ALTER",
    "DROP",
    "ALIASADD",
    "ALIASUPDATE",
    "ALIASDEL",
    "SYNUPDATE",
    "DICTADD",
    "DICTDEL",
];

pub type Words = Vec<Vec<u8>>;
/// An index with its synonyms, an alias or a dictionary.
pub type Title = (Kind, Vec<u8>);

/// The catalogue of each database.
#[derive(Clone, Debug, Default)]
pub struct Definitions(pub BTreeMap<u64, Catalogue>);

/// The records of one database. An index with an empty list of words is one of another server, whose
/// definition is unknown.
#[derive(Clone, Debug, Default)]
pub struct Catalogue(pub BTreeMap<Name, Record>);

/// Whether a command of a stream is one for [`Catalogue::apply`].
pub fn is_change(name: &[u8]) -> bool {
    verb_of(name).is_some()
}

/// The word for a kind of [`Title`].
pub fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Index | Kind::Synonym => "index",
        Kind::Alias => "alias",
        Kind::Word => "dictionary",
    }
}

/// The whole to which a record belongs.
pub fn title_of(name: &Name) -> Title {
    (if name.kind == Kind::Synonym { Kind::Index } else { name.kind }, name.owner.clone())
}

/// Such as `index books of database 1`.
pub fn describe(database: u64, title: &Title) -> String {
    let (kind, name) = title;
    let of_database = if database == 0 { String::new() } else { format!(" of database {database}") };
    format!("{} {}{of_database}", noun(*kind), name.escape_ascii())
}

/// The warning for a definition that a destination has not got.
pub fn loss_text(database: u64, title: &Title, reason: &str) -> String {
    format!("The search {} must be defined again at the destination: {reason}", describe(database, title))
}

impl Definitions {
    /// The catalogue of a database, which can be new.
    pub fn at(&mut self, database: u64) -> &mut Catalogue {
        self.0.entry(database).or_default()
    }

    /// Takes the definitions in an event of a snapshot of Shoal, Redis or Valkey.
    pub fn see(&mut self, event: &RdbEvent<'_>) {
        match *event {
            RdbEvent::Aux { name, value } if name == RECORD_AUX.as_bytes() => {
                if let Some((database, Stored::Record(record))) = Stored::from_aux(name, value) {
                    self.at(database as u64).merge(record);
                }
            }
            RdbEvent::ModuleAux { module_id, data } => {
                for definition in foreign_search::read(module_id, data).into_iter().flatten() {
                    let catalogue = self.at(definition.database);
                    let Some(commands) = definition.commands else {
                        catalogue.add_unknown(&definition.name);
                        continue;
                    };
                    for words in &commands {
                        catalogue.apply(&Vec::from_iter(words.iter().map(Vec::as_slice)));
                    }
                }
            }
            _ => {}
        }
    }

    /// Adds the records to a snapshot, before its keys.
    pub fn write(&self, writer: &mut RdbWriter) {
        for (database, catalogue) in &self.0 {
            for record in catalogue.0.values() {
                let (name, value) = Stored::Record(record.clone()).to_aux(*database as usize);
                writer.aux(name, RdbString::Bytes(&value));
            }
        }
    }

    /// `route` returns the new number of each database that stays.
    #[must_use]
    pub fn routed(self, route: impl Fn(u64) -> Option<u64>) -> Self {
        Self(self.0.into_iter().filter_map(|(database, own)| Some((route(database)?, own))).collect())
    }
}

impl Catalogue {
    /// Reads a list of encoded records. Returns `None` for another reply.
    pub fn of_reply(reply: &Value) -> Option<Self> {
        let mut catalogue = Self::default();
        for element in reply.as_elements()? {
            catalogue.merge(Record::decode(element.as_bytes()?)?);
        }
        Some(catalogue)
    }

    /// Takes a record, unless a newer one is known.
    pub fn merge(&mut self, record: Record) {
        if self.0.get(&record.name).is_none_or(|known| *known < record) {
            self.0.insert(record.name.clone(), record);
        }
    }

    /// Notes the name of an index, unless its definition is known.
    pub fn add_unknown(&mut self, index: &[u8]) {
        self.create(Name::new(Kind::Index, index, b""), Vec::new());
    }

    /// Removes the indexes with unknown definitions. Returns a warning for each.
    pub fn take_unknown(&mut self, database: u64) -> Vec<String> {
        let text = |record: &Record| match record.name.owner.is_empty() {
            true => {
                "The source has search indexes or dictionaries whose names cannot be read. Create them again."
                    .to_owned()
            }
            false => {
                loss_text(database, &title_of(&record.name), "its definition cannot be read from the source.")
            }
        };
        let texts = self.0.values().filter(|record| is_unknown(record)).map(text).collect();
        self.0.retain(|_, record| !is_unknown(record));
        texts
    }

    /// Follows a command that has succeeded at Shoal or Redis.
    /// The order of the stream counts, and not the versions.
    pub fn apply(&mut self, words: &[&[u8]]) {
        let [command, owner, ref rest @ ..] = *words else { return };
        let alias = Name::new(Kind::Alias, owner, b"");
        let target = self.words(&alias).and_then(|words| words.first()).map_or(owner, Vec::as_slice);
        let index = Name::new(Kind::Index, target, b"");
        match verb_of(command).unwrap_or_default() {
            "SHARD" => {
                for record in rest.iter().copied().filter_map(Record::decode) {
                    if !is_unknown(&record) || self.words(&record.name).is_none() {
                        self.0.insert(record.name.clone(), record);
                    }
                }
            }
            "CREATE" => self.create(index, owned(rest)),
            "ALTER" => {
                let added =
                    Words::from_iter(owned(rest).into_iter().skip_while(|word| !is(word, "ADD")).skip(1));
                let old = self.0.get_mut(&index).and_then(|record| record.words.as_mut());
                if let Some(old) = old.filter(|old| !old.is_empty() && !old.ends_with(&added)) {
                    old.extend(added);
                }
            }
            "DROP" => self.drop_index(&index.owner),
            "ALIASADD" | "ALIASUPDATE" => self.set(alias, owned(rest)),
            "ALIASDEL" => _ = self.0.remove(&alias),
            "SYNUPDATE" => {
                let [group, ref terms @ ..] = *rest else { return };
                for term in terms.iter().skip_while(|term| is(term, SKIP)) {
                    let name = Name::new(Kind::Synonym, &index.owner, &term.to_ascii_lowercase());
                    let old = self.words(&name).cloned().unwrap_or_default();
                    self.set(name, [old, owned(&[group, b"0"])].concat());
                }
            }
            "DICTADD" => {
                rest.iter().for_each(|word| self.set(Name::new(Kind::Word, owner, word), Vec::new()));
            }
            "DICTDEL" => rest.iter().for_each(|word| _ = self.0.remove(&Name::new(Kind::Word, owner, word))),
            _ => {}
        }
    }

    /// All that is defined.
    pub fn titles(&self) -> BTreeSet<Title> {
        self.0.values().filter(|record| record.words.is_some()).map(|record| title_of(&record.name)).collect()
    }

    /// The names of the records that differ in more than their versions and SKIPINITIALSCAN.
    pub fn differences(&self, other: &Self) -> BTreeSet<Name> {
        self.0
            .keys()
            .chain(other.0.keys())
            .filter(|name| self.meaning(name) != other.meaning(name))
            .cloned()
            .collect()
    }

    /// The commands that turn this catalogue into the wanted one.
    /// They delete no key, and each new index scans all keys.
    pub fn commands_for(mut self, wanted: &Self) -> Vec<(Title, Words)> {
        let mut commands = Vec::new();
        let mut add = |name: &Name, verb: &str, rest: Words| {
            commands.push((title_of(name), [owned(&[verb.as_bytes(), &name.owner]), rest].concat()));
        };
        for name in self.differences(wanted) {
            let Some(old) = self.meaning(&name) else { continue };
            let new = wanted.meaning(&name).unwrap_or_default();
            let needs_drop = match name.kind {
                Kind::Index => !adds_fields(&old, &new),
                // No command removes a synonym.
                Kind::Synonym => old.iter().any(|group| !new.contains(group)),
                Kind::Alias | Kind::Word => false,
            };
            if needs_drop {
                add(&name, "FT.DROPINDEX", Vec::new());
                self.drop_index(&name.owner);
            } else if name.kind == Kind::Alias && new.is_empty() {
                add(&name, "FT.ALIASDEL", Vec::new());
            }
        }
        let mut lists = BTreeMap::<(Name, &str, Words), Words>::new();
        for name in self.differences(wanted) {
            let mut list = |verb: &'static str, head: Words| {
                let whole = Name::new(name.kind, &name.owner, b"");
                lists.entry((whole, verb, head)).or_default().push(name.part.clone());
            };
            match (name.kind, self.meaning(&name), wanted.meaning(&name)) {
                (Kind::Index, None, Some(new)) => add(&name, "FT.CREATE", new),
                (Kind::Index, Some(old), Some(new)) => {
                    let head = owned(&[b"SCHEMA", b"ADD"]).into_iter();
                    add(&name, "FT.ALTER", head.chain(new.into_iter().skip(old.len())).collect());
                }
                (Kind::Alias, _, Some(new)) => add(&name, "FT.ALIASUPDATE", new),
                (Kind::Synonym, _, Some(groups)) => {
                    groups.into_iter().for_each(|group| list("FT.SYNUPDATE", vec![group]));
                }
                (Kind::Word, _, new) => {
                    list(if new.is_some() { "FT.DICTADD" } else { "FT.DICTDEL" }, Vec::new());
                }
                (_, _, None) => {}
            }
        }
        for ((name, verb, head), terms) in lists {
            terms.chunks(TERMS_MAX).for_each(|terms| add(&name, verb, [head.as_slice(), terms].concat()));
        }
        commands
    }

    fn words(&self, name: &Name) -> Option<&Words> {
        self.0.get(name)?.words.as_ref()
    }

    /// The words without the effects of SKIPINITIALSCAN. A synonym keeps only its groups.
    fn meaning(&self, name: &Name) -> Option<Words> {
        let mut words = self.words(name)?.clone();
        if name.kind == Kind::Synonym {
            return Some(BTreeSet::from_iter(words.into_iter().step_by(2)).into_iter().collect());
        }
        let mut at = 0;
        while let Some(word) = words.get(at).filter(|word| name.kind == Kind::Index && !is(word, "SCHEMA")) {
            if is(word, SKIP) {
                words[at] = KEEP.into();
            } else if is(word, "_SKIPLATERSCAN") {
                words.remove(at);
            } else if is(word, "PREFIX") || is(word, "STOPWORDS") {
                let count =
                    words.get(at + 1).and_then(|count| str::from_utf8(count).ok()?.parse::<usize>().ok());
                at += 2 + count.unwrap_or(0).min(words.len());
            } else {
                at += 1 + usize::from(word.to_ascii_uppercase().ends_with(b"_FIELD"));
            }
        }
        Some(words)
    }

    fn create(&mut self, name: Name, words: Words) {
        if self.words(&name).is_none() {
            self.set(name, words);
        }
    }

    fn set(&mut self, name: Name, words: Words) {
        self.0.insert(name.clone(), Record { name, version: 0, words: Some(words) });
    }

    fn drop_index(&mut self, index: &[u8]) {
        self.0.retain(|name, record| match name.kind {
            Kind::Index | Kind::Synonym => name.owner != index,
            Kind::Alias => record.words.iter().flatten().all(|target| target != index),
            Kind::Word => true,
        });
    }
}

fn verb_of(name: &[u8]) -> Option<&'static str> {
    let (family, rest) = name.strip_prefix(b"_").unwrap_or(name).split_at_checked("FT.".len())?;
    let rest = is(family, "FT.").then(|| rest.strip_prefix(b"_").unwrap_or(rest))?;
    VERBS.into_iter().find(|verb| rest.get(..verb.len()).is_some_and(|start| is(start, verb)))
}

fn adds_fields(old: &[Vec<u8>], new: &[Vec<u8>]) -> bool {
    new.starts_with(old)
        && new.get(old.len() + 1).is_some_and(|word| FIELD_WORDS.iter().any(|known| is(word, known)))
}

fn is_unknown(record: &Record) -> bool {
    record.name.kind == Kind::Index && record.words.as_ref().is_some_and(Vec::is_empty)
}

fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

fn owned(words: &[&[u8]]) -> Words {
    words.iter().map(|word| word.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::{Catalogue, Definitions};
    use shoal_formats::rdb::{ModuleId, RdbEvent};

    #[test]
    fn an_index_of_valkey_is_copied_or_causes_a_warning() {
        let schema = b"\x0a\x01i\x18\x01\x40\x03\x32\x0a\x0a\x01n\x12\x01n\x1a\x02\x12\x00";
        // The record announces two sections, and has one.
        let data = &[&b"\x02\x01\x02\x02\x05\x15\x1a\x13"[..], schema].concat();
        let mut definitions = Definitions::default();
        definitions.see(&RdbEvent::ModuleAux { module_id: ModuleId::new("Vk-Search", 1), data });
        let commands = Catalogue::default().commands_for(definitions.at(3));
        assert_eq!(commands[0].1.join(&b' '), b"FT.CREATE i ON HASH PREFIX 0 SCHEMA n AS n NUMERIC");
        assert_eq!(definitions.at(0).take_unknown(0).len(), 1);
    }
}
