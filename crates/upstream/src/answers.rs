//! The replies of servers: each one finds its client. If a connection fails, its requests get an error or another server.

use crate::dialect::FailureText;
use crate::links::link::{Link, LinkId};
use crate::links::{Expected, Purpose, Task};
use crate::pool::servers::Data;
use crate::replies::{Answer, Redirection, error, only_result};
use crate::upstream::{Event, Upstream};
use shoal_protocol::CommandId;
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;
use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

/// The texts of twemproxy.
const BAD_REPLY: &str = "Invalid argument";
const TIMED_OUT: &str = "Connection timed out";
const HUNG_UP: &str = "unknown";

/// The time until a replica that has closed a connection is asked for its data.
const RECHECK_MS: u64 = 50;

/// Received bytes of a connection, behind the incomplete reply before them.
#[derive(Debug)]
pub struct Input<'a> {
    link: LinkId,
    bytes: Cow<'a, [u8]>,
    /// The end of the replies that were handled.
    at: usize,
}

/// The connection of a reply or message that the owner must handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// That of a subscriber.
    Feed { client: Handle, link: usize },
    /// That of a client with client-side caching. The message is an invalidation.
    Tracking(Handle),
    /// That of [`Upstream::choose_source`].
    Source,
}

/// Whether each of these requests may have changed data, or comes before such a request of the same client. Sent again, it would
/// happen twice or too late. For a command that waits for data, its `Wait` decides.
fn cannot_repeat(expected: &VecDeque<Expected>) -> Vec<bool> {
    let mut writers = BTreeSet::new();
    let mut is_lost = vec![false; expected.len()];
    for (expected, is_lost) in expected.iter().zip(&mut is_lost).rev() {
        let client = expected.to.map(|to| to.client.0);
        let is_read = matches!(expected.task, Task::Waiting | Task::FirstWatch) || !expected.may_write();
        *is_lost = !is_read || client.is_some_and(|client| writers.contains(&client));
        if !is_read {
            writers.extend(client);
        }
    }
    is_lost
}

impl Upstream {
    /// Begins to read new bytes. The owner must call [`Upstream::read`] until it returns `None`.
    #[inline]
    pub fn input<'a>(&mut self, link: LinkId, bytes: &'a [u8]) -> Option<Input<'a>> {
        let index = self.index_of(link)?;
        Some(Input { link, bytes: self.links[index].begin_input(bytes), at: 0 })
    }

    /// Passes replies to their clients, up to the next one that the owner must handle.
    pub fn read<'a>(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        input: &'a mut Input<'_>,
    ) -> Option<(Origin, &'a [u8])> {
        let id = input.link;
        let index = id.index();
        // A reply can end the use of its connection.
        let has_ended = |link: &Link| !link.is_current(id);
        while input.at < input.bytes.len() {
            let (start, rest) = (input.at, &input.bytes[input.at..]);
            if has_ended(&self.links[index]) || self.deliver_from_tunnel(core, index, rest) {
                return None;
            }
            let length = match self.links[index].scan(rest) {
                Ok(Some(length)) => length,
                Ok(None) => break,
                Err(()) => {
                    self.fail_open_link(core, now, index, BAD_REPLY);
                    return None;
                }
            };
            input.at += length;
            if let Some(origin) = self.take_reply(core, now, index, &rest[..length]) {
                return Some((origin, &input.bytes[start..input.at]));
            }
        }
        let link = Some(&mut self.links[index]).filter(|link| !has_ended(link))?;
        // The buffer of a large reply is freed at its end.
        let partial = match input.at {
            0 => std::mem::take(&mut input.bytes).into_owned(),
            at => input.bytes[at..].to_vec(),
        };
        if link.end_input(partial, self.lanes) {
            self.review_lanes();
        }
        self.end_if_unneeded(core, index);
        None
    }

    /// Handles a reply of a server, unless it is for the owner.
    #[inline]
    fn take_reply(&mut self, core: &mut ClientCore, now: Now, index: usize, reply: &[u8]) -> Option<Origin> {
        let fatal_errors = self.settings.dialect.fatal_errors;
        if reply[0] == b'-' && fatal_errors.iter().any(|start| reply.starts_with(start)) {
            self.fail_open_link(core, now, index, BAD_REPLY);
            return None;
        }
        let link = &mut self.links[index];
        match (link.purpose, link.owner) {
            (Purpose::Feed, Some(client)) if link.requests().is_empty() => {
                return Some(Origin::Feed { client, link: index });
            }
            (Purpose::Private, Some(client)) if reply[0] == b'>' => return Some(Origin::Tracking(client)),
            (Purpose::Aside, _) if link.requests().is_empty() => {
                self.events.push_back(Event::Aside { link: link.id(index), frame: reply.to_vec() });
                return None;
            }
            _ => {}
        }
        if link.skip(reply) {
            return None;
        }
        // A reply without a request: no later reply would reach its client.
        let Some(expected) = link.take_request() else {
            self.fail_open_link(core, now, index, BAD_REPLY);
            return None;
        };
        let cause = if expected.skipped > 0 { link.end_batch(reply) } else { None };
        self.take_expected(core, now, index, &expected, cause.as_deref().unwrap_or(reply))
    }

    /// Handles the reply to a request, unless it is for the owner.
    #[inline]
    fn take_expected(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        index: usize,
        expected: &Expected,
        reply: &[u8],
    ) -> Option<Origin> {
        let link = &mut self.links[index];
        let is_setup = link.count_setup();
        let is_discovery = link.purpose == Purpose::Discovery;
        if let Some(server) = link.server {
            let place = &mut self.pool.servers[server];
            place.open_requests = place.open_requests.saturating_sub(1);
            place.report.responses += 1;
            place.report.response_bytes += reply.len() as u64;
            if self.pool.servers.answered(server) {
                self.server_returned(now, server);
            }
        }
        if expected.to.is_none() && self.settings.dialect.repeats_requests {
            self.links[index].drop_copy(expected);
        }
        let is_refused = reply[0] == b'-' && expected.task != Task::Ignored;
        if expected.to.is_some() {
            self.pass_on(core, now, index, expected, reply);
        } else if expected.task == Task::Probe {
            self.take_probe(core, now, index, reply);
        } else if expected.task == Task::StreamEnd {
            let reader = self.links[index].requests().back().and_then(|last| last.to);
            if let Some(wait) = reader.and_then(|to| self.clients[to.client.0 as usize].wait.as_mut()) {
                wait.streams.take_answer(reply);
            }
        } else if expected.task == Task::WatchCheck {
            let checked = |client| Event::WatchChecked { client, reply: reply.to_vec() };
            self.events.extend(self.links[index].owner.map(checked));
        } else if expected.task == Task::Version {
            self.links[index].server.into_iter().for_each(|server| self.take_version(server, reply));
        } else if is_discovery && !is_setup {
            return Some(Origin::Source);
        } else if let Some(server) = self.links[index].server.filter(|_| expected.task == Task::ReplicaCheck)
        {
            self.take_replica_check(server, reply);
        } else if is_refused && self.links[index].purpose == Purpose::Aside {
            // A server that runs a script must still get SCRIPT KILL.
            if !reply.starts_with(b"-BUSY ") {
                self.fail_open_link(core, now, index, BAD_REPLY);
                return None;
            }
        } else if let Some(server) = self.links[index].server.filter(|_| is_refused) {
            let text = String::from_utf8_lossy(&reply[1..]);
            let text = format!("refuses a request of {}: {}", self.settings.dialect.owner, text.trim_end());
            self.notice(server, &text);
            // Without its password or its database, the connection is useless. The old proxies continue with it.
            if self.settings.dialect.needs_setup {
                self.fail_open_link(core, now, index, &text);
                return None;
            }
        }
        if is_setup {
            self.links[index].send_waiting(core);
        }
        None
    }

    /// Gives a client its reply, or sends the request again.
    #[inline]
    fn pass_on(&mut self, core: &mut ClientCore, now: Now, index: usize, expected: &Expected, reply: &[u8]) {
        let Some(to) = &expected.to else { return };
        let duration_us = now.monotonic.0.saturating_sub(expected.since.0);
        if self.settings.dialect.repeats_requests {
            let redirection = if reply[0] == b'-' { Redirection::read(reply) } else { None };
            let is_slow = self.slow_lines.from_us.is_some_and(|from_us| duration_us >= from_us);
            self.sent_ended(core, to);
            let is_miss = self.is_miss_of_replica(index, expected, reply);
            let must_look =
                reply[0] == b'!' || is_miss || redirection.is_some() || is_slow || self.is_held(to);
            if must_look {
                let request = self.links[index].take_copy(expected);
                if self.take_back(core, expected, reply, &request)
                    || is_miss && self.read_from_primary(core, now, expected, &request)
                    || self.redirect(core, now, index, expected, (redirection, reply), &request)
                {
                    return;
                }
                if is_slow {
                    self.record_slow_request(core, now, index, to, &request, duration_us);
                }
            } else {
                self.links[index].drop_copy(expected);
            }
        }
        if expected.command.is_some_and(|command| command.id == CommandId::Exec)
            && self.is_connected(core, to)
        {
            self.publish_after_exec(core, now, to.client, reply);
        }
        self.record_latency(core, index, expected, duration_us);
        let own = (expected.task == Task::Restricted).then(|| only_result(reply));
        self.answer(core, expected, Answer::Reply(own.as_deref().unwrap_or(reply)));
    }

    /// Ends requests that are over their time limit, and the connections with them. A late reply could otherwise reach another
    /// request.
    pub(crate) fn check_deadlines(&mut self, core: &mut ClientCore, now: Now) {
        for index in 0..self.links.len() {
            if !self.links[index].check_deadline(now.monotonic) {
                continue;
            }
            if let Some(server) = self.links[index].server {
                self.pool.servers[server].report.timeouts += 1;
            }
            self.fail_open_link(core, now, index, TIMED_OUT);
        }
    }

    /// The other side has closed a connection.
    pub fn link_ended(&mut self, core: &mut ClientCore, now: Now, handle: Handle) {
        let Some(index) = self.links.iter().position(|link| link.handle() == Some(handle)) else {
            return;
        };
        if let Some(server) = self.links[index].server {
            self.pool.servers[server].report.ends += 1;
            self.pool.servers[server].data = Data::Unknown;
            self.replica_check_at = self.replica_check_at.map(|at| at.min(now.monotonic.plus_ms(RECHECK_MS)));
        }
        if self.links[index].requests().is_empty() {
            // A healthy server can close connections that it finds idle. A new one shows whether it still works.
            let is_shared = self.links[index].purpose == Purpose::Shared;
            self.reset(core, index);
            if self.pool.avoids_failed_servers() && is_shared {
                self.connect(index);
            }
            return;
        }
        self.fail_link(core, now, index, HUNG_UP);
    }

    /// An attempt to connect has failed.
    pub fn link_failed(&mut self, core: &mut ClientCore, now: Now, link: LinkId, reason: &str) {
        if let Some(index) = self.index_of(link) {
            self.fail_link(core, now, index, reason);
        }
    }

    /// Closes a connection, and answers its requests with an error.
    pub(crate) fn fail_open_link(&mut self, core: &mut ClientCore, now: Now, index: usize, reason: &str) {
        self.disconnect(core, index);
        self.fail_link(core, now, index, reason);
    }

    /// Records a failure of a closed connection. Its requests get an error, or go to another server.
    fn fail_link(&mut self, core: &mut ClientCore, now: Now, index: usize, reason: &str) {
        let Link { server, purpose, .. } = self.links[index];
        let was_ready = self.links[index].is_ready();
        if let Some(server) = server {
            self.pool.servers[server].report.errors += 1;
            self.pool.servers[server].data = Data::Unknown;
            self.server_failed(now, server, reason);
        }
        let error = error(&self.error_text(server, reason));
        while self.links[index].has_probes() {
            self.take_probe(core, now, index, b"");
        }
        let copies = self.links[index].take_copies();
        let expected = self.reset(core, index);
        // The server has read none of the requests if the connection was not ready.
        let is_lost = if was_ready { cannot_repeat(&expected) } else { vec![false; expected.len()] };
        for ((expected, request), is_lost) in expected.into_iter().zip(copies).zip(is_lost) {
            let Some(to) = expected.to else { continue };
            self.sent_ended(core, &to);
            let wait = self.clients[to.client.0 as usize]
                .wait
                .as_mut()
                .filter(|_| was_ready && expected.task == Task::Waiting);
            let is_lost = is_lost || wait.is_some_and(|wait| !wait.lose(now.monotonic, server, &expected));
            if is_lost && expected.may_write() {
                self.lose_overtaker(core, &to, &request);
            }
            if is_lost || !self.save_request(core, now, server, expected, request, &error) {
                self.refuse(core, &expected, &error);
            }
        }
        if purpose == Purpose::Discovery {
            self.source_failed(now);
        }
    }

    /// The error for clients. Old files keep the texts of the old programs.
    fn error_text(&self, server: Option<usize>, reason: &str) -> String {
        match self.settings.dialect.failure_text {
            FailureText::Reason => return reason.to_owned(),
            FailureText::Fixed(text) => return text.to_owned(),
            FailureText::Explained => {}
        }
        let reason = match reason {
            BAD_REPLY => "does not speak the protocol of Redis",
            HUNG_UP => "has closed the connection before its reply",
            TIMED_OUT => "has not replied in time",
            system => system,
        };
        let name = server.map_or("a removed server", |server| &self.pool.servers[server].report.name);
        format!("{name}: {reason}")
    }
}
