//! Splits a command that has too many words for a script.

use crate::live::batch::DestinationCommand;
use shoal_protocol::CommandId;
use shoal_spanning::SlotCommand;

/// The maximum number of words that Lua passes to a command.
const WORDS_MAX: usize = 7900;
const ZADD_OPTIONS: [&str; 5] = ["NX", "XX", "GT", "LT", "CH"];

/// Returns commands with the same effect, or `None` if there are none.
pub(super) fn split(step: &DestinationCommand) -> Option<Vec<DestinationCommand>> {
    if step.call.words.count() <= WORDS_MAX {
        return Some(vec![step.clone()]);
    }
    let words = Vec::from_iter(step.call.words.iter());
    let (head_words, item_words) = shape(step.command.id, &words)?;
    let (head, items) = words.split_at(head_words);
    let piece = |items| {
        DestinationCommand::new(step.command, SlotCommand::new(step.call.database, [head, items].concat()))
    };
    Some(items.chunks((WORDS_MAX - head_words) / item_words * item_words).map(piece).collect())
}

/// The number of words before the first item, and of each item.
fn shape(id: CommandId, words: &[&[u8]]) -> Option<(usize, usize)> {
    use CommandId as Id;
    let is_option =
        |word: &&&[u8]| ZADD_OPTIONS.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()));
    Some(match id {
        Id::Del | Id::Unlink => (1, 1),
        Id::Mset | Id::Msetnx => (1, 2),
        Id::Lpush | Id::Lpushx | Id::Rpush | Id::Rpushx | Id::Sadd | Id::Pfadd => (2, 1),
        Id::Srem | Id::Hdel | Id::Zrem | Id::Xdel => (2, 1),
        Id::Hset | Id::Hmset => (2, 2),
        Id::Xack => (3, 1),
        Id::Zadd => (2 + words[2..].iter().take(ZADD_OPTIONS.len()).take_while(is_option).count(), 2),
        _ => return None,
    })
}
