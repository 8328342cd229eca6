//! The cases in which the versions of Redis and Valkey disagree about data commands, so that Shoal cannot equal all of them.
//! `docs/development/differences.md` lists them.

use super::compare::is_named;
use super::generate::Reference;
use shoal_protocol::command::Command;
use shoal_protocol::value::Value;

/// The commands for expiring fields, and HGETDEL.
pub const FIELD_COMMANDS: &[&str] = &[
    "hexpire",
    "hpexpire",
    "hexpireat",
    "hpexpireat",
    "httl",
    "hpttl",
    "hexpiretime",
    "hpexpiretime",
    "hpersist",
    "hgetex",
    "hsetex",
    "hgetdel",
];

/// Parts of error texts that mean the same, in Shoal and in another server.
const SAME_ERRORS: &[(&str, &str)] = &[
    ("Unbalanced 'xread'", "Unbalanced 'xread'"),
    ("The + ID is meaningless", "Invalid stream ID"),
    ("invalid numkeys value", "invalid numkeys value"),
    ("syntax error", "wrong number of key-value pairs"),
    ("unknown command 'NoSuchCommand', with args beginning with: ", "unknown command 'NoSuchCommand'"),
    ("Invalid event class character", "Invalid event class character"),
    (
        "'maxmemory-samples') - argument must be between 1 and",
        "'maxmemory-samples') - argument must be between 1 and 64",
    ),
    ("Unknown flags found", "Unknown flags found"),
    ("Unknown capa found", "Unknown capa found"),
    ("could not decode requested zset member", "does not exist"),
];

/// Whether a command has another effect on the data or events of this server. Such a command is not sent.
pub fn has_other_effect(peer: Reference, words: &[Vec<u8>]) -> bool {
    let has = |text: &str| words.iter().skip(2).any(|word| word.eq_ignore_ascii_case(text.as_bytes()));
    let named = |names: &[&str]| names.iter().any(|name| is_named(words, name));
    let after = |options: &'static [&str]| {
        let is_option =
            |word: &[u8]| options.iter().any(|option| word.eq_ignore_ascii_case(option.as_bytes()));
        words.windows(2).filter(move |pair| is_option(&pair[0])).map(|pair| &pair[1])
    };
    let is_past = named(&["set", "msetex"])
        && [(&["exat"], 2_000_000_000), (&["pxat"], 2_000_000_000_000)]
            .into_iter()
            .any(|(option, future)| after(option).any(|time| number(time).is_some_and(|time| time < future)));
    match peer {
        Reference::Previous => false,
        _ if named(&["lset"]) => {
            words.get(2).and_then(|word| number(word)).is_some_and(|index| i32::try_from(index).is_err())
        }
        Reference::Redis70 => false,
        // The check of a name ends at a zero byte.
        _ if named(&["client", "hello"]) && words.iter().any(|word| word.contains(&0)) => true,
        Reference::Redis72 => false,
        _ if has_number_beyond_newer_range(words) => true,
        Reference::Redis8 => {
            is_past
                || named(&["hsetex"]) && (has("nx") || has("xx"))
                // Redis ignores CLAIM after the first stream whose history is read.
                || named(&["xreadgroup"]) && has("claim") && reads_history_first(words)
                || named(&["xadd", "xtrim"]) && has("~") && (has("delref") || has("acked"))
                // Redis sends two replies.
                || named(&["set"]) && has("get") && after(&["ifdeq", "ifdne"]).any(|digest| digest.len() != 16)
        }
        Reference::Valkey => {
            let group = words.first().and_then(|name| Command::lookup(name)).map_or("", |row| row.group);
            is_past
                || group == "geo" && has("storedist")
                || named(&["set"]) && after(&["ifeq"]).count() > 1
                || named(&["set"]) && has("ifeq") && (has("nx") || has("xx"))
                || group == "sorted-set"
                    && (has("0x10") || after(&["limit"]).any(|offset| offset.starts_with(b"-")))
                || has_extreme_field_time(words)
                || named(FIELD_COMMANDS) && !ends_with_fields(words)
        }
    }
}

/// Whether a command gives fields a time that is negative or near the limit, which Valkey sets much higher.
fn has_extreme_field_time(words: &[Vec<u8>]) -> bool {
    let named = |names: &[&str]| names.iter().any(|name| is_named(words, name));
    let is_extreme = |time: &[u8]| {
        number(time).is_some_and(|time| !(0..=9_000_000_000_000).contains(&time) || time == 99_999_999_999)
    };
    let is_option = |word: &[u8]| {
        ["ex", "px", "exat", "pxat"].iter().any(|option| word.eq_ignore_ascii_case(option.as_bytes()))
    };
    named(&FIELD_COMMANDS[..4]) && words.get(2).is_some_and(|time| is_extreme(time))
        || named(FIELD_COMMANDS) && words.windows(2).any(|pair| is_option(&pair[0]) && is_extreme(&pair[1]))
}

/// Whether a command has a number that Redis 8 and Valkey refuse, while 7.2 takes it.
fn has_number_beyond_newer_range(words: &[Vec<u8>]) -> bool {
    let third = words.get(2).and_then(|word| number(word));
    let is_many_samples = |pair: &[Vec<u8>]| {
        pair[0] == b"maxmemory-samples" && number(&pair[1]).is_some_and(|count| count > 64)
    };
    is_named(words, "lrem") && third == Some(i64::MIN)
        || is_named(words, "config") && words.windows(2).any(is_many_samples)
}

/// Whether the time of EXPIRE or a similar command has passed.
fn expires_at_once(words: &[Vec<u8>]) -> bool {
    let ends = [("expire", 1), ("pexpire", 1), ("expireat", 2_000_000_000), ("pexpireat", 2_000_000_000_000)];
    let time = words.get(2).and_then(|word| number(word));
    ends.iter().any(|(name, end)| is_named(words, name) && time.is_some_and(|time| time < *end))
}

/// Whether a command has other events in this server, or another order of them.
pub fn has_other_events(peer: Reference, words: &[Vec<u8>]) -> bool {
    let is_expiry =
        |word: &Vec<u8>| [&b"ex"[..], b"px", b"exat", b"pxat"].contains(&&*word.to_ascii_lowercase());
    let is_past = |word: &Vec<u8>| matches!(word.as_slice(), b"0" | b"1");
    match peer {
        Reference::Redis70 | Reference::Redis72 | Reference::Previous => false,
        Reference::Redis8 => is_named(words, "msetex") && words.iter().any(is_expiry),
        // Valkey reports a deletion by a time in the past as an expiry.
        Reference::Valkey => {
            FIELD_COMMANDS[..4].iter().any(|name| is_named(words, name)) && words.get(2).is_some_and(is_past)
                || expires_at_once(words)
                || words.windows(2).any(|pair| is_expiry(&pair[0]) && is_past(&pair[1]))
        }
    }
}

/// Whether XREADGROUP has two streams, and does not ask the first one for new entries.
fn reads_history_first(words: &[Vec<u8>]) -> bool {
    matches!(words, [.., streams, _, _, first, _] if streams.eq_ignore_ascii_case(b"streams") && first != b">")
}

/// Whether the last words are a list of fields. Valkey accepts no options after it, and does not always check its first word.
fn ends_with_fields(words: &[Vec<u8>]) -> bool {
    let list = words
        .iter()
        .skip(2)
        .position(|word| word.eq_ignore_ascii_case(b"fields"))
        .and_then(|at| words.get(at + 3..));
    let Some([count, rest @ ..]) = list else { return false };
    let width = if is_named(words, "hsetex") { 2 } else { 1 };
    number(count).is_none_or(|count| count <= 0 || count >= rest.len().div_ceil(width) as i64)
}

/// Accepts errors with the same meaning.
pub fn same_error(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    SAME_ERRORS.iter().any(|(own, other)| says(ours, own) && says(theirs, other))
}

/// Accepts that Valkey checks the arguments and the key in another order, and has other texts.
pub fn other_checks(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    ours.is_error() && theirs.is_error()
        || is_named(words, "hsetex") && ours.is_error() && *theirs == Value::Integer(0)
        || is_named(words, "getex") && matches!(ours, Value::Null(_)) && theirs.is_error()
}

/// Accepts that a server refuses a read which another version allows.
pub fn refused_read(words: &[Vec<u8>], _: &Value, theirs: &Value) -> bool {
    let is_empty = |at: usize| words.get(at).is_some_and(Vec::is_empty);
    is_named(words, "bitcount") && words.len() == 3 && says(theirs, "syntax error")
        || is_named(words, "xread")
            && words.iter().any(|word| word == b"+")
            && says(theirs, "Invalid stream ID")
        || is_named(words, "scan") && is_empty(1) && says(theirs, "invalid cursor")
        || ["hscan", "sscan", "zscan"].iter().any(|name| is_named(words, name))
            && is_empty(2)
            && says(theirs, "invalid cursor")
        || is_named(words, "scan") && says(theirs, "unknown type name")
        || is_named(words, "client") && says(theirs, "client-id should be greater than 0")
}

/// Accepts that Valkey finds no entry for `+` if the last generated identifier has none.
pub fn lacks_last_entry(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let streams = |value: &Value| match value {
        Value::Map(pairs) => {
            pairs.iter().map(|(key, entries)| Value::Array(vec![key.clone(), entries.clone()])).collect()
        }
        value => value.as_elements().unwrap_or_default().to_vec(),
    };
    let (own, other) = (streams(ours), streams(theirs));
    let pluses = words.iter().filter(|word| *word == b"+").count();
    !theirs.is_error()
        && (other.len() + 1..=other.len() + pluses).contains(&own.len())
        && other.iter().all(|stream| own.contains(stream))
}

/// Accepts coordinates with other digits. Shoal prints 17 digits after the point, and Redis 8 the shortest exact ones.
pub fn same_coordinates(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    same_but(ours, theirs, &|ours, theirs| {
        let degrees = |value: &Value| value.as_text().and_then(|text| text.parse::<f64>().ok());
        ours.as_bytes().is_some_and(|text| text.len() > 12)
            && degrees(ours).zip(degrees(theirs)).is_some_and(|(ours, theirs)| (ours - theirs).abs() < 1e-16)
    })
}

/// Accepts the encodings of strings and of hashes with expiring fields, which each version chooses by other limits.
/// Redis also loads a set above `set-max-intset-entries` as a table, and applies a lowered limit when a field is replaced.
pub fn other_encoding(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let pair = (ours.as_bytes().unwrap_or_default(), theirs.as_bytes().unwrap_or_default());
    words.get(1).is_some_and(|name| name.eq_ignore_ascii_case(b"encoding"))
        && matches!(
            pair,
            (b"embstr", b"raw")
                | (b"raw", b"embstr")
                | (b"listpack", b"listpackex" | b"hashtable" | b"quicklist")
                | (b"quicklist", b"listpack")
                | (b"listpackex", b"hashtable" | b"listpack")
        )
}

/// Whether two replies have the same shape, and each pair of their parts is equal or accepted.
pub fn same_but(ours: &Value, theirs: &Value, accepts: &dyn Fn(&Value, &Value) -> bool) -> bool {
    match (ours, theirs) {
        _ if ours == theirs || accepts(ours, theirs) => true,
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| same_but(ours, theirs, accepts))
        }
        (Value::Map(ours), Value::Map(theirs)) => {
            ours.len() == theirs.len()
                && ours
                    .iter()
                    .zip(theirs)
                    .all(|(ours, theirs)| ours.0 == theirs.0 && same_but(&ours.1, &theirs.1, accepts))
        }
        _ => false,
    }
}

fn says(value: &Value, part: &str) -> bool {
    value.is_error() && value.as_text().is_some_and(|text| text.contains(part))
}

fn number(word: &[u8]) -> Option<i64> {
    shoal_protocol::number::parse_i64(word)
}
