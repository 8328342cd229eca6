//! Channels and patterns are served by the client's own node. Shard channels stay with their slots.

use super::{Forwarding, Place};
use crate::base::Below;
use shoal_protocol::{Command, CommandId};
use shoal_server_core::Channel;
use shoal_upstream::{Call, PauseCause, Route, Shape, has_key_events};

/// Whether a request outside of a transaction is one for [`Forwarding::place_pubsub`].
pub(super) fn is_pubsub(command: &Command, route: Route) -> bool {
    matches!(route, Route::Channels | Route::Subscription)
        && !matches!(command.id, CommandId::Ssubscribe | CommandId::Sunsubscribe)
}

impl Forwarding {
    /// Lets a request run here, or defers it.
    pub(super) fn place_pubsub(
        &mut self,
        below: &mut Below<'_>,
        command: &'static Command,
        call: Call<'_>,
    ) -> Place {
        let Call { now, client, request, .. } = call;
        // A message must not overtake the client's writes. It need not wait for the counts of earlier ones.
        let must_wait = match command.id {
            CommandId::Publish => self.upstream.has_requests_out(client),
            _ => self.upstream.clients().owes_replies(client),
        };
        if must_wait {
            return Place::Elsewhere(self.context(below.core_mut()).pause(client, PauseCause::Replies));
        }
        let kind = match command.id {
            CommandId::Subscribe => Channel::Plain,
            CommandId::Psubscribe => Channel::Pattern,
            _ => return Place::Here(command),
        };
        let mut is_provided = true;
        for name in request.iter().skip(1).filter(|name| has_key_events(kind, name)) {
            is_provided &= self.feeds.provide(below, &mut self.upstream, (kind, name.to_vec()));
        }
        if is_provided {
            return Place::Here(command);
        }
        // The confirmation promises the events of all later writes, so the request waits for the feeds.
        let expected = self.upstream.expect(below.core(), now, client, None, Shape::Whole);
        self.feeds.wait(now.monotonic, expected);
        Place::Elsewhere(self.context(below.core_mut()).pause(client, PauseCause::Replies))
    }
}
