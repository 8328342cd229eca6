//! Requests for several servers: those with keys of several homes, those for all servers, and SCAN.

use super::requests::NO_SERVER;
use super::{Call, PauseCause, RelayContext};
use crate::clients::Shape;
use crate::links::Expected;
use crate::replies::{Answer, CURSORS_PER_SERVER, Errors, Join, JoinKind, error};
use shoal_protocol::{OutputBuffer, Reply, Request, errors};
use shoal_server_core::RequestStatus;
use std::collections::BTreeMap;

/// The text of predixy for keys that a client cannot use.
pub const DENIED: &str = "ERR auth permission deny";

/// The connection to the server of a home, or the error if it has none that works.
type Way = Result<usize, Vec<u8>>;

/// The words of a split request that belong together.
struct Part {
    home: usize,
    /// The places of the keys among all keys of the request.
    places: Vec<u32>,
    is_denied: bool,
}

impl RelayContext<'_> {
    /// Sends a whole request to one server of each home.
    pub(super) fn send_to_all(&mut self, call: Call<'_>, kind: JoinKind) -> RequestStatus {
        let Call { client, request, .. } = call;
        let homes = self.upstream.pool().all_homes();
        if homes.is_empty() {
            return self.answer_here(client, &error(NO_SERVER));
        }
        let links = match self.links_to(call, homes.iter().copied()) {
            Ok(links) => links,
            Err(status) => return status,
        };
        let expected = self.expect(&call, Shape::Parts(Join::of_whole(kind, links.len())));
        for (part, way) in homes.into_iter().zip(&links).enumerate() {
            self.send_or_delay(&call, expected.part(part), way, |output| request.write_to(output));
        }
        // A part that is held would run after later requests for its keys.
        if self.upstream.pool().is_cluster() {
            self.upstream.wait_for_replies(client);
        }
        RequestStatus::Done
    }

    /// The ways to these homes. The error is the status of a client that must wait.
    fn links_to(
        &mut self,
        call: Call<'_>,
        homes: impl Iterator<Item = usize>,
    ) -> Result<Vec<Way>, RequestStatus> {
        let is_read = self.suits_replica(&call);
        self.upstream.adapt_lane(call.client, call.command);
        let mut links = Vec::new();
        for home in homes {
            let server = self.upstream.reach(home, is_read);
            links.push(server.map(|server| self.upstream.choose_link(self.core, server, call.client)));
        }
        let full = links
            .iter()
            .flatten()
            .copied()
            .find(|&link| self.upstream.is_full_for(self.core, call.client, link, 1));
        match full {
            Some(full) => Err(self.pause(call.client, PauseCause::Link(full))),
            None => Ok(links),
        }
    }

    /// Sends SCAN to the server that the cursor names, with the cursor of this server.
    pub(super) fn scan(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { client, request, .. } = call;
        let homes = self.upstream.pool().all_homes();
        let cursor = str::from_utf8(request.argument(1)).ok().and_then(|cursor| cursor.parse::<u64>().ok());
        let place =
            cursor.map(|cursor| (cursor / CURSORS_PER_SERVER, (cursor % CURSORS_PER_SERVER) as usize));
        let Some((cursor, place)) = place.filter(|&(_, place)| place < homes.len()) else {
            return self.answer_here(client, b"-ERR invalid cursor\r\n");
        };
        let links = match self.links_to(call, std::iter::once(homes[place])) {
            Ok(links) => links,
            Err(status) => return status,
        };
        let write = |output: &mut OutputBuffer| {
            let mut words = Reply::new(output, false);
            words.array(request.len());
            words.bulk(b"SCAN");
            words.bulk(cursor.to_string().as_bytes());
            (2..request.len()).for_each(|index| request.write_word_to(index, output));
        };
        let kind = JoinKind::Page { server: place as u32, servers: homes.len() as u32 };
        let expected = self.expect(&call, Shape::Parts(Join::of_whole(kind, 1)));
        self.send_or_delay(&call, expected, (homes[place], &links[0]), write);
        RequestStatus::Done
    }

    /// Sends a request or a part on its connection. Without one, it waits or gets the error.
    #[inline]
    fn send_or_delay(
        &mut self,
        call: &Call<'_>,
        expected: Expected,
        (home, link): (usize, &Way),
        write: impl Fn(&mut OutputBuffer),
    ) {
        match link {
            Ok(link) => self.upstream.send(self.core, *link, expected, write),
            Err(error) => {
                let mut bytes = OutputBuffer::new();
                write(&mut bytes);
                self.delay_part(call, expected, (home, bytes.to_vec()), error);
            }
        }
    }

    /// The parts of a request, or `None` if no server can have one of the keys.
    fn parts(&mut self, call: &Call<'_>, kind: JoinKind, step: usize, denied: &[bool]) -> Option<Vec<Part>> {
        let mut parts: Vec<Part> = Vec::new();
        // A cluster has up to 16384 homes, so a search through the parts would take long.
        let mut known = self.upstream.pool().is_cluster().then(BTreeMap::new);
        for (place, at) in (1..call.request.len()).step_by(step).enumerate() {
            let key = call.request.argument(at);
            let home = self.upstream.home_of(key)?;
            let is_denied = denied.get(at) == Some(&true);
            let found = match &known {
                // Each key of MSETNX stands alone, as in predixy.
                _ if kind == JoinKind::Lowest => None,
                Some(known) => known.get(&(home, is_denied)).copied(),
                None => parts.iter().position(|part| part.home == home && part.is_denied == is_denied),
            };
            match found {
                Some(part) => parts[part].places.push(place as u32),
                None => {
                    if let Some(known) = &mut known {
                        known.insert((home, is_denied), parts.len());
                    }
                    parts.push(Part { home, places: vec![place as u32], is_denied });
                }
            }
        }
        Some(parts)
    }

    /// Sends each key of a request to its server. Keys with the same home travel together. `denied` is empty, or tells for each
    /// word whether the client may not use it as a key.
    pub fn split(&mut self, call: Call<'_>, kind: JoinKind, denied: &[bool]) -> RequestStatus {
        let Call { client, request, .. } = call;
        let step = if matches!(kind, JoinKind::Status | JoinKind::Lowest) { 2 } else { 1 };
        if step == 2 && request.len().is_multiple_of(2) {
            return self.refuse(client, &errors::wrong_arity(&call.name()));
        }
        let errors = self.relay.dialect.split_errors;
        let is_one =
            errors != Errors::OneText && self.upstream.pool().has_one_home() && !denied.contains(&true);
        let parts = if is_one {
            Some(vec![Part { home: 0, places: Vec::new(), is_denied: false }])
        } else {
            self.parts(&call, kind, step, denied)
        };
        let Some(parts) = parts else { return self.answer_here(client, &error(NO_SERVER)) };
        let links = match self.links_to(call, parts.iter().map(|part| part.home)) {
            Ok(links) => links,
            Err(status) => return status,
        };
        if is_one || parts.len() == 1 && errors != Errors::Hidden {
            let hides_errors = errors == Errors::OneText && parts[0].places.len() > 1;
            let expected =
                self.expect(&call, if hides_errors { Shape::WholeWithOneError } else { Shape::Whole });
            self.send_or_delay(&call, expected, (parts[0].home, &links[0]), |output| {
                request.write_to(output);
            });
            return RequestStatus::Done;
        }
        let places = parts.iter().map(|part| part.places.clone()).collect();
        let expected = self.expect(&call, Shape::Parts(Join::new(kind, places, errors)));
        for (index, (part, link)) in parts.iter().zip(&links).enumerate() {
            if part.is_denied {
                let error = format!("-{DENIED}\r\n");
                self.upstream.answer(self.core, &expected.part(index), Answer::Error(error.as_bytes()));
            } else {
                let write = |output: &mut OutputBuffer| write_part(&request, &part.places, step, output);
                self.send_or_delay(&call, expected.part(index), (part.home, link), write);
            }
        }
        RequestStatus::Done
    }
}

/// Writes the request with only these keys and the words that follow each of them.
fn write_part(request: &Request<'_>, places: &[u32], step: usize, output: &mut OutputBuffer) {
    Reply::new(output, false).array(1 + places.len() * step);
    request.write_word_to(0, output);
    for &place in places {
        let first = 1 + place as usize * step;
        (first..first + step).for_each(|index| request.write_word_to(index, output));
    }
}
