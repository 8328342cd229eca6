//! Commits the pipelines of all clients that are due, as one span.
//! Those that arrive meanwhile form the next one.
//!
//! A batch is only an optimisation. If it fails before its decision, the pipelines go to one shard after
//! another.

use super::carrier::{Carrier, delivery_of};
use super::links::Owner;
use super::{REPLIES_LOST, Surroundings, Tools, UNKNOWN, error_reply};
use crate::forwarding::{OperationReply, Pipeline};
use crate::surroundings::Below;
use shoal_protocol::{ErrorReply, SlotRanges};
use shoal_spanning::{CodedError, Failure, Progress, UNREACHABLE};
use shoal_state_machine::Monotonic;
use shoal_upstream::resending::{Effect, may_send_again};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// A batch takes no further pipeline after this number of requests, or of bytes.
const REQUESTS_MAX: usize = 4096;
const BATCH_MAX_BYTES: usize = 1024 * 1024;
/// The time after which the next batch does not wait for a running one, because that one may need a failed
/// node.
const TURN_MS: u64 = 20;
/// The time after which a batch gives up, or answers the pipelines that do not need a silent node.
const WAIT_MS: u64 = 250;
/// The time for which batches wait for their locks after a conflict, and for which no batch begins after such
/// a wait has failed.
const LESSON_MS: u64 = 1000;

#[derive(Default)]
pub(super) struct Batches {
    waiting: VecDeque<Pipeline>,
    running: BTreeMap<u64, Batch>,
    last_number: u64,
    waits_until: Monotonic,
    paused_until: Monotonic,
}

struct Batch {
    pipelines: Vec<Pipeline>,
    carrier: Carrier,
    began_at: Monotonic,
    waits: bool,
    is_late: bool,
    /// The indexes of the pipelines that have their replies before the end.
    answered: BTreeSet<usize>,
}

impl Batches {
    pub fn add(&mut self, pipeline: Pipeline) {
        self.waiting.push_back(pipeline);
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        let start_at = (!self.waiting.is_empty()).then(|| self.start_at());
        self.running.values().map(Batch::wake_at).chain(start_at).min()
    }

    /// Continues the running batches, and begins the next one.
    pub fn work(&mut self, node: &mut dyn Surroundings, tools: &mut Tools) {
        Vec::from_iter(self.running.keys().copied())
            .into_iter()
            .for_each(|number| self.advance(node, tools, number));
        let now = node.below().now.monotonic;
        if now < self.paused_until {
            give_back(node, self.waiting.drain(..));
        }
        if self.waiting.is_empty() || self.start_at() > now {
            return;
        }
        let mut size = (0, 0);
        let has_room = |pipeline: &&Pipeline| {
            let has_room = size.0 < REQUESTS_MAX && size.1 < BATCH_MAX_BYTES;
            size = (size.0 + pipeline.requests().len(), size.1 + pipeline.size_bytes());
            has_room
        };
        let count = self.waiting.iter().take_while(has_room).count();
        let pipelines = self.waiting.drain(..count).collect();
        self.begin(node, tools, pipelines);
    }

    fn start_at(&self) -> Monotonic {
        self.running.last_key_value().map_or(Monotonic(0), |(_, batch)| batch.began_at.plus_ms(TURN_MS))
    }

    fn begin(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, pipelines: Vec<Pipeline>) {
        let below = node.below();
        self.last_number += 1;
        let waits = below.now.monotonic < self.waits_until;
        self.running.insert(self.last_number, Batch::new(&below, tools, self.last_number, pipelines, waits));
        self.advance(node, tools, self.last_number);
    }

    fn advance(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, number: u64) {
        let below = &mut node.below();
        let now = below.now.monotonic;
        let Some(batch) = self.running.get_mut(&number) else { return };
        batch.carrier.receive(below, &mut tools.links);
        let was_late = batch.is_late;
        batch.is_late = now.ms_since(batch.began_at) >= WAIT_MS;
        if batch.is_late && !was_late {
            self.paused_until = now.plus_ms(LESSON_MS);
            batch.carrier.attempt.abort(Failure::Temporary(CodedError::new(UNREACHABLE)));
        }
        let failure = match batch.carrier.proceed(below, &mut tools.links) {
            Progress::Busy if batch.is_late => return batch.answer_complete(node),
            Progress::Busy | Progress::Ready => return,
            Progress::Committed => None,
            Progress::Failed(failure) => Some(failure),
        };
        let Some(Batch { pipelines, answered, mut carrier, waits, .. }) = self.running.remove(&number) else {
            return;
        };
        carrier.end(below, &mut tools.links);
        match failure {
            None | Some(Failure::RepliesLost) => {
                below.stats_mut().span_pipelines += 1;
                let replies = carrier.attempt.take_replies();
                for (index, (pipeline, range)) in with_ranges(&pipelines).enumerate() {
                    if !answered.contains(&index) {
                        answer(node, pipeline, replies[range].iter().map(Vec::as_slice), &REPLIES_LOST);
                    }
                }
            }
            Some(failure) if !may_send_again(delivery_of(&failure), Effect::Possible) => {
                pipelines.iter().for_each(|pipeline| answer(node, pipeline, std::iter::empty(), &UNKNOWN));
            }
            Some(Failure::Conflict) if !waits => {
                below.stats_mut().span_retries += 1;
                self.waits_until = now.plus_ms(LESSON_MS);
                self.begin(node, tools, pipelines);
            }
            Some(_) => give_back(node, pipelines.into_iter()),
        }
    }
}

impl Batch {
    fn new(below: &Below<'_>, tools: &mut Tools, number: u64, pipelines: Vec<Pipeline>, waits: bool) -> Self {
        let mut calls = Vec::with_capacity(pipelines.iter().map(|pipeline| pipeline.requests().len()).sum());
        pipelines.iter().for_each(|pipeline| calls.extend(pipeline.calls()));
        let mut slots = Vec::from_iter(calls.iter().map(|call| call.slot));
        slots.sort_unstable();
        let mut carrier =
            Carrier::new(below, tools, Owner::Batch(number), &SlotRanges::from_iter(slots), !waits);
        carrier.call(below, calls, true);
        carrier.attempt.choose_locks(waits);
        carrier.attempt.commit();
        Self {
            pipelines,
            carrier,
            began_at: below.now.monotonic,
            waits,
            is_late: false,
            answered: BTreeSet::new(),
        }
    }

    fn wake_at(&self) -> Monotonic {
        let late_at = (!self.is_late).then(|| self.began_at.plus_ms(WAIT_MS));
        late_at.into_iter().fold(self.carrier.wake_at(), Monotonic::min)
    }

    /// Answers the pipelines whose nodes have all committed.
    fn answer_complete(&mut self, node: &mut dyn Surroundings) {
        let Some(replies) = self.carrier.attempt.committed_replies() else { return };
        for (index, (pipeline, range)) in with_ranges(&self.pipelines).enumerate() {
            if !replies[range.clone()].contains(&None) && self.answered.insert(index) {
                answer(node, pipeline, replies[range].iter().flatten().map(Vec::as_slice), &REPLIES_LOST);
            }
        }
    }
}

/// Each pipeline, with the indexes of its replies.
fn with_ranges(pipelines: &[Pipeline]) -> impl Iterator<Item = (&Pipeline, Range<usize>)> {
    pipelines.iter().scan(0, |end, pipeline| {
        let start = std::mem::replace(end, *end + pipeline.requests().len());
        Some((pipeline, start..*end))
    })
}

/// The requests without a reply get the error.
fn answer<'a>(
    node: &mut dyn Surroundings,
    pipeline: &Pipeline,
    mut replies: impl Iterator<Item = &'a [u8]>,
    error: &ErrorReply,
) {
    let Some((forwarding, mut below)) = node.forwarding() else { return };
    let error = error_reply(error);
    let lost = OperationReply::Outage(&error);
    let next = || Some(replies.next().filter(|reply| !reply.is_empty()).map_or(lost, OperationReply::Usual));
    forwarding.end_pipeline(&mut below, pipeline, std::iter::from_fn(next));
}

fn give_back(node: &mut dyn Surroundings, pipelines: impl Iterator<Item = Pipeline>) {
    if let Some((forwarding, _)) = node.forwarding() {
        pipelines.for_each(|pipeline| forwarding.take_pipeline_back(pipeline));
    }
}
