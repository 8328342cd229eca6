//! Moves the clients' writes from the source to the destination.
//!
//! ```text
//!  compare all ─▶ pause ─▶ drain ─▶ compare the changed keys ─▶ close the source ─▶ drain ─▶ reverse ─▶ open the destination
//! ```
//!
//! The last drain follows the closing, so no write is lost even if the pause ends early. Before the pause, the position notes
//! the switch. So the next process reopens the source if this one ends before the last step.

use super::batch::{Filter, Flow, Halt, Step};
use super::destination::{Destination, Note};
use super::fence::Fence;
use super::follower::{Changed, Follower};
use super::mail::{self, Answer, Request};
use super::notices::{seconds_text, tell};
use super::position::Position;
use super::verification::{Following, Stop, Switching, Verification, Verified};
use super::writer::Writer;
use super::{End, definitions, libraries, plan, reach, way_back};
use crate::compare::hidden_expiry;
use crate::side::Side;
use shoal_backup::time::uptime_ms;
use shoal_backup::{ErrorKind, count_text};
use shoal_formats::destination::CopyState;
use shoal_protocol::quoting::quote;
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

struct Switch<'a, 'b> {
    follower: &'a mut Follower<'b>,
    filter: &'a Filter,
    /// The last form of the request, and its time.
    request: (Request, Instant),
    answer: Answer,
    /// `None` if the user has stopped the writers.
    fence: Option<Fence>,
    /// The time of the last extension of the pause.
    paused_at: Option<Instant>,
}

/// Returns `None` if the switch has failed, and the copy continues.
pub(super) fn run(follower: &mut Follower<'_>, filter: &Filter, request: Request) -> Flow<Option<End>> {
    let (answer, retry_time) = (Answer { id: request.id, ..Answer::default() }, follower.writer.retry_time);
    let mut switch =
        Switch { follower, filter, request: (request, Instant::now()), answer, fence: None, paused_at: None };
    let prepared = switch.close_source();
    switch.follower.writer.retry_time = retry_time;
    switch.follower.changed = None;
    switch.follower.supply.hurry(false);
    match prepared {
        Ok((libraries, paused_ms)) => switch.open_destination(&libraries, paused_ms).map(Some),
        Err(stop) => switch.give_up(stop).map(|()| None),
    }
}

impl Switch<'_, '_> {
    /// Returns the steps for the last batch, and the uptime at which the pause began.
    fn close_source(&mut self) -> Switching<(Vec<Step>, u64)> {
        let options = self.request.0.options;
        let (is_scanned, is_foreign) =
            (self.writer().position.streams.is_empty(), self.writer().destination.is_foreign());
        let mut sides =
            [reach(self.filter.topology.clone())?, reach(self.writer().destination.side.topology.clone())?];
        let back = self.check(&mut sides)?;
        let mut verification = Verification::new(sides, &self.filter.choice);
        self.catch_up()?;
        self.await_scans()?;
        if is_scanned {
            self.say("The source is read with SCAN, so all keys are compared while its writes pause.");
        } else {
            self.say("Comparing all keys. The source still takes writes.");
            let count = verification.prepare(self)?;
            self.say(&format!("Compared {}.", count_text(count, "key")));
        }
        let fence = self.prepare_fence(&mut verification)?;
        self.follower.supply.hurry(true);
        self.catch_up()?;
        let paused_ms = self.pause(fence)?;
        self.drain()?;
        let writes = self.follower.writes;
        let verified = verification.finish(self, !is_foreign)?;
        self.repair(&mut verification, verified, writes)?;
        self.correct_definitions(&mut verification)?;
        let libraries = self.correct_libraries(&mut verification)?;
        let name = self.writer().name().to_owned();
        if let Some(fence) = &mut self.fence {
            fence.close(&name)?;
            fence.unpause();
        }
        self.paused_at = None;
        self.drain()?;
        if options.has_stopped_writers {
            self.require_rest(writes)?;
        }
        self.fence.iter_mut().try_for_each(Fence::check)?;
        self.require_same_pool()?;
        back.into_iter().try_for_each(|back| self.reverse(back))?;
        Ok((libraries, paused_ms))
    }

    /// Refuses what cannot work, before anything changes. Returns the writer for the way back.
    fn check(&mut self, sides: &mut [Side; 2]) -> Switching<Option<Writer>> {
        let (options, Filter { choice, topology }) = (self.request.0.options, self.filter);
        self.require_same_pool()?;
        let [source, destination] = sides;
        let leaves_keys = !choice.is_everything() || plan::has_unreachable_keys(source)?;
        if leaves_keys && !options.has_stopped_writers && !options.is_forced {
            return Err(refusal(
                "Only some keys are copied, but a switch closes the whole source. Add --force for that. Or stop the writers of these \
                 keys, and add --writers-stopped.",
            ));
        }
        // Redis 7.0 needs that setting, and cannot hold these times in any case.
        if let Some(text) = hidden_expiry(source)?
            .or(hidden_expiry(destination)?)
            .filter(|_| !self.writer().destination.is_foreign())
        {
            return Err(refusal(&text));
        }
        if !options.has_stopped_writers {
            Fence::survey(topology)?.require_open()?;
        }
        if let Some(fault) = self.writer().position.fault.clone() {
            self.say(&format!("A change has failed at the destination, so keys are copied again: {fault}."));
        }
        if !options.reverses {
            return Ok(None);
        }
        let (back, warning) = way_back::open(self.filter, self.follower.writer)?;
        warning.iter().for_each(|text| self.say(text));
        Ok(Some(back))
    }

    fn await_scans(&mut self) -> Switching {
        if self.writer().persist(Destination::await_scans)? {
            self.say("Waiting for the search indexes of the destination. The source still takes writes.");
            while self.writer().persist(Destination::await_scans)? {
                self.catch_up()?;
            }
        }
        Ok(())
    }

    /// Returns `None` if the user has stopped the writers.
    fn prepare_fence(&mut self, verification: &mut Verification) -> Switching<Option<Fence>> {
        if self.request.0.options.has_stopped_writers {
            return Ok(None);
        }
        let topology = self.filter.topology.clone();
        let (min_replicas, fence) = verification.beside(self, move |_| {
            let mut fence = Fence::survey(&topology)?;
            Ok((fence.prepare()?, fence))
        })?;
        self.writer().position.source_min_replicas = min_replicas;
        Ok(Some(fence))
    }

    /// Returns the uptime before the pause.
    fn pause(&mut self, fence: Option<Fence>) -> Switching<u64> {
        if fence.is_some() {
            self.writer().position.is_switching = true;
            self.writer().write(&[], CopyState::Following, None)?;
            self.fence = fence;
        }
        self.follower.writer.retry_time = Some(DRAIN_LIMIT);
        let began_ms = uptime_ms();
        if let Some(fence) = &mut self.fence {
            self.paused_at = Some(Instant::now());
            if !fence.pause()? {
                fence.close(self.follower.writer.name())?;
            }
        }
        Ok(began_ms)
    }

    /// Copies the keys again that differ.
    fn repair(&mut self, verification: &mut Verification, verified: Verified, writes: u64) -> Switching {
        let Verified { compared, has_skipped, different } = verified;
        let rest = if has_skipped {
            " Other changed keys were not compared again, to keep the pause short."
        } else {
            ""
        };
        self.say(&format!("Compared {} in the pause.{rest}", count_text(compared, "key")));
        let Some((_, example)) = different.first().cloned() else { return Ok(()) };
        let repairs = verification.repairs(self, different.clone())?;
        self.drain()?;
        self.require_rest(writes)?;
        self.writer().write(&repairs, CopyState::Following, None)?;
        let count = count_text(different.len() as u64, "key");
        if let Some((_, key)) = verification.differing(self, different)?.first() {
            let fault =
                self.writer().position.fault.as_ref().map(|fault| format!(" The last failure was {fault}."));
            return Err(refusal(&format!(
                "The key {} still differs after it was copied again.{}",
                quote(key),
                fault.unwrap_or_default()
            )));
        }
        self.say(&format!("Copied {count} again because of a difference, such as {}.", quote(&example)));
        Ok(())
    }

    fn correct_definitions(&mut self, verification: &mut Verification) -> Switching {
        let (own, choice) = (self.writer().position.own_definitions.clone(), self.filter.choice.clone());
        let steps = verification.beside(self, move |sides| definitions::corrections(sides, &choice, &own))?;
        if !steps.is_empty() {
            self.writer().write(&steps, CopyState::Following, None)?;
        }
        Ok(())
    }

    /// Returns the steps that must wait for the opening, because a closed Redis takes no library.
    fn correct_libraries(&mut self, verification: &mut Verification) -> Switching<Vec<Step>> {
        let own = self.writer().position.own_libraries.clone();
        let steps = verification.beside(self, move |sides| libraries::corrections(sides, &own))?;
        if steps.is_empty() || self.writer().destination.is_foreign() {
            return Ok(steps);
        }
        self.writer().write(&steps, CopyState::Following, None)?;
        match self.writer().refused_library.take().filter(|_| !self.request.0.options.is_forced) {
            Some(text) => Err(refusal(&format!("{text}\n--force switches without it."))),
            None => Ok(Vec::new()),
        }
    }

    fn require_same_pool(&self) -> Switching {
        match &self.filter.topology.file {
            Some(file) if file.has_changed()? => Err(refusal("The file of the pool has changed.")),
            _ => Ok(()),
        }
    }

    /// Makes the source follow the destination, from the present end of its streams.
    fn reverse(&mut self, mut back: Writer) -> Switching {
        let (writer, began_ms) = (&mut *self.follower.writer, uptime_ms());
        let streams = writer.destination.origins()?;
        back.retry_time = Some(DRAIN_LIMIT);
        back.destination.claim(true)?;
        back.read()?;
        back.peer = writer.name().to_owned();
        back.position = Position {
            source: writer.destination.side.fingerprints().to_vec(),
            streams,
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
    fn open_destination(mut self, libraries: &[Step], paused_ms: u64) -> Flow<End> {
        self.writer().position.is_reversed = self.request.0.options.reverses;
        self.writer().open_for_clients(libraries)?;
        self.writer().refused_library.take().iter().for_each(|text| self.say(text));
        let (name, source) = (self.writer().name().to_owned(), &self.filter.topology.name);
        let (pause, options) = (seconds_text(uptime_ms() - paused_ms), self.request.0.options);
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
                "{source} refuses writes, and follows {name}. `shoal copy switch {source}` goes back."
            ),
            (false, true) => {
                format!("{source} refuses writes with NOREPLICAS, because of its min-replicas-to-write.")
            }
            (false, false) => format!("{source} refuses writes."),
        });
        [fence.unblock(), fence.save()].concat().iter().for_each(|text| self.say(text));
        self.end(Ok(()));
        Ok(if options.reverses { End::Reversed } else { End::Done })
    }

    fn give_up(mut self, stop: Stop) -> Flow {
        let min_replicas = &self.writer().position.source_min_replicas.clone();
        let undone =
            self.fence.take().map(|mut fence| fence.undo(min_replicas).inspect_err(|_| fence.unpause()));
        let reason = match &stop {
            Stop::Failed(error) | Stop::Halted(Halt::Failed(error)) => error.to_string(),
            Stop::Halted(Halt::Lost(reason) | Halt::Flushed(reason)) => {
                format!("The copy must begin again, because {reason}.")
            }
            Stop::Halted(Halt::Undone(text)) => text.clone(),
            Stop::Halted(Halt::Changed) => "The record of the destination has changed.".to_owned(),
        };
        let state = match &undone {
            Some(Err(error)) => {
                format!("The source may still be closed, and the copy keeps trying to reopen it: {error}")
            }
            _ => "The source continues, and nothing has changed.".to_owned(),
        };
        self.end(Err(format!("{reason}\n{state}")));
        match (stop, undone) {
            (Stop::Halted(halt), _) => Err(halt),
            (_, Some(Err(_))) => Err(Halt::Changed),
            _ => {
                self.writer().position.is_switching = false;
                Ok(self.follower.writer.write(&[], CopyState::Following, None)?)
            }
        }
    }

    fn catch_up(&mut self) -> Switching {
        let began_ms = uptime_ms();
        self.follow_until(CATCH_UP_LIMIT, |follower| {
            follower.has_reached(began_ms.max(uptime_ms().saturating_sub(LAG_MAX_MS)))
        })
    }

    fn drain(&mut self) -> Switching {
        let began_ms = uptime_ms();
        self.follow_until(DRAIN_LIMIT, |follower| {
            follower.has_reached(began_ms) && follower.has_no_open_spans()
        })
    }

    fn follow_until(&mut self, limit: Duration, is_done: impl Fn(&Follower<'_>) -> bool) -> Switching {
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

    fn require_rest(&self, writes: u64) -> Switching {
        if self.follower.writes == writes {
            Ok(())
        } else {
            Err(refusal("Clients still write to the source."))
        }
    }

    fn say(&mut self, line: &str) {
        tell(&self.writer().operator, line);
        self.answer.lines.push(line.to_owned());
        // A note would lengthen the pause.
        if self.fence.is_none() {
            self.leave_answer();
        }
    }

    fn end(&mut self, result: Result<(), String>) {
        if let Err(text) = &result {
            tell(&self.writer().operator, &format!("The switch has failed. {text}"));
        }
        self.answer.end = Some(result);
        self.leave_answer();
    }

    /// The command also reads the record, so it ends without an answer too.
    fn leave_answer(&mut self) {
        _ = self.follower.writer.destination.leave_note(Note::Answer, &mail::text(&self.answer));
    }

    fn writer(&mut self) -> &mut Writer {
        self.follower.writer
    }
}

impl Following for Switch<'_, '_> {
    fn pulse(&mut self) -> Switching {
        self.follower.step()?;
        let note = mail::read::<Request>(&self.follower.writer.stored.status.request);
        if let Some(request) =
            note.filter(|note| note.id == self.answer.id && note.beat != self.request.0.beat)
        {
            self.request = (request, Instant::now());
        } else if self.request.1.elapsed() >= REQUEST_SILENCE {
            // A long batch can have delayed the look at the note.
            let note =
                mail::read::<Request>(&self.writer().persist(|destination| destination.glance())?.request);
            let request = note.filter(|note| note.id == self.answer.id && note.beat != self.request.0.beat);
            self.request =
                (request.ok_or_else(|| refusal("`shoal copy switch` was interrupted."))?, Instant::now());
        }
        if let Some(fence) =
            self.fence.as_mut().filter(|_| self.paused_at.is_some_and(|at| at.elapsed() >= RENEWAL_TIME))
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

fn refusal(text: &str) -> Stop {
    ErrorKind::Refused.error(text).into()
}
