//! Carries out the steps of a [`Cutover`], while the copy follows.

use super::batch::{DestinationCommand, Filter, Flow, Halt};
use super::destination::{Claim, Destination, Note};
use super::fence::Fence;
use super::follower::{Changed, Follower};
use super::notes::{self, Answer, Request};
use super::notices::{seconds_text, tell};
use super::position::{Defect, Position, Progress};
use super::verification::{Following, StepResult, Stop, Verification, Verified};
use super::writer::Writer;
use super::{End, definitions, libraries, plan, reach, rollback};
use crate::choice::Key;
use crate::compare::{Difference, hidden_expiry};
use crate::side::Side;
use crate::topology::Topology;
use shoal_client::Address;
use shoal_copy_control::{Cutover, CutoverPlan, CutoverStep};
use shoal_formats::destination::CopyState;
use shoal_protocol::quoting::quote;
use shoal_source::time::uptime_ms;
use shoal_source::{ErrorKind, Outcome, count_text};
use std::time::{Duration, Instant};

/// The copy must have the writes up to the request within this time.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(30);
/// The lag from which a pause would be too long.
const LAG_MAX_MS: u64 = 500;
/// The time for each drain, and for each batch in the pause.
const DRAIN_LIMIT: Duration = Duration::from_secs(3);
/// The time after which a pause is extended.
const RENEWAL_TIME: Duration = Duration::from_secs(2);
/// A request that does not change for this time belongs to a command that was interrupted.
const REQUEST_SILENCE: Duration = Duration::from_secs(3);
const STILL_WRITTEN: &str = "Clients still write to the source.";

struct Runner<'a, 'b> {
    follower: &'a mut Follower<'b>,
    filter: &'a Filter,
    /// The last form of the request, and its time.
    request: (Request, Instant),
    answer: Answer,
    /// `None` if the user has stopped the writers.
    fence: Option<Fence>,
    /// The time of the last extension of the pause.
    paused_at: Option<Instant>,
    /// A closed primary at which scripts can still write.
    open_for_scripts: Option<Address>,
    /// The user knows that an open bucket differs.
    has_lost_samples: bool,
}

/// A number of keys, and the first of them.
#[derive(Default)]
struct Tally {
    count: u64,
    first: Option<Key>,
}

/// The results that one step keeps for a later step.
struct Product {
    verification: Verification,
    /// The writer for a rollback, which copies from the destination to the source.
    back: Option<Writer>,
    /// The fence stays here until the destination has stored the note about the cutover.
    fence: Option<Fence>,
    /// The uptime before the pause.
    paused_ms: u64,
    /// The number of writes after the first drain.
    writes: u64,
    /// The same for [`Follower::unseen_writes`], if the source stays open.
    unseen_writes: u64,
    /// The steps of the batch that opens the destination.
    libraries: Vec<DestinationCommand>,
}

/// Returns `None` if the cutover has failed, and the copy continues.
pub(super) fn run(follower: &mut Follower<'_>, filter: &Filter, request: Request) -> Flow<Option<End>> {
    let options = request.options;
    let retry_time = follower.writer.retry_time;
    let mut cutover =
        Cutover::new(CutoverPlan { closes_source: !options.has_stopped_writers, reverses: options.reverses });
    let answer = Answer { id: request.id, ..Answer::default() };
    let mut runner = Runner {
        follower,
        filter,
        request: (request, Instant::now()),
        answer,
        fence: None,
        paused_at: None,
        open_for_scripts: None,
        has_lost_samples: false,
    };
    let mut product = Product {
        verification: Verification::new(&filter.choice),
        back: None,
        fence: None,
        paused_ms: 0,
        writes: 0,
        unseen_writes: 0,
        libraries: Vec::new(),
    };
    let prepared = runner.prepare(&mut cutover, &mut product);
    runner.follower.writer.retry_time = retry_time;
    runner.follower.changed = None;
    runner.follower.supply.hurry(false);
    match prepared {
        Ok(()) => runner.open_destination(&product.libraries, product.paused_ms).map(Some),
        Err(stop) => runner.give_up(cutover, stop).map(|()| None),
    }
}

/// Ends a cutover whose note the destination still has.
pub(super) fn recover(writer: &mut Writer, source: &Topology) -> Flow {
    let mut cutover = Cutover::interrupted();
    reopen(&mut cutover, writer, Some(Fence::survey(source)?))?;
    forget(&cutover, writer)?;
    tell(&writer.operator, "A cutover has not ended. The source takes writes again.");
    Ok(())
}

/// Carries out [`CutoverStep::Reopen`], if that is due.
fn reopen(cutover: &mut Cutover, writer: &Writer, fence: Option<Fence>) -> Outcome {
    if cutover.step() != Some(CutoverStep::Reopen) {
        return Ok(());
    }
    let Some(mut fence) = fence else { return Ok(()) };
    let undone = fence.undo(&writer.position.source_min_replicas);
    if undone.is_ok() {
        cutover.succeed();
    } else {
        fence.unpause();
        cutover.fail();
    }
    undone
}

/// Carries out [`CutoverStep::Forget`], if that is due.
fn forget(cutover: &Cutover, writer: &mut Writer) -> Flow {
    if cutover.step() != Some(CutoverStep::Forget) {
        return Ok(());
    }
    writer.position.has_cutover_intent = false;
    writer.write_position()
}

impl Runner<'_, '_> {
    /// Carries out all steps before the opening.
    fn prepare(&mut self, cutover: &mut Cutover, product: &mut Product) -> StepResult {
        while let Some(step) = cutover.step().filter(|step| *step != CutoverStep::Open) {
            self.carry_out(step, product).inspect_err(|_| cutover.fail())?;
            cutover.succeed();
        }
        Ok(())
    }

    fn carry_out(&mut self, step: CutoverStep, product: &mut Product) -> StepResult {
        match step {
            CutoverStep::Check => {
                let destination = self.writer().destination.side.topology.clone();
                let mut sides = [reach(self.filter.topology.clone())?, reach(destination)?];
                product.back = self.check(&mut sides)?;
                product.verification.set_sides(sides)?;
            }
            CutoverStep::Compare => self.compare(&mut product.verification)?,
            CutoverStep::Survey => product.fence = Some(self.survey(&mut product.verification)?),
            CutoverStep::CatchUp => {
                self.follower.supply.hurry(true);
                self.catch_up()?;
                product.paused_ms = uptime_ms();
            }
            CutoverStep::Note => {
                self.writer().position.has_cutover_intent = true;
                self.writer().write(&[], CopyState::Following, None)?;
                self.fence = product.fence.take();
            }
            CutoverStep::Pause => product.paused_ms = self.pause()?,
            CutoverStep::Drain => {
                self.writer().retry_time = Some(DRAIN_LIMIT);
                self.drain()?;
                if self.fence.is_none() {
                    product.unseen_writes = self.follower.unseen_writes()?;
                }
                product.writes = self.follower.writes;
            }
            CutoverStep::Verify => {
                self.require_whole_buckets()?;
                let is_exact = self.writer().destination.abilities().is_exact;
                let verified = product.verification.finish(self, is_exact)?;
                self.repair(&mut product.verification, verified, product.writes)?;
                self.correct_definitions(&mut product.verification)?;
                product.libraries = self.correct_libraries(&mut product.verification)?;
            }
            CutoverStep::Close => self.close()?,
            CutoverStep::LastDrain => self.drain()?,
            CutoverStep::Confirm => self.confirm(product)?,
            CutoverStep::Reverse => product.back.take().map_or(Ok(()), |back| self.reverse(back))?,
            CutoverStep::Open | CutoverStep::Reopen | CutoverStep::Forget => {
                unreachable!("these end a switch")
            }
        }
        Ok(())
    }

    /// Refuses what cannot work, before anything changes. Returns the writer for a rollback.
    fn check(&mut self, sides: &mut [Side; 2]) -> StepResult<Option<Writer>> {
        let options = self.request.0.options;
        let Filter { choice, topology } = self.filter;
        self.require_same_pool()?;
        let [source, destination] = sides;
        let leaves_keys = !choice.is_everything() || plan::has_unreachable_keys(source)?;
        if leaves_keys && !options.has_stopped_writers && !options.is_forced {
            return Err(refusal(
                "Only some keys are copied, but a cutover closes the whole source. Add --force for that. Or stop the writers of these \
                 keys, and add --writers-stopped.",
            ));
        }
        // Redis 7.0 needs that setting, and cannot hold these times in any case.
        if let Some(text) = hidden_expiry(source)?.or(hidden_expiry(destination)?)
            && self.writer().destination.abilities().is_exact
        {
            return Err(refusal(&text));
        }
        if !options.has_stopped_writers {
            let mut fence = Fence::survey(topology)?;
            fence.require_open()?;
            fence.script_warning()?.iter().for_each(|text| self.say(&format!("Warning: {text}")));
        } else if let Some(text) = self.follower.supply.blindness() {
            self.say(&format!("Warning: {text} So the cutover cannot check that the writers have stopped."));
        }
        if let Some(fault) =
            self.writer().position.defects.description(Defect::FailedChange).map(str::to_owned)
        {
            self.say(&format!("A change has failed at the destination, so keys are copied again: {fault}."));
        }
        if !options.reverses {
            return Ok(None);
        }
        let (back, warning) = rollback::open(self.filter, self.follower.writer)?;
        warning.iter().for_each(|text| self.say(text));
        Ok(Some(back))
    }

    fn await_indexing(&mut self) -> StepResult {
        if self.writer().persist(Destination::await_indexing)? {
            self.say("Waiting for the search indexes of the destination. The source still takes writes.");
            while self.writer().persist(Destination::await_indexing)? {
                self.catch_up()?;
            }
        }
        Ok(())
    }

    fn compare(&mut self, verification: &mut Verification) -> StepResult {
        self.catch_up()?;
        self.await_indexing()?;
        if matches!(self.writer().position.progress, Progress::Points(_)) {
            self.say("The source is read with SCAN, so all keys are compared while its writes pause.");
        } else {
            self.say("Comparing all keys. The source still takes writes.");
            let prepared = verification.prepare(self)?;
            self.say(&format!("Compared {}.", count_text(prepared.compared, "key")));
            if let Some((count, key)) = prepared.excess {
                let name = quote(&key.1);
                let cause = verification.cause(self, key)?;
                self.say(&format!(
                    "{count} keys differ or keep changing, such as {name}.{cause} So all keys are compared again \
                     while the writes pause."
                ));
            }
        }
        Ok(())
    }

    fn survey(&mut self, verification: &mut Verification) -> StepResult<Fence> {
        let topology = self.filter.topology.clone();
        let (min_replicas, fence) = verification.beside(self, move |_| {
            let mut fence = Fence::survey(&topology)?;
            Ok((fence.prepare()?, fence))
        })?;
        self.writer().position.source_min_replicas = min_replicas;
        Ok(fence)
    }

    /// Returns the uptime before the pause.
    fn pause(&mut self) -> StepResult<u64> {
        let began_ms = uptime_ms();
        if let Some(fence) = &mut self.fence {
            self.paused_at = Some(Instant::now());
            if !fence.pause()? {
                fence.close(self.follower.writer.name())?;
            }
        }
        Ok(began_ms)
    }

    fn close(&mut self) -> StepResult {
        if let Some(fence) = &mut self.fence {
            fence.close(self.follower.writer.name())?;
            fence.unpause();
        }
        self.paused_at = None;
        Ok(())
    }

    /// Checks that the source takes no further writes.
    fn confirm(&mut self, product: &Product) -> StepResult {
        if let Some(fence) = &mut self.fence {
            fence.check()?;
            self.open_for_scripts = fence.try_writes()?;
        } else if self.follower.unseen_writes()? == product.unseen_writes {
            self.require_rest(product.writes)?;
        } else {
            return Err(refusal(STILL_WRITTEN));
        }
        if let Some(address) = &self.open_for_scripts
            && self.follower.writes != product.writes
            && !self.request.0.options.is_forced
        {
            return Err(refusal(&format!(
                "Scripts still write to {address} while it is closed, and their later writes would be lost. Stop the \
                 clients that use EVAL, or add --force."
            )));
        }
        self.require_whole_buckets()?;
        self.require_same_pool()
    }

    /// Refuses if a scan has left an open bucket without some samples. A comparison cannot always see that.
    fn require_whole_buckets(&mut self) -> StepResult {
        self.writer()
            .position
            .defects
            .description(Defect::LostBucket)
            .map(str::to_owned)
            .map_or(Ok(()), |text| self.accept_lost_samples(&text))
    }

    /// Refuses without `--force`. Otherwise it warns once.
    fn accept_lost_samples(&mut self, text: &str) -> StepResult {
        if !self.request.0.options.is_forced {
            return Err(refusal(&format!("{text}\n--force cuts over without these samples.")));
        }
        if !std::mem::replace(&mut self.has_lost_samples, true) {
            self.say(&format!("Warning: {text}"));
        }
        Ok(())
    }

    /// Copies the keys again that differ.
    fn repair(&mut self, verification: &mut Verification, mut verified: Verified, writes: u64) -> StepResult {
        let mut copied = Tally::default();
        let mut buckets = Tally::default();
        let mut others = Tally::default();
        loop {
            let keys = verification.next_different(self, &mut verified)?;
            if keys.is_empty() {
                break;
            }
            keys.iter().for_each(|key| copied.add(key));
            for (key, difference) in self.copy_again(verification, keys, writes)? {
                if difference == Difference::OpenBucket { &mut buckets } else { &mut others }.add(&key);
            }
            if let Some(key) = &others.first
                && !self.request.0.options.is_forced
            {
                let cause = verification.cause(self, key.clone())?;
                let fault = self
                    .writer()
                    .position
                    .defects
                    .description(Defect::FailedChange)
                    .map(|fault| format!(" The last failure was {fault}."));
                return Err(refusal(&format!(
                    "The key {} still differs after it was copied again.{cause}{}\n--force cuts over despite that.",
                    quote(&key.1),
                    fault.unwrap_or_default()
                )));
            }
        }
        let rest = if verified.has_skipped {
            " Other changed keys were not compared again, to keep the pause short."
        } else {
            ""
        };
        self.say(&format!("Compared {} in the pause.{rest}", count_text(verified.compared, "key")));
        let Some(example) = copied.first else { return Ok(()) };
        let count = count_text(copied.count, "key");
        let name = quote(&example.1);
        let cause = verification.cause(self, example)?;
        self.say(&format!("Copied {count} again because of a difference, such as {name}.{cause}"));
        for (rest, text) in
            [(buckets, "have other open buckets, so their next aggregates differ"), (others, "still differ")]
        {
            if let Some((_, key)) = rest.first {
                let count = count_text(rest.count, "key");
                self.say(&format!("Warning: {count}, such as {}, {text}.", quote(&key)));
            }
        }
        Ok(())
    }

    /// Writes one batch. Returns the keys that still differ.
    fn copy_again(
        &mut self,
        verification: &mut Verification,
        keys: Vec<Key>,
        writes: u64,
    ) -> StepResult<Vec<(Key, Difference)>> {
        let is_to_shoal = self.writer().destination.abilities().is_exact;
        let repairs = verification.repairs(self, keys.clone(), is_to_shoal)?;
        // A stream has brought exact buckets, so a doubtful one would be worse. A scan has computed them.
        let has_exact_buckets = matches!(self.writer().position.progress, Progress::Streams(_));
        if let Some(doubt) = repairs.doubts.iter().max_by_key(|doubt| doubt.is_loss)
            && (doubt.is_loss || has_exact_buckets)
        {
            self.accept_lost_samples(&format!(
                "The series {} differs, and must be copied again. {}",
                quote(&doubt.key.1),
                doubt.text
            ))?;
        }
        self.drain()?;
        self.require_rest(writes)?;
        self.writer().write(&repairs.steps, CopyState::Following, None)?;
        verification.differences(self, keys)
    }

    fn correct_definitions(&mut self, verification: &mut Verification) -> StepResult {
        let own = self.writer().position.own_definitions.clone();
        let choice = self.filter.choice.clone();
        let steps = verification.beside(self, move |sides| definitions::corrections(sides, &choice, &own))?;
        if !steps.is_empty() {
            self.writer().write(&steps, CopyState::Following, None)?;
        }
        Ok(())
    }

    /// Returns the steps that must wait for the opening, because a closed Redis takes no library.
    fn correct_libraries(&mut self, verification: &mut Verification) -> StepResult<Vec<DestinationCommand>> {
        let own = self.writer().position.own_libraries.clone();
        let steps = verification.beside(self, move |sides| libraries::corrections(sides, &own))?;
        if steps.is_empty() || !self.writer().destination.abilities().takes_definitions_while_closed {
            return Ok(steps);
        }
        self.writer().write(&steps, CopyState::Following, None)?;
        if let Some(text) = self.writer().refused_library.take()
            && !self.request.0.options.is_forced
        {
            return Err(refusal(&format!("{text}\n--force cuts over without it.")));
        }
        Ok(Vec::new())
    }

    fn require_same_pool(&self) -> StepResult {
        match &self.filter.topology.file {
            Some(file) if file.has_changed()? => Err(refusal("The file of the pool has changed.")),
            _ => Ok(()),
        }
    }

    /// Makes the source follow the destination, from the present end of its streams.
    fn reverse(&mut self, mut back: Writer) -> StepResult {
        let writer = &mut *self.follower.writer;
        let began_ms = uptime_ms();
        let streams = writer.destination.origins()?;
        back.retry_time = Some(DRAIN_LIMIT);
        back.destination.claim(Claim::TakeOver)?;
        back.read()?;
        back.peer = writer.name().to_owned();
        back.position = Position {
            source: writer.destination.side.fingerprints().to_vec(),
            progress: Progress::Streams(streams),
            generation: writer.position.generation.saturating_add(1),
            own_min_replicas: writer.position.source_min_replicas.clone(),
            ..Position::default()
        };
        back.write(&[], CopyState::Following, Some(began_ms)).map_err(|halt| match halt {
            Halt::Failed(error) => error.into(),
            _ => refusal("Another process has changed the source."),
        })
    }

    /// After an error, only the destination knows whether it is open. So the source stays closed.
    fn open_destination(mut self, libraries: &[DestinationCommand], paused_ms: u64) -> Flow<End> {
        self.writer().position.is_reversed = self.request.0.options.reverses;
        self.writer().open_for_clients(libraries)?;
        self.writer().refused_library.take().iter().for_each(|text| self.say(text));
        let name = self.writer().name().to_owned();
        let source = &self.filter.topology.name;
        let pause = seconds_text(uptime_ms() - paused_ms);
        let options = self.request.0.options;
        let Some(mut fence) = self.fence.take() else {
            self.say(&format!(
                "{name} is open. {source} was not closed, so start the writers only at {name}."
            ));
            self.end(Ok(()));
            return Ok(End::Done);
        };
        self.say(&format!("{name} is open. Writes have paused for {pause}. Send the clients there now."));
        self.say(&match (options.reverses, fence.uses_directive()) {
            (true, _) => format!(
                "{source} refuses writes, and follows {name}. For a rollback, run `shoal copy switch {source}`."
            ),
            (false, true) => {
                format!("{source} refuses writes with NOREPLICAS, because of its min-replicas-to-write.")
            }
            (false, false) => format!("{source} refuses writes."),
        });
        if let Some(address) = self.open_for_scripts.take() {
            self.say(&format!(
                "Warning: scripts can still write to {address}, and these writes are lost. Shut that server down now."
            ));
        }
        let warnings = [fence.unblock(), fence.save("a restart lets this server take writes again")];
        warnings.concat().iter().for_each(|text| self.say(text));
        self.end(Ok(()));
        Ok(if options.reverses { End::Reversed } else { End::Done })
    }

    fn give_up(mut self, mut cutover: Cutover, stop: Stop) -> Flow {
        let reopened = reopen(&mut cutover, self.follower.writer, self.fence.take());
        let reason = match &stop {
            Stop::Failed(error) | Stop::Halted(Halt::Failed(error)) => error.to_string(),
            Stop::Halted(Halt::Lost(reason)) => format!("The copy must begin again, because {reason}."),
            Stop::Halted(Halt::Changed) => "The record of the destination has changed.".to_owned(),
        };
        let state = match &reopened {
            Ok(()) => "The source continues, and nothing has changed.".to_owned(),
            Err(error) => {
                format!("The source may still be closed, and the copy keeps trying to reopen it: {error}")
            }
        };
        self.end(Err(format!("{reason}\n{state}")));
        // After a halt, the position is ahead of the destination. The next admission then finds the note.
        match (stop, reopened) {
            (Stop::Halted(halt), _) => Err(halt),
            (_, Err(_)) => Err(Halt::Changed),
            _ => forget(&cutover, self.follower.writer),
        }
    }

    fn catch_up(&mut self) -> StepResult {
        let began_ms = uptime_ms();
        self.follow_until(CATCH_UP_LIMIT, |follower| {
            follower.has_reached(began_ms.max(uptime_ms().saturating_sub(LAG_MAX_MS)))
        })
    }

    fn drain(&mut self) -> StepResult {
        let began_ms = uptime_ms();
        self.follow_until(DRAIN_LIMIT, |follower| {
            follower.has_reached(began_ms) && follower.has_no_open_spans()
        })
    }

    fn follow_until(&mut self, limit: Duration, is_done: impl Fn(&Follower<'_>) -> bool) -> StepResult {
        let began_at = Instant::now();
        while !is_done(self.follower) {
            if began_at.elapsed() >= limit {
                let trouble =
                    self.follower.supply.trouble().map(|text| format!(" {text}")).unwrap_or_default();
                return Err(refusal(&format!(
                    "The copy has not caught up within {} seconds.{trouble}",
                    limit.as_secs()
                )));
            }
            self.pulse()?;
        }
        Ok(())
    }

    fn require_rest(&self, writes: u64) -> StepResult {
        if self.follower.writes == writes { Ok(()) } else { Err(refusal(STILL_WRITTEN)) }
    }

    fn say(&mut self, line: &str) {
        tell(&self.writer().operator, line);
        self.answer.lines.push(line.to_owned());
        // Writing the answer to the destination would lengthen the pause of the clients.
        if self.fence.is_none() {
            self.leave_answer();
        }
    }

    fn end(&mut self, result: Result<(), String>) {
        if let Err(text) = &result {
            tell(&self.writer().operator, &format!("The cutover has failed. {text}"));
        }
        self.answer.end = Some(result);
        self.leave_answer();
    }

    /// Stores the answer for `shoal copy switch` at the destination. An error is ignored, because that
    /// command also reads the record, and so ends even without an answer.
    fn leave_answer(&mut self) {
        _ = self.follower.writer.destination.leave_note(Note::Answer, &notes::text(&self.answer));
    }

    fn writer(&mut self) -> &mut Writer {
        self.follower.writer
    }
}

impl Following for Runner<'_, '_> {
    fn pulse(&mut self) -> StepResult {
        self.follower.step()?;
        let note = notes::read::<Request>(&self.follower.writer.stored.status.request);
        if let Some(request) =
            note.filter(|note| note.id == self.answer.id && note.beat != self.request.0.beat)
        {
            self.request = (request, Instant::now());
        } else if self.request.1.elapsed() >= REQUEST_SILENCE {
            // A long batch can have delayed the reading of the note.
            let note =
                notes::read::<Request>(&self.writer().persist(|destination| destination.glance())?.request);
            let request = note.filter(|note| note.id == self.answer.id && note.beat != self.request.0.beat);
            self.request =
                (request.ok_or_else(|| refusal("`shoal copy switch` was interrupted."))?, Instant::now());
        }
        if let Some(fence) = &mut self.fence
            && self.paused_at.is_some_and(|at| at.elapsed() >= RENEWAL_TIME)
        {
            fence.pause()?;
            self.paused_at = Some(Instant::now());
        }
        Ok(())
    }

    fn take_changed(&mut self) -> Changed {
        self.follower.changed.replace(Changed::default()).unwrap_or_default()
    }
}

impl Tally {
    fn add(&mut self, key: &Key) {
        self.count += 1;
        self.first.get_or_insert_with(|| key.clone());
    }
}

fn refusal(text: &str) -> Stop {
    ErrorKind::Refused.error(text).into()
}
