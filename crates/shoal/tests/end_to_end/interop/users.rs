//! Exchange of users between Shoal and Redis: ACL files, and `user` lines in configuration files.

use crate::support::{Kind, Server, Setup};
use std::fs;

/// The rules use each kind of rule: several passwords, a hash, kinds of access to keys, channels, categories,
/// subcommands, first arguments and selectors.
const USERS: [&str; 5] = [
    "anna on >secret >second ~cache:* %R~log:* &news:* &chat +@read +@write -del",
    "ben on nopass ~* &* +@all -@dangerous +config|get -client|id",
    "carl off #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b ~a* +select|0 +get",
    "dora on >x ~a* +get (~b* %W~c* +set +copy) (&shared +publish +subscribe)",
    "eve on skip-sanitize-payload >y allkeys allchannels allcommands",
];

const REQUESTS: [&str; 20] = [
    "get cache:1",
    "get log:1",
    "set log:1 x",
    "set cache:1 x",
    "del cache:1",
    "get other",
    "get a1",
    "set a1 x",
    "set b1 x",
    "set c1 x",
    "copy b1 c1",
    "copy c1 b1",
    "publish news:1 x",
    "publish shared x",
    "psubscribe news:*",
    "subscribe chat",
    "config get port",
    "config set port 1",
    "client id",
    "select 0",
];

/// The lines of ACL LIST. Redis 7.0 does not show the default of `sanitize-payload`.
fn list(server: &Server) -> Vec<String> {
    let reply = server.connect().call(&["ACL", "LIST"]);
    let lines = reply.as_elements().unwrap().iter().map(|line| line.as_text().unwrap().into_owned());
    lines.map(|line| line.replace(" sanitize-payload", "")).collect()
}

/// The same words in each line, in the order of the alphabet. Redis 7.0 shows the commands of a user in
/// another order after each start.
fn sorted(list: &[String]) -> Vec<Vec<String>> {
    let words = |line: &String| {
        let line = line.replace('(', "( ").replace(')', " )");
        let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        words.sort();
        words
    };
    list.iter().map(words).collect()
}

/// The requests that each user may run.
fn permissions(server: &Server) -> Vec<String> {
    let mut client = server.connect();
    let mut allowed = Vec::new();
    for user in USERS.iter().map(|line| line.split(' ').next().unwrap()).chain(["default"]) {
        for request in REQUESTS {
            let words: Vec<&str> = ["ACL", "DRYRUN", user].into_iter().chain(request.split(' ')).collect();
            if client.text(&words) == "OK" {
                allowed.push(format!("{user}: {request}"));
            }
        }
    }
    allowed
}

/// The servers that use the same files one after another.
const WAYS: [[Kind; 3]; 2] =
    [[Kind::Redis, Kind::Shoal, Kind::Redis], [Kind::Shoal, Kind::Redis, Kind::Shoal]];

/// Compares the users of each server with those of the one before it. `save` writes the file.
fn check_exchange(mut server: Server, kinds: [Kind; 3], save: &[&str]) {
    let mut lines = list(&server);
    let first_permissions = permissions(&server);
    assert_eq!(lines.len(), USERS.len() + 1);
    assert!(first_permissions.len() > REQUESTS.len(), "{first_permissions:#?}");
    for kind in &kinds[1..] {
        assert_eq!(server.call(save), "OK");
        server.kill();
        server.hand_over(*kind);
        server.start();
        assert_eq!(permissions(&server), first_permissions, "{kind:?} of {kinds:?}");
        let before = std::mem::replace(&mut lines, list(&server));
        assert_eq!(sorted(&lines), sorted(&before), "{kind:?} of {kinds:?}");
        if *kind == Kind::Shoal {
            assert_eq!(lines, before, "Shoal keeps the order of Redis");
        }
        for (user, password, expected) in [
            ("anna", "second", "OK"),
            ("ben", "any", "OK"),
            ("anna", "x", "WRONGPASS"),
            ("carl", "test", "WRONGPASS"),
        ] {
            let reply = server.connect().text(&["AUTH", user, password]);
            assert!(reply.starts_with(expected), "{user}: {reply}");
        }
    }
}

#[test]
#[ignore = "needs Redis"]
fn acl_files_are_exchanged() {
    for kinds in WAYS {
        let mut server = Setup::new(kinds[0]).conf("aclfile users.acl").prepare();
        fs::write(server.path("users.acl"), "").unwrap();
        server.start();
        for line in USERS {
            // A selector is one argument.
            let (rules, selectors) = line.split_once(" (").unwrap_or((line, ""));
            let selectors = selectors.strip_suffix(')').unwrap_or_default();
            let selectors: Vec<String> = selectors
                .split(") (")
                .filter(|text| !text.is_empty())
                .map(|text| format!("({text})"))
                .collect();
            let words: Vec<&str> = ["ACL", "SETUSER"]
                .into_iter()
                .chain(rules.split(' '))
                .chain(selectors.iter().map(String::as_str))
                .collect();
            assert_eq!(server.call(&words), "OK", "{words:?}");
        }
        check_exchange(server, kinds, &["ACL", "SAVE"]);
    }
}

#[test]
#[ignore = "needs Redis"]
fn user_lines_are_exchanged() {
    for kinds in WAYS {
        let lines: String = USERS.iter().map(|line| format!("user {line}\n")).collect();
        let server = Setup::new(kinds[0]).password("main").conf(&lines).start();
        check_exchange(server, kinds, &["CONFIG", "REWRITE"]);
    }
}
