//! Compares servers whose users change (`cargo xtask diff --users`).
//!
//! Two connections of the test itself log in as a user that no random command names. So they keep all rights. Redis 7.0
//! describes the rules of a user in another way than 7.2, but both descriptions must lead to the same user. To check this,
//! the rules that Shoal shows are given to a user of Redis.

use super::compare::is_named;
use super::generate::is_newer;
use super::pair::{LISTENER, Problem};
use super::peer::{Answer, CONTROL, LIMIT, Peer};
use shoal_protocol::command::Command;
use shoal_protocol::value::Value;

/// The rule for users that Redis 7.0 describes in another way.
pub const RULES_OF_USERS: &str = "user-rules";
/// The rule for HELLO on a connection from the time when the user `default` had a password.
pub const LATE_HELLO: &str = "late-hello";
/// The rule for a transaction that deletes the user of its own client. Shoal sends the whole reply, and Redis the beginning. Both
/// then disconnect the client.
pub const OWN_END: &str = "own-end";
/// The user of the connections that the test itself needs.
const ADMINISTRATOR: &str = "administrator";
/// The user that gets the rules from Shoal.
const COPY: &str = "copy";

/// Logs in the connections that the test itself needs. Creates their user after the start of a server.
pub fn log_in(peer: &mut Peer) -> Result<(), Problem> {
    for client in [LISTENER, CONTROL] {
        let login = ["AUTH", ADMINISTRATOR, "any"];
        if is_ok(&call(peer, client, &login)) {
            continue;
        }
        call(peer, client, &["ACL", "SETUSER", ADMINISTRATOR, "on", "nopass", "~*", "&*", "+@all"]);
        expect_ok(peer, client, &login)?;
    }
    Ok(())
}

/// Removes all other users and the log of refused requests. Gives all rights to the user `default`.
pub fn restore(peer: &mut Peer) -> Result<(), Problem> {
    for name in texts(&call(peer, CONTROL, &["ACL", "USERS"])) {
        if name != ADMINISTRATOR && name != "default" {
            call(peer, CONTROL, &["ACL", "DELUSER", &name]);
        }
    }
    let commands: [&[&str]; 5] = [
        &["CONFIG", "SET", "requirepass", ""],
        &["CONFIG", "SET", "acl-pubsub-default", "resetchannels"],
        &["CONFIG", "SET", "acllog-max-len", "128"],
        &["ACL", "SETUSER", "default", "reset", "on", "nopass", "~*", "&*", "+@all"],
        &["ACL", "LOG", "RESET"],
    ];
    commands.iter().try_for_each(|command| expect_ok(peer, CONTROL, command))
}

/// Whether a command shows the rules of users.
pub fn describes_rules(words: &[Vec<u8>]) -> bool {
    is_named(words, "acl")
        && ["list", "getuser"].iter().any(|name| is_named(words.get(1..).unwrap_or_default(), name))
}

/// Whether two replies of ACL LIST or ACL GETUSER describe the same users. `redis` is the server of the second reply.
pub fn same_users(redis: &mut Peer, words: &[Vec<u8>], ours: &Answer, theirs: &Answer) -> bool {
    let (Answer::Value(ours), Answer::Value(theirs)) = (ours, theirs) else { return false };
    if !describes_rules(words) {
        return false;
    }
    let users = |reply: &Value| match words.len() {
        2 => lines(reply),
        _ => description(reply).into_iter().collect(),
    };
    let (ours, theirs) = (users(ours), users(theirs));
    !ours.is_empty()
        && ours.len() == theirs.len()
        && ours.iter().zip(&theirs).all(|((our_name, ours), (their_name, theirs))| {
            our_name == their_name && as_described(redis, ours).is_some_and(|ours| ours == sorted(theirs))
        })
}

/// Whether a transaction has deleted the user of its client, and both servers have disconnected the client.
pub fn ended_itself(shoal: &mut Peer, client: usize, queued: &[Vec<Vec<u8>>], answers: [&Answer; 2]) -> bool {
    let deletes = |words: &Vec<Vec<u8>>| {
        is_named(words, "acl") && is_named(words.get(1..).unwrap_or_default(), "deluser")
    };
    matches!(answers, [Answer::Value(Value::Array(_)), Answer::Closed])
        && queued.iter().any(deletes)
        && shoal.answer(client, LIMIT) == Answer::Closed
}

/// The rules that Redis shows for a user with these rules.
fn as_described(redis: &mut Peer, rules: &str) -> Option<Vec<String>> {
    let words: Vec<&str> = ["ACL", "SETUSER", COPY, "reset"].into_iter().chain(rules.split(' ')).collect();
    let is_valid = is_ok(&call(redis, CONTROL, &words));
    let Answer::Value(list) = call(redis, CONTROL, &["ACL", "LIST"]) else { return None };
    call(redis, CONTROL, &["ACL", "DELUSER", COPY]);
    let copy = lines(&list).into_iter().find(|(name, _)| name == COPY);
    copy.filter(|_| is_valid).map(|(_, rules)| sorted(&rules))
}

/// The names and rules in a reply of ACL LIST.
fn lines(list: &Value) -> Vec<(String, String)> {
    let lines = list.as_elements().unwrap_or_default().iter().filter_map(Value::as_text);
    let split = |line: &str| {
        let (name, rules) = line.strip_prefix("user ")?.split_once(' ')?;
        Some((name.to_owned(), rules.to_owned()))
    };
    lines.filter_map(|line| split(&line)).collect()
}

/// The rules in a reply of ACL GETUSER, in the form of ACL LIST. The name is empty.
fn description(user: &Value) -> Option<(String, String)> {
    let fields = fields(user);
    let find = |name: &str| fields.iter().find(|(known, _)| known == name).map(|(_, value)| *value);
    let list = |name: &str| find(name).map(|value| texts(&Answer::Value(value.clone())));
    let mut rules = list("flags")?;
    rules.extend(list("passwords")?.iter().map(|hash| format!("#{hash}")));
    rules.push(selector(&fields)?);
    for further in find("selectors")?.as_elements()? {
        rules.push(format!("({})", selector(&self::fields(further))?));
    }
    Some((String::new(), rules.join(" ")))
}

fn selector(fields: &[(String, &Value)]) -> Option<String> {
    let text = |name: &str| {
        let value = fields.iter().find(|(known, _)| known == name)?.1;
        value.as_text().map(std::borrow::Cow::into_owned)
    };
    let (keys, channels, commands) = (text("keys")?, text("channels")?, text("commands")?);
    let reset = if channels == "&*" { "" } else { "resetchannels" };
    let rules = [keys.as_str(), reset, &channels, &commands];
    Some(rules.into_iter().filter(|rules| !rules.is_empty()).collect::<Vec<_>>().join(" "))
}

/// The words of a description. Redis lists first arguments in the order in which they were added, and 7.0 does not show
/// `sanitize-payload` unless it was set.
fn sorted(rules: &str) -> Vec<String> {
    let rules = rules.to_lowercase().replace('(', "( ").replace(')', " )");
    let mut words: Vec<String> =
        rules.split(' ').filter(|word| *word != "sanitize-payload").map(str::to_owned).collect();
    let command = |word: &str| word.split_once('|').map(|(command, _)| command.to_owned());
    for run in words.chunk_by_mut(|one, next| command(one).is_some() && command(one) == command(next)) {
        run.sort();
    }
    words
}

/// Accepts refusals with the texts of 7.2. These name the user, and 7.0 says "this user".
pub fn same_refusal(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours
                    .iter()
                    .zip(theirs)
                    .all(|(ours, theirs)| ours == theirs || same_refusal(&[], ours, theirs))
        }
        (Value::Error(ours), Value::Error(theirs)) | (Value::Bulk(ours), Value::Bulk(theirs)) => {
            older_refusal(&String::from_utf8_lossy(ours))
                .is_some_and(|text| text == String::from_utf8_lossy(theirs))
        }
        _ => false,
    }
}

/// The beginnings of refusals in 7.2 and 7.0.
const BEGINNINGS: [(&str, &str); 5] = [
    (
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH",
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH",
    ),
    (
        "NOPERM No permissions to access a key",
        "NOPERM this user has no permissions to access one of the keys used as arguments",
    ),
    (
        "NOPERM No permissions to access a channel",
        "NOPERM this user has no permissions to access one of the channels used as arguments",
    ),
    (
        "ERR ACL failure in script: No permissions to access a key",
        "ERR The user executing the script can't access at least one of the keys mentioned in the command arguments",
    ),
    (
        "ERR ACL failure in script: No permissions to access a channel",
        "ERR The user executing the script can't publish to the channel mentioned in the command",
    ),
];

/// The text of 7.0 for a refusal of 7.2.
fn older_refusal(text: &str) -> Option<String> {
    for (newer, older) in BEGINNINGS {
        if let Some(rest) = text.strip_prefix(newer) {
            return Some(format!("{older}{rest}"));
        }
    }
    let (start, rest) = text.split_once("User ")?;
    let (_, rest) = rest.split_once(" has no permissions to ")?;
    match start {
        "" => {
            // 7.0 cuts a key at a zero byte.
            let shown = rest.split_once('\0').map_or(rest.to_owned(), |(start, _)| format!("{start}' key"));
            Some(format!("This user has no permissions to {shown}"))
        }
        "NOPERM " | "EXECABORT Transaction discarded because of: NOPERM " => {
            Some(format!("{start}this user has no permissions to {rest}"))
        }
        "ERR ACL failure in script: " => {
            let (_, rest) = rest.strip_prefix("run the '")?.split_once("' command")?;
            Some(format!("ERR The user executing the script can't run this command or subcommand{rest}"))
        }
        _ => None,
    }
}

/// Accepts a refusal of HELLO by Redis. It wants a login if one was necessary when the connection began, even if the user
/// `default` needs no password any more. Other commands are allowed.
pub fn late_hello(_: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    // The replies to a subscriber are in an array with the messages before them.
    if let (Value::Array(ours), Value::Array(theirs)) = (ours, theirs)
        && let (Some(ours), Some(theirs)) = (ours.last(), theirs.last())
    {
        return late_hello(&[], ours, theirs);
    }
    !ours.is_error() && theirs.as_error().is_some_and(|text| text.starts_with("NOAUTH HELLO"))
}

/// Accepts newer categories of ACL CAT, newer commands in a category, and any order.
pub fn newer_members(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    let names = |value: &Value| texts(&Answer::Value(value.clone()));
    let (ours, theirs) = (names(ours), names(theirs));
    let is_known = |name: &String| {
        let (container, own) = name.split_once('|').unwrap_or((name, ""));
        let row = Command::lookup(container.as_bytes());
        let row = row.and_then(|row| if own.is_empty() { Some(row) } else { row.subcommand(own.as_bytes()) });
        row.is_some_and(|row| !row.since.is_empty() && !is_newer(row.since))
    };
    is_named(words.get(1..).unwrap_or_default(), "cat")
        && !theirs.is_empty()
        && theirs.iter().all(|name| ours.contains(name))
        && ours.iter().all(|name| theirs.contains(name) || !is_known(name))
}

/// Accepts entries of ACL LOG with other times and clients. 7.2 has three more fields.
pub fn same_log(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    same_entries(words, [ours, theirs], compared_fields)
}

/// Accepts entries of ACL LOG with other times, and with other addresses, ages and sizes of clients.
pub fn same_whole_log(words: &[Vec<u8>], ours: &Value, theirs: &Value) -> bool {
    same_entries(words, [ours, theirs], |entry| {
        let client = fields(entry).into_iter().find(|(name, _)| name == "client-info");
        let client = client.and_then(|(_, line)| line.as_text()).unwrap_or_default();
        let is_compared =
            |field: &&str| field.split_once('=').is_some_and(|(name, _)| CLIENT_FIELDS.contains(&name));
        compared_fields(entry)
            .into_iter()
            .chain(client.split(' ').filter(is_compared).map(str::to_owned))
            .collect()
    })
}

/// The fields of a client that are equal on both servers.
const CLIENT_FIELDS: [&str; 9] = ["name", "flags", "db", "sub", "psub", "ssub", "cmd", "user", "resp"];

fn same_entries(words: &[Vec<u8>], [ours, theirs]: [&Value; 2], compared: fn(&Value) -> Vec<String>) -> bool {
    let entries = |log: &Value| -> Option<Vec<Vec<String>>> {
        let entries = log.as_elements()?.iter();
        Some(entries.map(compared).collect())
    };
    is_named(words.get(1..).unwrap_or_default(), "log")
        && entries(ours).is_some_and(|ours| Some(ours) == entries(theirs))
}

fn compared_fields(entry: &Value) -> Vec<String> {
    let is_compared = |name: &str| ["count", "reason", "context", "object", "username"].contains(&name);
    let fields = fields(entry).into_iter().filter(|(name, _)| is_compared(name));
    fields.map(|(name, value)| format!("{name} {value:?}")).collect()
}

/// The pairs of a map, which is a flat array in RESP2.
fn fields(value: &Value) -> Vec<(String, &Value)> {
    let name = |value: &Value| value.as_text().unwrap_or_default().into_owned();
    match value {
        Value::Map(pairs) => pairs.iter().map(|(key, value)| (name(key), value)).collect(),
        Value::Array(flat) => flat.as_chunks().0.iter().map(|[key, value]| (name(key), value)).collect(),
        _ => Vec::new(),
    }
}

fn texts(answer: &Answer) -> Vec<String> {
    let Answer::Value(Value::Array(all) | Value::Set(all)) = answer else { return Vec::new() };
    all.iter().filter_map(|value| value.as_text().map(std::borrow::Cow::into_owned)).collect()
}

fn call(peer: &mut Peer, client: usize, command: &[&str]) -> Answer {
    let words: Vec<Vec<u8>> = command.iter().map(|word| word.as_bytes().to_vec()).collect();
    peer.call(client, &words)
}

fn is_ok(answer: &Answer) -> bool {
    *answer == Answer::Value(Value::Simple(b"OK".to_vec()))
}

fn expect_ok(peer: &mut Peer, client: usize, command: &[&str]) -> Result<(), Problem> {
    let answer = call(peer, client, command);
    if is_ok(&answer) { Ok(()) } else { Err(Problem::Broken(format!("{}: {answer:?}", command.join(" ")))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_replies_about_a_user_have_one_description() {
        let text = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let array = |texts: &[&str]| Value::Array(texts.iter().map(|word| text(word)).collect());
        let selector = array(&["commands", "-@all +get", "keys", "~a", "channels", ""]);
        let user = Value::Array(vec![
            text("flags"),
            array(&["on", "sanitize-payload"]),
            text("passwords"),
            array(&["ab12"]),
            text("commands"),
            text("+@all"),
            text("keys"),
            text("~*"),
            text("channels"),
            text("&*"),
            text("selectors"),
            Value::Array(vec![selector]),
        ]);
        let expected = "on sanitize-payload #ab12 ~* &* +@all (~a resetchannels -@all +get)";
        assert_eq!(description(&user), Some((String::new(), expected.to_owned())));
        let list = array(&[&format!("user bob {expected}")]);
        assert_eq!(lines(&list), [("bob".to_owned(), expected.to_owned())]);
    }

    #[test]
    fn first_arguments_have_any_order() {
        assert_eq!(sorted("on +get|b +get|a"), sorted("on sanitize-payload +get|A +get|b"));
        assert_ne!(sorted("+get -set"), sorted("-set +get"));
    }

    #[test]
    fn refusals_have_the_texts_of_the_older_version() {
        let cases = [
            (
                "NOPERM No permissions to access a key",
                Some("NOPERM this user has no permissions to access one of"),
            ),
            (
                "User bob has no permissions to access the 'a\0b' key",
                Some("This user has no permissions to access the 'a' key"),
            ),
            (
                "ERR ACL failure in script: User bob has no permissions to run the 'get' command script: x",
                Some("ERR The user executing the script can't run this command or subcommand script: x"),
            ),
            ("ERR syntax error", None),
        ];
        for (text, expected) in cases {
            let older = older_refusal(text);
            let is_expected = match (&older, expected) {
                (Some(older), Some(expected)) => older.starts_with(expected),
                (older, expected) => older.is_none() && expected.is_none(),
            };
            assert!(is_expected, "{text}: {older:?}");
        }
    }
}
