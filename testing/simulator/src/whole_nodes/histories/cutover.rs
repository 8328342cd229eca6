//! Runs the shipped cutover, with its order of steps and its decisions. Steps fail, and the process can end.
//!
//! The source is closed, tested and reopened at the real nodes. The destination and its keys are a model.
//! Each attempt has at most one [`Obstacle`], from which the steps get their facts.

use super::events::Event;
use super::source::Source;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::operator::Operator;
use crate::whole_nodes::plan::pick;
use shoal_copy_control::cutover::{
    BucketDoubt, BucketFacts, Closure, CutoverOptions, FormatFacts, Goal, LagFacts, LibraryFacts, PoolFacts,
    RepairFacts, RollbackSource, ScopeFacts, SeriesFacts, SourceFacts, Steps, Stop, WithFacts, cut_over,
};
use shoal_formats::destination::{CopyRecord, CopyState};
use shoal_protocol::SlotRanges;

/// The user repeats a cutover that has failed. The last attempt has no obstacle, and none of its steps fails.
const ATTEMPTS: usize = 12;

/// The primaries that a cutover closes.
type Fence = Vec<(usize, SlotRanges)>;

/// The record of the destination.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    Following,
    HasIntent,
    Open,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    ChangedPool,
    OtherKeys,
    HiddenExpiry,
    OtherCopy,
    PartlyCopiedSource,
    UnsupportedSource,
    /// The source of a rollback has this version.
    Redis(u32, u32),
    SlowCopy,
    /// The user has not stopped all writers. Their writes may send no event.
    RunningWriters {
        has_events: bool,
    },
    LostBucket,
    DoubtfulSeries,
    IrreparableKey,
    RefusedLibrary,
    /// An ordinary event follows the search for the primaries. It is an obstacle only if it changes them.
    Event,
    IgnoredClosing,
    RunningScripts,
}

const OBSTACLES: [Obstacle; 20] = [
    Obstacle::ChangedPool,
    Obstacle::OtherKeys,
    Obstacle::HiddenExpiry,
    Obstacle::OtherCopy,
    Obstacle::PartlyCopiedSource,
    Obstacle::UnsupportedSource,
    Obstacle::Redis(6, 2),
    Obstacle::Redis(7, 0),
    Obstacle::SlowCopy,
    Obstacle::RunningWriters { has_events: true },
    Obstacle::RunningWriters { has_events: false },
    Obstacle::LostBucket,
    Obstacle::DoubtfulSeries,
    Obstacle::IrreparableKey,
    Obstacle::RefusedLibrary,
    Obstacle::Event,
    Obstacle::Event,
    Obstacle::Event,
    Obstacle::IgnoredClosing,
    Obstacle::RunningScripts,
];

struct Attempt<'a> {
    source: &'a mut Source,
    /// The number of records that the source has got, in all attempts.
    sequence: &'a mut u64,
    options: CutoverOptions,
    obstacle: Option<Obstacle>,
    may_fail: bool,
    is_killed: bool,
    has_drained: bool,
    destination: Destination,
    /// Clients write during each step while this is true.
    has_writers: bool,
    /// The numbers of writes that the source has taken, that the destination has got, and that have no event.
    taken_writes: u64,
    applied_writes: u64,
    unseen_writes: u64,
}

pub(super) fn run(source: &mut Source) -> Result<(), String> {
    let mut sequence = 0;
    for number in 1..=ATTEMPTS {
        let mut attempt = Attempt::new(source, &mut sequence, number < ATTEMPTS);
        let options = attempt.options;
        // The checks use the state of both sides, because a killed process has no result.
        _ = cut_over(&mut attempt, options);
        attempt.source.cluster.journal.check()?;
        if attempt.destination == Destination::Open {
            attempt.source.cluster.journal.count("finished switches", 1);
            return attempt.check_opening();
        }
        attempt.recover()?;
    }
    Err("a cutover without an obstacle has failed".to_owned())
}

impl Obstacle {
    /// Whether the destination may open despite it.
    fn is_acceptable(self, options: CutoverOptions) -> bool {
        match self {
            Self::Event => true,
            Self::OtherKeys => options.is_forced || options.has_stopped_writers,
            Self::LostBucket
            | Self::DoubtfulSeries
            | Self::IrreparableKey
            | Self::RefusedLibrary
            | Self::RunningScripts => options.is_forced,
            _ => false,
        }
    }

    /// Changes the options to those with which a cutover meets this obstacle.
    fn adjust(self, options: &mut CutoverOptions) {
        match self {
            Self::PartlyCopiedSource | Self::UnsupportedSource | Self::Redis(..) => options.reverses = true,
            Self::RunningWriters { .. } => options.has_stopped_writers = true,
            Self::OtherCopy | Self::Event | Self::IgnoredClosing | Self::RunningScripts => {
                options.has_stopped_writers = false;
            }
            _ => {}
        }
    }
}

impl<'a> Attempt<'a> {
    fn new(source: &'a mut Source, sequence: &'a mut u64, is_troubled: bool) -> Self {
        let rng = source.rng();
        let mut options = CutoverOptions {
            reverses: rng.chance(1, 3),
            has_stopped_writers: rng.chance(1, 5),
            is_forced: rng.chance(1, 5),
        };
        let mut obstacle = None;
        if is_troubled && rng.chance(3, 4) {
            obstacle = Some(pick(rng, &OBSTACLES)).inspect(|obstacle| obstacle.adjust(&mut options));
        }
        let may_fail = is_troubled && (obstacle.is_none() || rng.chance(1, 3));
        source.cluster.record(|| format!("cutover with {options:?} and {obstacle:?}"));
        Self {
            source,
            sequence,
            options,
            obstacle,
            may_fail,
            is_killed: false,
            has_drained: false,
            destination: Destination::Following,
            has_writers: !options.has_stopped_writers,
            taken_writes: 0,
            applied_writes: 0,
            unseen_writes: 0,
        }
    }

    fn check_opening(&mut self) -> Result<(), String> {
        if let Some(obstacle) = self.obstacle.filter(|obstacle| !obstacle.is_acceptable(self.options)) {
            Err(format!("a cutover opens the destination despite {obstacle:?}"))
        } else if self.applied_writes < self.taken_writes && !self.has(Obstacle::RunningScripts) {
            Err("a cutover loses writes".to_owned())
        } else if !self.options.has_stopped_writers && self.writable_primaries() > 0 {
            Err("both sides of a cutover take writes".to_owned())
        } else {
            Ok(())
        }
    }

    /// Does what the next admission of the copy does.
    fn recover(&mut self) -> Result<(), String> {
        let primaries = self.source.primaries()?;
        if self.destination == Destination::HasIntent {
            self.set_record(&primaries, CopyState::Open)?;
        }
        if self.writable_primaries() != primaries.len() {
            return Err("the source stays closed after a cutover that has failed".to_owned());
        }
        Ok(())
    }

    fn has(&self, obstacle: Obstacle) -> bool {
        self.obstacle == Some(obstacle)
    }

    /// The description in a fact that exists only with this obstacle.
    fn description(&self, obstacle: Obstacle) -> Option<String> {
        self.has(obstacle).then(|| format!("{obstacle:?}"))
    }

    /// Runs a step. One that fails can have had its effect, unless the process has ended before.
    fn step<T>(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Self) -> Result<T, String>,
    ) -> Result<T, String> {
        if self.is_killed {
            return Err("the process has ended".to_owned());
        }
        let writes_with_events =
            self.has(Obstacle::RunningWriters { has_events: true }) || self.has(Obstacle::RunningScripts);
        self.taken_writes += u64::from(self.has_writers || writes_with_events);
        self.unseen_writes += u64::from(self.has(Obstacle::RunningWriters { has_events: false }));
        let fails = self.may_fail && self.source.rng().chance(1, 10);
        self.source.cluster.record(|| format!("cutover: {name}, fails: {fails}"));
        if !fails {
            return work(self);
        }
        if self.source.rng().chance(1, 2) {
            _ = work(self);
        }
        self.is_killed = self.source.rng().chance(1, 2);
        Err(format!("{name} fails"))
    }

    fn source_facts(&self) -> SourceFacts {
        SourceFacts {
            is_closed: self.has(Obstacle::OtherCopy),
            script_warning: self.description(Obstacle::RunningScripts),
        }
    }

    fn set_record(&mut self, fence: &Fence, state: CopyState) -> Result<(), String> {
        *self.sequence += 1;
        let cluster = &mut self.source.cluster;
        // A connection of the copy may write to a closed server, so the other commands must not use it.
        let mut operator = Operator::new(cluster.settings.shards);
        for (node, slots) in fence {
            let record =
                CopyRecord { state, sequence: *self.sequence, slots: slots.clone(), ..CopyRecord::default() };
            operator.ask(cluster, *node, "DESTINATION CLAIM 1 FORCE")?;
            operator.call(cluster, *node, &["DESTINATION", "SET", &record.to_string()])?;
        }
        Ok(())
    }

    fn set_destination(&mut self, name: &str, destination: Destination) -> Result<(), String> {
        self.step(name, |attempt| {
            attempt.destination = destination;
            Ok(())
        })
    }

    fn writable_primaries(&mut self) -> usize {
        let Source { cluster, operator, .. } = &mut *self.source;
        let shards = cluster.settings.shards;
        let nodes = Vec::from_iter(cluster.nodes());
        let is_writable = |node: &usize| {
            operator.ask(cluster, *node, &format!("SET {} 0 PX 1", Key::probe(shards, node % shards))).is_ok()
        };
        nodes.into_iter().filter(is_writable).count()
    }
}

/// The checks and `compare` change nothing, so a failure of `compare` represents those of all of them.
impl Steps for Attempt<'_> {
    type Failure = String;
    type Fence = Fence;
    type Rollback = ();
    /// The number of repairs that are left.
    type Comparison = usize;
    /// The number of writes that the source had taken when the repair was read.
    type Repair = u64;
    type Libraries = ();

    fn say(&mut self, line: &str) {
        self.source.cluster.record(|| format!("cutover: {line}"));
    }

    /// The file changes in the pause, so only the last check can see that.
    fn check_pool(&mut self) -> Result<PoolFacts, String> {
        Ok(PoolFacts { has_changed: self.has(Obstacle::ChangedPool) && self.has_drained })
    }

    fn check_scope(&mut self) -> Result<ScopeFacts, String> {
        Ok(ScopeFacts {
            leaves_keys: self.has(Obstacle::OtherKeys),
            hidden_expiry: self.description(Obstacle::HiddenExpiry),
            is_destination_exact: true,
            blindness: None,
        })
    }

    fn check_source(&mut self) -> Result<SourceFacts, String> {
        Ok(self.source_facts())
    }

    fn announce_repairs(&mut self) {}

    fn prepare_rollback(&mut self) -> Result<RollbackSource<()>, String> {
        let redis_version = match self.obstacle {
            Some(Obstacle::PartlyCopiedSource) => return Ok(RollbackSource::PartlyCopied),
            Some(Obstacle::UnsupportedSource) => return Ok(RollbackSource::Unsupported),
            Some(Obstacle::Redis(major, minor)) => Some((major, minor)),
            _ => None,
        };
        let facts = FormatFacts { redis_version, destination: String::new(), compatibility: Some(11) };
        Ok(RollbackSource::Reached(WithFacts { value: (), facts }))
    }

    fn follow(&mut self, goal: Goal) -> Result<LagFacts, String> {
        if goal == Goal::SmallLag {
            return Ok(LagFacts::Reached);
        }
        self.step("drain", |attempt| {
            if attempt.has(Obstacle::SlowCopy) {
                return Ok(LagFacts::Missed { limit_s: 3, trouble: None });
            }
            attempt.has_drained = true;
            attempt.applied_writes = attempt.taken_writes;
            Ok(LagFacts::Reached)
        })
    }

    fn is_indexing(&mut self) -> Result<bool, String> {
        Ok(self.source.rng().chance(1, 4))
    }

    fn compare(&mut self) -> Result<(), String> {
        self.step("compare", |_| Ok(()))
    }

    fn prepare_fence(&mut self) -> Result<WithFacts<Fence, SourceFacts>, String> {
        let fence = self.source.primaries()?;
        // Clients would take the error of a closed source for a fault, so events come only while it is open.
        if self.has(Obstacle::Event) {
            let settled =
                Event::random(self.source, true).cause(self.source).and_then(|()| self.source.settle());
            settled.inspect_err(|text| self.source.cluster.journal.fail(text.clone()))?;
        }
        Ok(WithFacts { value: fence, facts: self.source_facts() })
    }

    fn hurry(&mut self) {}

    fn store_intent(&mut self, _fence: &Fence) -> Result<(), String> {
        self.set_destination("store the intent", Destination::HasIntent)
    }

    /// Some pauses end at once.
    fn pause(&mut self, _fence: &Fence) -> Result<u64, String> {
        // A cutover rightly gives up if writes pass its pause, so the last attempt has none.
        let is_troubled = self.may_fail || self.obstacle.is_some();
        self.has_writers = self.source.rng().chance(1, 4) && is_troubled;
        self.step("pause", |_| Ok(0))
    }

    fn writes(&self) -> u64 {
        self.applied_writes
    }

    fn unseen_writes(&mut self) -> Result<u64, String> {
        Ok(self.unseen_writes)
    }

    fn lost_bucket(&self) -> BucketFacts {
        BucketFacts { loss: self.description(Obstacle::LostBucket) }
    }

    fn compare_changes(&mut self) -> Result<usize, String> {
        let needs_repair = self.has(Obstacle::DoubtfulSeries) || self.has(Obstacle::IrreparableKey);
        self.step("compare the changes", |attempt| {
            Ok(usize::from(needs_repair || attempt.source.rng().chance(1, 4)))
        })
    }

    fn read_repair(&mut self, left: &mut usize) -> Result<Option<WithFacts<u64, SeriesFacts>>, String> {
        if *left == 0 {
            return Ok(None);
        }
        *left -= 1;
        let description = self.description(Obstacle::DoubtfulSeries);
        let doubt =
            description.map(|description| BucketDoubt { key: String::new(), is_loss: false, description });
        Ok(Some(WithFacts {
            value: self.taken_writes,
            facts: SeriesFacts { doubt, has_exact_buckets: true },
        }))
    }

    fn write_repair(&mut self, _left: &mut usize, read_writes: u64) -> Result<RepairFacts, String> {
        if read_writes < self.applied_writes {
            self.source.cluster.journal.fail("the repair of a cutover undoes a write".to_owned());
        }
        let differs = |key| RepairFacts::StillDiffers { key, explanation: String::new() };
        let facts = self.description(Obstacle::IrreparableKey).map_or(RepairFacts::NothingNew, differs);
        self.step("repair", |_| Ok(facts))
    }

    fn summarize(&mut self, _left: usize) -> Result<(), String> {
        Ok(())
    }

    fn correct_definitions(&mut self) -> Result<WithFacts<(), LibraryFacts>, String> {
        Ok(WithFacts {
            value: (),
            facts: LibraryFacts { refused: self.description(Obstacle::RefusedLibrary) },
        })
    }

    fn close(&mut self, fence: &Fence) -> Result<(), String> {
        self.step("close", |attempt| {
            attempt.has_writers = attempt.has(Obstacle::IgnoredClosing);
            if attempt.has_writers { Ok(()) } else { attempt.set_record(fence, CopyState::Retired) }
        })
    }

    fn test_closure(&mut self, fence: &Fence) -> Result<Closure, String> {
        self.step("test the closure", |attempt| {
            Ok(if attempt.source.primaries()? != *fence {
                Closure::OtherPrimaries
            } else if attempt.writable_primaries() > 0 {
                Closure::Open { address: String::new() }
            } else if attempt.has(Obstacle::RunningScripts) {
                Closure::OpenForScripts { address: String::new() }
            } else {
                Closure::Complete
            })
        })
    }

    fn reverse(&mut self, (): ()) -> Result<(), String> {
        self.step("reverse", |_| Ok(()))
    }

    fn open(&mut self, (): ()) -> Result<(), String> {
        self.set_destination("open", Destination::Open)
    }

    fn reopen(&mut self, fence: &Fence) -> Result<(), String> {
        self.step("reopen", |attempt| attempt.set_record(fence, CopyState::Open))
    }

    fn report(&mut self, stop: Stop<String>, _reopened: &Result<(), String>) -> Result<(), String> {
        self.say(&match stop {
            Stop::Refused(refusal) => refusal.to_string(),
            Stop::Failed(text) => text,
        });
        Ok(())
    }

    fn forget_intent(&mut self) -> Result<(), String> {
        self.set_destination("forget the intent", Destination::Following)
    }
}
