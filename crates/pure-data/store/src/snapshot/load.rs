//! Loads an RDB file into a keyspace.
//!
//! ```text
//! bytes ─▶ decoder: reads, checks, builds entries ─▶ steps ─▶ loader: inserts
//! ```
//!
//! The decoder of a large file can run on another thread.
//! Keys and errors still arrive in the order of the file.

use super::build_options::BuildOptions;
use super::decode::{
    CheckedRecord, Decoded, Decoder, DecoderThread, Key, Piece, Progress, Shape, StartDecoder,
};
use crate::access;
use crate::bad_value::BadValue;
use crate::keyspace::Keyspace;
use crate::table::{Item, prefetch};
use shoal_formats::ReplicationPlace;
use shoal_formats::catalogue::Stored;
use shoal_formats::foreign_search::ForeignDefinition;
use shoal_formats::rdb::{Author, LINEAGE_AUX, ModuleId, RdbError, RdbProblem};
use shoal_state_machine::Now;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

/// The decoder moves to a thread after this many bytes. A thread would not speed up a smaller file.
pub(super) const THREAD_FROM_BYTES: u64 = 1024 * 1024;
/// The maximum size of a piece for the thread. The loader waits for one piece at a time.
pub(super) const PIECE_MAX_BYTES: usize = 64 * 1024;
/// The maximum number of pieces that the thread has, decoded or not.
pub(super) const QUEUED_PIECES_MAX: usize = 8;
/// The maximum number of auxiliary fields to keep.
const AUX_MAX: usize = 64;
/// The number of keys that are inserted together.
/// The processor waits for all their places in the table at the same time.
const SETTLING: usize = 64;
/// The minimum size of a key in a file. It limits the reserved space.
const KEY_BYTES: u64 = 8;
/// Without the size of the file, space is reserved when this fraction (1/64) of the announced keys has
/// arrived.
const ARRIVED_SHARE: u64 = 64;
/// Such a reservation is for at most this many keys, so that it takes little time.
const SPREAD_KEYS_MAX: u64 = 1 << 24;
const EMPTY_KEYS_MAX: usize = 10;
const MODULES_MAX: usize = 16;
/// The maximum total size of the names in [`Loaded::expired_names`].
pub const EXPIRED_NAMES_MAX_BYTES: usize = 16 * 1024 * 1024;

#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// The time when loading began.
    pub now: Now,
    /// Expired keys are left out. A primary does this, except for the base of an append-only file.
    /// A replica never does it.
    pub drop_expired: bool,
    /// Existing keys are replaced. Otherwise an existing key is an error.
    pub replace: bool,
    /// Access clocks count accesses (LFU).
    pub lfu: bool,
    pub check_checksum: bool,
    /// A database that this server lacks is an error at once.
    /// Otherwise the checksum first shows whether its number is damaged.
    pub fails_early: bool,
    /// The size of the file, or 0 if no reliable size is known.
    /// It limits the space that is reserved for the announced number of keys.
    pub file_bytes: u64,
    pub build: BuildOptions,
    /// Without this function, the caller's thread decodes the whole file.
    pub start_decoder: Option<StartDecoder>,
}

impl LoadOptions {
    /// The options with which a primary loads its own file.
    pub fn new(now: Now, build: BuildOptions) -> Self {
        Self {
            now,
            drop_expired: true,
            replace: false,
            lfu: false,
            check_checksum: true,
            fails_early: false,
            file_bytes: 0,
            build,
            start_decoder: None,
        }
    }
}

/// The reason why loading failed. The data loaded before the error stays in the keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadError {
    /// The bytes are wrong.
    Format(RdbError),
    /// A database that this node does not have.
    DatabaseOutOfRange { index: u64, count: usize },
    /// The key exists already.
    DuplicateKey { key: Vec<u8>, database: usize },
    BadValue {
        key: Vec<u8>,
        database: usize,
        /// The reason why the value is refused.
        problem: BadValue,
    },
    /// The thread of the decoder has ended before the file.
    DecoderEnded,
}

/// The advice in each error about data that need more databases than the server has.
pub const MORE_DATABASES: &str = "(raise `databases`, or `cluster-databases` in a cluster)";

impl LoadError {
    /// Whether the file is wrong. Otherwise a server with other features or directives may load it.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Format(RdbError { problem, .. })
            | Self::BadValue { problem: BadValue::Format(problem), .. } => {
                !problem.is_unsupported() && !matches!(problem, RdbProblem::UnsupportedVersion(_))
            }
            Self::DuplicateKey { .. } | Self::BadValue { .. } => true,
            Self::DatabaseOutOfRange { .. } | Self::DecoderEnded => false,
        }
    }
}

impl fmt::Display for LoadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Format(error) => error.fmt(formatter),
            Self::DatabaseOutOfRange { index, count } => {
                write!(
                    formatter,
                    "the file has keys in database {index}, this server has {count} databases {MORE_DATABASES}"
                )
            }
            Self::DuplicateKey { key, database } => {
                write!(formatter, "duplicate key '{}' in database {database}", String::from_utf8_lossy(key))
            }
            Self::BadValue { key, database, problem } => {
                let key = String::from_utf8_lossy(key);
                write!(formatter, "the value of '{key}' in database {database} is refused: {problem}")
            }
            Self::DecoderEnded => formatter.write_str("the thread that decodes the file has ended too early"),
        }
    }
}

impl std::error::Error for LoadError {}

impl From<RdbError> for LoadError {
    fn from(error: RdbError) -> Self {
        Self::Format(error)
    }
}

/// The counts of keys in a file, and all other data of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The format's version.
    pub version: u16,
    /// The auxiliary fields, in the order of the file.
    pub aux: Vec<(Vec<u8>, Vec<u8>)>,
    /// Modules with data outside the keys. The loader skips this data.
    pub modules: Vec<ModuleId>,
    /// The search indexes and dictionaries in a file of Redis or Valkey, by the type of their record.
    /// Such a file has one record of each type.
    pub foreign_search: BTreeMap<String, Vec<ForeignDefinition>>,
    /// The definitions and graphs of search indexes, with their databases.
    pub search: Vec<(usize, Stored)>,
    /// The code of function libraries.
    pub functions: Vec<Vec<u8>>,
    pub keys: u64,
    /// Keys that had expired and were left out.
    pub expired: u64,
    /// The databases and names of expired keys, up to `EXPIRED_NAMES_MAX_BYTES`.
    pub expired_names: Vec<(usize, Box<[u8]>)>,
    expired_names_bytes: usize,
    /// Keys that were left out because their collections were empty.
    pub empty: u64,
    pub empty_keys: Vec<Vec<u8>>,
    /// Databases that received keys from the file.
    pub databases: Vec<usize>,
}

impl Loaded {
    fn record_expired(&mut self, database: usize, key: Box<[u8]>) {
        self.expired += 1;
        self.expired_names_bytes += key.len();
        if self.expired_names_bytes <= EXPIRED_NAMES_MAX_BYTES {
            self.expired_names.push((database, key));
        }
    }

    /// Whether [`Loaded::expired_names`] holds all expired keys.
    pub fn has_all_expired_names(&self) -> bool {
        self.expired_names.len() as u64 == self.expired
    }

    /// The value of an auxiliary field.
    pub fn aux_value(&self, name: &str) -> Option<&[u8]> {
        self.aux.iter().find(|(known, _)| known == name.as_bytes()).map(|(_, value)| &value[..])
    }

    pub fn author(&self) -> Author {
        Author::of_snapshot(self.aux_value("redis-ver"), self.aux_value(LINEAGE_AUX).is_some())
    }

    /// The slot imports that were in progress when the file was written.
    pub fn imports(&self) -> Vec<(String, Vec<(u16, u16)>)> {
        let texts = self.aux.iter().filter(|(name, _)| name == super::IMPORT_AUX.as_bytes());
        texts.filter_map(|(_, text)| super::parse_import(text)).collect()
    }

    fn aux_integer(&self, name: &str) -> Option<i64> {
        std::str::from_utf8(self.aux_value(name)?).ok()?.parse().ok()
    }

    /// The position of the file in the replication stream.
    pub fn replication(&self) -> Option<ReplicationPlace> {
        Some(ReplicationPlace {
            id: self.aux_value("repl-id")?.try_into().ok()?,
            offset: self.aux_integer("repl-offset")?.try_into().ok()?,
            // Redis writes -1 if the stream has selected none.
            database: self
                .aux_integer("repl-stream-db")
                .and_then(|number| number.try_into().ok())
                .unwrap_or(0),
        })
    }
}

/// Loads a file into a keyspace, piece by piece.
#[derive(Debug)]
pub struct Loader {
    /// `None` after the decoder has moved to `thread`.
    decoder: Option<Box<Decoder>>,
    thread: Option<Box<dyn DecoderThread>>,
    /// The sizes of the pieces that the thread has, oldest first.
    queued: VecDeque<usize>,
    target: Target,
}

/// The destination of a file.
#[derive(Debug)]
struct Target {
    options: LoadOptions,
    database: usize,
    loaded: Loaded,
    /// Keys of `database` that wait for insertion. The list is empty between two pieces.
    settling: Vec<Key>,
    /// The announced number of keys in `database`, while no space is reserved for them.
    announced: Option<u64>,
    offset: u64,
    /// The bytes behind the end of the file. `None` before the end.
    rest: Option<Vec<u8>>,
}

impl Loader {
    /// A loader at the beginning of a file.
    pub fn new(options: LoadOptions) -> Self {
        let target = Target {
            options,
            database: 0,
            loaded: Loaded::default(),
            settling: Vec::with_capacity(SETTLING),
            announced: None,
            offset: 0,
            rest: None,
        };
        Self { decoder: Some(Box::new(Decoder::new(options))), thread: None, queued: VecDeque::new(), target }
    }

    /// Adds bytes and loads all complete entries. Returns true at the end of the file.
    /// [`Loader::take_rest`] returns the bytes after the end.
    ///
    /// With [`LoadOptions::start_decoder`], the last bytes may stay queued. Their entries and errors follow
    /// with later calls. A call without bytes loads all queued bytes, so it must follow the last piece.
    ///
    /// # Errors
    /// See [`LoadError`]. Do not use the loader after an error.
    pub fn feed(&mut self, keyspace: &mut Keyspace, bytes: &[u8]) -> Result<bool, LoadError> {
        let shape = Shape::of(keyspace);
        let target = &mut self.target;
        if let Some(rest) = &mut target.rest {
            rest.extend_from_slice(bytes);
            return Ok(true);
        }
        if target.offset >= THREAD_FROM_BYTES
            && let Some(start) = target.options.start_decoder.take()
        {
            match self.decoder.take().map(start) {
                Some(Ok(thread)) => self.thread = Some(thread),
                refused => self.decoder = refused.and_then(Result::err),
            }
        }
        if let Some(decoder) = &mut self.decoder {
            let end = decoder.read(shape, bytes, |step| target.apply(keyspace, step));
            target.end_piece(keyspace, end)?;
            return Ok(self.is_done());
        }
        for bytes in bytes.chunks(PIECE_MAX_BYTES) {
            self.load_queued(keyspace, QUEUED_PIECES_MAX - 1)?;
            self.thread.iter_mut().for_each(|thread| thread.send(Piece { shape, bytes: bytes.to_vec() }));
            self.queued.push_back(bytes.len());
        }
        if bytes.is_empty() || self.is_done() {
            self.load_queued(keyspace, 0)?;
        }
        if self.is_done() {
            self.thread = None;
        }
        Ok(self.is_done())
    }

    /// Whether the end has been read.
    pub fn is_done(&self) -> bool {
        self.target.rest.is_some()
    }

    /// Bytes of the file that have been read.
    pub fn offset(&self) -> u64 {
        self.target.offset
    }

    /// Bytes that were added, but are still with the thread.
    pub fn queued_bytes(&self) -> u64 {
        self.queued.iter().sum::<usize>() as u64
    }

    /// The data of the file besides its keys, as far as it has been read.
    pub fn loaded(&self) -> &Loaded {
        &self.target.loaded
    }

    /// Removes and returns the bytes after the end of the file. They belong to other data.
    pub fn take_rest(&mut self) -> Vec<u8> {
        self.target.rest.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Loads the results of the thread until at most `kept` pieces are queued.
    fn load_queued(&mut self, keyspace: &mut Keyspace, kept: usize) -> Result<(), LoadError> {
        while self.queued.len() > kept {
            let decoded = self.thread.as_mut().and_then(|thread| thread.receive());
            let Decoded { steps, end } = decoded.ok_or(LoadError::DecoderEnded)?;
            self.queued.pop_front();
            let applied = steps.into_iter().try_for_each(|step| self.target.apply(keyspace, step));
            self.target.end_piece(keyspace, applied.and(end))?;
        }
        Ok(())
    }
}

impl Target {
    #[inline]
    fn apply(&mut self, keyspace: &mut Keyspace, step: CheckedRecord) -> Result<(), LoadError> {
        match step {
            CheckedRecord::Key(key) => self.settling.push(key),
            CheckedRecord::Select(index) => {
                self.settle(keyspace)?;
                self.database = index;
                self.announced = None;
            }
            step => self.remark(keyspace, step),
        }
        if self.settling.len() == SETTLING { self.settle(keyspace) } else { Ok(()) }
    }

    /// Handles the data of the file besides the keys to insert.
    fn remark(&mut self, keyspace: &mut Keyspace, step: CheckedRecord) {
        let loaded = &mut self.loaded;
        match step {
            CheckedRecord::Expired(key) => loaded.record_expired(self.database, key),
            CheckedRecord::Empty(key) => {
                loaded.empty += 1;
                if loaded.empty_keys.len() < EMPTY_KEYS_MAX {
                    loaded.empty_keys.push(key.into());
                }
            }
            CheckedRecord::Version(version) => loaded.version = version,
            CheckedRecord::Aux(name, value) if let Some(stored) = Stored::from_aux(&name, &value) => {
                loaded.search.push(stored);
            }
            CheckedRecord::Aux(name, value) if loaded.aux.len() < AUX_MAX => {
                loaded.aux.push((name.into(), value.into()));
            }
            CheckedRecord::Resize(keys) if self.options.file_bytes == 0 => {
                self.announced = Some(keys.min(SPREAD_KEYS_MAX));
            }
            CheckedRecord::Resize(keys) => {
                let keys = keys.min(self.options.file_bytes / KEY_BYTES);
                keyspace.database_mut(self.database).reserve(usize::try_from(keys).unwrap_or(0));
            }
            CheckedRecord::End => {
                for index in 0..keyspace.database_count() {
                    keyspace.database_mut(index).release_unused();
                }
            }
            CheckedRecord::Function(code) => loaded.functions.push(code),
            CheckedRecord::ForeignSearch(id, definitions) if !definitions.is_empty() => {
                loaded.foreign_search.insert(id.name(), definitions.into());
            }
            CheckedRecord::Module(id)
                if loaded.modules.len() < MODULES_MAX && !loaded.modules.contains(&id) =>
            {
                loaded.modules.push(id);
            }
            CheckedRecord::Key(_)
            | CheckedRecord::Select(_)
            | CheckedRecord::Aux(..)
            | CheckedRecord::ForeignSearch(..)
            | CheckedRecord::Module(_) => {}
        }
    }

    /// Inserts the waiting keys. They come before the error in `end`.
    fn end_piece(
        &mut self,
        keyspace: &mut Keyspace,
        end: Result<Progress, LoadError>,
    ) -> Result<(), LoadError> {
        self.settle(keyspace)?;
        let Progress { offset, rest } = end?;
        match &mut self.rest {
            Some(earlier) => earlier.extend(rest.unwrap_or_default()),
            None => {
                self.offset = offset;
                self.rest = rest;
            }
        }
        Ok(())
    }

    fn settle(&mut self, keyspace: &mut Keyspace) -> Result<(), LoadError> {
        let Self { options, database: index, loaded, settling, announced, .. } = self;
        let arrived = keyspace.database(*index).len() as u64;
        if let Some(keys) = announced.take_if(|keys| arrived >= *keys / ARRIVED_SHARE) {
            keyspace.database_mut(*index).reserve(keys as usize);
        }
        let database = keyspace.database(*index);
        // The entries may be in the cache of another core.
        settling.iter().for_each(|key| prefetch(key.entry.address()));
        settling.iter().for_each(|key| database.prefetch_directory(key.place));
        settling.iter().for_each(|key| database.prefetch_bucket(key.place));
        settling.iter().for_each(|key| key.entry.prefetch_value());
        for Key { place, mut entry, idle_s, frequency } in settling.drain(..) {
            entry.set_access(access::restored(keyspace, options.now, options.lfu, idle_s, frequency));
            let database = keyspace.database_mut(*index);
            match database.find_at(place, entry.key()) {
                None => {
                    database.insert(place, entry);
                }
                Some(found) if options.replace => drop(database.replace(found, entry)),
                Some(_) => {
                    return Err(LoadError::DuplicateKey { key: entry.key().to_vec(), database: *index });
                }
            }
            loaded.keys += 1;
            if loaded.databases.last() != Some(index) && !loaded.databases.contains(index) {
                loaded.databases.push(*index);
            }
        }
        keyspace.shrink_loaded();
        Ok(())
    }
}
