//! The cutover, which moves the clients' writes from the source of a copy to its destination.
//!
//! ```text
//!  check ─▶ compare ─┬─▶ store intent ─▶ pause ─▶ drain ─▶ verify ─▶ close ─▶ drain ─┬─▶ [reverse] ─▶ open
//!                    └─ with --writers-stopped ─▶ drain ─▶ verify ──────────▶ drain ─┘
//! ```
//!
//! A *closed* side refuses the writes of clients. A *drain* applies all writes that the source has taken so
//! far. To *verify* is to compare the keys that have changed, and to copy those again that differ. To
//! *reverse* is to let the source follow the destination, for a later rollback.
//!
//! [`cut_over`] has the order of the steps. The caller implements them as [`Steps`], and each returns
//! [`Facts`]. [`Facts::decide`] says whether the cutover continues, warns or is refused.
//!
//! At most one side takes writes, wherever the process ends. The source is closed only while the destination
//! has stored the *intent* to do so, and one batch both removes the intent and opens the destination. So a
//! new process that finds the intent can reopen the source.

mod facts;
mod refusal;
mod steps;

pub use facts::*;
pub use refusal::Refusal;
pub use steps::{Goal, RollbackSource, Steps, WithFacts};

use shoal_state_machine::record_situation;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CutoverOptions {
    /// The source becomes the destination.
    pub reverses: bool,
    /// The user has stopped the writers, so the source stays open.
    pub has_stopped_writers: bool,
    /// The user accepts the losses and side effects for which a [`Refusal`] names `--force`.
    pub is_forced: bool,
}

pub enum CutoverEnd<Fence> {
    /// The destination is open. The source is closed, unless the user has stopped the writers.
    Opened(Option<ClosedSource<Fence>>),
    /// The source is open, and the copy continues.
    GivenUp,
    /// The source could not be reopened, so the destination keeps the intent.
    SourceMayBeClosed,
}

pub struct ClosedSource<Fence> {
    pub fence: Fence,
    /// The result of [`Steps::pause`].
    pub paused_ms: u64,
    pub closure: Closure,
}

/// The reason why a cutover is given up.
pub enum Stop<Failure> {
    Refused(Refusal),
    Failed(Failure),
}

type Stepped<S, T = ()> = Result<T, Stop<<S as Steps>::Failure>>;

struct Cutover<'a, S> {
    steps: &'a mut S,
    options: CutoverOptions,
    has_warned_of_samples: bool,
}

/// The results of the steps that run while the source still takes writes.
struct Prepared<S: Steps> {
    /// `None` if the user has stopped the writers. Otherwise the destination has the intent.
    fence: Option<S::Fence>,
    rollback: Option<S::Rollback>,
}

/// The results of the steps after which the destination has all writes.
struct Drained<S: Steps> {
    libraries: S::Libraries,
    source: Option<ClosedSource<S::Fence>>,
}

/// Runs one cutover.
///
/// # Errors
/// The copy must read the record of the destination again. If the record has the intent, the copy must then
/// reopen the source.
pub fn cut_over<S: Steps>(
    steps: &mut S,
    options: CutoverOptions,
) -> Result<CutoverEnd<S::Fence>, S::Failure> {
    let mut cutover = Cutover { steps, options, has_warned_of_samples: false };
    let Prepared { fence, rollback } = match cutover.prepare() {
        Ok(prepared) => prepared,
        Err(stop) => return cutover.give_up(None, stop),
    };
    match cutover.end_writes(fence.as_ref(), rollback) {
        Ok(Drained { libraries, source }) => {
            // After a failure, only the destination knows whether it is open. So the source stays closed.
            cutover.steps.open(libraries)?;
            Ok(CutoverEnd::Opened(source))
        }
        Err(stop) => cutover.give_up(fence.as_ref(), stop),
    }
}

impl<Failure> From<Failure> for Stop<Failure> {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl<S: Steps> Cutover<'_, S> {
    fn prepare(&mut self) -> Stepped<S, Prepared<S>> {
        let rollback = self.check()?;
        self.follow(Goal::SmallLag)?;
        self.await_indexing()?;
        self.steps.compare()?;
        let mut fence = None;
        if !self.options.has_stopped_writers {
            let found = self.steps.prepare_fence()?;
            self.require(found.facts)?;
            fence = Some(found.value);
        }
        self.steps.hurry();
        self.follow(Goal::SmallLag)?;
        if let Some(fence) = &fence {
            self.steps.store_intent(fence)?;
        }
        Ok(Prepared { fence, rollback })
    }

    /// Refuses what cannot work, before anything changes.
    fn check(&mut self) -> Stepped<S, Option<S::Rollback>> {
        self.check_step(S::check_pool)?;
        self.check_step(S::check_scope)?;
        if !self.options.has_stopped_writers {
            self.check_step(S::check_source)?;
        }
        self.steps.announce_repairs();
        if !self.options.reverses {
            return Ok(None);
        }
        match self.steps.prepare_rollback()? {
            RollbackSource::PartlyCopied => Err(refuse(Refusal::RollbackOfPart)),
            RollbackSource::Unsupported => Err(refuse(Refusal::RollbackToUnsupportedSource)),
            RollbackSource::Reached(found) => self.require(found.facts).map(|()| Some(found.value)),
        }
    }

    fn await_indexing(&mut self) -> Stepped<S> {
        if self.steps.is_indexing()? {
            self.steps
                .say("Waiting for the search indexes of the destination. The source still takes writes.");
            while self.steps.is_indexing()? {
                self.follow(Goal::SmallLag)?;
            }
        }
        Ok(())
    }

    fn end_writes(
        &mut self,
        fence: Option<&S::Fence>,
        rollback: Option<S::Rollback>,
    ) -> Stepped<S, Drained<S>> {
        let drained = match fence {
            Some(fence) => self.close_source(fence)?,
            None => self.watch_source()?,
        };
        // The last drain can have lost a bucket too.
        self.require_samples(self.steps.lost_bucket())?;
        self.check_step(S::check_pool)?;
        if let Some(rollback) = rollback {
            self.steps.reverse(rollback)?;
        }
        Ok(drained)
    }

    fn close_source(&mut self, fence: &S::Fence) -> Stepped<S, Drained<S>> {
        let paused_ms = self.steps.pause(fence)?;
        self.follow(Goal::Drain)?;
        let drained_writes = self.steps.writes();
        let libraries = self.verify(drained_writes)?;
        self.steps.close(fence)?;
        // The pause may have ended early, and those writes must not be lost.
        self.follow(Goal::Drain)?;
        let closure = self.steps.test_closure(fence)?;
        let writes_since_drain = self.steps.writes() - drained_writes;
        self.require(ClosureFacts { closure: &closure, writes_since_drain })?;
        Ok(Drained { libraries, source: Some(ClosedSource { fence: fence.clone(), paused_ms, closure }) })
    }

    /// Nothing stops the writers, so the cutover checks that none of them has written after the first drain.
    fn watch_source(&mut self) -> Stepped<S, Drained<S>> {
        self.follow(Goal::Drain)?;
        let unseen_writes = self.steps.unseen_writes()?;
        let drained_writes = self.steps.writes();
        let libraries = self.verify(drained_writes)?;
        self.follow(Goal::Drain)?;
        let unseen_since_drain = self.steps.unseen_writes()? - unseen_writes;
        let writes_since_drain = self.steps.writes() - drained_writes + unseen_since_drain;
        self.require(RestFacts { writes_since_drain })?;
        Ok(Drained { libraries, source: None })
    }

    fn verify(&mut self, drained_writes: u64) -> Stepped<S, S::Libraries> {
        self.require_samples(self.steps.lost_bucket())?;
        let mut comparison = self.steps.compare_changes()?;
        while let Some(repair) = self.steps.read_repair(&mut comparison)? {
            self.require_samples(repair.facts)?;
            // The repair would undo a write that is newer than its values.
            self.follow(Goal::Drain)?;
            self.require(RestFacts { writes_since_drain: self.steps.writes() - drained_writes })?;
            self.check_step(|steps| steps.write_repair(&mut comparison, repair.value))?;
        }
        self.steps.summarize(comparison)?;
        let corrected = self.steps.correct_definitions()?;
        self.require(corrected.facts)?;
        Ok(corrected.value)
    }

    /// `fence` is `None` unless the destination has the intent.
    fn give_up(
        self,
        fence: Option<&S::Fence>,
        stop: Stop<S::Failure>,
    ) -> Result<CutoverEnd<S::Fence>, S::Failure> {
        let reopened = fence.map_or(Ok(()), |fence| self.steps.reopen(fence));
        self.steps.report(stop, &reopened)?;
        if reopened.is_err() {
            return Ok(CutoverEnd::SourceMayBeClosed);
        }
        if fence.is_some() {
            self.steps.forget_intent()?;
        }
        Ok(CutoverEnd::GivenUp)
    }

    fn follow(&mut self, goal: Goal) -> Stepped<S> {
        self.check_step(|steps| steps.follow(goal))
    }

    /// Runs a step that returns only facts, and carries out their verdict.
    fn check_step<F: Facts>(&mut self, step: impl FnOnce(&mut S) -> Result<F, S::Failure>) -> Stepped<S> {
        let facts = step(self.steps)?;
        self.require(facts)
    }

    fn require(&mut self, facts: impl Facts) -> Stepped<S> {
        self.carry_out(facts.decide(self.options))
    }

    /// Like [`Self::require`], but all losses of samples together get one warning.
    fn require_samples(&mut self, facts: impl Facts) -> Stepped<S> {
        let verdict = facts.decide(self.options);
        if matches!(verdict, Verdict::Warn(_)) && std::mem::replace(&mut self.has_warned_of_samples, true) {
            return Ok(());
        }
        self.carry_out(verdict)
    }

    fn carry_out(&mut self, verdict: Verdict) -> Stepped<S> {
        match verdict {
            Verdict::Continue => {}
            Verdict::Warn(line) => self.steps.say(&line),
            Verdict::Refuse(refusal) => return Err(refuse(refusal)),
        }
        Ok(())
    }
}

fn refuse<Failure>(refusal: Refusal) -> Stop<Failure> {
    record_situation(refusal.situation(), || true);
    Stop::Refused(refusal)
}
