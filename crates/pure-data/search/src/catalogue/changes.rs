//! Turns the commands that change the catalogue into records.

use super::{Catalogue, RECORDS_MAX, not_found};
use shoal_formats::catalogue::{Kind, Name, Record};
use shoal_index::{Definition, fold};
use shoal_protocol::{Arguments, CommandId, ErrorReply, Outcome, Reply, errors};
use shoal_query::Filter;
use std::collections::BTreeMap;

const INDEX_EXISTS: ErrorReply = ErrorReply::new("SEARCH_INDEX_EXISTS Index already exists");
const ALIAS_EXISTS: ErrorReply = ErrorReply::new("SEARCH_INDEX_EXISTS Alias already exists");
const ALIAS_IS_INDEX: ErrorReply =
    ErrorReply::new("SEARCH_ALIAS_CONFLICT Alias conflicts with an existing index name");
const NO_ALIAS: ErrorReply = ErrorReply::new("Alias does not exist");
const IS_FULL: ErrorReply =
    ErrorReply::new("ERR A database can have 524288 indexes, aliases, synonyms and words of dictionaries");

/// The result of a change that has not been made yet.
#[derive(Debug)]
pub struct Decision {
    pub records: Vec<Record>,
    /// The reply is the number of records, and not OK.
    is_counted: bool,
}

struct Draft<'a> {
    catalogue: &'a Catalogue,
    changes: BTreeMap<Name, Option<Vec<Vec<u8>>>>,
}

impl Decision {
    /// # Errors
    /// The error of the command.
    pub fn new(
        catalogue: &Catalogue,
        id: CommandId,
        mut arguments: Arguments<'_>,
        now_us: u64,
    ) -> Result<Self, ErrorReply> {
        use CommandId::*;
        let mut draft = Draft { catalogue, changes: BTreeMap::new() };
        let name = arguments.take()?;
        let exists = catalogue.resolve(name).is_ok();
        let is_alias = catalogue.target_of(name).is_some();
        match id {
            FtCreateifnx if exists => {}
            FtCreate if exists => return Err(INDEX_EXISTS),
            FtCreate | FtCreateifnx => draft.create(name, arguments)?,
            FtAlter | FtAlterifnx => draft.alter(name, arguments, id == FtAlterifnx)?,
            FtDropindexifx if !exists => {}
            FtDropindex | FtDropindexifx => {
                deletes_documents(arguments)?;
                draft.drop_index(catalogue.resolve(name)?);
            }
            FtAliasaddifnx if is_alias => {}
            FtAliasadd if is_alias => return Err(ALIAS_EXISTS),
            FtAliasadd | FtAliasaddifnx | FtAliasupdate => draft.set_alias(name, arguments.take()?)?,
            FtAliasdel if !is_alias => return Err(NO_ALIAS),
            FtAliasdel | FtAliasdelifx => draft.set(Name::new(Kind::Alias, name, b""), None),
            FtSynupdate => draft.add_synonyms(catalogue.resolve(name)?, arguments, now_us)?,
            FtDictadd | FtDictdel => {
                for word in arguments.rest() {
                    draft.set(Name::new(Kind::Word, name, word), (id == FtDictadd).then(Vec::new));
                }
            }
            _ => return Err(errors::SYNTAX),
        }
        let added = draft.changes.values().flatten().count();
        if added > 0 && catalogue.live_len() + added > RECORDS_MAX {
            return Err(IS_FULL);
        }
        let version = now_us.max(catalogue.highest_version.saturating_add(1));
        let records = draft.changes.into_iter().map(|(name, words)| Record { name, version, words });
        Ok(Self { records: records.collect(), is_counted: matches!(id, FtDictadd | FtDictdel) })
    }

    pub fn write_reply(&self, reply: &mut Reply<'_>) {
        if self.is_counted { reply.integer(self.records.len() as i64) } else { reply.ok() }
    }
}

/// Reads the arguments of FT.DROPINDEX after the name.
pub(super) fn deletes_documents(mut arguments: Arguments<'_>) -> Result<bool, ErrorReply> {
    let deletes = arguments.take_choice([("DD", true), ("_FORCEKEEPDOCS", false), ("", false)]);
    arguments.finish().map(|()| deletes == Some(true))
}

impl Draft<'_> {
    fn set(&mut self, name: Name, words: Option<Vec<Vec<u8>>>) {
        if self.catalogue.words(name.kind, &name.owner, &name.part) != words.as_deref() {
            self.changes.insert(name, words);
        }
    }

    fn create(&mut self, name: &[u8], arguments: Arguments<'_>) -> Outcome {
        let definition = Definition::parse(&Vec::from_iter(arguments.rest()))?;
        Filter::of(&definition)?;
        self.set(Name::new(Kind::Index, name, b""), Some(definition.words()));
        Ok(())
    }

    fn alter(&mut self, name: &[u8], mut arguments: Arguments<'_>, may_exist: bool) -> Outcome {
        let (subject, _) = self.catalogue.subject(name)?;
        let skips_later_scan = arguments.take_keyword("SKIPINITIALSCAN");
        if !arguments.take_keyword("SCHEMA") || !arguments.take_keyword("ADD") {
            return Err(ErrorReply::new("ERR ALTER must be followed by SCHEMA ADD"));
        }
        let is_known = || {
            subject
                .definition
                .fields
                .iter()
                .any(|field| Some(field.identifier.as_bytes()) == arguments.peek())
        };
        let definition = match subject.definition.with_fields(&Vec::from_iter(arguments.rest())) {
            Err(_) if may_exist && is_known() => return Ok(()),
            extended => Definition { skips_later_scan, ..extended? },
        };
        self.set(Name::new(Kind::Index, &subject.name, b""), Some(definition.words()));
        Ok(())
    }

    fn drop_index(&mut self, name: &[u8]) {
        let own =
            [Kind::Index, Kind::Synonym].into_iter().flat_map(|kind| self.catalogue.names(kind, Some(name)));
        self.changes.extend(own.chain(self.catalogue.aliases_of(name)).map(|name| (name.clone(), None)));
    }

    fn set_alias(&mut self, alias: &[u8], index: &[u8]) -> Outcome {
        self.catalogue.words(Kind::Index, index, b"").ok_or_else(|| not_found(index))?;
        if self.catalogue.words(Kind::Index, alias, b"").is_some() {
            return Err(ALIAS_IS_INDEX);
        }
        self.set(Name::new(Kind::Alias, alias, b""), Some(vec![index.to_vec()]));
        Ok(())
    }

    fn add_synonyms(&mut self, index: &[u8], mut arguments: Arguments<'_>, now_us: u64) -> Outcome {
        let group = arguments.take()?;
        let since_us = if arguments.take_keyword("SKIPINITIALSCAN") { now_us } else { 0 };
        for term in arguments.rest().map(|term| fold(&String::from_utf8_lossy(term))) {
            let mut words =
                self.catalogue.words(Kind::Synonym, index, term.as_bytes()).unwrap_or_default().to_vec();
            let since = since_us.to_string().into_bytes();
            match words.as_chunks_mut().0.iter_mut().find(|[known, _]| known == group) {
                Some([_, old]) if since_us == 0 => *old = since,
                Some(_) => {}
                None => words.extend([group.to_vec(), since]),
            }
            self.set(Name::new(Kind::Synonym, index, term.as_bytes()), Some(words));
        }
        Ok(())
    }
}
