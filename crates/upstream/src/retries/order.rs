//! The order of a client's requests while some of them are sent again.
//!
//! A server can refuse one request and run the next one, for example if a slot moves away and back between them. So:
//!
//! 1. After a refusal, the client's new requests wait for all replies.
//! 2. The refused request is held until the later ones on its connection have their replies.
//! 3. If one of these has changed a key of the held request, or may have, the held request gets its error and never runs. If it
//!    has only read the key, it is held too.
//! 4. Held requests of one home leave together only for the same connection. The others follow after their replies.

use crate::layout::Address;
use crate::links::{Expected, Recipient, Task};
use crate::retries::holds::Held;
use crate::retries::{ACCEPTED, UNSETTLED};
use crate::upstream::Upstream;
use shoal_protocol::{RequestReader, keys};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;
use std::collections::BTreeSet;

/// The server that a redirection has named.
#[derive(Debug)]
pub(crate) struct Named {
    pub address: Address,
    pub is_asking: bool,
    /// The connection of the redirection, while only its requests can overtake the held one.
    pub on_link: Option<usize>,
}

/// The keys of an encoded request or transaction.
pub(crate) fn keys_of(core: &ClientCore, request: &[u8]) -> BTreeSet<Vec<u8>> {
    let (mut reader, mut found) = (RequestReader::new(), BTreeSet::new());
    reader.feed(request);
    while let Ok(Some(request)) = reader.next(&ACCEPTED) {
        if let Ok(command) = core.names.find(&request) {
            keys::for_each(command, &request, |key| _ = found.insert(key.to_vec()));
        }
    }
    found
}

/// Whether a held request must run before another one of its client. A request without keys concerns its whole home.
fn precedes(held: &Held, to: &Recipient, home: usize, keys: &BTreeSet<Vec<u8>>) -> bool {
    held.home == home
        && held.place().0 < to.number
        && (held.keys.is_empty() || keys.is_empty() || !held.keys.is_disjoint(keys))
}

impl Upstream {
    /// Whether no request on its way can still overtake the held requests of a client.
    pub(crate) fn may_send_again(&self, client: Handle) -> bool {
        let state = &self.clients[client.0 as usize];
        let mut checked = BTreeSet::new();
        let is_free = |held: &Held| {
            let Some(link) = held.named.as_ref().and_then(|named| named.on_link) else { return false };
            let mut open = self.links[link].requests().iter().rev().filter_map(|expected| expected.to);
            !checked.insert(link) || open.all(|to| to.client != client)
        };
        !self.holds.awaits_probe(client) && (!state.has_sent() || self.holds.of(client).iter().all(is_free))
    }

    /// A server has run a request whose client may have held ones. Returns true if the request is held now, and its reply is void.
    pub(crate) fn take_overtaker(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        expected: &Expected,
        (home, is_read, request): (Option<usize>, bool, &[u8]),
    ) -> bool {
        let (Some(to), Some(home)) = (expected.to, home) else { return false };
        let keys = keys_of(core, request);
        if !self.holds.of(to.client).iter().any(|held| precedes(held, &to, home, &keys)) {
            return false;
        }
        let is_repeated = !expected.may_write()
            && expected.task == Task::Usual
            && self.hold(core, now, Held::new(*expected, (home, is_read), request.to_vec(), UNSETTLED));
        if !is_repeated {
            self.end_overtaken(core, &to, home, &keys);
        }
        is_repeated
    }

    /// The connection of a request has failed, and the request may have run.
    pub(crate) fn lose_overtaker(&mut self, core: &mut ClientCore, to: &Recipient, request: &[u8]) {
        if self.is_connected(core, to)
            && self.is_held(to)
            && let (Some(home), _) = self.read_again(core, to.client, request)
        {
            self.end_overtaken(core, to, home, &keys_of(core, request));
        }
    }

    /// Ends the held requests that had to run before this one.
    pub(crate) fn end_overtaken(
        &mut self,
        core: &mut ClientCore,
        to: &Recipient,
        home: usize,
        keys: &BTreeSet<Vec<u8>>,
    ) {
        let overtaken = self.holds.extract(to.client, |held| precedes(held, to, home, keys));
        self.end_held(core, overtaken);
    }
}
