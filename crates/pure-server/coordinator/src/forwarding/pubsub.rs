//! Channels and patterns are served by the client's own node. Shard channels stay with their slots.

use super::confirmations::Waiter;
use super::waits::Wait;
use super::{Forwarding, Majority, Placement, Question, SpanInput};
use crate::surroundings::{Base, Below};
use shoal_protocol::reply::OutputPosition;
use shoal_protocol::{Command, CommandId};
use shoal_server_core::{Channel, Handle, ReplyMode, Session};
use shoal_state_machine::Now;
use shoal_upstream::{Call, Route, Shape, has_key_events};
use std::ops::RangeInclusive;

/// Whether a request outside of a transaction is one for [`Forwarding::take_pubsub`].
pub(super) fn is_pubsub(command: &Command, route: Route) -> bool {
    matches!(route, Route::Channels | Route::Subscription)
        && !matches!(command.id, CommandId::Ssubscribe | CommandId::Sunsubscribe)
}

impl Forwarding {
    /// Gives the other nodes a message of a script or transaction. `holding` is that of the quorum.
    pub fn publish(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        channel: &[u8],
        message: &[u8],
        holding: Option<u64>,
    ) {
        let number = self.surveys.new_number();
        let message = Question::of_message(channel, message);
        if holding.is_some() || self.has_held_messages() {
            self.held_messages.add(number, message, holding);
        } else {
            self.surveys.publish(below, &mut self.upstream, number, message);
        }
        self.has_published = true;
    }

    /// Whether messages wait for the majority of this shard.
    #[inline]
    pub fn has_held_messages(&self) -> bool {
        self.held_messages.first_survey().is_some()
    }

    /// Sends the messages whose writes the majority has.
    pub fn release_messages(&mut self, below: &mut Below<'_, impl Base + ?Sized>, majority: &Majority<'_>) {
        for (number, message) in self.held_messages.release(majority) {
            self.surveys.publish(below, &mut self.upstream, number, message);
        }
        self.settle(below);
        self.end_confirmations(below);
    }

    /// Must follow each script and transaction. Its reply, from `mark` on, waits until the other nodes have
    /// its messages.
    #[inline]
    pub fn withhold_behind_own_messages(
        &mut self,
        now: Now,
        client: Handle,
        session: &mut Session,
        mark: OutputPosition,
    ) {
        if std::mem::take(&mut self.has_published) {
            self.withhold_behind_messages(now, client, session, mark);
        }
    }

    /// Lets a reply wait until the other nodes have all messages so far.
    pub fn withhold_behind_messages(
        &mut self,
        now: Now,
        client: Handle,
        session: &mut Session,
        mark: OutputPosition,
    ) {
        let open = self.open_surveys();
        if !open.is_empty() && session.reply_mode == ReplyMode::On {
            session.output.withhold(mark);
            self.confirmations.add(now.monotonic, Waiter::Reply(client, session.id), *open.end());
        }
    }

    /// Returns false if the other nodes have all messages so far. Otherwise [`SpanInput::Published`] follows.
    pub(crate) fn await_messages(&mut self, now: Now, job: u64) -> bool {
        self.has_published = false;
        let open = self.open_surveys();
        if !open.is_empty() {
            self.confirmations.add(now.monotonic, Waiter::Job(job), *open.end());
        }
        !open.is_empty()
    }

    /// Continues the replies and jobs that have waited until other nodes have their messages.
    pub(super) fn end_confirmations(&mut self, below: &mut Below<'_, impl Base + ?Sized>) {
        while let Some(waiter) =
            self.confirmations.take_due(below.now.monotonic, *self.open_surveys().start())
        {
            match waiter {
                Waiter::Reply(client, id) => {
                    let session = below.session_mut(client).filter(|session| session.id == id);
                    session.into_iter().for_each(|session| session.output.give_withheld());
                    below.core_mut().clients.mark_pending(client);
                }
                Waiter::Job(job) => self.spans.add_input(SpanInput::Published(job)),
            }
        }
    }

    fn open_surveys(&self) -> RangeInclusive<u64> {
        let (first, last) = self.surveys.open_numbers().into_inner();
        self.held_messages.first_survey().map_or(first, |held| held.min(first))..=last
    }

    /// Lets a request run here, unless it is a subscription that first needs its feeds.
    pub(super) fn take_pubsub(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        command: &'static Command,
        call: Call<'_>,
    ) -> Placement {
        let Call { now, client, request, .. } = call;
        let kind = match command.id {
            CommandId::Subscribe => Channel::Plain,
            CommandId::Psubscribe => Channel::Pattern,
            _ => return Placement::Here(command),
        };
        let mut is_provided = true;
        for name in request.iter().skip(1).filter(|name| has_key_events(kind, name)) {
            is_provided &= self.feeds.provide(below, &mut self.upstream, (kind, name.to_vec()));
        }
        if is_provided {
            return Placement::Here(command);
        }
        // The confirmation promises the events of all later writes, so the request waits for the feeds.
        let expected = self.upstream.expect(below.core(), now, client, None, Shape::Whole);
        self.feeds.wait(now.monotonic, expected);
        Placement::Elsewhere(self.defer(below, client, Wait::Feeds))
    }
}
