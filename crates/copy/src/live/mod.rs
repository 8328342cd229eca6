//! `shoal copy`. `docs/development/copy.md` has the reasons behind it.
//!
//! ```text
//!  admission ─▶ first: snapshots ─▶ follower ◀── batches ── feed and merge, or scanning
//!      ▲                               │ ├─▶ writer ─▶ destination
//!      └───────────── a halt ──────────┘ └─▶ switch ─▶ verification, fence
//! ```

mod admission;
mod batch;
mod definitions;
mod destination;
mod feed;
mod fence;
mod first;
mod follower;
mod libraries;
mod mail;
mod merge;
mod notices;
mod orders;
mod plan;
mod position;
mod restart;
mod returning;
mod scanning;
mod switch;
mod verification;
mod way_back;
mod writer;

pub use mail::SwitchOptions;
pub use merge::fuzz;
pub use orders::{open, reset, switch};

use crate::choice::Choice;
use crate::compare::hidden_expiry;
use crate::pool::PoolFile;
use crate::side::Side;
use crate::topology::Topology;
use admission::{Facts, Start, admit};
use batch::{Filter, Flow, Halt, Supply};
use destination::record_of;
use feed::{Feed, Snapshots};
use fence::Fence;
use follower::Follower;
use mail::Inbox;
use notices::{Troubles, tell, warn};
use position::{Look, Position, restart};
use scanning::Scanning;
use shoal_backup::scratch::Scratch;
use shoal_backup::servers::Servers;
use shoal_backup::time::{self, uptime_ms};
use shoal_backup::{ErrorKind, Outcome, temporary_directory};
use shoal_formats::destination::CopyState;
use shoal_manager::Operator;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use writer::{RETRY_PAUSE, RETRY_TIME, Writer, can_pass};

const INTERRUPTED: &str =
    "The copy was interrupted. The destination stays as it is, and the same command continues.";
/// The time for which another writer may still be known. The destination forgets a silent one sooner.
const TAKEN_LIMIT: Duration = Duration::from_secs(12);
/// The pause before further snapshots doubles up to the maximum, so that the source is not kept busy. It ends after a calm time.
const SNAPSHOT_PAUSE_MIN: Duration = Duration::from_secs(1);
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(300);
const CALM_TIME: Duration = Duration::from_secs(600);
/// The time between two looks at the addresses of the source, and the number of them that the position keeps.
const LOOK_MS: u64 = 1000;
const ADDRESSES_MAX: usize = 16;
const WEAKER: &str = "The keys are read with SCAN and keyspace events. That is weaker than PSYNC: transactions do not arrive whole, and \
    changes without an event are missed. So a switch compares all keys, and pauses the writes for that long.";

#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    pub choice: Choice,
    pub follows: bool,
    /// Reads the source with SCAN, also if it offers PSYNC.
    pub scans: bool,
    /// Ends after the plan.
    pub is_dry_run: bool,
    /// The directory for snapshots, and for changes that wait.
    pub spool: Option<PathBuf>,
    /// The directory for the data of a former source.
    pub save_to: Option<PathBuf>,
}

/// The end of a copy in one direction.
enum End {
    Done,
    Reversed,
    /// The file of the pool has other servers now.
    Outdated(Arc<PoolFile>),
}

/// A copy in one direction.
struct Run<'a> {
    options: &'a CopyOptions,
    directory: &'a Path,
    filter: Filter,
    source: Side,
    writer: Writer,
    /// The plan is shown, and the destination was admitted.
    has_begun: bool,
    has_failed_snapshots: bool,
    /// The position cannot be continued, because of this.
    lost: Option<Halt>,
    /// The last look at the source that showed no loss, while no supply watches the source. Without it, the position has that look.
    checked: Option<Look>,
    /// The time of the last snapshots, and the pause that follows them.
    snapshots: Option<(Instant, Duration)>,
    inbox: Inbox,
    troubles: Troubles,
}

/// Copies until the destination is open.
///
/// # Errors
/// A side cannot be reached at the start, or the copy needs a decision of the user.
pub fn run(topologies: [Topology; 2], options: &CopyOptions, operator: &Operator) -> Outcome {
    let scratch = Scratch::create(&options.spool.clone().unwrap_or_else(temporary_directory), INTERRUPTED)?;
    let [source, destination] = topologies;
    let mut destination = reach(destination)?;
    // The node that the user has named can have failed since the copy began.
    if let Some(record) =
        record_of(&mut destination).filter(|record| record.is_closed() && record.peer == source.name)
    {
        let position = Position::of(&record)?;
        source.parts.iter().take(1).for_each(|servers| servers.set_peers(position.addresses().collect()));
    }
    let mut sides = [reach(source)?, destination];
    let [source, destination] = &mut sides;
    if options.follows && is_reversed(source, destination) {
        operator.print("A switch has reversed this copy, and it continues in that direction.");
        sides.reverse();
    }
    loop {
        let [source, destination] = sides;
        let filter = Filter { choice: options.choice.clone(), topology: source.topology.clone() };
        let mut writer = Writer::open(destination, operator)?;
        writer.retry_time = (!options.follows).then_some(RETRY_TIME);
        let (directory, troubles) = (scratch.path(), Troubles::new(operator));
        let (has_begun, has_failed_snapshots, lost, checked, snapshots, inbox) = Default::default();
        let mut run = Run {
            options,
            directory,
            filter,
            source,
            writer,
            has_begun,
            has_failed_snapshots,
            lost,
            checked,
            snapshots,
            inbox,
            troubles,
        };
        match run.persist()? {
            End::Done => return Ok(()),
            End::Reversed => sides = [run.writer.destination.side, run.source],
            End::Outdated(file) => {
                tell(operator, "The file of the pool has changed.");
                sides = [reach(file.read_again()?)?, run.writer.destination.side];
            }
        }
        sides.iter_mut().for_each(Side::disconnect);
    }
}

/// Opens a side. A failover that is in progress gets its time.
fn reach(topology: Topology) -> Outcome<Side> {
    let mut side = Side::of_primaries(topology);
    match side.survey() {
        Err(error) if side.fingerprints().is_empty() => return Err(error),
        Err(_) => side.persist(Side::survey)?,
        Ok(()) => {}
    }
    Ok(side)
}

/// Both sides follow each other for a moment during a switch. The one that has noted it is the destination.
fn is_reversed(source: &mut Side, destination: &mut Side) -> bool {
    let position =
        record_of(source).filter(|record| record.is_closed()).and_then(|record| Position::of(&record).ok());
    position.is_some_and(|position| {
        position.is_of(destination.fingerprints())
            && (position.is_switching || record_of(destination).is_none_or(|record| !record.is_closed()))
    })
}

/// Applies batches. Returns `None` when a copy without `--follow` has caught up.
fn follow(
    follower: &mut Follower<'_>,
    filter: &Filter,
    inbox: &mut Inbox,
    is_endless: bool,
) -> Flow<Option<End>> {
    let (topology, began_ms, mut look_ms) = (&filter.topology, uptime_ms(), 0);
    while is_endless || !follower.has_reached(began_ms) {
        if uptime_ms() >= look_ms {
            look_ms = uptime_ms() + LOOK_MS;
            let peers = topology.parts.iter().take(1).flat_map(Servers::peers).take(ADDRESSES_MAX);
            follower.writer.position.addresses = peers.map(|address| address.to_string()).collect();
            // An editor may be writing the file.
            if let Some(file) = topology.file.clone().filter(|file| file.has_changed() == Ok(true)) {
                return Ok(Some(End::Outdated(file)));
            }
        }
        follower.step()?;
        if let Some(request) = inbox.take(&follower.writer.stored.status.request).filter(|_| is_endless)
            && let Some(end) = switch::run(follower, filter, request)?
        {
            return Ok(Some(end));
        }
    }
    Ok(None)
}

impl Run<'_> {
    fn persist(&mut self) -> Outcome<End> {
        loop {
            let error = match self.attempt() {
                Ok(end) => return Ok(end),
                Err(Halt::Changed) => continue,
                Err(Halt::Failed(error)) => error,
                Err(halt) => {
                    if let Halt::Lost(reason) | Halt::Flushed(reason) = &halt {
                        warn(
                            &self.writer.operator,
                            &format!("The copy cannot continue from its position, because {reason}."),
                        );
                    }
                    self.lost = Some(halt);
                    continue;
                }
            };
            let limit = match error.kind {
                ErrorKind::Taken => Some(TAKEN_LIMIT),
                _ if can_pass(&error) => self.writer.retry_time,
                _ => return Err(error),
            };
            if Some(self.troubles.see(&error.to_string())) >= limit && limit.is_some() {
                return Err(error);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn attempt(&mut self) -> Flow<End> {
        self.writer.destination.witnesses.clear();
        self.writer.read()?;
        let (record, name) = (self.writer.record(), self.writer.name());
        if self.has_begun && !record.is_closed() && self.writer.position.is_of(self.source.fingerprints()) {
            tell(&self.writer.operator, &format!("{name} is open now, so the copy ends."));
            return Ok(if self.writer.position.is_reversed { End::Reversed } else { End::Done });
        }
        if self.has_begun {
            // A lost source answers slowly, and the destination may be opening.
            self.writer.persist(|destination| destination.claim(false))?;
        }
        let Some(start) = self.admit()? else { return Ok(End::Done) };
        let supply = self.supply(start)?;
        self.troubles.end();
        let mut follower = Follower::new(&mut self.writer, supply);
        let end = follow(&mut follower, &self.filter, &mut self.inbox, self.options.follows);
        self.checked = follower.supply.take_last_look();
        if let Some(end) = end? {
            return Ok(end);
        }
        self.writer.open_after_scans()?;
        let (name, time) = (self.writer.name(), time::show(self.writer.record().time_ms));
        tell(
            &self.writer.operator,
            &format!("{name} is open. It has the writes of the source up to {time}."),
        );
        Ok(End::Done)
    }

    /// Shows the plan, and becomes the writer. Returns `None` after a dry run.
    fn admit(&mut self) -> Flow<Option<Start>> {
        let Self { source, writer, options, .. } = self;
        source.survey().inspect_err(|_| source.disconnect())?;
        let processes = writer.persist(|destination| destination.side.processes())?;
        if !source.processes()?.is_disjoint(&processes) {
            let text = format!("{} and {} have a server in common.", source.topology.name, writer.name());
            return Err(ErrorKind::Refused.error(text).into());
        }
        let source_record = record_of(source).unwrap_or_default();
        let opened_at =
            Position::of(&source_record).ok().filter(|_| !source_record.is_closed()).unwrap_or_default();
        let keys = writer.persist(|destination| plan::key_count(&mut destination.side))?;
        let start = admit(&Facts {
            name: writer.name(),
            stored: &writer.stored,
            position: &writer.position,
            is_foreign: writer.destination.is_foreign(),
            keys,
            source: source.fingerprints(),
            source_record: &source_record,
            is_returning: opened_at.is_of(writer.destination.side.fingerprints())
                && opened_at.generation > writer.position.generation,
            choice: &options.choice,
            placement: source.topology.placement_digest(),
            may_save: options.save_to.is_some(),
        })?;
        if !self.has_begun {
            plan::show(source, writer, options, start)?;
            if options.is_dry_run {
                writer.operator.print("Nothing was changed, because of --dry-run.");
                return Ok(None);
            }
        } else if start == Start::Replace && !writer.stored.is_agreed {
            warn(&writer.operator, "A shard of the destination has lost a part of the copy.");
        } else if start == Start::Replace
            && writer.record().state == CopyState::Copying
            && std::mem::take(&mut self.has_failed_snapshots)
        {
            warn(&writer.operator, "The snapshots have not arrived whole, so they are taken again.");
        }
        self.has_begun = true;
        writer.persist(|destination| destination.claim(false))?;
        if writer.position.is_switching {
            Fence::survey(&source.topology)?.undo(&writer.position.source_min_replicas)?;
            writer.position.is_switching = false;
            writer.write(
                &[],
                if writer.stored.is_agreed { writer.record().state } else { CopyState::Copying },
                None,
            )?;
            tell(&writer.operator, "A switch has not ended. The source takes writes again.");
        }
        match (&options.save_to, start) {
            (Some(directory), Start::SaveFirst) => {
                returning::save(writer, &source.topology.name, &opened_at, directory, self.directory)?;
            }
            (Some(_), Start::Fill) => {
                tell(&writer.operator, "The destination has no keys, so --save-to saves nothing.");
            }
            _ => {}
        }
        if start != Start::Resume {
            writer.position.generation =
                opened_at.generation.max(writer.position.generation).saturating_add(1);
        }
        Ok(Some(start))
    }

    fn supply(&mut self, start: Start) -> Flow<Box<dyn Supply>> {
        let Self { source, writer, filter, options, .. } = self;
        if start == Start::Resume && self.lost.is_none() && !options.scans {
            let age = (writer.record().state == CopyState::Following).then(|| writer.lag());
            return Ok(Box::new(Feed::resume(filter, self.directory, &writer.position.streams, age)?));
        }
        let look = plan::look(source)?;
        if matches!(self.lost, Some(Halt::Flushed(_))) {
            writer.position.accept_deletions(&look.sizes);
        }
        let undone = match (&self.lost, &self.checked) {
            (Some(Halt::Undone(text)), _) => Some(text.clone()),
            (_, Some(checked)) => checked.restart(&look.sizes),
            (_, None) => restart(&writer.position.sizes, &look.sizes, writer.lag()),
        };
        first::refuse_loss(writer, &look.sizes, undone)?;
        let checked = &*self.checked.insert(look);
        if let Some((at, pause)) = self.snapshots.filter(|(at, pause)| at.elapsed() < *pause) {
            std::thread::sleep(pause.saturating_sub(at.elapsed()).min(SNAPSHOT_PAUSE_MIN));
            return Err(Halt::Changed);
        }
        let is_due = !options.scans && !writer.destination.is_foreign();
        match is_due.then(|| Snapshots::begin(filter, source, self.directory)) {
            Some(Ok(snapshots)) => {
                tell(&writer.operator, "Taking snapshots.");
                let feed = first::run(writer, source, filter, snapshots, checked);
                let last = self.snapshots.filter(|(at, pause)| at.elapsed() < *pause + CALM_TIME);
                let pause = last.map_or(SNAPSHOT_PAUSE_MIN, |(_, pause)| (pause * 2).min(SNAPSHOT_PAUSE_MAX));
                self.snapshots = Some((Instant::now(), pause));
                self.lost.take_if(|_| feed.is_ok());
                self.has_failed_snapshots = feed.is_err();
                return Ok(Box::new(feed?));
            }
            // A source that has offered PSYNC must not lose it through a mistake in its users.
            Some(Err(error))
                if matches!(error.kind, ErrorKind::Refused | ErrorKind::Access) && start != Start::Resume =>
            {
                warn(&writer.operator, &error.to_string());
            }
            Some(Err(error)) => {
                self.snapshots = Some((Instant::now(), SNAPSHOT_PAUSE_MIN));
                return Err(error.into());
            }
            None => {}
        }
        warn(&writer.operator, WEAKER);
        hidden_expiry(source)?.iter().for_each(|text| warn(&writer.operator, text));
        scanning::ask_for_events(source)?.iter().for_each(|text| warn(&writer.operator, text));
        let is_whole = writer.stored.is_agreed && writer.record().state == CopyState::Following;
        let state = if is_whole { CopyState::Following } else { CopyState::Copying };
        first::close(writer, source, filter, state, &checked.sizes)?;
        self.lost = None;
        let topologies = [&source.topology, &writer.destination.side.topology];
        Ok(Box::new(Scanning::new(topologies, &filter.choice, &writer.operator, checked.began)))
    }
}
