//! Recognises simple scripts that use only their declared keys.
//! They never need another shard, so they need no trial.
//!
//! The check reads words, and knows no grammar. Comments and strings count as code, which can only cause a
//! simple script to be rejected.

use shoal_protocol::Command;
use shoal_protocol::command::{Flags, Properties};

/// Longer scripts are not checked, because a forwarding node checks the text of each EVAL.
const TEXT_MAX_BYTES: usize = 2048;

/// Whether each command has a fixed name and one key, which is `KEYS[n]` or a local name for that.
pub fn names_all_keys(text: &[u8]) -> bool {
    if text.len() > TEXT_MAX_BYTES {
        return false;
    }
    let words = words_of(text);
    let mut aliases: Vec<&[u8]> = Vec::new();
    let mut rest = words.as_slice();
    while let [word, after @ ..] = rest {
        rest = match (*word, after) {
            (b"local", [name, b"=", b"KEYS", b"[", _, b"]", next, ..]) if begins_statement(next) => {
                aliases.push(name);
                &after[6..]
            }
            (
                b"redis" | b"server",
                [b".", b"call" | b"pcall", b"(", b"'" | b"\"", name, _, b",", key @ ..],
            ) => match key {
                [b"KEYS", b"[", _, b"]", end, rest @ ..] if has_one_key(name, end) => rest,
                [alias, end, rest @ ..] if aliases.contains(alias) && has_one_key(name, end) => rest,
                _ => return false,
            },
            (b"redis" | b"server", [b".", name, ..]) if !name.ends_with(b"call") => after,
            (b"redis" | b"server" | b"KEYS" | b"_G" | b"getfenv" | b"loadstring" | b"load", _) => {
                return false;
            }
            _ if aliases.contains(word) => return false,
            _ => after,
        };
    }
    true
}

/// Whether the first argument of a command is its only key. `end` is the word after that argument.
fn has_one_key(name: &[u8], end: &[u8]) -> bool {
    Command::lookup(name).is_some_and(|command| {
        let has_no_other = end == b")" || end == b"," && command.last_key == 1;
        command.first_key == 1
            && has_no_other
            && !command.flags.contains(Flags::MOVABLEKEYS)
            && !command.has(Properties::FOLLOWS_LINKS)
    })
}

/// Whether a word cannot continue an expression.
fn begins_statement(word: &[u8]) -> bool {
    matches!(word, b"local" | b"if" | b"for" | b"return" | b"redis" | b"server" | b";")
}

/// The names and numbers, and each other character except for spaces.
fn words_of(text: &[u8]) -> Vec<&[u8]> {
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let words = text.chunk_by(|one, next| is_of_name(one) && is_of_name(next));
    words.filter(|word| !word[0].is_ascii_whitespace()).collect()
}

#[cfg(test)]
mod tests {
    use super::names_all_keys;

    #[test]
    fn only_plain_uses_of_declared_keys_pass() {
        for (text, expected) in [
            ("return 1", true),
            ("if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call(\"DEL\",KEYS[1]) end", true),
            ("local key = KEYS[1] local n = redis.call('incr', key) return redis.status_reply('x')", true),
            ("return redis.call('get', KEYS[1] .. ':x')", false),
            ("return redis.call('get', ARGV[1])", false),
            ("return redis.call('rename', KEYS[1], 'x')", false),
            ("return redis.call('keys', KEYS[1])", false),
            ("return redis.call(ARGV[1], KEYS[1])", false),
            ("local call = redis.call return call('get', 'x')", false),
            ("local r = redis return r.call('get', 'x')", false),
            ("local key = KEYS[1] .. 'x' return redis.call('get', key)", false),
            ("local key = KEYS[1] local a = 1 key = 'x' return redis.call('get', key)", false),
            ("KEYS[1] = 'x' return redis.call('get', KEYS[1])", false),
        ] {
            assert_eq!(names_all_keys(text.as_bytes()), expected, "{text}");
        }
    }
}
