//! TS.READ, which can wait for samples. Source of the rules: the documentation of Redis 8.10.

use super::Lookup;
use super::read::is_set_aside;
use crate::series::Series;
use crate::view::View;
use shoal_protocol::errors::wrong_arity;
use shoal_protocol::join::series::Range;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest};
use shoal_store::commands::timeout::timeout_given_in_ms;
use shoal_store::{Block, KeyContext, TimeoutReply, Type};

const BAD_MIN_COUNT: ErrorReply = ErrorReply::new("ERR TSDB: min_count must be a positive integer");
const BAD_MAX_COUNT: ErrorReply = ErrorReply::new("ERR TSDB: MAX_COUNT must be a positive integer");
const MIN_ABOVE_MAX: ErrorReply = ErrorReply::new("ERR TSDB: min_count must not be greater than MAX_COUNT");
const CANNOT_BLOCK: ErrorReply =
    ErrorReply::new("ERR TSDB: TS.READ cannot block in a transaction or script. Omit BLOCK");

/// The highest number that an argument can have.
const ALL: usize = i64::MAX as usize;

struct Options {
    timeout_ms: u64,
    /// 0 without BLOCK.
    min_count: usize,
    max_count: usize,
}

pub(crate) fn read(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let start = arguments.take()?;
    let options = Options::take(context, arguments)?;
    let found = context.find_module::<Series>(key)?;
    let last_ms =
        found.and_then(|found| Lookup::new(context).at(found).samples.last()).map(|last| last.time_ms);
    // The start after a sample at the highest time does not fit into an `i64`.
    let start_ms: u64 = match start {
        b"-" => 0,
        b"+" => last_ms.map_or(0, i64::unsigned_abs),
        b"$" => last_ms.map_or(0, |last_ms| last_ms.unsigned_abs() + 1),
        word => parse_time(word).ok_or(crate::errors::BAD_TIME)?,
    };
    let Some((found, from_ms)) = found.zip(i64::try_from(start_ms).ok()) else {
        return options.wait(context, key, start_ms);
    };
    let range = Range { from_ms, to_ms: i64::MAX, count: options.max_count, ..Range::default() };
    if !has_enough(&Lookup::new(context).at(found), &range, options.min_count) {
        return options.wait(context, key, start_ms);
    }
    if !is_set_aside(context, &[(key, found)], &range) {
        let max_bytes = context.access.reply_max_bytes;
        let (lookup, reply) = Lookup::with_reply(context);
        View::new(&lookup.at(found).samples, None, &range).write(reply, max_bytes);
    }
    Ok(())
}

impl Options {
    fn take(context: &KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        let mut options = Self { timeout_ms: 0, min_count: 0, max_count: ALL };
        while !arguments.is_empty() {
            if options.min_count == 0 && arguments.remaining() >= 3 && arguments.take_keyword("BLOCK") {
                options.timeout_ms = timeout_given_in_ms(context.now, arguments.take()?)?;
                options.min_count = arguments.take_count(1, BAD_MIN_COUNT)?;
            } else if arguments.take_option("MAX_COUNT") {
                options.max_count = arguments.take_count(1, BAD_MAX_COUNT)?;
            } else {
                return Err(wrong_arity("ts.read"));
            }
        }
        if options.min_count > options.max_count { Err(MIN_ABOVE_MAX) } else { Ok(options) }
    }

    /// Handles a read that finds too few samples. Its retries have the time instead of `+` or `$`.
    fn wait(&self, context: &mut KeyContext<'_, '_>, key: &[u8], start_ms: u64) -> Outcome {
        if self.min_count == 0 {
            context.reply.array(0);
            return Ok(());
        }
        if context.access.deny_blocking {
            return Err(CANNOT_BLOCK);
        }
        let Self { timeout_ms, min_count, max_count } = self;
        let request = |words: String| {
            OwnedRequest::new(
                [b"TS.READ".as_slice(), key].into_iter().chain(words.split(' ').map(str::as_bytes)),
            )
        };
        context.block(Block {
            keys: vec![key.to_vec()],
            kind: Type::Module,
            timeout_ms: *timeout_ms,
            on_timeout: TimeoutReply::EmptyArray,
            retry: Some(request(format!("{start_ms} MAX_COUNT {max_count} BLOCK {timeout_ms} {min_count}"))),
            last_try: Some(request(format!("{start_ms} MAX_COUNT {max_count}"))),
            until_key_goes: true,
            retry_after_ms: None,
        });
        Ok(())
    }
}

/// Each new sample repeats this check. So it decodes samples only if their chunks have enough.
fn has_enough(series: &Series, range: &Range, count: usize) -> bool {
    let chunks = series.samples.chunks(range.from_ms, range.to_ms).take(count);
    chunks.map(|chunk| chunk.len()).sum::<usize>() >= count
        && series.samples.scan(range.from_ms, range.to_ms, false).take(count).count() == count
}

fn parse_time(word: &[u8]) -> Option<u64> {
    word.iter().all(u8::is_ascii_digit).then(|| str::from_utf8(word).ok()?.parse().ok())?
}
