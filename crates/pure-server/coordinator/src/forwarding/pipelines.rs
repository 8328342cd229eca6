//! Keeps the requests of a pipeline in their order, even if they go to different shards.
//!
//! A request that could overtake an open one waits. If a client meets that often, its requests are collected
//! instead. The coordinator then commits them together, which costs far fewer round trips. If that fails,
//! nothing was applied, and they go to one shard after another.

use shoal_protocol::command::Flags;
use shoal_protocol::request::{ListedRequest, RequestList};
use shoal_protocol::{Command, Request};
use shoal_server_core::{ClientCore, Handle};
use shoal_spanning::plans::may_write;
use shoal_spanning::{Call, SlotCommand, StepKind, Words};
use shoal_state_machine::Now;
use shoal_upstream::{Expected, RelayContext, Upstream};
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of waits after which the requests of a client are collected.
const WAITS_MAX: u8 = 2;
/// Up to this number of changes of the shard, one round trip for each is cheaper than a commit.
const CHANGES_MAX: usize = 2;
/// A new pipeline has room for this number of short requests.
const USUAL_REQUESTS: usize = 16;
/// The limit of one pipeline. Further requests begin the next one.
const REQUESTS_MAX: usize = 1024;
/// The limit of all pipelines of a client. Its further requests stay in the socket, where they take no memory
/// from keys.
const CLIENT_MAX_BYTES: usize = 1024 * 1024;
/// A larger request is not collected, because its commit would copy it.
pub(super) const REQUEST_MAX_BYTES: usize = 32 * 1024;

/// Requests of one client that have their positions among its replies, and were not sent yet.
#[derive(Debug)]
pub(crate) struct Pipeline {
    client: Handle,
    requests: VecDeque<(KeptRequest, ListedRequest)>,
    words: Arc<RequestList>,
    size_bytes: usize,
    may_commit: bool,
}

#[derive(Debug)]
pub(crate) struct KeptRequest {
    pub expected: Expected,
    pub slot: u16,
    pub command: &'static Command,
    pub database: usize,
    pub is_resp3: bool,
}

#[derive(Debug, Default)]
pub(super) struct Pipelines {
    waiting: Vec<Pipeline>,
    /// By the handles of the clients.
    senders: Vec<Sender>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sender {
    /// How often a request has waited since the last short pipeline.
    waits: u8,
    /// The size of the requests that were collected since the client had all its replies.
    collected_bytes: usize,
}

impl Pipeline {
    pub fn requests(&self) -> impl ExactSizeIterator<Item = &KeptRequest> + Clone {
        self.requests.iter().map(|(request, _)| request)
    }

    /// The requests, as their commit needs them.
    pub fn calls(&self) -> impl Iterator<Item = Call> {
        self.requests.iter().map(|&(KeptRequest { slot, command, database, is_resp3, .. }, listed)| {
            let usual = SlotCommand::of(database, Words::listed(&self.words, listed));
            Call {
                slot,
                may_write: may_write(command),
                step: SlotCommand { is_resp3, kind: StepKind::Pipelined, ..usual },
            }
        })
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// The numbers of requests that can leave together: those for one server, or reads.
    fn segments(&self, upstream: &mut Upstream) -> impl Iterator<Item = usize> {
        let mut rest = self
            .requests()
            .map(|request| (upstream.primary_at(request.slot.into()), request.may_write()))
            .peekable();
        std::iter::from_fn(move || {
            let (first, mut has_write) = rest.next()?;
            let mut is_spread = false;
            let mut fits = |&(server, may_write): &(Option<usize>, bool)| {
                is_spread |= server != first;
                has_write |= may_write;
                !(is_spread && has_write)
            };
            Some(1 + std::iter::from_fn(|| rest.next_if(&mut fits)).count())
        })
    }

    fn is_due(&self, core: &ClientCore, upstream: &Upstream) -> bool {
        self.requests.front().is_none_or(|(first, _)| upstream.clients().is_next(core, &first.expected))
    }
}

impl KeptRequest {
    pub fn may_write(&self) -> bool {
        !self.command.flags.contains(Flags::READONLY)
    }
}

impl Pipelines {
    /// Whether the writes of a client are collected, even those that could leave at once.
    #[inline]
    pub fn collects(&self, client: Handle) -> bool {
        self.senders.get(client.0 as usize).is_some_and(|sender| sender.waits == WAITS_MAX)
    }

    pub fn record_wait(&mut self, client: Handle) {
        self.senders.resize(self.senders.len().max(client.0 as usize + 1), Sender::default());
        let waits = &mut self.senders[client.0 as usize].waits;
        *waits = WAITS_MAX.min(*waits + 1);
    }

    /// Whether a client must get its open replies before a further request is collected.
    #[inline]
    pub fn is_full(&self, client: Handle) -> bool {
        self.senders.get(client.0 as usize).is_some_and(|sender| sender.collected_bytes >= CLIENT_MAX_BYTES)
    }

    /// Counts a request for [`Pipelines::add`]. The count begins again if the client has all its replies.
    pub fn count(&mut self, client: Handle, size_bytes: usize, is_owed_replies: bool) {
        if let Some(sender) = self.senders.get_mut(client.0 as usize) {
            sender.collected_bytes = size_bytes + if is_owed_replies { sender.collected_bytes } else { 0 };
        }
    }

    pub fn add(&mut self, client: Handle, kept: KeptRequest, request: Request<'_>) {
        let has_room =
            |last: &Pipeline| last.client == client && last.may_commit && last.requests.len() < REQUESTS_MAX;
        if !self.waiting.last().is_some_and(has_room) {
            self.waiting.push(Pipeline {
                client,
                requests: VecDeque::with_capacity(USUAL_REQUESTS),
                words: Arc::new(RequestList::with_capacity(
                    3 * USUAL_REQUESTS,
                    USUAL_REQUESTS * request.received_bytes().min(256),
                )),
                size_bytes: 0,
                may_commit: true,
            });
        }
        if let Some(last) = self.waiting.last_mut() {
            last.size_bytes += request.received_bytes();
            last.requests.push_back((kept, Arc::make_mut(&mut last.words).push(request)));
        }
    }

    /// Takes a pipeline whose commit has applied nothing.
    pub fn take_back(&mut self, pipeline: Pipeline) {
        self.waiting.push(Pipeline { may_commit: false, ..pipeline });
    }

    pub fn forget(&mut self, client: Handle) {
        self.waiting.retain(|pipeline| pipeline.client != client);
        self.stop_collecting(client);
    }

    #[inline]
    pub fn has_due(&self, core: &ClientCore, upstream: &Upstream) -> bool {
        self.waiting.iter().any(|pipeline| pipeline.is_due(core, upstream))
    }

    /// Continues the pipelines whose earlier requests have their replies. Returns those for the coordinator.
    pub fn start(&mut self, context: &mut RelayContext<'_>, now: Now) -> Vec<Pipeline> {
        let due = self.waiting.extract_if(.., |pipeline| pipeline.is_due(context.core, context.upstream));
        let mut committed = Vec::new();
        for mut pipeline in due.collect::<Vec<_>>() {
            if pipeline.requests.front().is_none_or(|(first, _)| !first.expected.has_recipient(context.core))
            {
                continue;
            }
            if pipeline.may_commit {
                if pipeline.segments(context.upstream).nth(CHANGES_MAX).is_some() {
                    committed.push(pipeline);
                    continue;
                }
                pipeline.may_commit = false;
                self.stop_collecting(pipeline.client);
            }
            let count = pipeline.segments(context.upstream).next().unwrap_or(0);
            for (KeptRequest { expected, slot, .. }, listed) in pipeline.requests.drain(..count) {
                context.send_kept(now, expected, slot.into(), &pipeline.words.get(listed));
            }
            self.waiting.extend((!pipeline.requests.is_empty()).then_some(pipeline));
        }
        committed
    }

    fn stop_collecting(&mut self, client: Handle) {
        self.senders.get_mut(client.0 as usize).into_iter().for_each(|sender| sender.waits = 0);
    }
}
