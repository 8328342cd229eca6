//! Dictionaries that complete a prefix, and the commands `FT.SUG*`.
//! A dictionary is a key, and needs no index.
//!
//! The scores and the stored form follow the replies of RediSearch 1.2.

mod dictionary;
mod ranking;
mod stored;
#[cfg(test)]
mod tests;

pub use stored::TYPE;

use dictionary::{Dictionary, Suggestion};
use ranking::Query;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_store::context::Editor;
use shoal_store::long_read::{many_elements, sets_aside};
use shoal_store::module::Module;
use shoal_store::{Change, KeyContext};

/// The maximum length of a suggestion or a prefix.
const TEXT_BYTES_MAX: usize = 4096;
const DEFAULT_RESULTS: usize = 5;

const TOO_LONG: ErrorReply = ErrorReply::new("ERR A suggestion or a prefix can have at most 4096 bytes");
const BAD_SCORE: ErrorReply = ErrorReply::new("ERR invalid score");
const BAD_MAX: ErrorReply = ErrorReply::new("ERR MAX must be a positive integer");

/// `FT.SUGADD key string score [INCR] [PAYLOAD payload]`.
/// As in Redis, an empty string or a score of 0 changes nothing.
pub fn ft_sugadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let text = take_text(&mut arguments)?;
    let score = arguments.take_f64().ok().filter(|score| !score.is_nan()).ok_or(BAD_SCORE)?;
    let mut increments = false;
    let mut payload = b"".as_slice();
    loop {
        if arguments.take_keyword("INCR") {
            increments = true;
        } else if arguments.take_keyword("PAYLOAD") {
            payload = arguments.take()?;
        } else {
            break;
        }
    }
    arguments.finish()?;
    let is_change = !text.is_empty() && score != 0.0;
    let add = |dictionary: &mut Dictionary, reply: &mut Reply<'_>| {
        if is_change {
            dictionary.add(Suggestion::new(text, score, payload), increments);
        }
        reply.integer(dictionary.count() as i64);
    };
    if let Some(found) = context.find_module_for_write::<Dictionary>(key)? {
        return context.edit_module(found, key, |dictionary: &mut Dictionary, Editor { reply, .. }| {
            add(dictionary, reply);
            Ok(Change::QUIET.times(usize::from(is_change)))
        });
    }
    let mut dictionary = Dictionary::default();
    add(&mut dictionary, &mut *context.reply);
    if is_change {
        context.store(None, key, Module::new(dictionary).into(), None, Change::QUIET);
    }
    Ok(())
}

/// `FT.SUGGET key prefix [FUZZY] [TRIM] [WITHSCORES] [WITHPAYLOADS] [MAX count]`
pub fn ft_sugget(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let prefix = take_text(&mut arguments)?;
    let mut query = Query { prefix, results_max: DEFAULT_RESULTS, ..Query::default() };
    loop {
        if arguments.take_keyword("MAX") {
            query.results_max = arguments.take_count(1, BAD_MAX)?;
        } else if !arguments.take_flag([
            ("FUZZY", &mut query.is_fuzzy),
            ("TRIM", &mut query.trims),
            ("WITHSCORES", &mut query.with_scores),
            ("WITHPAYLOADS", &mut query.with_payloads),
        ]) {
            break;
        }
    }
    arguments.finish()?;
    let Some(found) = context.find_module::<Dictionary>(key)? else {
        context.reply.array(0);
        return Ok(());
    };
    // Only the search itself shows its effort. If this thread must answer, the effort has no limit.
    let effort_max = many_elements(context);
    let has_answered = context
        .read_module(found, |dictionary: &Dictionary, reply| answer(dictionary, &query, effort_max, reply));
    if !has_answered {
        sets_aside(context, effort_max, [key]);
    }
    Ok(())
}

/// `FT.SUGDEL key string`. The case of the string matters. The key ends with its last suggestion.
pub fn ft_sugdel(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let text = take_text(&mut arguments)?;
    arguments.finish()?;
    let Some(found) = context.find_module_for_write::<Dictionary>(key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let (position, count) =
        context.read_module(found, |dictionary: &Dictionary, _| (dictionary.find(text), dictionary.count()));
    match position {
        None => {}
        Some(_) if count == 1 => context.remove(found, key, Change::QUIET),
        Some(position) => context.edit_module(found, key, |dictionary: &mut Dictionary, _| {
            dictionary.remove(position);
            Ok(Change::QUIET)
        })?,
    }
    context.reply.integer(i64::from(position.is_some()));
    Ok(())
}

/// `FT.SUGLEN key`
pub fn ft_suglen(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    arguments.finish()?;
    let count = match context.find_module::<Dictionary>(key)? {
        Some(found) => context.read_module(found, |dictionary: &Dictionary, _| dictionary.count()),
        None => 0,
    };
    context.reply.integer(count as i64);
    Ok(())
}

fn take_text<'a>(arguments: &mut Arguments<'a>) -> Result<&'a [u8], ErrorReply> {
    let text = arguments.take()?;
    if text.len() <= TEXT_BYTES_MAX { Ok(text) } else { Err(TOO_LONG) }
}

/// Writes the best suggestions. Writes nothing and returns false if they need more than `effort_max`.
fn answer(dictionary: &Dictionary, query: &Query<'_>, effort_max: usize, reply: &mut Reply<'_>) -> bool {
    let Some(best) = query.best(dictionary, effort_max) else { return false };
    reply.array(best.len() * (1 + usize::from(query.with_scores) + usize::from(query.with_payloads)));
    for (score, suggestion) in best {
        reply.bulk(suggestion.text());
        if query.with_scores {
            reply.double(f64::from(score));
        }
        if query.with_payloads {
            match suggestion.payload() {
                [] => reply.null(),
                payload => reply.bulk(payload),
            }
        }
    }
    true
}
