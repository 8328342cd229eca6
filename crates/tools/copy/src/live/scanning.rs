//! The supply for a source that refuses PSYNC. It reads a whole key again after each of its keyspace events.
//!
//! A *pass* lists the keys of both sides. It repairs what a lost connection has missed.

use super::batch::{Batch, DestinationCommand, Flow, Halt, Supply};
use super::definitions;
use super::libraries;
use super::look::SourceState;
use super::notices::warn;
use super::position::Position;
use crate::choice::{Choice, Key};
use crate::links::Link;
use crate::questions::{Dump, Dumps, Existence};
use crate::rules;
use crate::scan::{Page, Scan};
use crate::side::{Shard, Side};
use crate::topology::Topology;
use shoal_client::{Client, ClientError, Timeouts};
use shoal_copy_control::{Held, Ruling, judge};
use shoal_manager::Operator;
use shoal_manager::definitions::is_change;
use shoal_protocol::Command;
use shoal_protocol::CommandId;
use shoal_protocol::SlotRanges;
use shoal_protocol::command::Flags;
use shoal_protocol::info::{info_field, property};
use shoal_protocol::value::Value;
use shoal_source::time::uptime_ms;
use shoal_source::{Error, ErrorKind, Outcome, spawn};
use shoal_spanning::SlotCommand;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

const EVENTS: &str = "notify-keyspace-events";
/// These commands cause no events.
const FLUSHES: [&str; 4] = ["flushall", "flushdb", "swapdb", "cluster|flushslot"];
const LIBRARY_CHANGES: [&str; 4] = ["function|load", "function|delete", "function|flush", "function|restore"];
/// The time for a connection, and the silence after which a listener asks whether its server is there.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
const SURVEY_TIME: Duration = Duration::from_secs(1);
/// The pause while no key has changed.
const IDLE_PAUSE: Duration = Duration::from_millis(20);
/// The time in which an event usually arrives.
const EVENT_DELAY_MS: u64 = 100;
/// The number of keys that are read together.
const READ_TOGETHER: usize = 256;
/// The maximum number of keys that wait. Further events need a pass.
const DIRTY_MAX: usize = 500_000;

pub(super) struct Scanning {
    /// The source and the destination.
    sides: [Side; 2],
    choice: Choice,
    operator: Operator,
    /// The number of keys that the last pass has found on the wrong server of a pool.
    misplaced: u64,
    /// The primaries that have a listener.
    shards: Vec<Shard>,
    events: Arc<Mutex<Events>>,
    /// The keys that are being read again, and the uptime at which they were taken from the events.
    taken: (Vec<Key>, u64),
    /// The index of the side that the pass lists.
    pass: Option<(usize, Scan)>,
    surveyed_at: Instant,
    /// The retries of the source when the listeners began.
    retries: u64,
    /// Since the last pass began, a primary has turned its events off or has run commands without events.
    /// So the data are only as new as that pass.
    is_deaf: bool,
    pass_began_ms: u64,
    /// The numbers of flushes, of writes without events, and of changes of libraries at the last survey.
    flushes: u64,
    silent_writes: u64,
    library_changes: Option<u64>,
}

/// The answers of the primaries in one survey.
struct Answers {
    look: SourceState,
    lacks_events: bool,
    /// The numbers of writes without events, of flushes, and of changes of libraries so far.
    silent_writes: u64,
    flushes: u64,
    library_changes: u64,
}

#[derive(Default)]
struct Events {
    /// The databases have the numbers of the servers.
    dirty: BTreeSet<Key>,
    /// Events may be missing.
    has_gap: bool,
}

/// The steps that give keys their present values. The keys of a database should be together.
/// A series comes with those that its rules connect with it, unless they are not chosen.
pub(super) fn fetch(source: &mut Side, choice: &Choice, keys: &[Key]) -> Outcome<Vec<DestinationCommand>> {
    let mut steps = fetch_values(source, keys)?;
    let mut known = BTreeSet::from_iter(keys.iter().cloned());
    let mut rule_steps = Vec::new();
    let mut checked = 0;
    while checked < steps.len() {
        let has_series = |step: &&DestinationCommand| rules::is_series(step.call.words.request().argument(3));
        let series = Vec::from_iter(steps[checked..].iter().filter(has_series));
        let mut linked = Vec::new();
        for together in series.chunk_by(|one, other| one.call.database == other.call.database) {
            let database = together[0].call.database as u64;
            let names = Vec::from_iter(together.iter().map(|step| step.call.words.get(1)));
            for (step, mut rules) in together.iter().zip(rules::read(source, database, &names)?) {
                rules.own.retain(|words| choice.has_key(&words[0]));
                let others = rules.own.iter().map(|words| words[0].clone()).chain(rules.source);
                linked.extend(others.map(|name| (database, name)));
                rule_steps.extend(rules.own.iter().filter_map(|words| missing_rule(step, words)));
            }
        }
        linked.retain(|key| choice.has_key(&key.1) && known.insert(key.clone()));
        checked = steps.len();
        steps.extend(fetch_values(source, &linked)?);
    }
    steps.extend(rule_steps);
    Ok(steps)
}

/// The step that creates a rule, if the payload of RESTORE lacks it.
fn missing_rule(restore: &DestinationCommand, rule: &[Vec<u8>; 5]) -> Option<DestinationCommand> {
    let words = &restore.call.words;
    let words = (!rules::has_links(words.get(3))).then(|| [b"TS.CREATERULE".as_slice(), words.get(1)])?;
    let words = Vec::from_iter(words.into_iter().chain(rule.iter().map(Vec::as_slice)));
    Some(DestinationCommand::new(Command::lookup(words[0])?, SlotCommand::new(restore.call.database, &words)))
}

fn fetch_values(source: &mut Side, keys: &[Key]) -> Outcome<Vec<DestinationCommand>> {
    let question =
        &mut Dumps::new(|Dump { payload, expiry }| (payload.to_vec(), expiry.map_or(0, |expiry| expiry.0)));
    let mut steps = Vec::new();
    for together in keys.chunk_by(|one, other| one.0 == other.0).flat_map(|keys| keys.chunks(READ_TOGETHER)) {
        let database = together[0].0;
        let names = Vec::from_iter(together.iter().map(|(_, name)| name.as_slice()));
        for (name, value) in names.iter().zip(source.ask(question, database, &names)?) {
            steps.push(match value {
                Some((payload, expiry_ms)) => {
                    let expiry = expiry_ms.to_string();
                    DestinationCommand::of(
                        CommandId::Restore,
                        database,
                        &[b"RESTORE", name, expiry.as_bytes(), &payload, b"REPLACE", b"ABSTTL"],
                    )
                }
                None => DestinationCommand::of(CommandId::Unlink, database, &[b"UNLINK", name]),
            });
        }
    }
    Ok(steps)
}

/// Turns the events on at each primary. Returns the texts for the user.
pub(super) fn ask_for_events(source: &mut Side) -> Outcome<Vec<String>> {
    let mut texts = Vec::new();
    for shard in source.serving() {
        texts.extend(source.at(&shard, |link| {
            let old = events_of(link)?;
            if old.as_deref().is_some_and(suffices) {
                return Ok(None);
            }
            let Some(new) = old.map(|old| old + "EA") else {
                return Ok(Some(format!(
                    "{} does not show {EVENTS}. Set it to EA, or changes are missed.",
                    shard.address
                )));
            };
            Ok(Some(match link.client.call(&["CONFIG", "SET", EVENTS, &new])?.as_error() {
                None => format!("{} has {EVENTS} {new} now.", shard.address),
                Some(_) => format!(
                    "{} refuses to change {EVENTS}. Set it to EA, or changes are missed.",
                    shard.address
                ),
            }))
        })?);
    }
    Ok(texts)
}

/// `None` if the server does not show them.
fn events_of(link: &mut Link) -> Outcome<Option<String>> {
    Ok(link.client.call(&["CONFIG", "GET", EVENTS])?.field(EVENTS).and_then(Value::as_text).map(String::from))
}

fn suffices(events: &str) -> bool {
    events.contains('A') && events.contains(['K', 'E'])
}

fn lacks_events(source: &mut Side) -> Outcome<bool> {
    let shown =
        source.serving().iter().map(|shard| source.at(shard, events_of)).collect::<Outcome<Vec<_>>>()?;
    Ok(shown.iter().flatten().any(|events| !suffices(events)))
}

/// The commands that change filters, sketches, vector sets and suggestions. They cause no events.
fn silent_write_names() -> Vec<&'static str> {
    let is_wanted = |command: &&Command| {
        let is_silent = command.family.is_some_and(|family| matches!(family.module, "bf" | "vectorset"))
            || matches!(command.id, CommandId::FtSugadd | CommandId::FtSugdel);
        is_silent && command.flags.contains(Flags::WRITE)
    };
    Command::top_level().filter(is_wanted).map(|command| command.name).collect()
}

/// The commands that change libraries or search definitions.
fn definition_change_names() -> Vec<&'static str> {
    let names = Command::top_level().map(|command| command.name).filter(|name| is_change(name.as_bytes()));
    names.chain(["ft._shard|merge", "ft._shard|change"]).chain(LIBRARY_CHANGES).collect()
}

/// The number of calls of these commands so far.
fn calls(source: &mut Side, names: &[&str]) -> Outcome<u64> {
    let count = |link: &mut Link| {
        let reply = link.client.call(&["INFO", "commandstats"])?;
        // Modules name their commands in upper case.
        let info = reply.as_text().unwrap_or_default().to_lowercase();
        let of_command = |name| {
            property(info_field(&info, &format!("cmdstat_{name}"))?, ',', "calls")?.parse::<u32>().ok()
        };
        Ok(names.iter().filter_map(of_command).map(u64::from).sum::<u64>())
    };
    source.serving().iter().map(|shard| source.at(shard, count)).sum()
}

impl Answers {
    /// Asks the primaries. After a failure, all questions must be asked again. Otherwise `look` could
    /// describe a process that has ended.
    fn of(source: &mut Side) -> Outcome<Self> {
        source.survey()?;
        Ok(Self {
            look: SourceState::at(source)?,
            lacks_events: lacks_events(source)?,
            silent_writes: calls(source, &silent_write_names())?,
            flushes: calls(source, &FLUSHES)?,
            library_changes: calls(source, &definition_change_names())?,
        })
    }
}

impl Scanning {
    pub fn new(topologies: [&Topology; 2], choice: &Choice, operator: &Operator) -> Self {
        let sides = topologies.map(|topology| Side::of_primaries(topology.clone()));
        let now = Instant::now();
        let (shards, events, taken, pass, retries, is_deaf, pass_began_ms, flushes) = Default::default();
        Self {
            sides,
            choice: choice.clone(),
            operator: operator.clone(),
            misplaced: 0,
            shards,
            events,
            taken,
            pass,
            surveyed_at: now,
            retries,
            is_deaf,
            pass_began_ms,
            flushes,
            silent_writes: 0,
            library_changes: None,
        }
    }

    /// Whether events may be missing, or the source may have other data.
    fn has_gap(&self) -> bool {
        open(&self.events).has_gap || self.sides[0].retries() != self.retries
    }

    /// Begins a pass if events may be missing.
    fn survey(&mut self, position: &mut Position, batch: &mut Batch) -> Flow {
        let answers = self.sides[0].persist(Answers::of)?;
        let Answers { look, silent_writes, flushes, .. } = answers;
        advance(position, look)?;
        self.is_deaf |= answers.lacks_events;
        self.is_deaf |= std::mem::replace(&mut self.silent_writes, silent_writes) != silent_writes;
        let library_changes = Some(answers.library_changes);
        let has_flushed = std::mem::replace(&mut self.flushes, flushes) != flushes;
        let has_gap = self.has_gap() || has_flushed || self.is_deaf && self.pass.is_none();
        let source = &mut self.sides[0];
        if source.serving() != self.shards || has_gap {
            if !position.is_of(source.fingerprints()) {
                return Err(Halt::Lost("the source has other data now".to_owned()));
            }
            self.shards = source.serving();
            self.events = Arc::default();
            self.retries = source.retries();
            ask_for_events(source)?;
            for shard in &self.shards {
                let access = &source.topology.parts[shard.part].access;
                let mut client =
                    access.connect(&shard.address, Timeouts::all(ANSWER_LIMIT)).map_err(Error::from)?;
                client.run(&["PSUBSCRIBE", "__key*@*__:*"]).map_err(|error| {
                    Error::from(error).reworded(|text| {
                        format!("Cannot subscribe to the events of {}: {text}", shard.address)
                    })
                })?;
                let events = Arc::downgrade(&self.events);
                spawn("listener", move || listen(client, &events))?;
            }
            self.is_deaf = source.persist(lacks_events)?;
            self.pass_began_ms = uptime_ms();
            self.pass = Some((0, Scan::new(source, &self.choice)));
            self.library_changes = None;
        }
        if std::mem::replace(&mut self.library_changes, library_changes) != library_changes {
            self.sides[1].persist(Side::survey)?;
            batch.add(libraries::corrections(&mut self.sides, &position.own_libraries)?);
            batch.add(definitions::corrections(&mut self.sides, &self.choice, &position.own_definitions)?);
        }
        position.source = self.sides[0].fingerprints().to_vec();
        self.surveyed_at = Instant::now();
        Ok(())
    }

    /// The next keys of the pass that must be read.
    fn continue_pass(&mut self) -> Outcome<Vec<Key>> {
        let Some((index, scan)) = &mut self.pass else { return Ok(Vec::new()) };
        let listed =
            scan.next(&mut self.sides[*index]).map_err(|error| ErrorKind::Busy.error(error.to_string()))?;
        let Some(Page { database, mut keys, .. }) = listed else {
            // Passes can repeat without a pause, so only a new count is reported.
            if *index == 0
                && std::mem::replace(&mut self.misplaced, scan.misplaced()) != scan.misplaced()
                && let Some(text) = self.sides[0].topology.misplaced_warning(self.misplaced)
            {
                warn(&self.operator, &text);
            }
            self.sides[1].survey()?;
            self.pass = (*index == 0).then(|| (1, Scan::new(&self.sides[1], &self.choice)));
            return Ok(Vec::new());
        };
        if *index == 1 {
            let names = Vec::from_iter(keys.iter().map(Vec::as_slice));
            let mut exists = self.sides[0].ask(&mut Existence, database, &names)?.into_iter();
            keys.retain(|_| exists.next() == Some(false));
        }
        Ok(keys.into_iter().map(|key| (database, key)).collect())
    }
}

impl Supply for Scanning {
    fn next(&mut self, position: &mut Position) -> Flow<Batch> {
        let mut batch = Batch::default();
        if self.shards.is_empty() || self.surveyed_at.elapsed() >= SURVEY_TIME || self.has_gap() {
            self.survey(position, &mut batch)?;
        }
        if self.taken.0.is_empty() {
            if self.pass.is_none() {
                std::thread::sleep(IDLE_PAUSE);
            }
            let at_ms = uptime_ms();
            let dirty = std::mem::take(&mut open(&self.events).dirty);
            let databases = self.sides[0].topology.databases;
            let keys =
                dirty.into_iter().filter_map(|(database, key)| Some((databases.at_clients(database)?, key)));
            let is_chosen =
                |(database, key): &Key| self.choice.has_database(*database) && self.choice.has_key(key);
            self.taken = (keys.filter(is_chosen).collect(), at_ms);
        }
        let mut keys = self.continue_pass()?;
        loop {
            keys.extend(self.taken.0.drain(self.taken.0.len().saturating_sub(READ_TOGETHER)..));
            batch.add(fetch(&mut self.sides[0], &self.choice, &std::mem::take(&mut keys))?);
            if self.taken.0.is_empty() || batch.is_full() {
                break;
            }
        }
        if !batch.steps.is_empty() {
            advance(position, self.sides[0].persist(SourceState::at)?)?;
        }
        if self.sides[0].retries() != self.retries {
            // These keys can have come from several processes. The pass of the next survey reads them again.
            return Ok(Batch::default());
        }
        let is_current = self.taken.0.is_empty() && self.pass.is_none() && !self.has_gap();
        batch.reached_ms = is_current.then(|| {
            if self.is_deaf { self.pass_began_ms } else { self.taken.1.saturating_sub(EVENT_DELAY_MS) }
        });
        Ok(batch)
    }
}

/// Moves the position to a look, if each of its streams continues there.
/// Slots can move between these streams.
fn advance(position: &mut Position, mut look: SourceState) -> Flow {
    look.primaries.iter_mut().for_each(|primary| primary.slots = SlotRanges::all());
    if !matches!(judge(&Held::Data(position.origins()), &look.primaries), Ruling::Replace(_)) {
        return Err(Halt::Lost("a primary of the source has another stream now".to_owned()));
    }
    look.store_in(position);
    Ok(())
}

/// Ends with the connection, or when the events are not wanted any more.
fn listen(mut client: Client, events: &Weak<Mutex<Events>>) {
    let mut has_asked = false;
    loop {
        let received = client.receive();
        let Some(events) = events.upgrade() else { return };
        let mut events = open(&events);
        match received {
            Ok(message) if events.dirty.len() < DIRTY_MAX => {
                events.dirty.extend(key_of(&message));
                has_asked = false;
            }
            Err(error) if ClientError::is_timeout(&error) && !has_asked && client.send(&["PING"]).is_ok() => {
                has_asked = true;
            }
            _ => return events.has_gap = true,
        }
    }
}

/// A channel is `__keyspace@DATABASE__:KEY`, or `__keyevent@DATABASE__:EVENT` with the key as its message.
fn key_of(message: &Value) -> Option<Key> {
    let [_, _, channel, text] = message.as_elements()? else { return None };
    let channel = channel.as_bytes()?;
    let (head, rest) = channel.split_at(channel.iter().position(|byte| *byte == b':')?);
    let (kind, database) = str::from_utf8(head).ok()?.strip_suffix("__")?.split_once('@')?;
    let key = if kind == "__keyspace" { &rest[1..] } else { text.as_bytes()? };
    Some((database.parse().ok()?, key.to_vec()))
}

fn open(events: &Mutex<Events>) -> MutexGuard<'_, Events> {
    events.lock().unwrap_or_else(PoisonError::into_inner)
}
