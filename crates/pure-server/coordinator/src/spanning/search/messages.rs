//! The requests `FT._SHARD ASK` and `PURGE`, and their reply.
//!
//! ```text
//!  ASK index digest timeout waits question SHARE     SHARE = slots arriving [skipped-key …]
//!  PURGE index digest SHARE
//!  reply: [answered slots, [[target, slots, key …] …], answer]
//! ```

use crate::spanning::sweep::Share;
use shoal_formats::catalogue::Record;
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::{Arguments, ErrorReply, Reply, SlotRanges, SlotSet, errors};
use shoal_query::Subject;
use shoal_search::Catalogue;
use shoal_search::shard::{Asked, COMMAND};
use shoal_spanning::Peer;
use std::collections::BTreeMap;

/// The answers to PURGE. After [`UNFINISHED`], the request is repeated.
pub const PURGED: &[u8] = b"$0\r\n\r\n";
pub const UNFINISHED: &[u8] = b"+MORE\r\n";
pub(super) const OTHER_DEFINITION: ErrorReply =
    ErrorReply::new("TRYAGAIN The shards have different definitions of this index");

/// The part of a share for which a node has answered.
pub struct Coverage {
    pub slots: SlotSet,
    /// The documents of these slots that other nodes may have.
    pub moved: BTreeMap<Peer, Share>,
}

pub(super) struct Ask<'a> {
    pub timeout_ms: u64,
    pub awaits_scan: bool,
    pub question: &'a [u8],
}

/// The words before the share. Without a question, they are those of PURGE.
pub(super) fn head(index: &[u8], digest: u64, ask: Option<Ask<'_>>) -> Vec<Vec<u8>> {
    let verb: &[u8] = if ask.is_some() { b"ASK" } else { b"PURGE" };
    let mut words = vec![COMMAND.into(), verb.into(), index.into(), number(digest)];
    words.extend(
        ask.into_iter()
            .flat_map(|ask| [number(ask.timeout_ms), number(ask.awaits_scan.into()), ask.question.into()]),
    );
    words
}

/// The request RECORDS of a node with this catalogue.
pub(super) fn records_unless(known: &Catalogue) -> Vec<Vec<u8>> {
    vec![COMMAND.into(), b"RECORDS".into(), number(known.digest())]
}

/// The request PAGE of a node with this catalogue.
pub(super) fn page_unless(known: &Catalogue, after: Option<&Record>) -> Vec<Vec<u8>> {
    [COMMAND.into(), b"PAGE".into(), number(known.digest())]
        .into_iter()
        .chain(after.map(Record::encode))
        .collect()
}

/// Reads the index and its digest.
pub fn take_subject(catalogue: &Catalogue, arguments: &mut Arguments<'_>) -> Result<Subject, ErrorReply> {
    let name = arguments.take()?;
    let digest = arguments.take_i64()?.cast_unsigned();
    catalogue
        .subject(name)
        .ok()
        .filter(|(_, own)| *own == digest)
        .map(|(subject, _)| subject)
        .ok_or(OTHER_DEFINITION)
}

/// Reads the arguments of ASK. Returns those of the share too.
pub fn read_question(mut rest: Arguments<'_>) -> Result<(Asked<'_>, Arguments<'_>), ErrorReply> {
    let index = rest.take()?;
    let _digest = rest.take()?;
    let timeout_ms = rest.take_i64()?.cast_unsigned();
    let awaits_scan = rest.take_i64()? != 0;
    Ok((Asked { index, question: rest.take()?, timeout_ms, awaits_scan }, rest))
}

impl Share {
    /// Reads the last arguments of ASK or PURGE.
    pub fn take(mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        let slots = slots_in(arguments.take()?).ok_or(errors::SYNTAX)?;
        let is_arriving = arguments.take_i64()? != 0;
        Ok(Self { slots, is_arriving, skipped_keys: arguments.rest().map(Vec::from).collect() })
    }

    pub(super) fn words(&self, head: &[Vec<u8>]) -> Vec<Vec<u8>> {
        [head, &[text_of(&self.slots), number(self.is_arriving.into())], &self.skipped_keys].concat()
    }
}

impl Coverage {
    /// Begins a reply. The answer or an error must follow.
    pub fn write(&self, reply: &mut Reply<'_>) {
        reply.array(3);
        reply.bulk(&text_of(&self.slots));
        reply.array(self.moved.len());
        for (target, share) in &self.moved {
            reply.bulks([&[target.0.to_vec(), text_of(&share.slots)], &share.skipped_keys[..]].concat());
        }
    }

    /// Returns the encoded answer too.
    pub(super) fn read(reply: &[u8]) -> Option<(Self, &[u8])> {
        let [slots, moved, answer] = elements(reply)?[..] else { return None };
        let share = |reply| {
            let mut words = elements(reply)?.into_iter().map(bulk);
            let target = Peer(words.next()??.try_into().ok()?);
            let slots = slots_in(words.next()??)?;
            Some((
                target,
                Share { slots, is_arriving: true, skipped_keys: words.flatten().map(Vec::from).collect() },
            ))
        };
        let moved = elements(moved)?.into_iter().map(share).collect::<Option<_>>()?;
        Some((Self { slots: slots_in(bulk(slots)?)?, moved }, answer))
    }
}

pub(super) fn number(value: u64) -> Vec<u8> {
    value.cast_signed().to_string().into_bytes()
}

fn text_of(slots: &SlotSet) -> Vec<u8> {
    slots.ranges().with_commas().into_bytes()
}

fn slots_in(text: &[u8]) -> Option<SlotSet> {
    if text.is_empty() { Some(SlotSet::empty()) } else { Some(SlotRanges::parse(text)?.to_set()) }
}
