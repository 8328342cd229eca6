//! Commands that run on the client's node, and whose reply then gets the answers of the other nodes.
//!
//! ```text
//!  client ─▶ runs here ─▶ question to each node ─▶ all answers, or the time limit ─▶ joined reply
//! ```
//!
//! The questions have their own connection to each node, so they never wait behind data. A node that is late
//! or has failed gets no further questions, so it delays clients only once.
//!
//! A [`Gather`] tracks the open answers and the time limit. No question is repeated, because some change the
//! node that gets them.
//!
//! Published messages travel as questions too, because their answers show that they have arrived.

use super::peers::{ClusterPeer, ClusterPeers};
use super::questions::{Answers, Question};
use crate::surroundings::{Base, Below};
use shoal_cluster::NodeMessage;
use shoal_cluster::messages::Publication;
use shoal_cluster::view::NodeKey;
use shoal_protocol::scanner::ReplyScanner;
use shoal_server_core::{ClientCore, Handle};
use shoal_spanning::gather::{Gaps, Gather, Ticket};
use shoal_state_machine::Monotonic;
use shoal_upstream::layout::Address;
use shoal_upstream::replies::Answer;
use shoal_upstream::resending::{Delivery, Effect, may_send_again};
use shoal_upstream::{Expected, LinkId, Shape, Upstream};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// The longest time that a client waits for the answers.
const WAIT_MS: u64 = 1000;
/// A connection with a question of this age is replaced.
const SILENT_MS: u64 = 10_000;
/// The size of the messages that wait for a late node. Further ones take the bus.
const LATE_MAX_BYTES: usize = 32 * 1024 * 1024;
/// The pause after a connection has ended without its answers.
const RETRY_MS: u64 = 250;

#[derive(Default)]
pub(super) struct Surveys {
    members: ClusterPeers,
    connections: Vec<PeerConnection>,
    /// The surveys that lack answers, by their numbers. Their deadlines have the same order.
    /// The limits of clients bound the list.
    open: BTreeMap<u64, Survey>,
    last_number: u64,
}

/// The connection to another node.
struct PeerConnection {
    address: Address,
    link: Option<LinkId>,
    /// The questions without an answer. After [`WAIT_MS`], only messages are added.
    asked: VecDeque<Asked>,
    /// The size of these messages.
    late_bytes: usize,
    retry_at: Monotonic,
}

struct Asked {
    survey: u64,
    /// `None` if the survey does not wait for this answer.
    ticket: Option<Ticket>,
    at: Monotonic,
    publication: Option<(Publication, NodeKey)>,
}

struct Asker {
    client: Handle,
    expected: Expected,
    /// The messages that the client has got with its own reply.
    pushes: Vec<u8>,
}

struct Survey {
    /// `None` for the message of a script or transaction.
    asker: Option<Asker>,
    question: Question,
    answers: Answers,
    /// The nodes whose answers can still arrive.
    gather: Gather<ClusterPeer>,
}

impl Surveys {
    /// Asks the other nodes. `output` is the reply of the command on this node.
    pub fn begin(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        client: Handle,
        question: Question,
        output: &[u8],
    ) {
        let (own, pushes) = split_pushes(output);
        // A deferred request has no reply yet.
        if own.is_empty() || question.is_answered_by(own) {
            return upstream.enqueue(below.core_mut(), client, output);
        }
        let expected = upstream.expect(below.core(), below.now, client, None, Shape::Whole);
        let number = self.new_number();
        self.ask(below, upstream, number, question, own, Some(Asker { client, expected, pushes }));
    }

    /// The number for a survey that [`Surveys::publish`] begins.
    pub fn new_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Gives a message to the subscribers of the other nodes.
    pub fn publish(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        number: u64,
        message: Question,
    ) {
        self.ask(below, upstream, number, message, b"", None);
    }

    /// The numbers of the surveys from the first that lacks an answer to the last one.
    #[inline]
    pub fn open_numbers(&self) -> RangeInclusive<u64> {
        self.open.first_key_value().map_or(self.last_number + 1, |(number, _)| *number)..=self.last_number
    }

    fn ask(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        number: u64,
        question: Question,
        own: &[u8],
        asker: Option<Asker>,
    ) {
        self.follow_view(below, upstream);
        let now = below.now.monotonic;
        let mut answers = Answers::new(own, below.is_replica());
        let mut gather = Gather::new(Gaps::Allowed, Some(now.plus_ms(WAIT_MS)));
        for (member, connection) in
            self.members.iter().zip(&mut self.connections).filter(|(member, _)| question.concerns(member))
        {
            let publication = question.publication.clone().map(|publication| (publication, member.key));
            let asked = Asked { survey: number, ticket: None, at: now, publication };
            if let Some(link) = connection.usable_link(below.core_mut(), upstream, now, member) {
                upstream.send_aside(below.core_mut(), link, question.request());
                let ticket = gather.record_request(member.clone());
                connection.asked.push_back(Asked { ticket: Some(ticket), ..asked });
            } else {
                connection.send_late(below, upstream, asked, question.request());
                answers.others.push((member.clone(), None));
            }
        }
        let survey = Survey { asker, question, answers, gather };
        if survey.gather.is_complete() {
            survey.end(below.core_mut(), upstream);
        } else {
            self.open.insert(number, survey);
        }
    }

    /// Sends the other nodes with slots, or those without, a request whose answers no client waits for.
    /// Returns its number.
    pub fn tell(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        has_slots: bool,
        request: &[u8],
    ) -> u64 {
        self.follow_view(below, upstream);
        self.last_number += 1;
        let now = below.now.monotonic;
        for (member, connection) in self
            .members
            .iter()
            .zip(&mut self.connections)
            .filter(|(member, _)| member.has_slots == has_slots && !member.is_myself)
        {
            if let Some(link) = connection.usable_link(below.core_mut(), upstream, now, member) {
                upstream.send_aside(below.core_mut(), link, request);
                connection.asked.push_back(Asked {
                    survey: self.last_number,
                    ticket: None,
                    at: now,
                    publication: None,
                });
            }
        }
        self.last_number
    }

    /// Whether a primary that has not failed owes an answer up to this number.
    pub fn awaits_primary(&self, number: u64) -> bool {
        let mut connections = self
            .members
            .iter()
            .zip(&self.connections)
            .filter(|(member, _)| member.has_slots && !member.is_failing);
        connections
            .any(|(_, connection)| connection.asked.front().is_some_and(|asked| asked.survey <= number))
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.open.first_key_value().and_then(|(_, survey)| survey.gather.deadline())
    }

    /// Ends the surveys whose time is over.
    pub fn work(&mut self, below: &mut Below<'_, impl Base + ?Sized>, upstream: &mut Upstream) {
        while let Some(oldest) = self.open.first_entry()
            && oldest.get().gather.has_ended(below.now.monotonic) == Ok(true)
        {
            oldest.remove().end(below.core_mut(), upstream);
        }
    }

    /// Takes an answer. Ignores other connections.
    pub fn hear(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        link: LinkId,
        frame: &[u8],
    ) {
        let Some(connection) = self.connections.iter_mut().find(|connection| connection.link == Some(link))
        else {
            return;
        };
        if let Some(asked) = connection.asked.pop_front() {
            self.record(below.core_mut(), upstream, &asked, Some(frame.to_vec()));
            if frame.starts_with(b"-") {
                asked.use_bus(below);
            }
        }
    }

    /// Handles the end of a connection. Ignores other connections.
    pub fn lose(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        link: LinkId,
        was_ready: bool,
    ) {
        let Some(connection) = self.connections.iter_mut().find(|connection| connection.link == Some(link))
        else {
            return;
        };
        connection.link = None;
        if !connection.asked.is_empty() {
            connection.retry_at = below.now.monotonic.plus_ms(RETRY_MS);
        }
        for asked in std::mem::take(&mut connection.asked) {
            self.record(below.core_mut(), upstream, &asked, None);
            if may_send_again(Delivery::on_lost_connection(was_ready), Effect::Possible) {
                asked.use_bus(below);
            }
        }
    }

    fn record(
        &mut self,
        core: &mut ClientCore,
        upstream: &mut Upstream,
        asked: &Asked,
        answer: Option<Vec<u8>>,
    ) {
        let Some(survey) = self.open.get_mut(&asked.survey) else { return };
        if let Some(member) = asked.ticket.and_then(|ticket| survey.gather.end_request(ticket)) {
            survey.answers.others.push((member, answer));
        }
        if survey.gather.is_complete()
            && let Some(survey) = self.open.remove(&asked.survey)
        {
            survey.end(core, upstream);
        }
    }

    /// Gives each member a connection at the same index.
    fn follow_view(&mut self, below: &mut Below<'_, impl Base + ?Sized>, upstream: &mut Upstream) {
        if !self.members.follow(below.base) {
            return;
        }
        let mut former = std::mem::take(&mut self.connections);
        for ClusterPeer { address, .. } in self.members.iter() {
            self.connections.push(
                match former.iter().position(|connection| connection.address == *address) {
                    Some(index) => former.swap_remove(index),
                    None => PeerConnection {
                        address: address.clone(),
                        link: None,
                        asked: VecDeque::new(),
                        late_bytes: 0,
                        retry_at: Monotonic(0),
                    },
                },
            );
        }
        for link in former.into_iter().filter_map(|connection| connection.link) {
            upstream.close_aside(below.core_mut(), link);
        }
    }
}

impl PeerConnection {
    /// A message for a late node follows the earlier ones on their connection.
    /// On the bus, it could overtake them.
    fn send_late(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        asked: Asked,
        request: &[u8],
    ) {
        self.late_bytes += request.len() + size_of::<Asked>();
        let may_follow =
            asked.publication.is_some() && !self.asked.is_empty() && self.late_bytes < LATE_MAX_BYTES;
        match self.link {
            Some(link) if may_follow => {
                upstream.send_aside(below.core_mut(), link, request);
                self.asked.push_back(asked);
            }
            _ => asked.use_bus(below),
        }
    }

    /// Returns `None` if the node would probably not answer in time.
    fn usable_link(
        &mut self,
        core: &mut ClientCore,
        upstream: &mut Upstream,
        now: Monotonic,
        member: &ClusterPeer,
    ) -> Option<LinkId> {
        let waited_ms = self.asked.front().map_or(0, |asked| now.ms_since(asked.at));
        if let Some(link) = self.link
            && waited_ms >= SILENT_MS
        {
            upstream.close_aside(core, link);
        }
        if self.asked.is_empty() {
            self.late_bytes = 0;
        }
        let is_usable = waited_ms < WAIT_MS && self.retry_at <= now && !member.is_failing;
        is_usable.then(|| *self.link.get_or_insert_with(|| upstream.open_aside(self.address.clone())))
    }
}

impl Asked {
    fn use_bus(self, below: &mut Below<'_, impl Base + ?Sized>) {
        if let Some((publication, node)) = self.publication {
            below.host.notify(NodeMessage::PublishedFor { publication, node });
        }
    }
}

impl Survey {
    fn end(mut self, core: &mut ClientCore, upstream: &mut Upstream) {
        let Some(Asker { client, expected, pushes }) = self.asker else { return };
        self.answers.others.extend(self.gather.cancel().into_iter().map(|member| (member, None)));
        let mut reply = self.question.join(&self.answers);
        reply.extend(pushes);
        // The reply shows no keys, so it does not wait for the majority of this node's shard.
        let is_free = core.output_mut(client).is_some_and(|output| output.is_approved());
        upstream.answer(core, &expected, Answer::Reply(&reply));
        if let Some(output) = core.output_mut(client)
            && is_free
        {
            output.approve_new();
        }
    }
}

/// Returns the reply in some output, and the push messages around it.
fn split_pushes(mut output: &[u8]) -> (&[u8], Vec<u8>) {
    let mut reply: &[u8] = &[];
    let mut pushes = Vec::new();
    while let Ok(Some(length)) = ReplyScanner::default().end(output) {
        let (frame, rest) = output.split_at(length);
        if reply.is_empty() && !frame.starts_with(b">") {
            reply = frame;
        } else {
            pushes.extend_from_slice(frame);
        }
        output = rest;
    }
    (reply, pushes)
}
