//! Rules, requests and files, with the results of Redis 7.2.

use crate::{Denial, DenialReason, SetUserError, User, UserId, Users};
use proptest::prelude::*;
use shoal_protocol::{Command, OwnedRequest, keys};

/// Creates a user from rules that are separated by spaces.
fn user(rules: &str) -> Result<User, String> {
    let mut users = Users::default();
    let words: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
    let id = users.set(b"u", &words).map_err(|error| String::from_utf8_lossy(&error.text()).into_owned())?;
    Ok(users.user(id).cloned().expect("the user was created"))
}

fn described(rules: &str) -> String {
    user(rules).map_or_else(|error| error, |user| String::from_utf8_lossy(&user.describe()).into_owned())
}

#[test]
fn rules_are_described() {
    let cases = [
        ("", "off sanitize-payload resetchannels -@all"),
        ("on nopass allkeys allchannels allcommands", "on nopass sanitize-payload ~* &* +@all"),
        ("+@read +get -GET +get", "off sanitize-payload resetchannels -@all +@read +get"),
        ("+@all -config|set +config", "off sanitize-payload resetchannels +@all +config"),
        ("+config -config|set", "off sanitize-payload resetchannels -@all +config -config|set"),
        ("+select|0 +SELECT|1 +select|0", "off sanitize-payload resetchannels -@all +select|1 +select|0"),
        ("%R~a %W~a %w~b %rw~c", "off sanitize-payload ~a %W~b ~c resetchannels -@all"),
        ("%R~* %W~* %W~a", "off sanitize-payload %RW~* %W~a resetchannels -@all"),
        (
            "skip-sanitize-payload &news.* (%R~x +get) (+@all -@all)",
            "off skip-sanitize-payload resetchannels &news.* -@all (%R~x resetchannels -@all +get) \
             (resetchannels -@all)",
        ),
        ("on >a ~x (+get) reset", "off sanitize-payload resetchannels -@all"),
    ];
    for (rules, expected) in cases {
        assert_eq!(described(rules), expected, "{rules}");
    }
}

#[test]
fn invalid_rules_change_nothing() {
    let cases = [
        ("+nosuch", "Unknown command or category name in ACL"),
        ("+@nosuch", "Unknown command or category name in ACL"),
        ("+config|nosuch", "Unknown command or category name in ACL"),
        ("-select|0", "Unknown command or category name in ACL"),
        ("+config|get|x", "Allowing first-arg of a subcommand is not supported"),
        ("+get|", "Syntax error"),
        ("%~x", "Syntax error"),
        ("%RR~x", "Syntax error"),
        ("nosuch", "Syntax error"),
        ("(on)", "Syntax error"),
        ("(~\"a)", "Syntax error"),
        ("~* %x", "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid"),
        ("~* ~a", "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid"),
        ("&* &a", "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid"),
        ("<a", "The password you are trying to remove from the user does not exist"),
        ("#abc", "The password hash must be exactly 64 characters"),
    ];
    for (rules, expected) in cases {
        let error = user(rules).expect_err(rules);
        let rule = rules.rsplit(' ').next().unwrap_or_default();
        let start = format!("Error in ACL SETUSER modifier '{rule}': {expected}");
        assert!(error.starts_with(&start), "{rules}: {error}");
    }
    assert_eq!(
        user("on (+get ~a").expect_err("open"),
        "Unmatched parenthesis in acl selector starting at '(+get'."
    );
    let mut users = Users::default();
    let before = users.lines().collect::<Vec<_>>();
    assert!(matches!(users.set(b"default", &[b"off", b"+nosuch"]), Err(SetUserError::Rule { .. })));
    assert_eq!(users.lines().collect::<Vec<_>>(), before);
}

/// The result of a request of a user with these rules.
fn check(rules: &str, line: &str) -> Result<(), Denial> {
    let owned = OwnedRequest::new(line.split(' '));
    let request = owned.as_request();
    let container = Command::lookup(request.argument(0)).expect("the command exists");
    let command = container.subcommand(request.argument(1)).unwrap_or(container);
    let mut positions = Vec::new();
    if !keys::find(command, &request, &mut positions) {
        positions.clear();
    }
    user(rules).expect("the rules are valid").check(command, &request, &positions, 0)
}

#[test]
fn requests_are_checked() {
    let command = Err(Denial { reason: DenialReason::Command, position: 0 });
    let key = |position| Err(Denial { reason: DenialReason::Key, position });
    let channel = |position| Err(Denial { reason: DenialReason::Channel, position });
    let cases = [
        ("", "GET a", command),
        ("", "AUTH x", Ok(())),
        ("+@all", "GET a", key(1)),
        ("+@all ~a", "MGET a b", key(2)),
        ("+@all %R~a", "GET a", Ok(())),
        ("+@all %R~a", "SET a 1", key(1)),
        ("+@all %W~a", "SET a 1", Ok(())),
        ("+@all %W~a", "SET a 1 GET", key(1)),
        ("+@all %W~a", "GET a", key(1)),
        ("+@all %W~a", "STRLEN a", Ok(())),
        ("+@all %R~a %W~b", "COPY a b", Ok(())),
        ("+@all %R~a %W~b", "COPY b a", key(1)),
        ("+select|0", "SELECT 0", Ok(())),
        ("+select|0", "SELECT 1", command),
        ("+config|get", "CONFIG GET x", Ok(())),
        ("+config|get", "CONFIG SET x y", command),
        ("+config -config|set", "CONFIG SET x y", command),
        ("+@all", "PUBLISH c x", channel(1)),
        ("+@all &c*", "PUBLISH cc x", Ok(())),
        ("+@all &c*", "SUBSCRIBE c1 d", channel(2)),
        ("+@all &c*", "PSUBSCRIBE c*", Ok(())),
        ("+@all &c*", "PSUBSCRIBE c1*", channel(1)),
        ("+@all &c*", "UNSUBSCRIBE d", Ok(())),
        ("+get ~a (+set ~b)", "SET b 1", Ok(())),
        ("+get ~a (+set ~b)", "GET b", key(1)),
        ("+get ~a (+get ~b)", "MGET a b", command),
        ("+mget ~a (+mget ~b)", "MGET a b", key(2)),
    ];
    for (rules, line, expected) in cases {
        assert_eq!(check(rules, line), expected, "{rules}: {line}");
    }
}

#[test]
fn logins() {
    let mut users = Users::default();
    assert_eq!(users.authenticate(b"default", b"anything"), Some(UserId::DEFAULT));
    let id = users.set(b"a", &[b"on", b">one", b">two"]).expect("the rules are valid");
    for (name, password, expected) in
        [("a", "one", Some(id)), ("a", "two", Some(id)), ("a", "three", None), ("b", "one", None)]
    {
        assert_eq!(users.authenticate(name.as_bytes(), password.as_bytes()), expected, "{name} {password}");
    }
    users.set(b"a", &[b"off"]).expect("the rules are valid");
    assert_eq!(users.authenticate(b"a", b"one"), None);
    assert_eq!((users.remove(b"a"), users.remove(b"default")), (Some(id), None));
}

#[test]
fn files_are_loaded_as_a_whole() {
    let mut users = Users::default();
    let gone = users.set(b"old", &[]).expect("the rules are valid");
    let kept = users.set(b"kept", &[b"on"]).expect("the rules are valid");
    let file = "\u{feff}user kept off ~a\r\n\r\nuser new on nopass +@all (~x  +get)\t\n";
    assert_eq!(users.load("f", file.as_bytes()), Ok(vec![gone]));
    assert_eq!(users.find(b"kept"), Some(kept));
    let lines: Vec<String> = users.lines().map(|line| String::from_utf8_lossy(&line).into_owned()).collect();
    assert_eq!(
        lines,
        [
            "user default on nopass sanitize-payload ~* &* +@all",
            "user kept off sanitize-payload ~a resetchannels -@all",
            "user new on nopass sanitize-payload resetchannels +@all (~x resetchannels -@all +get)",
        ]
    );
    let errors = [
        ("alice on", "f:1 should start with user keyword followed by the username. "),
        ("user a on\nuser a off", "WARNING: Duplicate user 'a' found on line 2. "),
        ("user a\tb on", "'f:1: username 'a\tb' contains invalid characters. "),
        (
            "\nuser a +x +y",
            "f:2: Error in applying operation '+x': Unknown command or category name in ACL. f:2: ",
        ),
        ("user a #1 #2", "f:1: The password hash must be exactly 64 characters and contain only lowercase"),
        ("user a  on (~a +get) secret", "f:1: Syntax error. See rule 3 after the user's name. WARNING"),
        ("user a (+get", "f:1: Unmatched parenthesis in selector definition. "),
    ];
    for (file, expected) in errors {
        let error = users.load("f", file.as_bytes()).expect_err(file);
        let error = String::from_utf8_lossy(&error).into_owned();
        assert!(error.starts_with(expected) && error.ends_with("rules was performed"), "{error}");
    }
    assert_eq!(users.lines().count(), 3, "invalid files change nothing");
}

proptest! {
    /// A saved user is the same after it is loaded.
    #[test]
    fn described_users_are_read_again(rules in proptest::collection::vec(
        "on|nopass|>p|%[RW]~\\*|~[a\"')(*]{0,3}|%R~[ab*]|&[a\"')]{1,2}|[+-](get|@read|@all|config|config\\|get)|\\+select\\|[\"')a]|\
         resetkeys|\\((~[a\"')(\\\\]{0,3}|\\+get|\\+@all| ){0,4}\\)", 0..12)) {
        let mut users = Users::default();
        let rules: Vec<&[u8]> = rules.iter().map(String::as_bytes).collect();
        if users.set(b"u", &rules).is_ok() {
            let lines: Vec<Vec<u8>> = users.lines().collect();
            let mut loaded = Users::default();
            prop_assert_eq!(loaded.load("f", &lines.join(b"\n".as_slice())), Ok(Vec::new()));
            prop_assert_eq!(loaded.lines().collect::<Vec<_>>(), lines);
            prop_assert_eq!(loaded.iter().collect::<Vec<_>>(), users.iter().collect::<Vec<_>>());
        }
    }
}

#[test]
fn files_of_newer_servers_are_loaded_and_saved() {
    let rules = "db=0,3 +@all -hotkeys +commandlog|get -ft.add +json.get (resetchannels -@all +@search)";
    for end in ["\n", "\r\n", "\r"] {
        let text =
            [b"# caf\xe9 \xd6\xd0", format!("{end}\t#user b{end}user a {rules} # it's -get{end}").as_bytes()]
                .concat();
        let mut users = Users::default();
        users.load("f", &text).unwrap();
        assert_eq!(users.lines().count(), 2);
        assert!(users.lines().next().unwrap().ends_with(rules.as_bytes()));
        assert!(users.warnings().concat().ends_with("ft.add"));
    }
    for rule in ["-flushal", "-@dangerus", "-config.set", "db=", "#comment"] {
        assert!(Users::default().load("f", format!("user a {rule}").as_bytes()).is_err(), "{rule}");
    }
}
