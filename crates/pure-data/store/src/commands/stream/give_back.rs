//! XNACK, which gives pending entries back to their group. Source of the rules: Redis 8.8.
//!
//! The entries stay pending, but have no consumer.
//! They count as idle for any time, so each claim can take them at once.

use super::{ids, no_key_or_group};
use crate::context::{Change, Editor, KeyContext};
use crate::types::stream::{Pending, Stream, StreamId};
use shoal_protocol::{Arguments, ErrorReply, Outcome};

const UNKNOWN_MODE: ErrorReply = ErrorReply::new("ERR mode must be SILENT, FAIL, or FATAL");
const COUNT: ErrorReply = ErrorReply::new("ERR numids must be a positive integer");
const OTHER_COUNT: ErrorReply = ErrorReply::new("ERR number of IDs doesn't match numids");
const NO_IDS: ErrorReply = ErrorReply::new("ERR syntax error, expected IDS keyword");
const NEGATIVE_DELIVERIES: ErrorReply = ErrorReply::new("ERR Invalid RETRYCOUNT value, must be >= 0");

/// The new number of deliveries.
#[derive(Clone, Copy)]
enum Deliveries {
    OneLess,
    Same,
    Exactly(u64),
}

struct Options {
    deliveries: Deliveries,
    /// Entries that are not pending become pending.
    force: bool,
    ids: Vec<StreamId>,
}

impl Options {
    fn parse(mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        const MODES: [(&str, Deliveries); 3] = [
            ("SILENT", Deliveries::OneLess),
            ("FAIL", Deliveries::Same),
            ("FATAL", Deliveries::Exactly(Pending::FATAL)),
        ];
        let mut deliveries = arguments.take_choice(MODES).ok_or(UNKNOWN_MODE)?;
        let mut force = false;
        let mut words = None;
        while !arguments.is_empty() {
            if arguments.take_option("IDS") {
                let count = Some(arguments.take_count(1, COUNT)?)
                    .filter(|count| i32::try_from(*count).is_ok())
                    .ok_or(COUNT)?;
                words = Some(arguments.take_many(count).map_err(|_| OTHER_COUNT)?);
            } else if arguments.take_option("RETRYCOUNT") {
                deliveries = Deliveries::Exactly(
                    u64::try_from(arguments.take_i64()?).map_err(|_| NEGATIVE_DELIVERIES)?,
                );
            } else if arguments.take_keyword("FORCE") {
                force = true;
            } else {
                return Err(ErrorReply::with_words(
                    "ERR Unrecognized XNACK option '{}'",
                    &[arguments.take()?],
                ));
            }
        }
        let ids = words.ok_or(NO_IDS)?.into_iter().map(ids::strict).collect::<Result<_, _>>()?;
        Ok(Self { deliveries, force, ids })
    }
}

pub(crate) fn xnack(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let found =
        context.find_collection_for_write::<Stream>(key)?.ok_or_else(|| no_key_or_group(key, name))?;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        let (log, group) =
            stream.log_and_group_to_give_back(name).ok_or_else(|| no_key_or_group(key, name))?;
        let options = Options::parse(arguments)?;
        let mut count = 0;
        for id in options.ids {
            let before = match group.pending(id) {
                Some(pending) => pending.deliveries,
                None if options.force && log.contains(id) => 0,
                None => continue,
            };
            let deliveries = match options.deliveries {
                Deliveries::OneLess => before.saturating_sub(1),
                Deliveries::Same => before,
                Deliveries::Exactly(deliveries) => deliveries,
            };
            group.deliver(id, Pending { consumer: None, delivered_ms: 0, deliveries });
            count += 1;
        }
        reply.integer(count as i64);
        // The change is observed, because clients that wait with CLAIM can take the entries now.
        Ok(Change::QUIET.times(count))
    })
}
