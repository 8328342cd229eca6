//! Plans a search command inside a transaction or script.
//! The span has locked all slots, so each shard answers once.
//!
//! ```text
//!  query:  RECORDS ─▶ ASK ─▶ ASK …         change:  RECORDS ─▶ (PURGE lists the keys) ─▶ DEL …, MERGE
//! ```
//!
//! As with other plans, each call begins again with the replies so far.

use super::exchange::records_in;
use super::messages::{self, Ask};
use super::{STRANGE_REPLY, asker, check_reach, written};
use crate::spanning::program::Client;
use crate::spanning::sweep::Share;
use crate::spanning::{error_reply, shard_slots};
use crate::surroundings::Below;
use shoal_protocol::command::Flags;
use shoal_protocol::encoded::is_null;
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, Command, ErrorReply, SlotSet};
use shoal_query::{Answer, Kind};
use shoal_search::shard::merge_words;
use shoal_search::{Asker, Catalogue, DatabaseIndexes, Decision, Role};
use shoal_spanning::plans::{Next, Plan};
use shoal_spanning::{Call, Memory, SlotCommand};
use std::sync::Arc;

/// The limit for a query on one shard. A longer silence would end the span.
const TIMEOUT_MAX_MS: u64 = 1000;

struct Rounds<'a> {
    command: &'static Command,
    step: &'a SlotCommand,
    replies: std::slice::Iter<'a, Vec<Vec<u8>>>,
    /// One slot of each shard.
    shards: Vec<u16>,
}

/// The calls of the next round, or an error as the reply.
struct Stop(Next);

pub(in crate::spanning) fn next(below: &mut Below<'_>, client: &mut Client, plan: &Plan) -> Next {
    let (command, step) = plan.request();
    if plan.rounds().is_empty() {
        client.catalogue = Some(DatabaseIndexes::catalogue_of(below.keys().database(step.database)));
    }
    let shards = shard_slots(client.first_view.as_deref());
    let mut rounds = Rounds { command, step, replies: plan.rounds().iter(), shards };
    rounds.follow(below, client).map_or_else(|Stop(next)| next, Next::Reply)
}

impl<'a> Rounds<'a> {
    fn follow(&mut self, below: &mut Below<'_>, client: &Client) -> Result<Vec<u8>, Stop> {
        let command = self.command;
        let step = self.step;
        let catalogue = self.common_catalogue(client.catalogue.clone().unwrap_or_default())?;
        check_reach(below.base, &client.session, &catalogue, command, step.words.request())?;
        match Role::of(command) {
            Some(Role::Query(kind)) => {
                self.query(&catalogue, kind, &asker(below, client.now, step.database, step.is_resp3))
            }
            Some(Role::Change) => self.change(&catalogue, client.now.unix_us),
            _ => Ok(written(step.is_resp3, |reply| catalogue.list(command.id, self.name(), reply))?),
        }
    }

    fn common_catalogue(&mut self, own: Arc<Catalogue>) -> Result<Arc<Catalogue>, Stop> {
        let replies = self.round(self.to_all(&messages::records_unless(&own)))?;
        let mut common = if replies.iter().any(|reply| is_null(reply)) { own } else { Arc::default() };
        for reply in replies.iter().filter(|reply| !is_null(reply)) {
            for record in records_in(reply).ok_or(STRANGE_REPLY)? {
                Arc::make_mut(&mut common).merge(&record);
            }
        }
        Ok(common)
    }

    fn query(&mut self, catalogue: &Catalogue, kind: Kind, asker: &Asker) -> Result<Vec<u8>, Stop> {
        let mut plan = asker.plan(catalogue, kind, self.arguments())?;
        let timeout_ms =
            Some(plan.timeout_ms()).filter(|ms| (1..TIMEOUT_MAX_MS).contains(ms)).unwrap_or(TIMEOUT_MAX_MS);
        let awaits_scan = Role::Query(kind).needs_all_documents();
        while let Some(question) = plan.question() {
            let replies =
                self.sweep(catalogue, Some(Ask { timeout_ms, awaits_scan, question: &question.encode() }))?;
            let answers = replies.iter().map(|reply| Answer::decode(bulk(reply)?));
            plan.take(answers.collect::<Option<_>>().ok_or(STRANGE_REPLY)?)?;
        }
        Ok(written(asker.is_resp3, |reply| plan.finish(0, reply))?)
    }

    fn change(&mut self, catalogue: &Catalogue, now_us: u64) -> Result<Vec<u8>, Stop> {
        let decision = Decision::new(catalogue, self.command.id, self.arguments(), now_us)?;
        let mut calls = Vec::new();
        if catalogue.purges(self.command.id, self.arguments()) {
            let keys = self
                .sweep(catalogue, None)?
                .iter()
                .filter_map(|reply| elements(reply))
                .flatten()
                .filter_map(bulk);
            calls.extend(keys.map(|key| self.call(key_slot(key), &[b"DEL", key])));
        }
        if !decision.records.is_empty() {
            calls.extend(self.to_all(&merge_words(&decision.records, true)));
            self.round(calls)?;
        }
        Ok(written(self.step.is_resp3, |reply| {
            decision.write_reply(reply);
            Ok(())
        })?)
    }

    fn sweep(&mut self, catalogue: &Catalogue, ask: Option<Ask<'_>>) -> Result<&'a [Vec<u8>], Stop> {
        let head = messages::head(self.name(), catalogue.subject(self.name())?.1, ask);
        self.round(self.to_all(&Share::of(SlotSet::full()).words(&head)))
    }

    /// The replies to these calls. The first error among them becomes the reply of the command.
    fn round(&mut self, calls: Vec<Call>) -> Result<&'a [Vec<u8>], Stop> {
        let replies = self.replies.next().ok_or(Stop(Next::Calls { calls, is_last: false }))?;
        replies
            .iter()
            .find(|reply| reply.starts_with(b"-"))
            .map_or(Ok(replies), |error| Err(Stop(Next::Reply(error.clone()))))
    }

    fn to_all(&self, words: &[Vec<u8>]) -> Vec<Call> {
        let words = Vec::from_iter(words.iter().map(Vec::as_slice));
        self.shards.iter().map(|&slot| self.call(slot, &words)).collect()
    }

    fn call(&self, slot: u16, words: &[&[u8]]) -> Call {
        let flags = self.command.flags;
        let memory = match self.step.memory {
            Memory::Usual if flags.contains(Flags::DENYOOM) => Memory::Needed,
            memory => memory,
        };
        Call {
            slot,
            may_write: flags.contains(Flags::WRITE),
            step: SlotCommand { memory, ..SlotCommand::new(self.step.database, words) },
        }
    }

    fn name(&self) -> &'a [u8] {
        self.step.words.request().argument(1)
    }

    fn arguments(&self) -> Arguments<'a> {
        Arguments::of(self.command, self.step.words.request())
    }
}

impl From<ErrorReply> for Stop {
    fn from(error: ErrorReply) -> Self {
        Self(Next::Reply(error_reply(&error)))
    }
}
