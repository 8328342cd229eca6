//! Decides when two replies count as equal. Each rule has a name, and `docs/development/differences.md`
//! lists the same names with the reasons.

use super::data_versions::{self, FIELD_COMMANDS, same_but};
use super::generate::Reference;
use super::peer::Answer;
use super::{releases, users, vectors};
use shoal_protocol::command::Command;
use shoal_protocol::value::Value;

/// The accepted difference between two times, in milliseconds. A command runs on one server after the other.
const CLOCK_SLACK_MS: i64 = 1500;

/// The lower limit for Unix times in replies about streams. Counts are far below this number.
const SMALLEST_TIME_MS: i64 = 1_000_000_000;

/// A way in which replies may differ.
pub struct Rule {
    pub name: &'static str,
    /// The servers that differ in this way.
    peers: &'static [Reference],
    /// The commands of the rule. An empty list means all commands.
    commands: &'static [&'static str],
    /// Whether the rule accepts the difference between these two replies.
    accepts: fn(&[Vec<u8>], &Value, &Value) -> bool,
}

const ALL: &[Reference] = &[Reference::Redis70, Reference::Redis72, Reference::Redis8, Reference::Valkey];
const OLD: &[Reference] = &[Reference::Redis70];

/// All rules. The first one that accepts a difference is used.
pub const RULES: &[Rule] = &[
    Rule { name: "order", peers: ALL, commands: &[], accepts: same_elements },
    Rule { name: "cursor", peers: ALL, commands: &["scan"], accepts: both_pages },
    Rule {
        name: "random",
        peers: ALL,
        commands: &["randomkey", "spop", "srandmember", "hrandfield", "zrandmember", "vrandmember"],
        accepts: same_shape,
    },
    Rule { name: "equal-distance", peers: ALL, commands: GEOGRAPHIC, accepts: same_in_any_order },
    Rule { name: "list-encoding", peers: OLD, commands: &["object"], accepts: both_list_encodings },
    Rule { name: "size-hint", peers: ALL, commands: &["object"], accepts: other_size },
    Rule { name: "doubles", peers: ALL, commands: &[], accepts: same_doubles },
    Rule { name: "newer-errors", peers: OLD, commands: &[], accepts: newer_error },
    Rule {
        name: "newer-errors",
        peers: &[Reference::Redis72],
        commands: &["bitcount", "bitpos", "sort", "sort_ro"],
        accepts: newer_error,
    },
    Rule {
        name: "damaged-hyperloglog",
        peers: ALL,
        commands: &["pfadd", "pfcount", "pfmerge", "pfdebug"],
        accepts: only_ours_sees_damage,
    },
    Rule { name: "stale-error", peers: ALL, commands: &["sort", "sort_ro"], accepts: stale_error },
    Rule { name: "newer-refusal", peers: OLD, commands: &["xsetid"], accepts: newer_refusal },
    Rule { name: "other-errors", peers: ALL, commands: &[], accepts: data_versions::same_error },
    Rule {
        name: "other-errors",
        peers: &[Reference::Valkey],
        commands: FIELD_COMMANDS,
        accepts: data_versions::other_checks,
    },
    Rule {
        name: "other-errors",
        peers: &[Reference::Valkey],
        commands: &["getex", "bitcount"],
        accepts: data_versions::other_checks,
    },
    Rule {
        name: "last-entry",
        peers: &[Reference::Valkey],
        commands: &["xread"],
        accepts: data_versions::lacks_last_entry,
    },
    Rule { name: "more-input", peers: ALL, commands: &[], accepts: data_versions::refused_read },
    Rule {
        name: "doubles",
        peers: &[Reference::Redis8],
        commands: GEOGRAPHIC,
        accepts: data_versions::same_coordinates,
    },
    Rule {
        name: "doubles",
        peers: &[Reference::Redis8],
        commands: &["geopos"],
        accepts: data_versions::same_coordinates,
    },
    Rule {
        name: "other-encoding",
        peers: &[Reference::Redis72, Reference::Redis8, Reference::Valkey],
        commands: &["object"],
        accepts: data_versions::other_encoding,
    },
    Rule { name: "idle", peers: &[Reference::Redis8], commands: &["xreadgroup"], accepts: same_claims },
    Rule {
        name: "clock",
        peers: ALL,
        commands: &["httl", "hpttl", "hexpiretime", "hpexpiretime"],
        accepts: close_field_times,
    },
    Rule { name: "payload", peers: ALL, commands: &["dump"], accepts: both_collections },
    Rule { name: "idle", peers: ALL, commands: &["xpending", "xinfo"], accepts: same_but_idle_times },
    Rule {
        name: "clock",
        peers: ALL,
        commands: &["ttl", "pttl", "expiretime", "pexpiretime", "time", "lastsave"],
        accepts: close_times,
    },
    Rule { name: "array-shape", peers: ALL, commands: &["arinfo"], accepts: same_array_facts },
    Rule { name: "vector-graph", peers: ALL, commands: &["vsim", "vinfo"], accepts: vectors::nearly_equal },
    Rule { name: "vector-graph", peers: ALL, commands: &["vlinks"], accepts: same_kind },
    Rule { name: "policies", peers: &[Reference::Redis8], commands: &["config"], accepts: more_policies },
    Rule { name: "memory", peers: ALL, commands: &["memory", "object"], accepts: both_positive },
    Rule { name: "identity", peers: ALL, commands: &["client"], accepts: same_kind },
    Rule { name: "client-filters", peers: ALL, commands: &["client"], accepts: several_filters },
    Rule { name: users::LATE_HELLO, peers: ALL, commands: &["hello"], accepts: users::late_hello },
    Rule { name: "version", peers: ALL, commands: &["hello", "info", "command"], accepts: same_kind },
    Rule { name: "zero-byte", peers: ALL, commands: &[], accepts: cut_at_zero },
    Rule { name: "help", peers: ALL, commands: &["object"], accepts: both_help },
    Rule { name: "refusals", peers: OLD, commands: &[], accepts: users::same_refusal },
    Rule { name: "newer-commands", peers: ALL, commands: &["acl"], accepts: users::newer_members },
    Rule { name: "refusal-log", peers: OLD, commands: &["acl"], accepts: users::same_log },
    Rule { name: "refusal-log", peers: ALL, commands: &["acl"], accepts: users::same_whole_log },
];

/// The rules for replies that differ even between two runs of one program. Only these apply to a release of Shoal.
const UNDETERMINED: &[&str] = &[
    "order",
    "cursor",
    "random",
    "equal-distance",
    "payload",
    "idle",
    "clock",
    "memory",
    "identity",
    "version",
];

/// Commands that order places by their distance.
const GEOGRAPHIC: &[&str] =
    &["geosearch", "georadius", "georadius_ro", "georadiusbymember", "georadiusbymember_ro"];

/// Rules after which the keys of the command differ and are deleted.
pub const UNEQUAL_DATA: &[&str] = &["damaged-hyperloglog", "newer-refusal", "stale-error"];

/// The result of a comparison.
pub enum Verdict {
    /// The answers are equal, byte for byte.
    Equal,
    /// The answers are equal by the rule with this name.
    Accepted(&'static str),
    /// The answers differ, and no rule accepts the difference.
    Different,
}

/// Compares the answers to a command. `queued` are the commands of the transaction an EXEC ends.
pub fn compare(
    peer: Reference,
    words: &[Vec<u8>],
    queued: &[Vec<Vec<u8>>],
    ours: &Answer,
    theirs: &Answer,
) -> Verdict {
    if ours == theirs {
        return Verdict::Equal;
    }
    let (Answer::Value(ours), Answer::Value(theirs)) = (ours, theirs) else { return Verdict::Different };
    if is_named(words, "exec")
        && let (Value::Array(ours), Value::Array(theirs)) = (ours, theirs)
        && ours.len() == theirs.len()
        && ours.len() == queued.len()
    {
        return transaction(peer, queued, ours, theirs);
    }
    compare_values(peer, words, ours, theirs)
}

pub fn is_named(words: &[Vec<u8>], name: &str) -> bool {
    words.first().is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
}

fn transaction(peer: Reference, queued: &[Vec<Vec<u8>>], ours: &[Value], theirs: &[Value]) -> Verdict {
    let mut verdict = Verdict::Equal;
    for (words, (ours, theirs)) in queued.iter().zip(ours.iter().zip(theirs)) {
        match compare_values(peer, words, ours, theirs) {
            Verdict::Equal => {}
            // Keep the name of a rule that leaves unequal data. Other rules must not replace it.
            Verdict::Accepted(_) if matches!(verdict, Verdict::Accepted(name) if UNEQUAL_DATA.contains(&name)) =>
                {}
            Verdict::Accepted(name) => verdict = Verdict::Accepted(name),
            Verdict::Different => return Verdict::Different,
        }
    }
    verdict
}

fn compare_values(peer: Reference, words: &[Vec<u8>], ours: &Value, theirs: &Value) -> Verdict {
    if ours == theirs {
        return Verdict::Equal;
    }
    let applies = |rule: &&Rule| {
        (rule.peers.contains(&peer) || peer == Reference::Previous && UNDETERMINED.contains(&rule.name))
            && (rule.commands.is_empty() || rule.commands.iter().any(|name| is_named(words, name)))
            && (rule.accepts)(words, ours, theirs)
    };
    let intended = || (peer == Reference::Previous).then(|| releases::intended_reply(words, ours, theirs))?;
    let name = RULES.iter().find(applies).map(|rule| rule.name).or_else(intended);
    name.map_or(Verdict::Different, Verdict::Accepted)
}

/// Accepts the same elements in any order. This applies to commands whose order is undefined by the command table, to KEYS
/// and CONFIG GET, and to SORT without an order. A scan must be complete on both servers.
fn same_elements(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let name = words.first().map(|name| name.to_ascii_lowercase()).unwrap_or_default();
    let row = Command::lookup(&name);
    let is_unordered = row.is_some_and(|row| row.tips.contains(&"nondeterministic_output_order"));
    let unit = match name.as_slice() {
        b"config" | b"hgetall" | b"hscan" | b"zscan" => 2,
        b"keys" | b"scan" | b"sscan" | b"sort" | b"sort_ro" | b"pubsub" => 1,
        _ if is_unordered => 1,
        _ => return false,
    };
    // SORT with an order has only one result, unless equal texts leave the order open.
    let has = |text: &[u8]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    let is_open = words.windows(2).any(|pair| {
        matches!(pair, [word, pattern] if word.eq_ignore_ascii_case(b"by") && !pattern.contains(&b'*'))
    }) || has(b"by") && has(b"alpha");
    let is_sorted = name.starts_with(b"sort") && !is_open;
    let is_scored = name == b"zscan";
    !is_sorted
        && elements(ours, unit, is_scored)
            .is_some_and(|shown| Some(shown) == elements(theirs, unit, is_scored))
}

/// Formats an element with its value. Scores have the same format regardless of their number of digits.
fn shown(unit: &[Value], is_scored: bool) -> String {
    let number = |value: &Value| value.as_text().and_then(|text| text.parse::<f64>().ok());
    match unit {
        [first, second] if is_scored && number(second).is_some() => format!("{first:?} {:?}", number(second)),
        unit => format!("{unit:?}"),
    }
}

/// The elements of a reply as sorted text, in groups of `unit`. `None` for a page that is not the last one.
fn elements(value: &Value, unit: usize, is_scored: bool) -> Option<Vec<String>> {
    let mut shown: Vec<String> = match value {
        Value::Map(pairs) => pairs.iter().map(|pair| format!("{pair:?}")).collect(),
        Value::Array(all) | Value::Set(all) => {
            let page = match all.as_slice() {
                [cursor, Value::Array(page)] if cursor.as_bytes() == Some(b"0") => page,
                [_, Value::Array(_)] => return None,
                all => all,
            };
            page.chunks(unit).map(|unit| shown(unit, is_scored)).collect()
        }
        _ => return None,
    };
    shown.sort();
    Some(shown)
}

/// Accepts incomplete pages of SCAN, because the cursors of the two servers are not related.
fn both_pages(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let is_page = |value: &Value| matches!(value, Value::Array(parts) if matches!(parts.as_slice(), [_, Value::Array(_)]));
    let is_whole = words.get(1).is_some_and(|cursor| cursor == b"0")
        && words.windows(2).any(
            |pair| matches!(pair, [name, count] if name.eq_ignore_ascii_case(b"count") && count == b"1000"),
        );
    is_page(ours) && is_page(theirs) && !is_whole
}

/// Accepts any order, because the sort by distance is not stable.
fn same_in_any_order(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    elements(ours, 1, false).is_some_and(|shown| Some(shown) == elements(theirs, 1, false))
}

/// Accepts the same number of elements with the same types.
fn same_shape(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Array(ours), Value::Array(theirs)) | (Value::Set(ours), Value::Set(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| same_shape(&[], ours, theirs))
        }
        (Value::Error(_), _) | (_, Value::Error(_)) => false,
        _ => std::mem::discriminant(ours) == std::mem::discriminant(theirs),
    }
}

/// Accepts different encodings of lists. 7.2 keeps small lists as a listpack, and 7.0 keeps all lists as a quicklist.
fn both_list_encodings(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let is_encoding = words.get(1).is_some_and(|name| name.eq_ignore_ascii_case(b"encoding"));
    is_encoding && ours.as_bytes() == Some(b"listpack") && theirs.as_bytes() == Some(b"quicklist")
}

/// Accepts different encodings after some commands. 7.2 chooses the encoding of a new collection by the number of arguments,
/// even if some are equal. In Redis, SORT converts a sorted set to the larger encoding, which Shoal does not need.
fn other_size(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let is_encoding = words.get(1).is_some_and(|name| name.eq_ignore_ascii_case(b"encoding"));
    let pair = (ours.as_bytes().unwrap_or_default(), theirs.as_bytes().unwrap_or_default());
    // A short HyperLogLog is `embstr` after a restart. In Redis, PFCOUNT changes it to `raw`.
    if pair == (&b"embstr"[..], &b"raw"[..]) {
        return is_encoding && words.get(2).is_some_and(|key| key.starts_with(b"hyperloglog:"));
    }
    let is_known = matches!(
        pair,
        (b"skiplist" | b"hashtable", b"listpack") | (b"hashtable", b"intset") | (b"listpack", b"skiplist")
    );
    is_encoding && is_known
}

/// Accepts equal scores, coordinates and doubles of scripts with different digits. 7.2 prints the shortest digits that give
/// the number, but not always the nearest ones, and 7.0 prints seventeen.
fn same_doubles(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let group = words.first().and_then(|name| Command::lookup(name)).map_or("", |row| row.group);
    ["sorted-set", "geo", "scripting"].contains(&group) && same_numbers(ours, theirs)
}

fn same_numbers(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| same_numbers(ours, theirs))
        }
        (Value::Bulk(_), Value::Bulk(_)) | (Value::Double(_), Value::Double(_)) if ours != theirs => {
            let number = |value: &Value| value.as_text().and_then(|text| text.parse::<f64>().ok());
            // Only numbers with about seventeen digits or an exponent may have different digits.
            let has_seventeen = theirs.as_bytes().is_some_and(|text| text.len() > 16 || text.contains(&b'e'));
            has_seventeen && number(ours).is_some() && number(ours) == number(theirs)
        }
        _ => ours == theirs,
    }
}

/// Accepts errors that have another text in 7.2, or that 7.0 does not return.
fn newer_error(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let Value::Error(ours) = ours else { return false };
    let begins = |text: &str| ours.starts_with(text.as_bytes());
    match words.first().map(|name| name.to_ascii_lowercase()).unwrap_or_default().as_slice() {
        b"bitcount" | b"bitpos" => matches!(theirs, Value::Integer(-1 | 0) | Value::Error(_)),
        b"xreadgroup" if theirs.as_bytes().is_some_and(|text| text.starts_with(b"UNBLOCKED")) => {
            begins("NOGROUP") || begins("WRONGTYPE")
        }
        b"xread" | b"xreadgroup" => begins("ERR Unbalanced 'xread") && theirs.is_error(),
        b"sort" | b"sort_ro" => theirs
            .as_bytes()
            .and_then(|text| text.strip_suffix(b"."))
            .is_some_and(|text| text.ends_with(b"denied in Cluster mode") && ours.starts_with(text)),
        b"lpos" => begins("ERR value is out of range, value must between -9223372036854775807"),
        _ => false,
    }
}

/// Accepts errors that only Shoal returns. Shoal checks all registers before it changes one. Redis notices damage only in
/// the registers that it reads.
fn only_ours_sees_damage(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    matches!(ours, Value::Error(text) if text.starts_with(b"INVALIDOBJ")) && !theirs.is_error()
}

/// Accepts a wrong error of Redis. SORT may report the range error of another number that was read long before.
fn stale_error(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let says =
        |value: &Value| matches!(value, Value::Error(text) if text.ends_with(b"converted into double"));
    !ours.is_error() && says(theirs)
}

/// Accepts an error of XSETID. 7.2 refuses an identifier below the greatest deleted one.
fn newer_refusal(_: &[Vec<u8>], ours: &Value, _: &Value) -> bool {
    matches!(ours, Value::Error(text) if text.ends_with(b"current max_deleted_entry_id"))
}

/// Accepts different payloads of collections. The order in hash tables, the limits of nodes and the encoding depend on the
/// server. Strings must be equal.
fn both_collections(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let (Value::Bulk(ours), Value::Bulk(theirs)) = (ours, theirs) else { return false };
    let kinds = (ours.first().copied().unwrap_or(0), theirs.first().copied().unwrap_or(0));
    // The version and the checksum follow the value.
    if let (Some((ours, _)), Some((theirs, _))) =
        (ours.split_last_chunk::<10>(), theirs.split_last_chunk::<10>())
        && ours == theirs
    {
        return true;
    }
    // A set, hash or sorted set may have the large encoding on one server and the small one on the other.
    kinds.0 != 0
        && (kinds.0 == kinds.1
            || matches!(kinds, (2, 11) | (4, 16) | (16 | 24, 25) | (5, 17) | (17, 5) | (21, 27)))
}

/// Accepts replies about streams with different idle times. Also ignores fields that exist only in 7.2 or depend on the
/// memory layout.
fn same_but_idle_times(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    match is_named(words, "xpending") {
        true => same_pending(ours, theirs),
        false => same_information(ours, theirs),
    }
}

/// Accepts other idle times in the entries of XREADGROUP with CLAIM.
fn same_claims(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    same_but(ours, theirs, &|ours, theirs| match (ours.as_elements(), theirs.as_elements()) {
        (Some(ours @ [_, _, idle, _]), Some(theirs @ [_, _, other_idle, _])) => {
            ours[..2] == theirs[..2] && ours[3] == theirs[3] && close(idle, other_idle)
        }
        _ => false,
    })
}

fn close_field_times(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    same_but(ours, theirs, &|ours, theirs| ours.as_integer().is_some() && close_times(words, ours, theirs))
}

/// Compares replies of XPENDING with a range. An entry has the identifier, the consumer, the idle time and the count.
fn same_pending(ours: &Value, theirs: &Value) -> bool {
    let (Value::Array(ours), Value::Array(theirs)) = (ours, theirs) else { return false };
    ours.len() == theirs.len()
        && ours.iter().zip(theirs).all(|pair| match pair {
            (Value::Array(ours), Value::Array(theirs)) => match (ours.as_slice(), theirs.as_slice()) {
                ([id, consumer, idle, count], [other_id, other_consumer, other_idle, other_count]) => {
                    id == other_id
                        && consumer == other_consumer
                        && count == other_count
                        && close(idle, other_idle)
                }
                _ => false,
            },
            _ => false,
        })
}

/// Fields of XINFO that are times or depend on the memory layout. Redis before 8.2 counts entries that were deleted before a group
/// has read them, so its `entries-read` and `lag` are wrong.
const OWN_FIELDS: &[&[u8]] =
    &[b"idle", b"inactive", b"seen-time", b"active-time", b"radix-tree-nodes", b"entries-read", b"lag"];

/// Fields of Redis 8.8 with the values that they have in an ordinary stream. Other servers lack them.
const NEWEST_FIELDS: &[(&[u8], i64)] = &[
    (b"idmp-duration", 100),
    (b"idmp-maxsize", 100),
    (b"pids-tracked", 0),
    (b"iids-tracked", 0),
    (b"iids-added", 0),
    (b"iids-duplicates", 0),
    (b"nacked-count", 0),
];

fn same_information(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Map(ours), Value::Map(theirs)) => {
            let flat = |pairs: &[(Value, Value)]| {
                Value::Array(pairs.iter().flat_map(|(name, value)| [name.clone(), value.clone()]).collect())
            };
            same_information(&flat(ours), &flat(theirs))
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            let (ours, theirs) = (without_own_fields(ours), without_own_fields(theirs));
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| same_information(ours, theirs))
        }
        // A pending entry contains the time of its delivery.
        (Value::Integer(time), Value::Integer(_)) => {
            ours == theirs || *time > SMALLEST_TIME_MS && close(ours, theirs)
        }
        _ => ours == theirs,
    }
}

/// Elements without the names and values of fields that cannot be compared.
fn without_own_fields(elements: &[Value]) -> Vec<&Value> {
    let mut kept = Vec::new();
    let mut rest = elements.iter();
    while let Some(element) = rest.next() {
        let is_default = |(name, default): &(&[u8], i64)| {
            element.as_bytes() == Some(name) && rest.as_slice().first() == Some(&Value::Integer(*default))
        };
        if element.as_bytes().is_some_and(|name| OWN_FIELDS.contains(&name))
            || NEWEST_FIELDS.iter().any(is_default)
        {
            rest.next();
        } else {
            kept.push(element);
        }
    }
    kept
}

/// Accepts times that differ by the delay between the two calls.
fn close(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Integer(ours), Value::Integer(theirs)) => {
            ours.abs_diff(*theirs) <= CLOCK_SLACK_MS.unsigned_abs()
        }
        _ => false,
    }
}

/// Accepts times that differ by the delay between the two calls.
fn close_times(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    if let (Value::Array(ours), Value::Array(theirs)) = (ours, theirs) {
        return is_named(words, "time") && ours.len() == theirs.len();
    }
    let (Value::Integer(ours), Value::Integer(theirs)) = (ours, theirs) else { return false };
    if is_named(words, "lastsave") {
        return true;
    }
    *ours >= 0 && *theirs >= 0 && ours.abs_diff(*theirs) <= CLOCK_SLACK_MS.unsigned_abs()
}

/// Accepts replies of ARINFO that differ only after `count`, `len`, `next-insert-index` and `slices`.
fn same_array_facts(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Map(ours), Value::Map(theirs)) => {
            ours.len() == theirs.len() && ours.get(..4) == theirs.get(..4)
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len() && ours.get(..8) == theirs.get(..8)
        }
        _ => false,
    }
}

/// Accepts an error that also lists the LRM policies.
fn more_policies(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let shortened =
        theirs.as_error().map(|text| text.replace("volatile-lrm, ", "").replace("allkeys-lrm, ", ""));
    ours.is_error() && ours.as_error().as_deref() == shortened.as_deref()
}

/// Accepts different sizes and idle times, because they depend on the memory of the server.
fn both_positive(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let is_own = is_named(words, "memory")
        || words.get(1).is_some_and(|name| {
            [&b"freq"[..], b"idletime", b"refcount"].iter().any(|own| name.eq_ignore_ascii_case(own))
        });
    is_own && matches!((ours, theirs), (Value::Integer(0..), Value::Integer(0..)))
}

/// Accepts replies of the same type if their content describes the server itself.
fn same_kind(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let speaks_of_itself =
        !is_named(words, "command") || words.get(1).is_none_or(|name| name.eq_ignore_ascii_case(b"count"));
    let is_error = ours.is_error() || theirs.is_error();
    speaks_of_itself && !is_error && std::mem::discriminant(ours) == std::mem::discriminant(theirs)
}

/// Accepts several filters in CLIENT LIST, as in Valkey 9. Redis allows only one.
fn several_filters(words: &[Vec<u8>], _: &Value, theirs: &Value) -> bool {
    words.get(1).is_some_and(|name| name.eq_ignore_ascii_case(b"list"))
        && matches!(theirs, Value::Error(text) if text == b"ERR syntax error")
}

/// Accepts error texts that repeat a word with a zero byte. Redis cuts the word at this byte.
fn cut_at_zero(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let (Value::Error(ours), Value::Error(theirs)) = (ours, theirs) else { return false };
    let code = |text: &[u8]| text.iter().take(20).copied().collect::<Vec<_>>();
    words.iter().any(|word| word.contains(&0)) && code(ours) == code(theirs)
}

fn both_help(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    words.get(1).is_some_and(|name| name.eq_ignore_ascii_case(b"help")) && same_kind(words, ours, theirs)
}

#[cfg(test)]
mod tests {
    use super::{Answer, RULES, Reference, Verdict, compare};
    use crate::users;
    use shoal_harness::workspace;
    use shoal_protocol::value::Value;

    fn words(text: &str) -> Vec<Vec<u8>> {
        text.split(' ').map(|word| word.as_bytes().to_vec()).collect()
    }

    /// Compares two replies to a command. `expected` is the name of the rule, or empty for equal replies.
    fn check((text, ours, theirs, expected): (&str, Value, Value, Option<&str>)) {
        let verdict =
            compare(Reference::Redis70, &words(text), &[], &Answer::Value(ours), &Answer::Value(theirs));
        let found = match verdict {
            Verdict::Equal => Some(""),
            Verdict::Accepted(name) => Some(name),
            Verdict::Different => None,
        };
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn rules_accept_known_differences() {
        let bulk = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let array = |texts: &[&str]| Value::Array(texts.iter().map(|text| bulk(text)).collect());
        let page = |cursor: &str, keys: &[&str]| Value::Array(vec![bulk(cursor), array(keys)]);
        let cases = [
            ("GET a", bulk("x"), bulk("x"), Some("")),
            ("GET a", bulk("x"), bulk("y"), None),
            ("KEYS *", array(&["a", "b"]), array(&["b", "a"]), Some("order")),
            ("KEYS *", array(&["a", "b"]), array(&["b", "b"]), None),
            ("SCAN 0 COUNT 1000", page("0", &["a", "b"]), page("0", &["b", "a"]), Some("order")),
            ("SCAN 0 COUNT 1000", page("0", &["a"]), page("3", &["a"]), None),
            ("SCAN 1", page("0", &["a"]), page("3", &[]), Some("cursor")),
            ("TTL a", Value::Integer(100), Value::Integer(99), Some("clock")),
            ("TTL a", Value::Integer(-1), Value::Integer(0), None),
            ("RANDOMKEY", bulk("a"), bulk("b"), Some("random")),
            ("SPOP a 2", array(&["a", "b"]), array(&["c", "b"]), Some("random")),
            ("SPOP a 2", array(&["a", "b"]), array(&["c"]), None),
            ("SMEMBERS a", array(&["a", "b"]), array(&["b", "a"]), Some("order")),
            ("LRANGE a 0 9", array(&["a", "b"]), array(&["b", "a"]), None),
            ("HGETALL a", array(&["a", "1", "b", "2"]), array(&["b", "2", "a", "1"]), Some("order")),
            ("HGETALL a", array(&["a", "1", "b", "2"]), array(&["b", "1", "a", "2"]), None),
            ("HGETALL a", array(&["a", "1", "b", "2"]), array(&["b", "2", "a", "1.0"]), None),
            (
                "ZSCAN a 0",
                page("0", &["a", "1e-7", "b", "2"]),
                page("0", &["b", "2", "a", "9.9999999999999995e-08"]),
                Some("order"),
            ),
            ("SORT a", array(&["a", "b"]), array(&["b", "a"]), None),
            ("SORT a BY nosort", array(&["a", "b"]), array(&["b", "a"]), Some("order")),
            ("OBJECT ENCODING a", bulk("listpack"), bulk("quicklist"), Some("list-encoding")),
            ("OBJECT ENCODING a", bulk("listpack"), bulk("hashtable"), None),
            ("OBJECT ENCODING hyperloglog:1", bulk("embstr"), bulk("raw"), Some("size-hint")),
            ("DUMP a", bulk("\u{4}ab"), bulk("\u{4}ba"), Some("payload")),
            ("DUMP a", bulk("\0ab"), bulk("\0ba"), None),
            ("DUMP a", bulk("\u{18}ab"), bulk("\u{19}ba"), Some("payload")),
            ("DUMP a", bulk("\u{4}ab"), bulk("\u{5}ba"), None),
            ("ZSCORE a b", bulk("1e-20"), bulk("9.9999999999999995e-21"), Some("doubles")),
            ("ZSCORE a b", bulk("1"), bulk("2"), None),
            ("GET a", bulk("1e-20"), bulk("9.9999999999999995e-21"), None),
            (
                "BITCOUNT a x",
                Value::Error(b"ERR syntax error".to_vec()),
                Value::Integer(0),
                Some("newer-errors"),
            ),
            ("LPOS a x", Value::Error(b"ERR syntax error".to_vec()), Value::Integer(0), None),
            ("HELLO 3", Value::Error(b"ERR".to_vec()), Value::Map(Vec::new()), None),
        ];
        cases.into_iter().for_each(check);
    }

    #[test]
    fn rules_about_users_accept_known_differences() {
        let bulk = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let array = |texts: &[&str]| Value::Array(texts.iter().map(|text| bulk(text)).collect());
        let cases = [
            (
                "HELLO 3",
                Value::Map(Vec::new()),
                Value::Error(b"NOAUTH HELLO must".to_vec()),
                Some("late-hello"),
            ),
            (
                "GET a",
                Value::Error(b"NOPERM User bob has no permissions to run the 'get' command".to_vec()),
                Value::Error(b"NOPERM this user has no permissions to run the 'get' command".to_vec()),
                Some("refusals"),
            ),
            (
                "GET a",
                Value::Error(b"NOPERM User bob has no permissions to run the 'get' command".to_vec()),
                Value::Error(b"NOPERM this user has no permissions to run the 'set' command".to_vec()),
                None,
            ),
            ("ACL CAT hash", array(&["hget", "httl"]), array(&["hget"]), Some("newer-commands")),
            ("ACL CAT hash", array(&["hget", "hset"]), array(&["hget"]), None),
            (
                "ACL LOG",
                Value::Array(vec![array(&["object", "a", "age-seconds", "1", "entry-id", "1"])]),
                Value::Array(vec![array(&["object", "a", "age-seconds", "2"])]),
                Some("refusal-log"),
            ),
            (
                "ACL LOG",
                Value::Array(vec![array(&["object", "a"])]),
                Value::Array(vec![array(&["object", "b"])]),
                None,
            ),
        ];
        cases.into_iter().for_each(check);
    }

    #[test]
    fn every_rule_is_documented() {
        let text = workspace::text("docs/development/differences.md").unwrap().unwrap();
        for name in RULES.iter().map(|rule| rule.name).chain([users::RULES_OF_USERS]) {
            assert!(text.contains(&format!("| `{name}` |")), "{name}");
        }
    }
}
