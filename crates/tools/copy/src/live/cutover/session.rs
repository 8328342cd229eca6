//! Keeps the copy following during a cutover, and exchanges notes with the command that has asked for it.

use crate::live::destination::{Destination, Note};
use crate::live::fence::Fence;
use crate::live::follower::{Changed, Follower};
use crate::live::notes::{self, Answer, Request};
use crate::live::notices::tell;
use crate::live::verification::{Failure, Following, StepResult};
use crate::live::writer::Writer;
use shoal_copy_control::cutover::Stop;
use shoal_source::ErrorKind;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The time after which a pause is extended.
const RENEWAL_TIME: Duration = Duration::from_secs(2);
/// A request that does not change for this time belongs to a command that was interrupted.
const REQUEST_SILENCE: Duration = Duration::from_secs(3);

/// The steps share their fence with the session, which extends the pause during any of them.
pub(super) type SharedFence = Rc<RefCell<Fence>>;

pub(super) struct Session<'a, 'b> {
    pub follower: &'a mut Follower<'b>,
    pub pause: Option<Pause>,
    /// New lines wait for the next answer, because writing them would lengthen the pause of the clients.
    pub holds_lines: bool,
    /// The last form of the request, and its time.
    request: Request,
    heard_at: Instant,
    answer: Answer,
    /// The [`Writer::retry_time`] outside of a cutover.
    usual_retry_time: Option<Duration>,
}

pub(super) struct Pause {
    pub fence: SharedFence,
    pub extended_at: Instant,
}

impl<'a, 'b> Session<'a, 'b> {
    pub fn new(follower: &'a mut Follower<'b>, request: Request) -> Self {
        Self {
            usual_retry_time: follower.writer.retry_time,
            follower,
            pause: None,
            holds_lines: false,
            request,
            heard_at: Instant::now(),
            answer: Answer { id: request.id, ..Answer::default() },
        }
    }

    pub fn writer(&mut self) -> &mut Writer {
        self.follower.writer
    }

    pub fn reverses(&self) -> bool {
        self.request.options.reverses
    }

    pub fn say(&mut self, line: &str) {
        tell(&self.writer().operator, line);
        self.answer.lines.push(line.to_owned());
        if !self.holds_lines {
            self.leave_answer();
        }
    }

    /// Gives the copy its usual pace and time limits back.
    pub fn relax(&mut self) {
        self.follower.writer.retry_time = self.usual_retry_time;
        self.follower.changed = None;
        self.follower.supply.hurry(false);
    }

    /// See [`Steps::report`](shoal_copy_control::cutover::Steps::report).
    pub fn report(&mut self, stop: Stop<Failure>, reopened: &StepResult) -> StepResult {
        self.relax();
        let reason = match &stop {
            Stop::Refused(refusal) => refusal.to_string(),
            Stop::Failed(failure) => failure.to_string(),
        };
        let state = match reopened {
            Ok(()) => "The source continues, and nothing has changed.".to_owned(),
            Err(error) => {
                format!("The source may still be closed, and the copy keeps trying to reopen it: {error}")
            }
        };
        tell(&self.writer().operator, &format!("The cutover has failed. {reason}\n{state}"));
        self.end(Err(format!("{reason}\n{state}")));
        match stop {
            // The position is ahead of the destination, so it must not be stored.
            Stop::Failed(halted @ Failure::Halted(_)) => Err(halted),
            _ => Ok(()),
        }
    }

    pub fn end(&mut self, result: Result<(), String>) {
        self.answer.end = Some(result);
        self.leave_answer();
    }

    /// Stores the answer for `shoal copy switch` at the destination. An error is ignored, because that
    /// command also reads the record, and so ends even without an answer.
    fn leave_answer(&mut self) {
        _ = self.follower.writer.destination.leave_note(Note::Answer, &notes::text(&self.answer));
    }

    /// Fails if the command has ended, because no user would learn where the clients must write.
    fn require_command(&mut self) -> StepResult {
        let known = self.request;
        let newer = |note: &[u8]| {
            notes::read::<Request>(note).filter(|new| new.id == known.id && new.beat != known.beat)
        };
        self.request = match newer(&self.writer().stored.status.request) {
            Some(request) => request,
            None if self.heard_at.elapsed() < REQUEST_SILENCE => return Ok(()),
            // A long batch can have delayed the reading of the note.
            None => newer(&self.writer().persist(Destination::glance)?.request)
                .ok_or_else(|| ErrorKind::Refused.error("`shoal copy switch` was interrupted."))?,
        };
        self.heard_at = Instant::now();
        Ok(())
    }
}

impl Following for Session<'_, '_> {
    fn pulse(&mut self) -> StepResult {
        self.follower.step()?;
        self.require_command()?;
        if let Some(pause) = &mut self.pause
            && pause.extended_at.elapsed() >= RENEWAL_TIME
        {
            pause.fence.borrow_mut().pause()?;
            pause.extended_at = Instant::now();
        }
        Ok(())
    }

    fn take_changed(&mut self) -> Changed {
        self.follower.changed.replace(Changed::default()).unwrap_or_default()
    }
}
