//! Finds out whether a forwarded blocking command really blocks, while further requests of its client wait.
//!
//! If a client closes its connection, its blocked command ends and the requests behind it are dropped.
//! But if the command finds data at once, all these requests must run.

use super::surveys::Surveys;
use crate::requests::encoded;
use crate::surroundings::{Action, Base, Below};
use shoal_server_core::Handle;
use shoal_state_machine::Monotonic;
use shoal_upstream::{FirstAttempt, Upstream};
use std::collections::VecDeque;

/// The time between two stages.
const STAGE_MS: u64 = 80;

/// A primary does not report that a forwarded command blocks.
/// So it counts as blocked after all primaries have answered a later PING.
#[derive(Clone, Copy, Debug)]
enum Stage {
    Sent,
    /// The number of the survey.
    Probed(u64),
    Answered,
}

/// Each with the end of its stage. A client has at most one for each of its commands within [`STAGE_MS`].
#[derive(Debug, Default)]
pub(super) struct BlockingChecks(VecDeque<(Monotonic, Handle, Stage)>);

impl BlockingChecks {
    /// Must follow the deferral of a request.
    pub fn allow(&mut self, now: Monotonic, upstream: &mut Upstream, client: Handle) {
        if let Some(first_attempt @ FirstAttempt::Unknown) = upstream.client_mut(client).first_attempt() {
            self.begin_stage(now, client, first_attempt, Stage::Sent);
        }
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.0.front().map(|&(at, ..)| at)
    }

    pub fn work(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        surveys: &mut Surveys,
    ) {
        let now = below.now.monotonic;
        while let Some((at, client, stage)) = self.0.pop_front_if(|(at, ..)| *at <= now) {
            if upstream
                .client_mut(client)
                .first_attempt()
                .is_none_or(|first_attempt| *first_attempt != FirstAttempt::RunningUntil(at))
            {
                continue;
            }
            let next = match stage {
                Stage::Sent => Stage::Probed(surveys.tell(below, upstream, true, &encoded(&["PING"]))),
                Stage::Probed(number) if surveys.awaits_primary(number) => stage,
                Stage::Probed(_) => Stage::Answered,
                Stage::Answered => {
                    end(below, upstream, client, FirstAttempt::RunningUntil(at));
                    continue;
                }
            };
            upstream
                .client_mut(client)
                .first_attempt()
                .into_iter()
                .for_each(|first_attempt| self.begin_stage(now, client, first_attempt, next));
        }
    }

    fn begin_stage(
        &mut self,
        now: Monotonic,
        client: Handle,
        first_attempt: &mut FirstAttempt,
        stage: Stage,
    ) {
        *first_attempt = FirstAttempt::RunningUntil(now.plus_ms(STAGE_MS));
        self.0.push_back((now.plus_ms(STAGE_MS), client, stage));
    }
}

/// Ends the check of a client if it has this state. The connection is then closed if the client has left.
pub(super) fn end(
    below: &mut Below<'_, impl Base + ?Sized>,
    upstream: &mut Upstream,
    client: Handle,
    state: FirstAttempt,
) {
    if let Some(first_attempt) =
        upstream.client_mut(client).first_attempt().filter(|first_attempt| **first_attempt == state)
    {
        *first_attempt = FirstAttempt::Ended;
        below.ask(Action::Resume(client));
    }
}
