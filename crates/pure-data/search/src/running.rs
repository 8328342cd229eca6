//! Runs a query on this shard. A short one ends in its handler. A long one continues on a frozen view.
//!
//! ```text
//!  executor:  handler ─┐            ┌─ load, load, … ─┐            ┌─ reply
//!  reading:            └─ compute ──┘                 └─ compute ──┘
//! ```

use crate::catalogue::Catalogue;
use crate::indexes::DatabaseIndexes;
use shoal_index::{Budget, Index, Scope};
use shoal_protocol::module_defaults::SearchDefaults;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OutputBuffer, Reply};
use shoal_query::{
    Answer, Circumstances, Condition, Cursors, Documents, Kind, Need, Plan, Question, Stop, Task,
};
use shoal_state_machine::Now;
use shoal_store::account::Booking;
use shoal_store::database::Moment;
use shoal_store::long_read::{self, Job, Pending, Progress};
use shoal_store::{Database, Entry, KeyContext, Keyspace};

/// The work that the handler does for each byte of `reply-slice-size`. The default gives about a millisecond.
const FIRST_NS_PER_BYTE: usize = 8;
const LOAD_SLICE_US: u64 = 250;

const MOMENT_LOST: ErrorReply = ErrorReply::new(
    "TRYAGAIN The database was flushed during the query, or too many of its documents have changed",
);

/// The facts about a client and its node that a plan needs.
#[derive(Debug)]
pub struct Asker {
    pub settings: SearchDefaults,
    pub is_resp3: bool,
    /// One shard has all documents.
    pub is_alone: bool,
    pub seed: u64,
    pub now: Now,
    pub cursors: Cursors,
}

pub(crate) enum Goal {
    /// The whole reply for a client.
    Reply(Box<Plan>),
    /// The answer for another node.
    Answer { question: Question, timeout_ms: u64 },
}

pub(crate) struct Run {
    plan: Option<Box<Plan>>,
    phase: Phase,
    scope: Scope,
    condition: Condition,
    timeout_us: u64,
    /// The time after the handler. That of loading is an estimate.
    elapsed_us: u64,
}

enum Phase {
    Planning,
    Computing(Task),
    Loading(Task),
    Answered(Answer),
    Ended,
}

struct LongRun {
    moment: Moment,
    /// `None` while a job has it.
    parcel: Option<Box<Parcel>>,
    pending: Option<Pending<Box<Parcel>>>,
}

/// The things that travel between the threads.
struct Parcel {
    run: Run,
    index: Index,
    output: OutputBuffer,
    outcome: Outcome,
    elsewhere_us: u64,
    /// The memory of the rows is not data.
    rows: Booking,
}

struct Values<'a>(&'a Database, Option<&'a Moment>);

impl Asker {
    /// `arguments` begin with the name of the index.
    ///
    /// # Errors
    /// The index does not exist, or the request is invalid.
    pub fn plan(
        &self,
        catalogue: &Catalogue,
        kind: Kind,
        mut arguments: Arguments<'_>,
    ) -> Result<Plan, ErrorReply> {
        let (subject, _) = catalogue.subject(arguments.take()?)?;
        let Self { settings, is_resp3, is_alone, seed, now, ref cursors } = *self;
        let dictionary = &|name: &[u8]| catalogue.dictionary(name);
        let circumstances = Circumstances {
            settings,
            is_resp3,
            is_alone,
            seed,
            dictionary,
            cursors,
            now_ms: now.monotonic.as_ms(),
        };
        Plan::new(kind, &Vec::from_iter(arguments.rest()), subject, &circumstances)
    }
}

impl Goal {
    /// The question of the first round, if there is a round.
    pub fn question(&self) -> Option<Question> {
        match self {
            Self::Reply(plan) => plan.question(),
            Self::Answer { question, .. } => Some(question.clone()),
        }
    }
}

/// Writes the reply, or leaves it to a long read. The catalogue has the definition of the index.
pub(crate) fn begin(context: &mut KeyContext<'_, '_>, name: &[u8], scope: Scope, goal: Goal) -> Outcome {
    let now = context.now;
    let slice_bytes = context.access.slice_bytes;
    let reply = &mut *context.reply;
    let room_bytes = context.options.search.memory_max_bytes;
    let account = context.keyspace.view_memory().clone();
    let rest = context.keyspace.with_indexes(
        context.database_index,
        |indexes: &mut DatabaseIndexes, indexing, keys| {
            indexes.catch_up(indexing, keys, now);
            let live = indexes.live_mut(name).expect("each definition has an index");
            let condition = live.prepare(keys, now, goal.question().as_ref());
            let mut run = Run::new(goal, scope, condition)?;
            let index = live.index();
            if slice_bytes == 0 {
                return run.finish_here(index, &Values(keys, None), reply).map(|()| None);
            }
            match run.advance(
                index,
                &Values(keys, None),
                &mut Budget::of_ns(slice_bytes.saturating_mul(FIRST_NS_PER_BYTE)),
                reply,
            ) {
                Ok(()) => Ok(None),
                Err(Stop::Error(error)) => Err(error),
                Err(Stop::Exhausted) => {
                    let moment = indexing.begin_moment(
                        index.definition().prefixes.clone(),
                        room_bytes,
                        account.book(0),
                    );
                    let parcel = Parcel {
                        run,
                        index: index.clone(),
                        output: OutputBuffer::new(),
                        outcome: Ok(()),
                        elsewhere_us: 0,
                        rows: account.book(0),
                    };
                    parcel.book_rows();
                    Ok(Some(LongRun { moment, parcel: Some(Box::new(parcel)), pending: None }))
                }
            }
        },
    )?;
    rest.into_iter().for_each(|rest| long_read::leave_to(context, Box::new(rest)));
    Ok(())
}

impl Run {
    pub fn new(goal: Goal, scope: Scope, condition: Condition) -> Result<Self, ErrorReply> {
        let (timeout_ms, plan, phase) = match goal {
            Goal::Reply(plan) => (plan.timeout_ms(), Some(plan), Phase::Planning),
            Goal::Answer { question, timeout_ms } => {
                (timeout_ms, None, Phase::Computing(Task::new(question, scope.clone(), condition)?))
            }
        };
        let timeout_us = if timeout_ms == 0 { u64::MAX } else { timeout_ms.saturating_mul(1000) };
        Ok(Self { plan, phase, scope, condition, timeout_us, elapsed_us: 0 })
    }

    /// A transaction or script cannot wait, so the estimated work replaces the clock.
    pub fn finish_here(&mut self, index: &Index, values: &dyn Documents, reply: &mut Reply<'_>) -> Outcome {
        loop {
            match self.advance(
                index,
                values,
                &mut Budget::of_ns(self.timeout_us.saturating_mul(1000) as usize),
                reply,
            ) {
                Ok(()) => return Ok(()),
                Err(Stop::Error(error)) => return Err(error),
                Err(Stop::Exhausted) => self.time_out()?,
            }
        }
    }

    fn advance(
        &mut self,
        index: &Index,
        values: &dyn Documents,
        budget: &mut Budget<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<(), Stop> {
        while !matches!(self.phase, Phase::Ended) {
            self.load(index, values, budget)?;
            self.compute(index, budget, reply)?;
        }
        Ok(())
    }

    /// Continues until it needs documents, or has written the reply.
    fn compute(&mut self, index: &Index, budget: &mut Budget<'_>, reply: &mut Reply<'_>) -> Result<(), Stop> {
        loop {
            let need = match &mut self.phase {
                Phase::Loading(_) | Phase::Ended => return Ok(()),
                Phase::Computing(task) => task.compute(index, budget)?,
                Phase::Answered(answer) => {
                    let work_ns = answer.work_ns() + self.plan.as_ref().map_or(0, |plan| plan.own_work_ns());
                    budget.spend(work_ns).map(|()| Need::Nothing).map_err(|_| Stop::Exhausted)?
                }
                Phase::Planning => Need::Nothing,
            };
            self.phase = match (std::mem::replace(&mut self.phase, Phase::Ended), need) {
                (Phase::Computing(task), Need::Documents) => Phase::Loading(task),
                (Phase::Computing(task), Need::Nothing) => Phase::Answered(task.into_answer()),
                (Phase::Answered(answer), _) => self.follow_plan(Some(answer), reply).map_err(Stop::Error)?,
                _ => self.follow_plan(None, reply).map_err(Stop::Error)?,
            };
        }
    }

    fn follow_plan(&mut self, answer: Option<Answer>, reply: &mut Reply<'_>) -> Result<Phase, ErrorReply> {
        let Some(mut plan) = self.plan.take() else {
            answer.iter().for_each(|answer| reply.bulk_owned(answer.encode()));
            return Ok(Phase::Ended);
        };
        answer.map(|answer| plan.take(vec![answer])).transpose()?;
        let Some(question) = plan.question() else {
            return plan.finish(self.elapsed_us, reply).map(|()| Phase::Ended);
        };
        self.plan = Some(plan);
        Task::new(question, self.scope.clone(), self.condition).map(Phase::Computing)
    }

    fn load(&mut self, index: &Index, values: &dyn Documents, budget: &mut Budget<'_>) -> Result<(), Stop> {
        let Phase::Loading(task) = &mut self.phase else { return Ok(()) };
        task.load(index, values, budget)?;
        if let Phase::Loading(task) = std::mem::replace(&mut self.phase, Phase::Ended) {
            self.phase = Phase::Computing(task);
        }
        Ok(())
    }

    /// Counts the time of a step, and applies the timeout.
    fn account(&mut self, result: Result<(), Stop>, spent_us: u64) -> Outcome {
        self.elapsed_us += spent_us;
        match result {
            Err(Stop::Error(error)) => Err(error),
            _ if self.elapsed_us >= self.timeout_us => self.time_out(),
            _ => Ok(()),
        }
    }

    /// Without an error, the run ends with the results that it has.
    fn time_out(&mut self) -> Outcome {
        self.timeout_us = u64::MAX;
        match &mut self.phase {
            Phase::Computing(task) | Phase::Loading(task) => task.time_out(),
            _ => Ok(()),
        }
    }
}

impl long_read::Task for LongRun {
    fn is_ready(&self) -> bool {
        self.pending.as_ref().is_none_or(Pending::is_ready)
    }

    fn step(&mut self, keys: &Keyspace, reply: &mut Reply<'_>) -> Progress {
        let Some(mut parcel) = self.parcel.take().or_else(|| self.pending.as_ref()?.take()) else {
            return Progress::Continues;
        };
        self.pending = None;
        match (&parcel.outcome, &parcel.run.phase) {
            (Err(error), _) => reply.error(error),
            (_, Phase::Ended) => reply.output().take_blocks(&mut parcel.output),
            (_, Phase::Loading(_)) => {
                parcel.outcome = parcel.load_slice(keys, &self.moment);
                self.parcel = Some(parcel);
                return Progress::Continues;
            }
            _ => {
                let is_resp3 = reply.is_resp3();
                let (job, pending) = Job::new(move |elapsed_us| {
                    parcel.outcome = parcel.compute(is_resp3, elapsed_us);
                    parcel
                });
                self.pending = Some(pending);
                return Progress::Needs(job);
            }
        }
        Progress::Ended { elsewhere_us: parcel.elsewhere_us }
    }
}

impl Parcel {
    fn load_slice(&mut self, keys: &Keyspace, moment: &Moment) -> Outcome {
        let mut databases = keys.indexed().iter().map(|&number| keys.database(number));
        let own =
            databases.find(|database| database.indexing().is_some_and(|indexing| indexing.keeps(moment)));
        let budget = &mut Budget::of_ns(LOAD_SLICE_US as usize * 1000);
        let result = self.run.load(&self.index, &Values(own.ok_or(MOMENT_LOST)?, Some(moment)), budget);
        self.end_step(result, LOAD_SLICE_US)
    }

    fn compute(&mut self, is_resp3: bool, elapsed_us: &mut dyn FnMut() -> Option<u64>) -> Outcome {
        let left_us = self.run.timeout_us.saturating_sub(self.run.elapsed_us);
        let mut has_time = || elapsed_us().is_some_and(|spent_us| spent_us < left_us);
        let reply = &mut Reply::new(&mut self.output, is_resp3);
        let result = self.run.compute(&self.index, &mut Budget::renewed_by(&mut has_time), reply);
        let spent_us = elapsed_us().unwrap_or(0);
        self.elsewhere_us += spent_us;
        self.end_step(result, spent_us)
    }

    fn end_step(&mut self, result: Result<(), Stop>, spent_us: u64) -> Outcome {
        self.book_rows();
        self.run.account(result, spent_us)
    }

    /// Growing buffers can take twice the size of their contents.
    fn book_rows(&self) {
        let bytes = match &self.run.phase {
            Phase::Computing(task) | Phase::Loading(task) => task.size_bytes(),
            Phase::Answered(answer) => answer.size_bytes(),
            _ => self.output.len(),
        };
        self.rows.raise_to(2 * bytes);
    }
}

impl Documents for Values<'_> {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&Entry)) {
        if !self.1.is_some_and(|moment| moment.read(key, visit))
            && let Some(found) = self.0.find(key)
        {
            self.0.entry(found).with_plain(visit);
        }
    }
}
