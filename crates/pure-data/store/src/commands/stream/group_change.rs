//! A change of a consumer group, and the requests that repeat it on replicas.
//!
//! Another thread writes the reply of a *long* change, which touches many entries.
//! See [`crate::long_read::sets_aside`].

use super::{now_ms, reply_entry};
use crate::Found;
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::types::stream::{ConsumerId, Group, Log, Pending, Stream, StreamEntry};
use shoal_protocol::{OwnedRequest, Reply};

/// The maximum number of entries in one claim of a long change.
/// Other changes have a claim for each entry, as in Redis.
const CLAIMED_TOGETHER_MAX: usize = 1000;
/// The words of XCLAIM before its ids.
const CLAIM_HEAD_WORDS: usize = 5;

/// A group of a stream, with the code that propagates its changes.
pub(super) struct GroupTarget<'q> {
    pub key: &'q [u8],
    pub name: &'q [u8],
    pub found: Found,
}

impl<'q> GroupTarget<'q> {
    /// Calls `change` with the group, which must exist. Then propagates the requests that `change` has added.
    pub fn with<R>(
        &self,
        context: &mut KeyContext<'_, '_>,
        change: impl FnOnce(&mut Parts<'_, '_, 'q>) -> R,
    ) -> Option<R> {
        let skip_propagation = context.effects.skip_propagation;
        let mut done = None;
        let is_long = context.effects.long_read.is_some();
        let edited = context.edit(self.found, self.key, |stream: &mut Stream, Editor { reply, .. }| {
            let Some((log, group)) = stream.log_and_group_mut(self.name) else { return Ok(Change::NONE) };
            let key = self.key;
            let name = self.name;
            let requests = Vec::new();
            let open_claim = None;
            let mut parts = Parts {
                log,
                group,
                reply,
                key,
                name,
                dirty: 0,
                requests,
                open_claim,
                skip_propagation,
                is_long,
            };
            let outcome = change(&mut parts);
            parts.close_claim();
            done = Some((outcome, parts.requests));
            Ok(Change::QUIET.times(parts.dirty as usize).unobserved())
        });
        let (outcome, requests) = edited.ok().and(done)?;
        requests.into_iter().for_each(|request| context.propagate_request_instead(request));
        Some(outcome)
    }

    /// Returns the consumer with this name, and creates it if necessary.
    pub fn consumer(&self, context: &mut KeyContext<'_, '_>, name: &[u8]) -> Option<ConsumerId> {
        let now_ms = now_ms(context);
        let (id, is_new) = self.with(context, |parts| {
            if let Some(id) = parts.group.find_consumer(name) {
                parts.group.consumer_mut(id).seen_ms = now_ms;
                return Some((id, false));
            }
            parts.dirty += 1;
            parts.propagate(&[b"XGROUP", b"CREATECONSUMER", parts.key, parts.name, name]);
            Some((parts.group.add_consumer(name, now_ms)?, true))
        })??;
        if is_new {
            context.event(EventClass::Stream, "xgroup-createconsumer", self.key);
        }
        Some(id)
    }
}

/// The data that a command can use while it changes a group.
pub(super) struct Parts<'a, 'r, 'q> {
    pub log: &'a Log,
    pub group: &'a mut Group,
    pub reply: &'a mut Reply<'r>,
    pub key: &'q [u8],
    pub name: &'q [u8],
    pub dirty: u64,
    requests: Vec<OwnedRequest>,
    /// A claim that can take further ids with this state.
    open_claim: Option<(OwnedRequest, Pending)>,
    skip_propagation: bool,
    is_long: bool,
}

impl Parts<'_, '_, '_> {
    pub fn propagate(&mut self, words: &[&[u8]]) {
        if !self.skip_propagation {
            self.close_claim();
            self.requests.push(OwnedRequest::new(words));
        }
    }

    /// Propagates a pending entry as a claim. The claim has the same effect on all nodes, even if it runs
    /// more than once.
    pub fn propagate_claim(&mut self, id: &[u8], pending: Pending) {
        if self.skip_propagation {
            return;
        }
        let has_room = |(claim, state): &(OwnedRequest, Pending)| {
            *state == pending && claim.as_request().len() < CLAIM_HEAD_WORDS + CLAIMED_TOGETHER_MAX
        };
        if !self.open_claim.as_ref().is_some_and(has_room) {
            self.close_claim();
        }
        let head: [&[u8]; CLAIM_HEAD_WORDS] =
            [b"XCLAIM", self.key, self.name, self.group.owner_name(pending), b"0"];
        self.open_claim.get_or_insert_with(|| (OwnedRequest::new(head), pending)).0.push(id);
        if !self.is_long {
            self.close_claim();
        }
    }

    fn close_claim(&mut self) {
        let Some((mut claim, pending)) = self.open_claim.take() else { return };
        let mut delivered = itoa::Buffer::new();
        let mut deliveries = itoa::Buffer::new();
        let options: [&[u8]; 8] = [
            b"TIME",
            delivered.format(pending.delivered_ms).as_bytes(),
            b"RETRYCOUNT",
            deliveries.format(pending.deliveries).as_bytes(),
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            &self.group.last_id.text(),
        ];
        options.into_iter().for_each(|word| claim.push(word));
        self.requests.push(claim);
    }

    pub fn propagate_last_id(&mut self) {
        let mut entries_read = itoa::Buffer::new();
        let entries_read = entries_read.format(self.group.entries_read.unwrap_or(-1));
        let last_id = self.group.last_id.text();
        let key = self.key;
        let name = self.name;
        let words: [&[u8]; 7] =
            [b"XGROUP", b"SETID", key, name, &last_id, b"ENTRIESREAD", entries_read.as_bytes()];
        self.propagate(&words);
    }

    /// Writes an element of the reply, unless the change is long.
    #[inline]
    pub fn answer(&mut self, write: impl FnOnce(&mut Reply<'_>)) {
        if !self.is_long {
            write(self.reply);
        }
    }

    pub fn answer_with_entry(&mut self, entry: &StreamEntry<'_>, just_id: bool) {
        self.answer(|reply| if just_id { reply.bulk(&entry.id.text()) } else { reply_entry(reply, entry) });
    }
}

/// Runs a command that changes groups. If another thread writes its reply, the frame that it writes here is
/// dropped.
pub(super) fn without_reply_if_long(
    context: &mut KeyContext<'_, '_>,
    run: impl FnOnce(&mut KeyContext<'_, '_>),
) {
    let mark = context.reply.output().mark();
    run(context);
    if context.effects.long_read.is_some() {
        context.reply.output().truncate(mark);
    }
}
