//! Draws ACL commands, logins, and requests whose result depends on the rules of the user.

use super::{Generator, Operation, SUBSCRIBER, values};
use crate::peer::CONTROL;
use shoal_protocol::command::Command;

/// The user `default` is changed less often, because new connections have its rights.
const NAMES: &[&str] =
    &["alice", "bob", "carol", "alice", "bob", "carol", "alice", "bob", "carol", "default"];
const PASSWORDS: &[&str] = &["one", "two", "three"];
/// The hash of `one`, another hash and texts that are not hashes.
const HASHES: &[&str] = &[
    "7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed",
    "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
    "BA7816BF8F01CFEA414140DE5DAE2223B00361A396177A9CB410FF61F20015AD",
    "abc",
];
/// Rules that make a user useful. Without them, nearly all requests would be refused.
const PRESETS: &[&str] = &[
    "on nopass ~* &* +@all",
    "on nopass ~* &* +@all",
    "on >one ~* &* +@all",
    "on >two resetkeys ~string:* ~list:* ~set:* ~[a-d] +@all",
    "on nopass ~* resetchannels &news* +@all",
    "reset on nopass %R~* %W~[a-d] %W~*:1 +@all -@dangerous",
    "reset on nopass ~* -@all +@read +@write +@connection +@transaction +@scripting",
];
const FLAGS: &[&str] = &[
    "on",
    "on",
    "on",
    "off",
    "nopass",
    "resetpass",
    "reset",
    "clearselectors",
    "sanitize-payload",
    "skip-sanitize-payload",
    "ON",
    "",
];
const KEY_PATTERNS: &[&str] = &[
    "*", "a", "b", "[a-c]", "?", "*:1", "string:*", "list:*", "s*", "z*", "hash:?", "[^a]*", "\\a", "{tag}*",
];
const CHANNEL_PATTERNS: &[&str] = &["*", "news", "news.*", "n*", "a", "[ab]", ""];
/// Patterns of subscribers. Not more than one matches a channel, because the order of the messages would be undefined. None
/// matches the events of keys, which the two servers may send at other times.
const SUBSCRIBED_PATTERNS: &[&str] = &["news.*", "n?ws", "[ab]"];
const CHANNELS: &[&str] = &["news", "news.1", "a", "b", "other", ""];
/// Invalid rules. Redis accepts a space in a first argument, as in `+get|a b`, and ends when it shows such a user.
const BAD_RULES: &[&str] = &[
    "nonsense",
    "%X~a",
    "%RR~a",
    "%Ra",
    "%",
    "+",
    "-",
    "+@",
    "+@nosuch",
    "-nosuch",
    "~a b",
    "&a b",
    "+get|",
    "-select|0",
    "+config|nosuch",
    "+config|get|x",
    "(on)",
    "(+get",
    "(~a",
    "()",
    "( )",
    ">",
    "+@all|x",
];
/// Commands in scripts. Their replies do not depend on the version or on a hash table. `<` is replaced by a key, `>` by a
/// channel.
const CALLS: &[&str] = &[
    "GET <",
    "SET < 1",
    "STRLEN <",
    "MGET < <",
    "RPUSH < 1 2",
    "LLEN <",
    "TYPE <",
    "DEL <",
    "INCR <",
    "COPY < <",
    "PUBLISH > x",
    "SPUBLISH > x",
    "CONFIG GET hz",
    "CONFIG SET hz 10",
    "SELECT 0",
    "SORT < BY w:* GET #",
    "SORT < ALPHA",
    "AUTH alice one",
    "GET",
];

impl Generator {
    /// Draws an operation that concerns users. Returns `None` if this one shall be a usual command.
    pub(super) fn user_operation(&mut self) -> Option<Operation> {
        // Most users may not run ACL commands.
        let administrator = if self.rng.chance(5, 6) { CONTROL } else { self.rng.index(2) };
        let client = self.rng.index(2);
        let (client, words) = match self.rng.below(100) {
            0..=11 => (administrator, self.set_user()),
            12 => (administrator, self.delete_users()),
            13..=21 => (client, self.login()),
            22..=25 => (administrator, self.question()),
            26..=32 => (administrator, self.dry_run()),
            33..=34 => (administrator, self.refusals()),
            35..=39 => (client, self.call_in_script()),
            40..=42 => {
                (client, vec![self.pick(&["PUBLISH", "SPUBLISH"]), self.pick(CHANNELS), b"x".to_vec()])
            }
            43..=46 => (SUBSCRIBER, self.subscription()),
            47 => {
                let words = self.user_setting();
                // `Pair::run` prepares a new password, which it cannot do in a transaction.
                (
                    if words.last().is_some_and(|value| value == b"one") { CONTROL } else { administrator },
                    words,
                )
            }
            _ => return None,
        };
        Some(Operation { client, words })
    }

    fn set_user(&mut self) -> Vec<Vec<u8>> {
        let mut words = vec![b"ACL".to_vec(), b"SETUSER".to_vec(), self.user_name()];
        if self.rng.chance(1, 2) {
            let preset = self.pick(PRESETS);
            words.extend(preset.split(|&byte| byte == b' ').map(<[u8]>::to_vec));
        }
        for _ in 0..self.rng.below(5) {
            if self.rng.chance(1, 8) {
                self.selector(&mut words);
            } else {
                let rule = self.user_rule();
                let is_open = rule.starts_with(b"(") && !rule.ends_with(b")");
                words.push(rule);
                // 7.0 forgets an open selector when another one begins.
                if is_open {
                    break;
                }
            }
        }
        words
    }

    fn user_name(&mut self) -> Vec<u8> {
        if self.rng.chance(1, 60) { self.pick(&["", "with blank", "Alice"]) } else { self.pick(NAMES) }
    }

    fn user_rule(&mut self) -> Vec<u8> {
        let (prefixes, words) = match self.rng.below(30) {
            0..=4 => return self.pick(FLAGS),
            5..=7 => (&[">", ">", ">", "<"][..], PASSWORDS),
            8 => (&["#", "#", "!"][..], HASHES),
            9..=10 => return self.pick(BAD_RULES),
            _ => return self.selector_rule(),
        };
        [self.pick(prefixes), self.pick(words)].concat()
    }

    /// Draws a rule that is also valid in a selector.
    fn selector_rule(&mut self) -> Vec<u8> {
        match self.rng.below(24) {
            0..=4 => [self.pick(&["~", "~", "~", "%R~", "%W~", "%rw~"]), self.pick(KEY_PATTERNS)].concat(),
            5..=6 => [b"&".to_vec(), self.pick(CHANNEL_PATTERNS)].concat(),
            7..=9 => self.pick(&["allkeys", "resetkeys", "resetkeys", "allchannels", "resetchannels"]),
            10 => self.pick(&["allcommands", "nocommands", "+@all", "-@all"]),
            11..=15 => [self.pick(&["+@", "-@"]), self.category()].concat(),
            16..=17 => {
                let name = self.command_name();
                let argument = self.pick(&["0", "a", "A", "get", "string:1"]);
                [b"+".to_vec(), name.as_bytes().to_vec(), b"|".to_vec(), argument].concat()
            }
            _ => {
                let name = self.command_name();
                let name = if self.rng.chance(1, 8) { name.to_uppercase() } else { name.to_owned() };
                [self.pick(&["+", "-"]), name.into_bytes()].concat()
            }
        }
    }

    /// Adds a selector, as one word or as several.
    fn selector(&mut self, words: &mut Vec<Vec<u8>>) {
        let mut rules: Vec<Vec<u8>> = (0..=self.rng.below(3)).map(|_| self.selector_rule()).collect();
        if self.rng.chance(1, 2) {
            rules.extend([b"+@all".to_vec(), b"-flushall".to_vec()]);
        }
        let text = [b"(", rules.join(&b' ').as_slice(), b")"].concat();
        match self.rng.chance(1, 2) {
            true => words.push(text),
            false => words.extend(text.split(|&byte| byte == b' ').map(<[u8]>::to_vec)),
        }
    }

    fn category(&mut self) -> Vec<u8> {
        let rows = Command::top_level().filter(|row| self.vocabulary.has_command(row));
        let names: Vec<&str> = rows.flat_map(|row| row.categories.names()).collect();
        let name = self.rng.choose(&names).map_or("@read", |name| name);
        name.trim_start_matches('@').as_bytes().to_vec()
    }

    /// Draws a command or a subcommand that the other server knows.
    fn command_name(&mut self) -> &'static str {
        let rows = Command::top_level().flat_map(|row| std::iter::once(row).chain(row.subcommands()));
        let is_drawn = |row: &&Command| self.vocabulary.has_command(row) && !row.name.starts_with("sentinel");
        let names: Vec<&str> = rows.filter(is_drawn).map(|row| row.name).collect();
        self.rng.choose(&names).copied().unwrap_or("get")
    }

    fn delete_users(&mut self) -> Vec<Vec<u8>> {
        let mut words = vec![b"ACL".to_vec(), b"DELUSER".to_vec()];
        (0..=self.rng.below(2)).for_each(|_| words.push(self.user_name()));
        words
    }

    fn login(&mut self) -> Vec<Vec<u8>> {
        let (name, password) = (self.user_name(), self.pick(PASSWORDS));
        match self.rng.below(12) {
            0 => vec![b"AUTH".to_vec(), password],
            1 => vec![b"HELLO".to_vec(), self.pick(&["2", "3"]), b"AUTH".to_vec(), name, password],
            2 => vec![b"RESET".to_vec()],
            _ => vec![self.pick(&["AUTH", "AUTH", "auth"]), name, password],
        }
    }

    /// Draws a request for the users and their rules.
    fn question(&mut self) -> Vec<Vec<u8>> {
        let subcommand = self.pick(&["LIST", "GETUSER", "GETUSER", "USERS", "WHOAMI", "CAT"]);
        let mut words = vec![b"ACL".to_vec(), subcommand.clone()];
        match subcommand.as_slice() {
            b"GETUSER" => words.push(self.user_name()),
            b"CAT" if self.rng.chance(2, 3) => words.push(self.category()),
            _ => {}
        }
        words
    }

    fn dry_run(&mut self) -> Vec<Vec<u8>> {
        let mut words = vec![b"ACL".to_vec(), b"DRYRUN".to_vec(), self.user_name()];
        let name = self.command_name();
        words.extend(name.split('|').map(|word| word.as_bytes().to_vec()));
        self.family = "string";
        self.syntax(name, &mut words);
        if name.starts_with("command|getkeys") {
            // 7.0 needs at least one argument after the name.
            words.push(b"a".to_vec());
        }
        words
    }

    fn refusals(&mut self) -> Vec<Vec<u8>> {
        let mut words = vec![b"ACL".to_vec(), b"LOG".to_vec()];
        if self.rng.chance(1, 2) {
            words.push(self.pick(&["RESET", "100", "3", "0", "-1", "x"]));
        }
        words
    }

    /// Draws a script that runs one command. The command and its arguments are arguments of the script.
    fn call_in_script(&mut self) -> Vec<Vec<u8>> {
        let program = self.pick(&[
            "return redis.call(unpack(ARGV))",
            "return redis.pcall(unpack(ARGV))",
            "return redis.pcall(unpack(ARGV)).err or 1",
            "return {redis.acl_check_cmd(unpack(ARGV)), 1}",
        ]);
        let mut words = vec![b"EVAL".to_vec(), program, b"0".to_vec()];
        let call = self.pick(CALLS);
        for word in call.split(|&byte| byte == b' ') {
            words.push(match word {
                b"<" => self.pick(values::COMMON_KEYS),
                b">" => self.pick(CHANNELS),
                word => word.to_vec(),
            });
        }
        words
    }

    fn subscription(&mut self) -> Vec<Vec<u8>> {
        if self.rng.chance(1, 3) {
            return vec![b"AUTH".to_vec(), self.user_name(), self.pick(PASSWORDS)];
        }
        let (name, arguments) = match self.rng.below(11) {
            0..=2 => ("SUBSCRIBE", CHANNELS),
            3..=5 => ("PSUBSCRIBE", SUBSCRIBED_PATTERNS),
            6 => ("SSUBSCRIBE", CHANNELS),
            7 => ("UNSUBSCRIBE", CHANNELS),
            8 => return vec![b"PING".to_vec()],
            9 => return vec![b"RESET".to_vec()],
            // With RESP3, subscribers can send all commands, and log in as another user.
            _ => return vec![b"HELLO".to_vec(), b"3".to_vec()],
        };
        let mut words = vec![name.as_bytes().to_vec()];
        (0..=self.rng.below(2)).for_each(|_| words.push(self.pick(arguments)));
        words
    }

    /// Draws a change of a directive about users.
    fn user_setting(&mut self) -> Vec<Vec<u8>> {
        let settings: &[&[&str]] = &[
            &["acl-pubsub-default", "allchannels"],
            &["acl-pubsub-default", "resetchannels"],
            &["acllog-max-len", "3"],
            &["acllog-max-len", "128"],
            &["requirepass", "one"],
            &["requirepass", ""],
        ];
        let setting = self.rng.choose(settings).copied().unwrap_or_default();
        ["CONFIG", "SET"].iter().chain(setting).map(|word| word.as_bytes().to_vec()).collect()
    }
}
